"""A real Nova in one process: start_nova.py ADDRESS KEYSTONE_ADDRESS HOST...

The API, the scheduler, the conductor, Placement and one nova-compute for each host are the real ones; the hypervisors under them
are Nova's own fakes. They are the ground truth of what runs where, behind a side door that no client of Nova knows:

    GET  /_box/guests                 what each hypervisor holds: {"host": {"uuid": "running"}}; or stopped, paused, suspended
    GET  /_box/calls                  the calls to evacuate, reboot and migrate that Nova answered: [["uuid", 200]]
    GET  /_box/evacuations            the evacuations that Nova keeps, the oldest first: [["uuid", "done"]]
    POST /_box/boot/HOST/NAME         starts a server there, and answers its uuid
    POST /_box/boot/HOST/NAME/GROUP   the same, in an anti-affinity group of that name; a soft one if the name begins with "soft"
    POST /_box/boot-volume/HOST/NAME  the same, from the snapshot of a server on a volume: it shows an image, and its root is a volume
    POST /_box/attach/UUID            attaches a new data volume to a server, and answers the volume's uuid
    POST /_box/stop/UUID              stops a server, as its owner would
    POST /_box/crash/UUID             ends a guest behind Nova's back
    POST /_box/crash/UUID/noticed     the same, and its nova-compute finds out
    POST /_box/reboot/UUID            reboots a server, as its owner would
    POST /_box/delete/UUID            deletes a server, as its owner would
    POST /_box/cut/HOST               cuts a host's power: its nova-compute and its guests are gone
    POST /_box/start/HOST             starts its nova-compute again
    POST /_box/unshare                from now on no host reaches another one's disks
    POST /_box/tag/UUID/KEY/VALUE     writes a server's metadata
    POST /_box/regret/UUID            its owner deletes all of that, just before the server is next read alone
    POST /_box/make/UUID/HOW          leaves a server paused, suspended, rescued, locked or broken
    GET  /_box/state/UUID             what Nova says of a server: ["vm_state", "host", whether it is locked]
    GET  /_box/locked/UUID            whether a server is locked
    POST /_box/gather/HOST            makes an aggregate of one host
    POST /_box/gather/HOST/VALUE      the same, whose metadata says so under "evacuable"
    POST /_box/image/VALUE            the image of all servers says so under "evacuable"
    GET  /_box/aggregates             the hosts of each aggregate
    GET  /_box/service/HOST           its compute service: ["enabled", whether it is forced down]
    POST /_box/cell/down              the second cell's database refuses every connection
    POST /_box/cell/up                it is back
    POST /_box/delay/SECONDS          each later request is carried out, and its answer is held back so long; 0 ends that
    POST /_box/lose/COUNT             the next of those calls are carried out, and their answers are lost
    POST /_box/ail/HOW/HOW...         each of the next looks at evacuations "fails" with 500 or "hangs"; answers what was left of the last
    POST /_box/trap/HOW/WORD/WORD...  the next request with all these words in its method, path and query is never answered, and carried out
                                      ("done") or not ("undone"); or it is not carried out and answered with 500 ("fails")
    GET  /_box/trapped                how many requests went into a trap
    GET  /_box/asked                  how many requests Nova was sent, and under how many tokens
    GET  /_box/names                  the global request ids that Nova took
    GET  /_box/requests               those requests: ["GET /path?query"]
    GET  /_box/unscheduled            how many evacuations without a target the answers to them have listed

Clients go through the api-paste.ini that Nova ships. Requests for the versions are not counted. The environment may say:

    BOX_PIPELINE=installer            /v2.1 and /v2.1/ need a token too, as with OpenStack-Helm and the Juju charm
    BOX_CELLS=2                       there are two cells, and a host whose name ends in "-far" is in the second
"""

import configparser
import io
import json
import os
import sys
import tempfile
import unittest
import warnings
from unittest import mock
from uuid import uuid4

address, keystone_address, hosts = sys.argv[1], sys.argv[2], sys.argv[3:]
sys.argv = [sys.argv[0]]

from nova.tests.functional import integrated_helpers  # patches what is imported below

# isort: split
import eventlet
import eventlet.wsgi
from keystoneauth1 import loading
from keystonemiddleware import auth_token
from nova import context
from nova.api import auth, wsgi
from nova.compute import power_state
from nova.conf import CONF
from nova.servicegroup import api as servicegroup
from nova.virt import event, fake
from oslo_db.exception import DBConnectionError

# The first heartbeat must come before service_down_time has passed.
servicegroup.INITIAL_REPORTING_DELAY = 1
# Every host reaches every disk.
fake.FakeDriver.instance_on_disk = lambda self, instance: True
# A guest that was migrated has left its source; only this one of the fakes knows that.
fake.FakeDriver.post_live_migration = fake.FakeLiveMigrateDriver.post_live_migration

PASSWORD = 'adm1n-secret'
IMAGE = '155d900f-4e14-4e4c-a73d-069cbf4541e6'
VERSIONS = ('/', '/v2.1', '/v2.1/')
PIPELINE = os.environ.get('BOX_PIPELINE') or 'shipped'
if PIPELINE not in ('shipped', 'installer'):
    sys.exit(f'BOX_PIPELINE is shipped or installer, not {PIPELINE}')
# Nova's fixtures replace these two with ones that let everybody in.
REAL_FILTER, REAL_CONTEXT = auth_token.filter_factory, auth.NovaKeystoneContext._create_context


class Saved(int):
    """The power state of a suspended guest: libvirt saves its memory to a file, and then calls it shut down."""


def leaves_guest(state):
    """Makes a driver's method that sets the power state of the instance among its arguments."""
    def method(driver, *arguments, **_):
        instance = next(argument for argument in arguments if hasattr(argument, 'vm_state'))
        driver.instances[instance.uuid].state = state
    return method


fake.FakeDriver.pause = leaves_guest(power_state.PAUSED)
fake.FakeDriver.suspend = leaves_guest(Saved(power_state.SHUTDOWN))
fake.FakeDriver.unpause = fake.FakeDriver.resume = fake.FakeDriver.rescue = leaves_guest(power_state.RUNNING)


def load_pipeline():
    """Loads Nova's API as it is shipped, or without the open applications for /v2 and /v2.1."""
    if PIPELINE == 'shipped':
        return wsgi.Loader().load_app('osapi_compute')
    paste = configparser.RawConfigParser()
    paste.read(CONF.wsgi.api_paste_config)
    routes = paste['composite:osapi_compute']
    for version in ('/v2', '/v2.1'):
        routes[version] = routes.pop(f'{version}/+')
    with tempfile.NamedTemporaryFile('w', suffix='.ini') as file:
        paste.write(file)
        file.flush()
        return wsgi.Loader(file.name).load_app('osapi_compute')


class Box(integrated_helpers.ProviderUsageBaseTestCase):
    compute_driver = 'fake.MediumFakeDriver'
    NUMBER_OF_CELLS = int(os.environ.get('BOX_CELLS') or 1)

    def setUp(self):
        self.flags(report_interval=1, service_down_time=4)
        super().setUp()
        # The fixtures take what a later SQLAlchemy says for errors.
        warnings.resetwarnings()
        warnings.simplefilter('ignore')
        for quota in ('instances', 'cores', 'ram', 'server_groups', 'server_group_members'):
            self.flags(group='quota', **{quota: -1})
        self.cut, self.groups, self.calls, self.to_lose = set(), {}, [], 0
        self.ailments, self.traps, self.trapped, self.tokens = [], [], 0, []
        self.queries, self.requests, self.regrets, self.names = set(), [], set(), []
        self.delay, self.outage, self.snapshot = 0, None, None
        self.unscheduled = 0

    def test_serve(self):
        for host in hosts:
            self._start_compute(host, 'cell2' if self.NUMBER_OF_CELLS > 1 and host.endswith('-far') else 'cell1')
        self.pipeline = self.guarded_pipeline()
        host, port = address.split(':')
        listener = eventlet.listen((host, int(port)))
        print('ready', file=sys.__stdout__, flush=True)
        eventlet.wsgi.server(listener, self.answer, log_output=False)

    def guarded_pipeline(self):
        """Loads the API a second time, with the real check of tokens. The side door keeps the first."""
        keystone = f'http://{keystone_address}/v3'
        CONF.register_opts(loading.get_auth_plugin_conf_options('password'), group='keystone_authtoken')
        self.flags(group='keystone_authtoken', auth_type='password', auth_url=keystone, www_authenticate_uri=keystone,
                   username='admin', password=PASSWORD, project_name='admin', user_domain_id='default',
                   project_domain_id='default', service_type='compute')
        side_context = auth.NovaKeystoneContext._create_context

        def create_context(environ, **more):
            return (REAL_CONTEXT if 'box.client' in environ else side_context)(environ, **more)

        auth.NovaKeystoneContext._create_context = staticmethod(create_context)
        with mock.patch.object(auth_token, 'filter_factory', REAL_FILTER):
            return load_pipeline()

    def nova(self, environ, start):
        environ['box.client'] = True
        answer = self.pipeline(environ, start)
        if 'nova.context' in environ and (name := environ['nova.context'].global_request_id):
            self.names.append(name)
        return answer

    def answer(self, environ, start):
        path = environ['PATH_INFO']
        if path.startswith('/_box/'):
            order, *words = path.split('/')[2:]
            result = getattr(self, 'box_' + order.replace('-', '_'))(*words)
            start('200 OK', [('Content-Type', 'application/json')])
            return [json.dumps(result).encode()]
        is_background = environ.get('HTTP_USER_AGENT') == 'quorumfence-background'
        answer = list((self.nova if path in VERSIONS or is_background else self.count_and_trap)(environ, start))
        if self.delay:
            # The head is sent with the body, so it waits too.
            eventlet.sleep(self.delay)
        return answer

    def count_and_trap(self, environ, start):
        path = environ['PATH_INFO']
        self.tokens.append(environ.get('HTTP_X_AUTH_TOKEN'))
        request = f"{environ['REQUEST_METHOD']} {path}?{environ.get('QUERY_STRING', '')}"
        self.requests.append(request)
        if (uuid := path.split('/')[-1]) in self.regrets:
            self.regrets.remove(uuid)
            self.admin_api.api_put(f'/servers/{uuid}/metadata', {'metadata': {}})
        # The word "after-UUID" stands for: the last call that Nova answered was for that server.
        request += f' after-{self.calls[-1][0]}' if self.calls else ''
        trap = next((trap for trap in self.traps if all(word in request for word in trap[1:])), None)
        if not trap:
            answer = b''.join(self.carry_out(environ, start))
            if 'migration_type=evacuation' in request and answer.startswith(b'{'):
                rows = json.loads(answer).get('migrations', [])
                self.unscheduled += sum(row['status'] == 'accepted' and not row['dest_compute'] for row in rows)
            return [answer]
        self.traps.remove(trap)
        if trap[0] == 'done':
            list(self.carry_out(environ, lambda *_: None))
        self.trapped += 1
        if trap[0] != 'fails':
            eventlet.sleep(600)
        start('500 Internal Server Error', [])
        return [b'']

    def carry_out(self, environ, start):
        path = environ['PATH_INFO']
        query = environ.get('QUERY_STRING', '')
        # The first list of a host's evacuations is the survey's.
        is_look = 'instance_uuid=' in query or ('source_compute=' in query and query in self.queries)
        self.queries.add(query)
        if self.ailments and is_look:
            if self.ailments.pop(0) == 'hangs':
                eventlet.sleep(60)
            start('500 Internal Server Error', [])
            return [b'']
        body = environ['wsgi.input'].read(int(environ.get('CONTENT_LENGTH') or 0))
        environ['wsgi.input'] = io.BytesIO(body)
        if not body.startswith((b'{"evacuate"', b'{"reboot"', b'{"os-migrateLive"')):
            return self.nova(environ, start)
        told = []
        answer = list(self.nova(environ, lambda status, headers, error=None: told.append((status, headers))))
        status, headers = told[0]
        self.calls.append([path.split('/')[-2], int(status.split()[0])])
        if self.to_lose:
            self.to_lose -= 1
            status, headers, answer = '504 Gateway Timeout', [], [b'']
        start(status, headers)
        return answer

    def box_guests(self):
        states = {power_state.RUNNING: 'running', power_state.SHUTDOWN: 'stopped', power_state.PAUSED: 'paused'}
        alive = {host: compute for host, compute in self.computes.items() if host not in self.cut}
        return {host: {uuid: 'suspended' if isinstance(guest.state, Saved) else states.get(guest.state, 'other')
                       for uuid, guest in compute.manager.driver.instances.items()} for host, compute in alive.items()}

    def box_calls(self):
        return self.calls

    def box_evacuations(self):
        rows = self.admin_api.api_get('/os-migrations?migration_type=evacuation').body['migrations']
        return [(row['instance_uuid'], row['status']) for row in sorted(rows, key=lambda row: row['id'])]

    def boot(self, host, name, hints=None, **disk):
        server = {'name': name, 'flavorRef': '1', 'networks': 'none', 'availability_zone': f'nova:{host}', **disk}
        uuid = self.admin_api.post_server({'server': server, **(hints or {})})['id']
        self._wait_for_state_change({'id': uuid}, 'ACTIVE')
        return uuid

    def box_boot(self, host, name, group=None):
        hints = {}
        if group:
            if group not in self.groups:
                body = {'name': group, 'policy': 'soft-anti-affinity' if group.startswith('soft') else 'anti-affinity'}
                self.groups[group] = self.admin_api.post_server_groups(body)['id']
            hints = {'os:scheduler_hints': {'group': self.groups[group]}}
        return self.boot(host, name, hints, imageRef=IMAGE)

    def box_boot_volume(self, host, name):
        if not self.snapshot:
            root = {'boot_index': 0, 'source_type': 'image', 'uuid': IMAGE, 'destination_type': 'volume', 'volume_size': 1}
            original = self.boot(host, 'original', block_device_mapping_v2=[root])
            self.snapshot = self.admin_api.post_server_action(original, {'createImage': {'name': 'snapshot'}})['image_id']
            self.box_delete(original)
        return self.boot(host, name, imageRef=self.snapshot)

    def box_attach(self, uuid):
        volume = str(uuid4())
        self.admin_api.api_post(f'/servers/{uuid}/os-volume_attachments', {'volumeAttachment': {'volumeId': volume}})
        self._wait_for_instance_action_event({'id': uuid}, 'attach_volume', 'compute_attach_volume', 'Success')
        return volume

    def box_stop(self, uuid):
        self.admin_api.post_server_action(uuid, {'os-stop': None})
        self._wait_for_state_change({'id': uuid}, 'SHUTOFF')

    def box_crash(self, uuid, noticed=None):
        manager = self.computes[self.admin_api.get_server(uuid)['OS-EXT-SRV-ATTR:host']].manager
        manager.driver.instances[uuid].state = power_state.SHUTDOWN
        if noticed:
            manager.handle_lifecycle_event(event.LifecycleEvent(uuid, event.EVENT_LIFECYCLE_STOPPED))
            self._wait_for_state_change({'id': uuid}, 'SHUTOFF')

    def box_reboot(self, uuid):
        self.admin_api.post_server_action(uuid, {'reboot': {'type': 'HARD'}})
        self._wait_for_state_change({'id': uuid}, 'ACTIVE')

    def box_delete(self, uuid):
        self.admin_api.delete_server(uuid)
        self._wait_until_deleted({'id': uuid})

    def box_cut(self, host):
        if host not in self.cut:
            self.cut.add(host)
            self.computes[host].stop()

    def box_start(self, host):
        self.computes[host] = self.restart_compute_service(self.computes[host])
        self.cut.discard(host)

    def box_unshare(self):
        fake.FakeDriver.instance_on_disk = lambda self, instance: False

    def box_tag(self, uuid, key, value):
        self.admin_api.api_post(f'/servers/{uuid}/metadata', {'metadata': {key: value}})

    def box_regret(self, uuid):
        self.regrets.add(uuid)

    def box_names(self):
        return self.names

    def box_make(self, uuid, how):
        action, state = {'paused': ({'pause': None}, 'PAUSED'), 'locked': ({'lock': None}, 'ACTIVE'),
                         'suspended': ({'suspend': None}, 'SUSPENDED'), 'rescued': ({'rescue': None}, 'RESCUE'),
                         'broken': ({'os-resetState': {'state': 'error'}}, 'ERROR')}[how]
        self.admin_api.post_server_action(uuid, action)
        self._wait_for_state_change({'id': uuid}, state, wait_for_fault_key=False)

    def box_state(self, uuid):
        server = self.admin_api.get_server(uuid)
        return server['OS-EXT-STS:vm_state'], server['OS-EXT-SRV-ATTR:host'], server['locked']

    def box_locked(self, uuid):
        return self.admin_api.get_server(uuid)['locked']

    def box_image(self, evacuable):
        self.glance.update(None, IMAGE, {'properties': {'evacuable': evacuable}})

    def box_gather(self, host, evacuable=None):
        aggregate = self.admin_api.post_aggregate({'aggregate': {'name': host}})
        self.admin_api.add_host_to_aggregate(aggregate['id'], host)
        if evacuable:
            self.admin_api.post_aggregate_action(aggregate['id'], {'set_metadata': {'metadata': {'evacuable': evacuable}}})

    def box_aggregates(self):
        return sorted(sorted(row['hosts']) for row in self.admin_api.api_get('/os-aggregates').body['aggregates'])

    def box_service(self, host):
        service, = self.admin_api.get_services(host=host, binary='nova-compute')
        return service['status'], service['forced_down']

    def box_cell(self, how):
        is_down = {'down': True, 'up': False}[how]
        if is_down and not self.outage:
            # Only the database fails, so all of Nova's own handling of that runs.
            with context.target_cell(context.get_admin_context(), self.cell_mappings['cell2']) as far:
                database = far.db_connection._factory

            def refuse(*_, **__):
                raise DBConnectionError('the database of cell2 is unreachable')

            self.outage = mock.patch.multiple(database, _create_session=refuse, _create_connection=refuse)
            self.outage.start()
        elif not is_down and self.outage:
            self.outage.stop()
            self.outage = None

    def box_delay(self, seconds):
        self.delay = float(seconds)

    def box_ail(self, *ailments):
        left, self.ailments = self.ailments, list(ailments)
        return left

    def box_trap(self, *trap):
        self.traps.append(trap)

    def box_trapped(self):
        return self.trapped

    def box_asked(self):
        return len(self.tokens), len(set(self.tokens))

    def box_requests(self):
        return self.requests

    def box_unscheduled(self):
        return self.unscheduled

    def box_lose(self, count):
        self.to_lose = int(count)


if __name__ == '__main__':
    unittest.main(verbosity=0)
