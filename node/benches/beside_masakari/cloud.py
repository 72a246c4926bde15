"""As much of Keystone and Nova as Masakari and Quorumfence ask for. It answers at once, and an evacuation is over when it is ordered:
what is measured against it is the time that they add. What Nova really does is tested against a real one, in node/tests/cli/nova.
"""

import http.server
import json
import threading
import time
import urllib.parse
import uuid

HOST = 'OS-EXT-SRV-ATTR:host'
SPARE = 'spare'


class Cloud(http.server.ThreadingHTTPServer):
    """Serves on a free port until the program ends."""

    request_queue_size = 128

    def __init__(self, hosts):
        super().__init__(('127.0.0.1', 0), Answer)
        self.url = f'http://127.0.0.1:{self.server_port}'
        self.services = [
            {'id': str(uuid.uuid4()), 'host': host, 'binary': 'nova-compute', 'status': 'enabled', 'state': 'up', 'forced_down': False}
            for host in hosts]
        self.servers, self.migrations = {}, []
        self.forget()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def forget(self):
        """Counts anew: when each evacuation was ordered, the requests to Nova, and the tokens."""
        self.orders, self.requests, self.tokens = [], [], []

    def boot(self, host, count):
        for name in (str(uuid.uuid4()) for _ in range(count)):
            self.servers[name] = {
                'id': name, 'name': name, 'image': '', 'flavor': {}, 'metadata': {}, 'locked': False, 'status': 'ACTIVE', HOST: host,
                'OS-EXT-SRV-ATTR:hypervisor_hostname': host, 'OS-EXT-STS:vm_state': 'active', 'OS-EXT-STS:task_state': None,
                'OS-EXT-STS:power_state': 1}

    def log_in(self):
        self.tokens.append(time.monotonic())
        endpoints = [{'interface': kind, 'region_id': 'one', 'url': f'{self.url}/v2.1'} for kind in ('public', 'internal', 'admin')]
        named = {'id': 'admin', 'name': 'admin', 'domain': {'id': 'default', 'name': 'Default'}}
        catalog = [{'type': 'compute', 'name': 'nova', 'endpoints': endpoints}]
        return {'token': {'expires_at': '2099-01-01T00:00:00Z', 'user': named, 'project': named, 'roles': [named], 'catalog': catalog}}

    def act(self, server, body):
        if 'evacuate' in body:
            self.orders.append(time.monotonic())
            self.migrations.append({
                'id': len(self.orders), 'instance_uuid': server['id'], 'status': 'done', 'migration_type': 'evacuation',
                'source_compute': server[HOST], 'dest_compute': SPARE})
            server.update({HOST: SPARE, 'OS-EXT-SRV-ATTR:hypervisor_hostname': SPARE})

    def nova(self, path, query, body):
        def picked(rows, **columns):
            return [row for row in list(rows) if all(row[column] == query[key] for key, column in columns.items() if key in query)]

        self.requests.append(path)
        match path:
            case ['os-services']:
                return {'services': picked(self.services, host='host')}
            case ['os-services', name]:
                service, = (row for row in self.services if row['id'] == name)
                service.update(body)
                return {'service': service}
            case ['servers', 'detail']:
                return {'servers': picked(self.servers.values(), host=HOST)}
            case ['servers', name]:
                return {'server': self.servers[name]}
            case ['servers', name, 'action']:
                return self.act(self.servers[name], body)
            case ['os-migrations']:
                columns = ('instance_uuid', 'source_compute', 'migration_type')
                return {'migrations': picked(self.migrations, **{column: column for column in columns})}
            case ['os-server-groups']:
                return {'server_groups': []}
        raise LookupError(f'nobody was expected to ask for {path}')


class Answer(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True

    def answer(self):
        url, cloud = urllib.parse.urlsplit(self.path), self.server
        body = json.loads(self.rfile.read(int(self.headers.get('Content-Length') or 0)) or 'null')
        match [part for part in url.path.split('/') if part]:
            case ['v3', 'auth', 'tokens']:
                told = cloud.log_in()
            case ['v3' | 'v2.1' as root]:
                links = [{'rel': 'self', 'href': f'{cloud.url}/{root}/'}]
                told = {'version': {'id': root, 'status': 'CURRENT', 'min_version': '2.1', 'version': '2.104', 'links': links}}
            case [_, *path]:
                told = cloud.nova(path, dict(urllib.parse.parse_qsl(url.query)), body)
        text = json.dumps(told).encode() if told else b''
        self.send_response(200)
        for header in (('Content-Type', 'application/json'), ('Content-Length', len(text)), ('X-Subject-Token', 'token')):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = do_PUT = answer

    def log_message(self, *_):
        pass
