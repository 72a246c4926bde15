"""Serves one API of the lane `cloud`, in the control plane's directory: serve.py SERVICE_TYPE ADDRESS

Cinder can be made to fail. While the file block-storage.mistyped exists, its token middleware has a `service_type`
which the catalog lacks. While block-storage.stalled exists, changes wait.
"""

import importlib
import os
import sys
import time

import waitress
import webob.dec
from paste import deploy

MODULES = {'placement': 'placement.wsgi.api', 'image': 'glance.wsgi.api', 'compute': 'nova.wsgi.osapi_compute',
           'network': 'neutron.wsgi.api', 'block-storage': 'cinder.wsgi.api'}

service, listen = sys.argv[1:]
# The services parse the command line too.
del sys.argv[1:]


def with_faults(cinder):
    # Imported late: Barbican replaces the global configuration, in which this module registers its options.
    from keystonemiddleware import auth_token

    mistyped = auth_token.AuthProtocol(cinder, {'service_type': 'volume'})

    @webob.dec.wsgify
    def root(request):
        for _ in range(600):
            if request.method == 'GET' or not os.path.exists(f'{service}.stalled'):
                break
            time.sleep(0.1)
        is_mistyped = request.path != '/' and os.path.exists(f'{service}.mistyped')
        return request.get_response(mistyped if is_mistyped else cinder)

    return root


def application():
    if service == 'key-manager':
        return deploy.loadapp(f'config:{sys.prefix}/etc/barbican/barbican-api-paste.ini')
    api = importlib.import_module(MODULES[service]).application
    return with_faults(api) if service == 'block-storage' else api


waitress.serve(application(), listen=listen, threads=8)
