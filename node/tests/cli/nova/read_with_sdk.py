"""Prints what openstacksdk makes of the cloud 'lab' in the current directory, or of the OS_* variables if it has no clouds.yaml."""

import json
import os
import warnings

from openstack.config import loader

warnings.simplefilter('ignore')
has_file = os.path.exists('clouds.yaml')
config = loader.OpenStackConfig(
    config_files=['clouds.yaml'], secure_files=['secure.yaml'], vendor_files=['clouds-public.yaml'], load_envvars=not has_file)
cloud = config.get_one('lab' if has_file else None)
auth = cloud.config['auth']


def named(kind, name):
    if auth.get(f'{kind}_id'):
        return auth[f'{kind}_id']
    keys = [f'{kind}_domain_id', f'{kind}_domain_name', 'default_domain_id', 'default_domain_name']
    return auth[name] + '@' + next(auth[key] for key in keys if auth.get(key))


if 'application_credential_id' in auth:
    login = [auth['application_credential_id'], auth['application_credential_secret']]
elif 'application_credential_name' in auth:
    login = [auth['application_credential_name'], named('user', 'username'), auth['application_credential_secret']]
else:
    login = [named('user', 'username'), auth['password'], named('project', 'project_name')]
interfaces = cloud.get_interface('compute')
verify, cert = cloud.get_requests_verify_args()
print(json.dumps({
    'auth_url': auth['auth_url'],
    'login': login,
    'region': cloud.get_region_name('compute') or None,
    'interfaces': [name.removesuffix('URL') for name in ([interfaces] if isinstance(interfaces, str) else interfaces)],
    'compute': cloud.get_endpoint('compute'),
    'verify': verify,
    'cert': [cert] if isinstance(cert, str) and cert else list(cert or []),
}))
