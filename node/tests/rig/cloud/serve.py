"""Serves one API of the lane `cloud`, in the control plane's directory: serve.py SERVICE_TYPE ADDRESS

Neutron and Cinder are stubs behind the real token middleware. While the file SERVICE_TYPE.mistyped exists, that
middleware has a `service_type` which the catalog lacks. While SERVICE_TYPE.stalled exists, changes wait.
"""

import importlib
import json
import os
import re
import subprocess
import sys
import time
import uuid

import waitress
import webob.dec
from oslo_config import cfg
from paste import deploy

MODULES = {'placement': 'placement.wsgi.api', 'image': 'glance.wsgi.api', 'compute': 'nova.wsgi.osapi_compute'}
SECRET_UUID = '5ec4e700-0000-4000-8000-000000000001'

service, listen = sys.argv[1:]
# The services parse the command line too.
del sys.argv[1:]


class Neutron:
    """A cloud without networks. Nova asks for ports also if a server has none."""

    version = ('v2.0', 'v2.0', {})

    def answer(self, request):
        kind, *key = request.path.removesuffix('.json').split('/')[2:]
        if key:
            return 404, {'NeutronError': {'type': 'NetworkNotFound', 'message': 'No such network.', 'detail': ''}}
        return 200, {kind.replace('-', '_'): []}


class Cinder:
    """Volumes are images in Ceph's pool `vms`, each imported from a file."""

    version = ('v3.0', 'v3', {'min_version': '3.0', 'version': '3.71'})

    def __init__(self):
        self.volumes = {}
        self.attachments = {}

    def answer(self, request):
        kind, *rest = re.sub(r'^/v3(/[0-9a-f]{32})?/', '', request.path).split('/')
        body = json.loads(request.body or '{}')
        try:
            return 200, getattr(self, f'on_{kind}')(request, body, *rest)
        except KeyError:
            return 404, {'itemNotFound': {'code': 404, 'message': f'No such item among the {kind}.'}}

    def on_volumes(self, request, body, key=None, part=None):
        if key == 'detail':
            return {'volumes': [] if 'marker' in request.params else [self.view(key) for key in self.volumes]}
        if key is None:
            key = str(uuid.uuid4())
            subprocess.run(['rbd', 'import', '--no-progress', body['file'], f'vms/{key}'], check=True, timeout=60)
            self.volumes[key] = body
        if part == 'encryption':
            return {'provider': 'luks', 'control_location': 'front-end', 'encryption_key_id': self.volumes[key]['key']} \
                if self.view(key)['encrypted'] else {'encryption_key_id': None}
        return {'volume': self.view(key)}

    def view(self, key):
        is_used = any(row['volume_id'] == key for row in self.attachments.values())
        return {'id': key, 'name': key, 'description': '', 'size': 1, 'status': 'in-use' if is_used else 'available',
                'bootable': 'true', 'encrypted': 'key' in self.volumes[key], 'multiattach': False, 'metadata': {},
                'attachments': [], 'availability_zone': 'nova', 'created_at': '', 'snapshot_id': None,
                'volume_type': 'rbd', 'volume_image_metadata': self.volumes[key].get('image', {})}

    def on_attachments(self, request, body, key=None, _action=None):
        if request.method == 'GET' and key in (None, 'detail'):
            return {'attachments': [row for row in self.attachments.values() if row['instance'] in request.query_string]}
        if key is None:
            key = self.attach(body['attachment']['volume_uuid'], body['attachment']['instance_uuid'])
        return {'attachment': self.attachments.pop(key) if request.method == 'DELETE' else self.attachments[key]}

    def attach(self, volume, server):
        key = str(uuid.uuid4())
        connection = {'driver_volume_type': 'rbd', 'name': f'vms/{volume}', 'volume_id': volume,
                      'hosts': [listen.split(':')[0]], 'ports': ['6789'], 'encrypted': self.view(volume)['encrypted'],
                      'auth_enabled': True, 'auth_username': 'libvirt', 'secret_type': 'ceph', 'secret_uuid': SECRET_UUID}
        self.attachments[key] = {'id': key, 'volume_id': volume, 'instance': server, 'status': 'attached',
                                 'attach_mode': 'rw', 'connection_info': connection}
        return key


def behind_keystone(stub):
    @webob.dec.wsgify
    def protected(request):
        status, document = stub.answer(request)
        return webob.Response(status=status, json=document)

    # Imported late: Barbican replaces the global configuration, in which this module registers its options.
    from keystonemiddleware import auth_token

    cfg.CONF(['--config-file', 'stub.conf'], project='stub')
    typed = auth_token.AuthProtocol(protected, {'service_type': service})
    mistyped = auth_token.AuthProtocol(protected, {'service_type': 'volume'})

    @webob.dec.wsgify
    def root(request):
        if request.path == '/':
            name, path, more = stub.version
            links = [{'rel': 'self', 'href': f'{request.host_url}/{path}/'}]
            return webob.Response(json={'versions': [{'id': name, 'status': 'CURRENT', 'links': links, **more}]})
        for _ in range(600):
            if request.method == 'GET' or not os.path.exists(f'{service}.stalled'):
                break
            time.sleep(0.1)
        response = request.get_response(mistyped if os.path.exists(f'{service}.mistyped') else typed)
        print(request.method, request.path, response.status_int, flush=True)
        return response

    return root


def application():
    if service in MODULES:
        return importlib.import_module(MODULES[service]).application
    if service == 'key-manager':
        return deploy.loadapp(f'config:{sys.prefix}/etc/barbican/barbican-api-paste.ini')
    return behind_keystone(Neutron() if service == 'network' else Cinder())


waitress.serve(application(), listen=listen, threads=8)
