"""A real Keystone: start_keystone.py DIRECTORY [ADDRESS NOVA_ADDRESS MASAKARI_ADDRESS]. It prints two application credentials, of a
controller and of somebody who may only read, and "ready".

The first start in a directory makes its database; a copy of that directory starts faster. The catalog names Nova at its address.
"""

import json
import os
import subprocess
import sys
import threading
import time
import urllib.request

directory, address, nova, masakari = os.path.abspath(sys.argv[1]), *(sys.argv[2:] or ('127.0.0.1:0', None, None))
PASSWORD = 'adm1n-secret'
# All that a controller asks of Nova.
ALLOWED = [
    ('GET', '/v2.1/os-services'), ('PUT', '/v2.1/os-services/*'), ('GET', '/v2.1/servers/detail'), ('GET', '/v2.1/servers/*'),
    ('POST', '/v2.1/servers/*/action'), ('GET', '/v2.1/os-migrations'), ('GET', '/v2.1/os-server-groups'),
    ('GET', '/v2.1/os-aggregates'), ('POST', '/v2.1/os-aggregates/*/action'), ('GET', '/v2.1/servers/*/os-instance-actions'),
    ('GET', '/v2.1/servers/*/os-volume_attachments'), ('GET', '/v2.1/images/*')]
CONF = f"""
[database]
connection = sqlite:///{directory}/keystone.db
[fernet_tokens]
key_repository = {directory}/fernet
[credential]
key_repository = {directory}/credential
[fernet_receipts]
key_repository = {directory}/fernet
[cache]
enabled = false
"""


def manage(*arguments):
    program = os.path.join(os.path.dirname(sys.executable), 'keystone-manage')
    subprocess.run([program, '--config-file', f'{directory}/keystone.conf', *arguments], check=True)


def ask(method, path, body, token=None):
    headers = {'Content-Type': 'application/json', **({'X-Auth-Token': token} if token else {})}
    request = urllib.request.Request(
        f'http://{address}{path}', json.dumps(body).encode() if body else None, headers, method=method)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.headers, json.loads(answer.read() or '{}')


def write_catalog():
    """Names this Keystone and Nova, in place of those of an earlier start, and lets a controller in."""
    user = {'name': 'admin', 'domain': {'id': 'default'}, 'password': PASSWORD}
    scope = {'project': {'name': 'admin', 'domain': {'id': 'default'}}}
    login = {'auth': {'identity': {'methods': ['password'], 'password': {'user': user}}, 'scope': scope}}
    headers, body = ask('POST', '/v3/auth/tokens', login)
    token = headers['X-Subject-Token']
    for service in ask('GET', '/v3/services', None, token)[1]['services']:
        ask('DELETE', f"/v3/services/{service['id']}", None, token)
    for kind, url in (('identity', f'http://{address}/v3'), ('compute', f'http://{nova}/v2.1'),
                      ('instance-ha', f'http://{masakari}/v1/%(tenant_id)s')):
        service = ask('POST', '/v3/services', {'service': {'type': kind, 'name': kind}}, token)[1]['service']
        for interface in ('internal', 'public'):
            endpoint = {'service_id': service['id'], 'interface': interface, 'region_id': 'RegionOne', 'url': url}
            ask('POST', '/v3/endpoints', {'endpoint': endpoint}, token)
    rules = [{'service': 'compute', 'method': method, 'path': path} for method, path in ALLOWED]
    path = f"/v3/users/{body['token']['user']['id']}/application_credentials"
    for name, more in (('credential', {'roles': [{'name': 'admin'}], 'access_rules': rules}),
                       ('reader', {'roles': [{'name': 'reader'}]})):
        credential = {'application_credential': {'name': f'{name}-{address}', **more}}
        credential = ask('POST', path, credential, token)[1]['application_credential']
        print(name, credential['id'], credential['secret'])


os.makedirs(directory, exist_ok=True)
with open(f'{directory}/keystone.conf', 'w', encoding='ascii') as conf:
    conf.write(CONF)
if not os.path.exists(f'{directory}/made'):
    for folder in ('fernet', 'credential'):
        os.makedirs(f'{directory}/{folder}', mode=0o700, exist_ok=True)
    manage('db_sync')
    user = str(os.getuid())
    for what in ('fernet_setup', 'credential_setup'):
        manage(what, '--keystone-user', user, '--keystone-group', str(os.getgid()))
    manage('bootstrap', '--bootstrap-password', PASSWORD, '--bootstrap-region-id', 'RegionOne',
           '--bootstrap-public-url', f'http://{address}/v3')
    with open(f'{directory}/made', 'w', encoding='ascii'):
        pass
if not nova:
    sys.exit()

sys.argv = [sys.argv[0]]
os.environ['OS_KEYSTONE_CONFIG_DIR'] = directory

import waitress  # noqa: E402
from keystone.server import wsgi  # noqa: E402

application = wsgi.initialize_public_application()
server = threading.Thread(
    target=waitress.serve, args=(application,), kwargs={'listen': address, 'threads': 4}, daemon=True)
server.start()
for _ in range(100):
    try:
        write_catalog()
        break
    except OSError:
        time.sleep(0.1)
else:
    sys.exit('Keystone does not answer')
print('ready', flush=True)
server.join()
