"""Masakari's API beside ours, in one run: compare.py QUORUMFENCE MASAKARI_BIN [SECONDS]

All answer the same requests of the same clients, in turns, so that whatever else the machine does hits all. Ours are three
controllers that sync each write to their disks. Masakari runs twice, with SQLite. "masakari" is its API and its engine in one process,
the only way in which it is whole without a message bus. "its API" has no engine, so its notifications stay new, and as many workers as
there are processors, which makes it about twice as fast. The clients are wrk's, because Python's would take most of the
machine. They keep their connection, as openstacksdk does, or open one for each request, as a command line does.

The notifications tell of an event that needs no recovery: its engine and our controllers mark them as ignored, and neither asks Nova.
Masakari pauses at random before it takes a notification; that is off. It also compares each with all of the last three minutes. A
"report" spares it that, as four minutes go by from one to the next. Those of a "storm" are all of one minute, as when a rack fails, and
each round begins a storm anew. Requests come under several tokens in turn: what is measured is what a controller can answer, and not
the rate to which it holds one caller.
"""

import contextlib
import http.client
import itertools
import json
import os
import pathlib
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
import uuid

# What is asked, over which connections, by how many clients.
LOADS = [(what, *how) for what in ('list', 'report', 'storm') for how in (('kept', 1), ('new', 8), ('kept', 8), ('kept', 16), ('kept', 32))]
PORTS = {'masakari': 25868, 'quorumfence': 25869}
MEASURED = {'its API': 25867, **PORTS}
HERE = pathlib.Path(__file__).absolute().parent
ROUNDS = 3
HOST = 'compute01'
PATIENCE = 60
TOKENS = [f'{number:032x}' for number in range(1, 9)]
# Where the notifications of each measurement begin, in seconds of Unix time: room for 400,000.
MOMENTS = itertools.count(1_800_000_000, 100_000_000)

CONF = """
[DEFAULT]
auth_strategy = noauth2
masakari_api_listen = 127.0.0.1
masakari_api_listen_port = {port}
transport_url = fake://
notification_delay_max = 0
wait_period_after_service_update = 0
os_privileged_user_name = masakari
os_privileged_user_password = x
os_privileged_user_tenant = service
os_privileged_user_auth_url = {keystone}/v3
[keystone_authtoken]
auth_type = password
[wsgi]
api_paste_config = {etc}/api-paste.ini
[database]
connection = sqlite:///{place}/masakari.sqlite
[taskflow]
connection = sqlite:///{place}/taskflow.sqlite
[oslo_messaging_notifications]
driver = noop
"""


def ask(port, method, path, body=None):
    connection = http.client.HTTPConnection('127.0.0.1', port, timeout=PATIENCE)
    try:
        headers = {'Content-Type': 'application/json', 'X-Auth-Token': TOKENS[0]}
        connection.request(method, path, json.dumps(body) if body else None, headers)
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


def must(port, method, path, body=None):
    status, text = ask(port, method, path, body)
    if status >= 300:
        sys.exit(f'{method} {path} on port {port}: {status} {text[:300]}')
    return json.loads(text)


def until(what, is_so):
    deadline = time.monotonic() + 3 * PATIENCE
    while not is_so():
        if time.monotonic() > deadline:
            sys.exit(f'not within {3 * PATIENCE} s: {what}')
        time.sleep(0.05)


def wait_for(port):
    """Waits until somebody answers there."""
    for _ in range(PATIENCE * 5):
        try:
            if ask(port, 'GET', '/v1/segments')[0] == 200:
                return
        except OSError:
            pass
        time.sleep(0.2)
    sys.exit(f'nobody answers on port {port}')


def run_masakari(name, place, programs, ending, keystone='http://127.0.0.1:9'):
    """Returns its process, once it answers."""
    port, conf = MEASURED[name], place / 'masakari.conf'
    command = [programs / 'masakari-api'] if name == 'its API' else [programs / 'python3', HERE / 'engine.py']
    conf.write_text(CONF.format(port=port, etc=programs.parent / 'etc/masakari', place=place, keystone=keystone))
    with open(place / 'masakari.log', 'wb') as log:
        subprocess.run([programs / 'masakari-manage', '--config-file', conf, 'db', 'sync'], check=True, stdout=log, stderr=log)
        process = subprocess.Popen([*command, '--config-file', conf], stdout=log, stderr=log)
    ending.callback(end, process)
    wait_for(port)
    return process


def start_masakari(name, place, programs, ending):
    process, port = run_masakari(name, place, programs, ending), MEASURED[name]
    make_segments(port)
    segment = must(port, 'GET', '/v1/segments')['segments'][0]['uuid']
    # Masakari asks Nova before it takes a host, and there is none here.
    with sqlite3.connect(place / 'masakari.sqlite') as database:
        database.execute(
            'INSERT INTO hosts (created_at, deleted, uuid, name, reserved, type, control_attributes, on_maintenance, '
            "failover_segment_id) VALUES (datetime('now'), 0, ?, ?, 0, 'COMPUTE', 'SSH', 0, ?)", (str(uuid.uuid4()), HOST, segment))
    return [process]


class Ours:
    """Three controllers; the first one speaks Masakari's API. `tables` go behind each configuration."""

    FIRST = '127.0.0.1:25870'

    def __init__(self, place, program, ending, profile='default', tables=''):
        self.place, self.program, self.ending, self.controllers = place, program, ending, []
        self.environment = {**os.environ, 'QUORUMFENCE_CONTEXT': str(place / 'operator.toml')}
        tokens = place / 'tokens'
        tokens.touch(0o600)
        tokens.write_text(''.join(f'client-{number} {token}\n' for number, token in enumerate(TOKENS)))
        for number in (1, 2, 3):
            address = f'127.0.0.1:{25869 + number}'
            where = ['--data-dir', f'c{number}', '--listen', address, '--advertise', address, '--profile', profile]
            if number == 1:
                self.run('cluster', 'init', '--name', 'bench', *where)
            else:
                self.run('controller', 'join', *self.way_in('controller'), *where)
            keys = f'masakari_listen = "127.0.0.1:{PORTS["quorumfence"]}"\nmasakari_tokens = "{tokens}"\n' if number == 1 else ''
            config = place / f'c{number}/controller.toml'
            config.write_text(keys + config.read_text() + tables)
            self.controllers.append(self.start('controller', f'c{number}'))
            if number == 1:
                wait_for(PORTS['quorumfence'])
            else:
                self.run('member', 'add', f'controller-{number}', '--promote', '--wait')

    def run(self, *arguments):
        ran = subprocess.run([self.program, *arguments], cwd=self.place, env=self.environment, capture_output=True, text=True)
        if ran.returncode != 0:
            sys.exit(f"quorumfence {' '.join(arguments[:2])}: {ran.stderr}")
        return ran.stdout.strip()

    def start(self, kind, directory):
        with open(self.place / f'{directory}.log', 'wb') as log:
            command = [self.program, kind, 'run', '--config', f'{directory}/{kind}.toml']
            process = subprocess.Popen(command, cwd=self.place, env=self.environment, stdout=log, stderr=log)
        self.ending.callback(end, process)
        return process

    def way_in(self, role):
        return '--token', self.run('token', 'create', '--role', role), '--controller', self.FIRST

    def join_agent(self, host, *more):
        self.run('agent', 'join', *self.way_in('agent'), '--host', host, '--data-dir', host, *more)


def start_ours(place, program, ending):
    ours, port = Ours(place, program, ending), PORTS['quorumfence']
    ours.join_agent(HOST)
    make_segments(port)
    segment = must(port, 'GET', '/v1/segments')['segments'][0]['uuid']
    host = {'name': HOST, 'type': 'COMPUTE', 'control_attributes': 'SSH'}
    must(port, 'POST', f'/v1/segments/{segment}/hosts', {'host': host})
    return ours.controllers


def end(process):
    process.terminate()
    process.wait()


def make_segments(port):
    for number in range(10):
        segment = {'name': f'rack-{number}', 'recovery_method': 'auto', 'service_type': 'COMPUTE'}
        must(port, 'POST', '/v1/segments', {'segment': segment})


def measure(port, load, seconds):
    """Returns wrk's figures: answers a second without those that failed, p50 and p99 in milliseconds, and how many failed."""
    what, connections, clients = load
    script = HERE / 'ask.lua'
    command = ['wrk', '-t1', f'-c{clients}', f'-d{seconds}s', f'--timeout={PATIENCE}s', '-s', script, f'http://127.0.0.1:{port}']
    command += ['--', what, connections, str(next(MOMENTS)), *TOKENS]
    printed = subprocess.run(command, check=True, capture_output=True, text=True)
    told = json.loads(printed.stdout.splitlines()[-1])
    # What was under way at the end is done before the next turn, and is not counted against anybody.
    wait_for(port)
    for status in ('new', 'running', 'error', 'failed') if port in PORTS.values() else ():
        until(f'no notification is {status}', lambda: not must(port, 'GET', f'/v1/notifications?status={status}&limit=1')['notifications'])
    return (told['answers'] - told['failed']) / told['seconds'], told['p50'], told['p99'], told['failed']


def compare(load, seconds):
    figures = {name: [] for name in MEASURED}
    for _ in range(ROUNDS):
        for name, port in MEASURED.items():
            figures[name].append(measure(port, load, seconds))
    rates, asked = {}, '{:8} {:11} {:7}'.format(*load)
    for name, rounds in figures.items():
        *timed, failed = zip(*rounds)
        rates[name], p50, p99 = map(statistics.median, timed)
        print(f'{asked}  {name:12} {rates[name]:9.1f} {p50:7.1f}ms {p99:7.1f}ms {sum(failed):7}')
    whole, api = (rates['quorumfence'] / rates[name] for name in ('masakari', 'its API'))
    print(f"{asked}  {'ratio':12} {whole:9.1f}, and {api:.1f} to its API", flush=True)


def memory(processes):
    """Returns what the processes and their children hold, in MiB."""
    wanted, pages = {process.pid for process in processes}, 0
    for stat in sorted(pathlib.Path('/proc').glob('[0-9]*/stat'), key=lambda path: int(path.parent.name)):
        try:
            fields = stat.read_text().rsplit(')', 1)[1].split()
        except OSError:
            continue
        if int(stat.parent.name) in wanted or int(fields[1]) in wanted:
            wanted.add(int(stat.parent.name))
            pages += int(fields[21])
    return pages * os.sysconf('SC_PAGE_SIZE') / 2**20


def main():
    program, programs = pathlib.Path(sys.argv[1]).absolute(), pathlib.Path(sys.argv[2]).absolute()
    seconds = int(sys.argv[3]) if len(sys.argv) > 3 else 5
    with tempfile.TemporaryDirectory() as place, contextlib.ExitStack() as ending:
        places = {name: pathlib.Path(place) / str(port) for name, port in MEASURED.items()}
        for path in places.values():
            path.mkdir()
        processes = {name: start_masakari(name, places[name], programs, ending) for name in ('its API', 'masakari')}
        processes['three controllers'] = start_ours(places['quorumfence'], program, ending)
        print(f'medians of {ROUNDS} rounds of {seconds} s each, in turns')
        print('REQUEST  CONNECTIONS CLIENTS  WHO           A SECOND       P50       P99  FAILED')
        for load in LOADS:
            compare(load, seconds)
        print('memory:', ', '.join(f'{name} {memory(own):.0f} MiB' for name, own in processes.items()))


if __name__ == '__main__':
    main()
