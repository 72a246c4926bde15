"""The API of a real Masakari: start_masakari.py DIRECTORY ADDRESS KEYSTONE_ADDRESS. It prints "ready" when it listens.

Its database and its masakari.conf are in the directory. It has no engine. It finds Nova in the catalog of start_keystone.py.
"""

import subprocess
import sys
from pathlib import Path

import eventlet

eventlet.monkey_patch()

CONF = """\
[DEFAULT]
auth_strategy = keystone
masakari_api_listen = {host}
masakari_api_listen_port = {port}
masakari_api_workers = 1
transport_url = fake://
log_file = {directory}/masakari.log
nova_catalog_admin_info = compute:compute:publicURL
os_privileged_user_name = admin
os_privileged_user_password = {password}
os_privileged_user_tenant = admin
os_privileged_user_auth_url = {keystone}
os_user_domain_name = Default
os_project_domain_name = Default

[keystone_authtoken]
auth_type = password
auth_url = {keystone}
www_authenticate_uri = {keystone}
username = admin
password = {password}
project_name = admin
user_domain_id = default
project_domain_id = default
service_type = instance-ha

[wsgi]
api_paste_config = {prefix}/etc/masakari/api-paste.ini

[database]
connection = sqlite:///{directory}/masakari.sqlite

[taskflow]
connection = sqlite:///{directory}/taskflow.sqlite

[oslo_messaging_notifications]
driver = noop
"""


def serve(conf):
    """Serves in this process. masakari-api forks a worker, which a kill would miss."""
    from masakari import config, objects, service
    from masakari.conf import CONF as OPTIONS
    from oslo_log import log

    config.parse_args([sys.argv[0], '--config-file', str(conf)])
    log.setup(OPTIONS, 'masakari')
    objects.register_all()
    server = service.WSGIService('masakari_api')
    server.start()
    print('ready', flush=True)
    server.wait()


def main():
    place, address, keystone = sys.argv[1:]
    host, port = address.split(':')
    directory = Path(place).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    conf = directory / 'masakari.conf'
    conf.write_text(CONF.format(directory=directory, host=host, port=port, keystone=f'http://{keystone}/v3',
                                password='adm1n-secret', prefix=sys.prefix), encoding='utf-8')
    manage = Path(sys.prefix) / 'bin/masakari-manage'
    subprocess.run([manage, '--config-file', conf, 'db', 'sync'], check=True, stdout=sys.stderr)
    serve(conf)


if __name__ == '__main__':
    main()
