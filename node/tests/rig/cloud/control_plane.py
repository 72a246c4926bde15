"""The control plane of the lane `cloud`: Keystone, Placement, Glance, Barbican, Neutron, Cinder and Nova.

    control_plane.py prepare DIRECTORY               makes the databases
    control_plane.py run DIRECTORY ADDRESS CEPH_CONF runs it on a copy of them, as process 1 of a namespace

`run` prints "ready", obeys the lines "stop scheduler" and "start scheduler" on its standard input, and ends with it.
Each service logs to DIRECTORY/NAME.log.
"""

import base64
import json
import os
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
PREFIX = Path(sys.prefix)
KEYSTONE = HERE.parents[1] / 'cli/nova/start_keystone.py'
PASSWORD = 'adm1n-secret'
PORTS = {'identity': 5000, 'compute': 8774, 'placement': 8778, 'image': 9292, 'network': 9696, 'block-storage': 8776,
         'key-manager': 9311}
BUS_PORT = 5672
CEPH_SECRET = '5ec4e700-0000-4000-8000-000000000001'
START_SECONDS = 600

mode = sys.argv[1]
directory = Path(sys.argv[2]).resolve()
address, ceph_conf = sys.argv[3:] or ('127.0.0.1', '')


def url(service):
    return f'http://{address}:{PORTS[service]}'


def database(name):
    return {'connection': f'mysql+pymysql://cloud@localhost/{name}?unix_socket={directory}/mariadb.sock'}


def write_ini(name, sections):
    lines = [f'[{title}]\n' + ''.join(f'{key} = {value}\n' for key, value in options.items())
             for title, options in sections.items()]
    (directory / name).write_text('\n'.join(lines))


def configure():
    login = {'auth_type': 'password', 'auth_url': url('identity') + '/v3', 'region_name': 'RegionOne',
             'username': 'admin', 'password': PASSWORD, 'user_domain_id': 'default',
             'project_name': 'admin', 'project_domain_id': 'default'}
    middleware = {**login, 'www_authenticate_uri': url('identity'), 'service_token_roles': 'admin',
                  'service_token_roles_required': True}

    def checks_tokens(service):
        return {'keystone_authtoken': {**middleware, 'service_type': service}}

    write_ini('placement.conf', {**checks_tokens('placement'), 'placement_database': database('placement')})
    write_ini('glance-api.conf', {
        **checks_tokens('image'),
        'DEFAULT': {'enabled_backends': 'files:file'},
        'database': {'connection': f'sqlite:///{directory}/glance.db'},
        'glance_store': {'default_backend': 'files'},
        **{store: {'filesystem_store_datadir': directory / store}
           for store in ('files', 'os_glance_staging_store', 'os_glance_tasks_store')},
        'paste_deploy': {'flavor': 'keystone', 'config_file': PREFIX / 'etc/glance/glance-api-paste.ini'}})
    write_ini('barbican.conf', {
        **checks_tokens('key-manager'),
        'DEFAULT': {'host_href': url('key-manager'), 'db_auto_create': True},
        'database': {'connection': f'sqlite:///{directory}/barbican.db'},
        'simple_crypto_plugin': {'kek': base64.urlsafe_b64encode(os.urandom(32)).decode()}})
    everywhere = {
        'DEFAULT': {'transport_url': f'rabbit://guest:guest@{address}:{BUS_PORT}/', 'state_path': directory},
        'placement': login,
        'neutron': login,
        'cinder': {**login, 'catalog_info': 'block-storage::publicURL'},
        'barbican': {'auth_endpoint': url('identity') + '/v3', 'send_service_user_token': True},
        'barbican_service_user': login,
        'service_user': {**login, 'send_service_user_token': True},
        'oslo_concurrency': {'lock_path': directory / 'locks'},
        'oslo_messaging_notifications': {'driver': 'noop'},
        'vnc': {'enabled': False}}
    write_ini('compute.conf', everywhere)
    write_ini('neutron.conf', {
        **checks_tokens('network'),
        'DEFAULT': {**everywhere['DEFAULT'], 'core_plugin': 'ml2', 'rpc_workers': 1, 'rpc_state_report_workers': 0,
                    'dhcp_agent_notification': False, 'api_paste_config': PREFIX / 'etc/neutron/api-paste.ini'},
        'nova': login,
        'placement': login,
        'database': database('neutron'),
        'oslo_concurrency': everywhere['oslo_concurrency'],
        'quotas': {'quota_port': -1},
        'ml2': {'type_drivers': 'vlan', 'project_network_types': 'vlan', 'mechanism_drivers': 'openvswitch'},
        'ml2_type_vlan': {'network_vlan_ranges': 'physnet1:100:110'}})
    write_ini('switch.conf', {
        'DEFAULT': everywhere['DEFAULT'],
        'ovs': {'datapath_type': 'netdev', 'bridge_mappings': 'physnet1:br-ex'},
        'securitygroup': {'firewall_driver': 'noop'},
        'agent': {'root_helper': 'env'},
        **{name: {'helper_command': 'privsep-helper'} for name in ('privsep', 'privsep_link')}})
    write_ini('cinder.conf', {
        **checks_tokens('block-storage'),
        'DEFAULT': {**everywhere['DEFAULT'], 'my_ip': address, 'enabled_backends': 'ceph', 'quota_volumes': -1,
                    'quota_gigabytes': -1, 'api_paste_config': PREFIX / 'etc/cinder/api-paste.ini'},
        'nova': login,
        'service_user': everywhere['service_user'],
        'database': database('cinder'),
        'oslo_concurrency': everywhere['oslo_concurrency'],
        'ceph': {'volume_driver': 'cinder.volume.drivers.rbd.RBDDriver', 'rbd_pool': 'vms', 'rbd_user': 'libvirt',
                 'rbd_ceph_conf': ceph_conf, 'rbd_secret_uuid': CEPH_SECRET, 'max_over_subscription_ratio': 1000}})
    write_ini('nova.conf', {
        **everywhere,
        **checks_tokens('compute'),
        'api_database': database('nova_api'),
        'database': database('nova'),
        'conductor': {'workers': 1},
        'scheduler': {'workers': 1},
        'quota': {'driver': 'nova.quota.NoopQuotaDriver'}})
    (directory / 'api-paste.ini').write_text((PREFIX / 'etc/nova/api-paste.ini').read_text())
    (directory / 'policy.yaml').write_text('{}\n')
    # Flavors without a disk size keep snapshots as small as the image.
    (directory / 'policy.d').mkdir(exist_ok=True)
    (directory / 'policy.d/disks.yaml').write_text('"os_compute_api:servers:create:zero_disk_flavor": "@"\n')


def start(name, *command, **variables):
    with open(directory / f'{name}.log', 'ab') as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                                env={**os.environ, **variables})


def finish(name, *command):
    if start(name, *command).wait(START_SECONDS) != 0:
        sys.exit(f'{command} failed; see {directory}/{name}.log')


def wait_for(what, is_ready):
    end = time.monotonic() + START_SECONDS
    while not is_ready():
        if time.monotonic() > end:
            sys.exit(f'{what} did not start; see the logs in {directory}')
        time.sleep(0.2)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((address, port)) == 0


def sql(statement):
    client = ['mariadb', '--no-defaults', f'--socket={directory}/mariadb.sock', '--execute', statement]
    return subprocess.run(client, capture_output=True, check=False).returncode == 0


def start_mariadb():
    (directory / 'mariadb').mkdir(exist_ok=True)
    server = start('mariadb', 'mariadbd', '--no-defaults', '--user=root', f'--datadir={directory}/mariadb',
                   f'--socket={directory}/mariadb.sock', '--skip-networking', '--skip-grant-tables',
                   '--character-set-server=utf8', '--innodb-log-file-size=8M', '--innodb-flush-method=nosync',
                   '--innodb-flush-log-at-trx-commit=0', '--debug-no-sync')
    wait_for('MariaDB', lambda: sql('select 1'))
    return server


def prepare():
    server = start_mariadb()
    try:
        for name in ('placement', 'nova_api', 'nova', 'nova_cell0', 'neutron', 'cinder'):
            sql(f'create database {name}')
        finish('keystone', sys.executable, KEYSTONE, directory / 'keystone')
        finish('glance', 'glance-manage', '--config-file', 'glance-api.conf', 'db_sync')
        finish('placement', 'placement-manage', '--config-file', 'placement.conf', 'db', 'sync')
        finish('neutron', 'neutron-db-manage', '--config-file', 'neutron.conf', 'upgrade', 'heads')
        finish('cinder', 'cinder-manage', '--config-file', 'cinder.conf', 'db', 'sync')
        manage = ('nova', 'nova-manage', '--config-file', 'nova.conf')
        finish(*manage, 'api_db', 'sync')
        # Templates, which Nova fills in from the configuration of each run.
        cell = '{scheme}://{username}@{hostname}/NAME?{query}'
        bus = '{scheme}://{username}:{password}@{hostname}:{port}/'
        finish(*manage, 'cell_v2', 'map_cell0', '--database_connection', cell.replace('NAME', 'nova_cell0'))
        finish(*manage, 'cell_v2', 'create_cell', '--database_connection', cell.replace('NAME', 'nova'),
               '--transport-url', bus)
        finish(*manage, 'db', 'sync')
    finally:
        server.terminate()
        server.wait(START_SECONDS)


def free_port():
    with socket.create_server(('127.0.0.1', 0)) as probe:
        return str(probe.getsockname()[1])


def start_rabbitmq():
    (directory / 'rabbitmq.conf').write_text(f'loopback_users = none\nlisteners.tcp.1 = {address}:{BUS_PORT}\n')
    erlang = '+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}'
    start('rabbitmq', '/usr/lib/rabbitmq/bin/rabbitmq-server', ERL_EPMD_ADDRESS='127.0.0.1',
          # Erlang's own ports may belong to another RabbitMQ on this machine.
          ERL_EPMD_PORT=free_port(), RABBITMQ_DIST_PORT=free_port(),
          RABBITMQ_NODENAME='rabbit@localhost', RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=erlang,
          RABBITMQ_CONFIG_FILE=f'{directory}/rabbitmq.conf', RABBITMQ_MNESIA_BASE=f'{directory}/mnesia',
          RABBITMQ_LOG_BASE=str(directory), RABBITMQ_ENABLED_PLUGINS_FILE=f'{directory}/plugins')


def start_ceph_manager():
    """Nova reads the size of its pool, which only a manager knows."""
    (directory / 'mgr').mkdir()
    finish('mgr', 'ceph', 'auth', 'get-or-create', 'mgr.a', 'mon', 'allow *', 'osd', 'allow *', '-o', 'mgr/keyring')
    start('mgr', 'ceph-mgr', '--foreground', '--id', 'a', '--keyring', f'{directory}/mgr/keyring', '--mgr-data',
          f'{directory}/mgr', '--public-addr', address, '--mgr-module-path', f'{directory}/mgr')


def keystone(method, path, body=None, token=''):
    request = urllib.request.Request(f'{url("identity")}/v3{path}', json.dumps(body).encode() if body else None,
                                     {'Content-Type': 'application/json', 'X-Auth-Token': token}, method=method)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.headers, json.loads(answer.read() or '{}')


def register():
    """Completes the catalog, and adds the project `tenant` with a member of the same name."""
    admin = {'name': 'admin', 'domain': {'id': 'default'}}
    identity = {'methods': ['password'], 'password': {'user': {**admin, 'password': PASSWORD}}}
    headers, login = keystone('POST', '/auth/tokens', {'auth': {'identity': identity, 'scope': {'project': admin}}})
    token = headers['X-Subject-Token']

    def create(kind, **fields):
        return keystone('POST', f'/{kind}s', {kind: fields}, token)[1][kind]['id']

    for kind in ('placement', 'image', 'network', 'block-storage', 'key-manager'):
        service = create('service', type=kind, name=kind)
        endpoint = url(kind) + ('/v3' if kind == 'block-storage' else '')
        for interface in ('internal', 'public'):
            create('endpoint', service_id=service, interface=interface, region_id='RegionOne', url=endpoint)
    project = create('project', name='tenant', domain_id='default')
    member = create('user', name='tenant', password=PASSWORD, domain_id='default')
    roles = {role['name']: role['id'] for role in keystone('GET', '/roles', None, token)[1]['roles']}
    for user, role in ((member, 'member'), (login['token']['user']['id'], 'admin')):
        keystone('PUT', f'/projects/{project}/users/{user}/roles/{roles[role]}', None, token)
    # The services log in as admin, and Neutron lets only a service bind ports.
    own = f"/projects/{login['token']['project']['id']}/users/{login['token']['user']['id']}"
    keystone('PUT', f"{own}/roles/{roles['service']}", None, token)


def serve(service):
    start(service, sys.executable, HERE / 'serve.py', service, f'{address}:{PORTS[service]}')


def start_nova(service):
    return start(service, f'nova-{service}', '--config-file', 'nova.conf')


def run():
    os.environ['CEPH_CONF'] = ceph_conf
    start_rabbitmq()
    addresses = [f'{address}:{port}' for port in (PORTS['identity'], PORTS['compute'], 15868)]
    (directory / 'keystone.log').unlink()
    # Without a cache and cheap hashes, Keystone takes a whole core.
    start('keystone', sys.executable, KEYSTONE, directory / 'keystone', *addresses, OS_CACHE__ENABLED='true',
          OS_CACHE__BACKEND='dogpile.cache.memory', OS_IDENTITY__PASSWORD_HASH_ROUNDS='4')
    start_mariadb()
    start_ceph_manager()
    for service in ('placement', 'image', 'key-manager'):
        serve(service)
    wait_for('Keystone', lambda: 'ready\n' in (directory / 'keystone.log').read_text())
    register()
    wait_for('Placement', lambda: listens(PORTS['placement']))
    wait_for('RabbitMQ', lambda: listens(BUS_PORT))
    for service in ('compute', 'network', 'block-storage'):
        serve(service)
    start('neutron-rpc', 'neutron-rpc-server', '--config-file', 'neutron.conf')
    for service in ('cinder-scheduler', 'cinder-volume'):
        start(service, service, '--config-file', 'cinder.conf')
    running = {service: start_nova(service) for service in ('conductor', 'scheduler')}
    for service, port in PORTS.items():
        wait_for(service, lambda port=port: listens(port))
    print('ready', flush=True)
    for line in sys.stdin:
        verb, service = line.split()
        if verb == 'start':
            running[service] = start_nova(service)
        else:
            os.killpg(running[service].pid, signal.SIGKILL)


directory.mkdir(exist_ok=True)
os.chdir(directory)
os.environ.update({f'OS_{name}_CONFIG_DIR': str(directory) for name in ('PLACEMENT', 'GLANCE', 'NOVA', 'NEUTRON')},
                  OS_NEUTRON_CONFIG_FILES='neutron.conf', TMPDIR=str(directory),
                  HOME=str(directory), PATH=f'{PREFIX}/bin:/usr/sbin:/usr/bin:/sbin:/bin', OPENBLAS_NUM_THREADS='1')
# Without compiled modules each service takes several times as long to start.
os.environ.pop('PYTHONDONTWRITEBYTECODE', None)
configure()
{'prepare': prepare, 'run': run}[mode]()
