"""From a monitor's notification to the last order to evacuate, by Masakari and by ours in one run: recover.py QUORUMFENCE MASAKARI_BIN

Masakari believes the notification, and has its smallest waits: none for Nova to miss the host, where it is three minutes by default.
Ours are three controllers with the profile `fast`. The host's agent is killed as the notification is sent while its power stays on, so they
wait out its silence, vote, power it off through `ipmi_sim` and prove that before the first order. So compare what each further instance adds.
"""

import contextlib
import datetime
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import uuid

from cloud import Cloud
from compare import HERE, PORTS, Ours, end, memory, must, run_masakari, until

SIZES = (1, 10, 100)
VICTIMS = [f'victim{size}' for size in SIZES]
HOSTS = VICTIMS + [f'other{number}' for number in range(len(VICTIMS) + 1)]
BMC = HERE.parents[1] / 'drivers/fixtures/ipmi_sim'

CLOUDS = """
clouds:
  bench:
    auth: {{auth_url: '{url}/v3', username: admin, password: x, project_name: admin, user_domain_id: default, project_domain_id: default}}
"""


def start_masakari(place, programs, cloud, ending):
    process, port = run_masakari('masakari', place, programs, ending, cloud.url), PORTS['masakari']
    segment = {'name': 'north', 'recovery_method': 'auto', 'service_type': 'COMPUTE'}
    segment = must(port, 'POST', '/v1/segments', {'segment': segment})['segment']['uuid']
    for host in HOSTS:
        must(port, 'POST', f'/v1/segments/{segment}/hosts', {'host': {'name': host, 'type': 'COMPUTE', 'control_attributes': 'SSH'}})
    return [process]


def start_bmc(place, port, ending):
    """Returns how a host is enrolled with it."""
    shutil.copytree(BMC, place)
    (place / 'state').mkdir()
    (place / 'power').write_text('1')
    for file in (place / 'lan.conf', place / 'chassis.sh'):
        file.write_text(file.read_text().replace('@PORT@', str(port)).replace('@HERE@', str(place)).replace('ddeeff', f'{port:06}'))
    (place / 'chassis.sh').chmod(0o700)
    (place / 'password').write_text('s3cret')
    quiet = dict.fromkeys(('stdin', 'stdout', 'stderr'), subprocess.DEVNULL)
    ending.callback(end, subprocess.Popen(['ipmi_sim', '-c', 'lan.conf', '-f', 'sim.emu', '-s', 'state', '-n'], cwd=place, **quiet))
    return ['--bmc', f'127.0.0.1:{port}', '--user', 'admin', '--password-file', str(place / 'password')]


def start_ours(place, program, cloud, ending):
    """Returns the controllers, and the agent of each host."""
    (place / 'clouds.yaml').touch(mode=0o600)
    (place / 'clouds.yaml').write_text(CLOUDS.format(url=cloud.url))
    ours = Ours(place, program, ending, profile='fast', tables='[openstack]\nclouds = "clouds.yaml"\ncloud = "bench"\n')
    ours.run('segment', 'create', 'north', '--instances', 'nova', '--check-interval', '1s')
    agents = {}
    for number, host in enumerate(HOSTS):
        bmc = start_bmc(place / f'bmc-{host}', 25880 + number, ending) if host in VICTIMS else []
        ours.join_agent(host, '--hypervisor', 'test:///default')
        # Controllers do not condemn the machine that they run on, and here that is one for all.
        (place / host / 'boot').write_text(str(uuid.uuid4()))
        (place / host / 'agent.d').mkdir()
        (place / host / 'agent.d/bench.toml').write_text(f'boot_id_file = "{host}/boot"')
        agents[host] = ours.start('agent', host)
        ours.run('host', 'enrol', host, '--segment', 'north', *bmc)
    until('all hosts are up', lambda: ours.run('host', 'list').count(' up ') == len(HOSTS))
    ours.run('arm', '--reason', 'a measurement', '--despite', 'only the victims have a BMC')
    return ours.controllers, agents


def recover(port, cloud, host, size, dies):
    """Returns the seconds until the first and the last order."""
    cloud.boot(host, size)
    cloud.forget()
    generated = datetime.datetime.now(datetime.timezone.utc).strftime('%Y-%m-%dT%H:%M:%S')
    payload = {'event': 'STOPPED', 'cluster_status': 'OFFLINE', 'host_status': 'NORMAL'}
    notification = {'type': 'COMPUTE_HOST', 'hostname': host, 'generated_time': generated, 'payload': payload}
    began = time.monotonic()
    dies()
    name = must(port, 'POST', '/v1/notifications', {'notification': notification})['notification']['notification_uuid']
    until(f'{size} orders', lambda: len(cloud.orders) >= size)
    until('the end', lambda: must(port, 'GET', f'/v1/notifications/{name}')['notification']['status'] == 'finished')
    if len(cloud.orders) != size:
        sys.exit(f'{len(cloud.orders)} orders for {size} instances')
    return cloud.orders[0] - began, cloud.orders[-1] - began


def main():
    program, programs = (pathlib.Path(path).absolute() for path in sys.argv[1:3])
    with tempfile.TemporaryDirectory() as place, contextlib.ExitStack() as ending:
        clouds, places = {name: Cloud(HOSTS) for name in PORTS}, {name: pathlib.Path(place) / name for name in PORTS}
        for path in places.values():
            path.mkdir()
        masakari = start_masakari(places['masakari'], programs, clouds['masakari'], ending)
        controllers, agents = start_ours(places['quorumfence'], program, clouds['quorumfence'], ending)
        print('INSTANCES  WHO           FIRST ORDER  LAST ORDER  REQUESTS TO NOVA  TOKENS')
        added = {}
        for size, host in zip(SIZES, VICTIMS):
            for name, dies in (('masakari', lambda: None), ('quorumfence', agents[host].kill)):
                cloud = clouds[name]
                first, last = recover(PORTS[name], cloud, host, size, dies)
                added[name] = (last - first) / max(size - 1, 1) * 1000
                print(f'{size:9}  {name:12} {first:10.2f} s {last:9.2f} s {len(cloud.requests):17} {len(cloud.tokens):7}', flush=True)
        ratio = added['quorumfence'] / added['masakari']
        print(f"added by an instance: masakari {added['masakari']:.1f} ms, quorumfence {added['quorumfence']:.1f} ms, ratio {ratio:.3f}")
        print(f'memory: masakari {memory(masakari):.0f} MiB, quorumfence {memory(controllers):.0f} MiB in three controllers')


if __name__ == '__main__':
    main()
