"""An administrator's visit to Horizon with masakari-dashboard: visit_horizon.py KEYSTONE_ADDRESS NOTIFICATION

Both are the real ones, with their forms and pages; Django's test client is the browser. Prints one line for each step: the first
cells of the table that it ends on, and what Horizon says in its corner. It runs in a directory of its own.
"""

import os
import re
import sys

import django
from django.conf import settings
import masakaridashboard
from masakaridashboard.local import enabled as masakari_enabled
from openstack_dashboard import enabled, settings as horizon
from openstack_dashboard.utils.settings import update_dashboards

keystone, notification = sys.argv[1:]
apps = list(horizon.INSTALLED_APPS)
update_dashboards([enabled, masakari_enabled], horizon.HORIZON_CONFIG, apps)
policy = os.path.join(os.path.dirname(masakaridashboard.__file__), 'conf/masakari_policy.yaml')
settings.configure(**{
    **{name: value for name, value in vars(horizon).items() if name.isupper()},
    'INSTALLED_APPS': list(dict.fromkeys(apps)),
    'ALLOWED_HOSTS': ['testserver'],
    'OPENSTACK_KEYSTONE_URL': f'http://{keystone}/v3',
    'POLICY_FILES': {**horizon.POLICY_FILES, 'instance-ha': policy},
    'CACHES': {'default': {'BACKEND': 'django.core.cache.backends.locmem.LocMemCache'}},
    'API_RESULT_PAGE_SIZE': 2,
    # Nobody looks at its style sheets, and making them takes a minute.
    'COMPRESS_ENABLED': False,
    'COMPRESS_OFFLINE': False,
    'COMPRESS_PRECOMPILERS': (),
})
django.setup()

from django.test import Client  # noqa: E402  (needs the settings)

browser = Client()


def visit(step, path, form=None, columns=('name',)):
    """Returns the ids of the rows that the page shows."""
    url = f'/masakaridashboard/{path}'
    answer = browser.get(url, follow=True) if form is None else browser.post(url, form, follow=True)
    assert answer.status_code == 200, (step, answer.status_code)
    context = answer.context_data
    assert 'form' not in context or not context['form'].errors, (step, context['form'].errors)
    tab = context['tab_group'].selected if 'tab_group' in context else None
    table, = tab._tables.values() if tab else [context['table']]
    rows = table.data
    cells = sorted({' '.join(str(getattr(row, column)) for column in columns) for row in rows})
    said = re.findall(r'<p><strong>(\w+): *</strong> *(.*?)</p>', answer.content.decode(), re.S)
    print(f'{step}:', '; '.join(cells + [f'{kind}: {words}' for kind, words in said]))
    return {getattr(row, columns[0]): table.get_object_id(row) for row in rows}


login = browser.post('/auth/login/', {'username': 'admin', 'password': 'adm1n-secret', 'region': 'default'})
assert login.status_code == 302, login.context_data['form'].errors

segment = {'recovery_method': 'auto', 'service_type': 'compute', 'description': '', 'is_enabled': 'on'}
south = visit('create', 'segments/create_segment', {**segment, 'name': 'south'})['south']
visit('create a third', 'segments/create_segment', {**segment, 'name': 'west'})
visit('next page', f'segments/?marker={south}')
changed = {'uuid': south, 'name': 'south', 'recovery_method': 'rh_priority', 'description': 'by the sea'}
visit('update', f'segments/{south}/update', changed, ('name', 'recovery_method', 'is_enabled'))

visit('notifications', 'notifications/', columns=('type', 'status'))
tab = f'notifications/{notification}/detail?tab=notification_details__'
visit('progress', f'{tab}notification_progress_details', columns=('action',))
visit('vmoves', 'vmoves/', columns=('server_name', 'source_host', 'status'))

host = visit('hosts', 'hosts/')['cmp-3']
visit('delete a host', 'hosts/', {'action': f'host__delete__{host}'})
fields = {'name': 'cmp-3', 'type': 'COMPUTE', 'control_attributes': 'SSH', 'reserved': 'False', 'on_maintenance': 'False'}
host = visit('add a host', f'segments/{south}/addhost', {**fields, 'segment_id': south, 'segment_name': 'south'})['cmp-3']
changed = {**fields, 'uuid': host.split(',')[0], 'failover_segment_id': south, 'on_maintenance': 'True'}
visit('update a host', f'hosts/{host}/update', changed, ('name', 'on_maintenance'))
visit('delete it', 'hosts/', {'action': f'host__delete__{host}'})
visit('delete', 'segments/', {'action': f'failover_segment__delete__{south}'})
