"""A real Nova in one process: start_nova.py ADDRESS KEYSTONE_ADDRESS HOST...

The API, the scheduler, the conductor, Placement and one nova-compute for each host are the real ones; the hypervisors under them
are Nova's own fakes. They are the ground truth of what runs where, behind a side door that no client of Nova knows:

    GET  /_box/guests                 what each hypervisor holds: {"host": {"uuid": "running"}}
    GET  /_box/calls                  the calls to evacuate, reboot and migrate that Nova answered: [["uuid", 200]]
    GET  /_box/evacuations            the evacuations that Nova keeps, the oldest first: [["uuid", "done"]]
    POST /_box/boot/HOST/NAME         starts a server there, and answers its uuid
    POST /_box/boot/HOST/NAME/GROUP   the same, in an anti-affinity group of that name; a soft one if the name begins with "soft"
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
    POST /_box/make/UUID/HOW          leaves a server paused, locked or broken
    GET  /_box/locked/UUID            whether a server is locked
    POST /_box/gather/HOST            makes an aggregate of one host
    POST /_box/gather/HOST/VALUE      the same, whose metadata says so under "evacuable"
    POST /_box/image/VALUE            the image of all servers says so under "evacuable"
    GET  /_box/aggregates             the hosts of each aggregate
    GET  /_box/service/HOST           its compute service: ["enabled", whether it is forced down]
    POST /_box/lose/COUNT             the next of those calls are carried out, and their answers are lost
    POST /_box/ail/HOW/HOW...         each of the next looks at evacuations "fails" with 500 or "hangs"; answers what was left of the last
    POST /_box/trap/HOW/WORD/WORD...  the next request with all these words in its method, path and query is never answered, and carried out
                                      ("done") or not ("undone"); or it is not carried out and answered with 500 ("fails")
    GET  /_box/trapped                how many requests went into a trap
    GET  /_box/asked                  how many requests Nova was sent, and under how many tokens
    GET  /_box/names                  the global request ids that Nova took
    GET  /_box/requests               those requests: ["GET /path?query"]
"""

import io
import json
import sys
import unittest
import warnings

address, keystone_address, hosts = sys.argv[1], sys.argv[2], sys.argv[3:]
sys.argv = [sys.argv[0]]

from nova.tests.functional import integrated_helpers  # noqa: E402  (patches what is imported below)
import eventlet  # noqa: E402
import eventlet.wsgi  # noqa: E402
from keystonemiddleware import auth_token  # noqa: E402
from nova.compute import power_state  # noqa: E402
from nova.virt import event, fake  # noqa: E402

# Every host reaches every disk.
fake.FakeDriver.instance_on_disk = lambda self, instance: True
# A guest that was migrated has left its source; only this one of the fakes knows that.
fake.FakeDriver.post_live_migration = fake.FakeLiveMigrateDriver.post_live_migration

PASSWORD = 'adm1n-secret'
IMAGE = '155d900f-4e14-4e4c-a73d-069cbf4541e6'


class Box(integrated_helpers.ProviderUsageBaseTestCase):
    compute_driver = 'fake.MediumFakeDriver'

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

    def test_serve(self):
        for host in hosts:
            self._start_compute(host)
        keystone = f'http://{keystone_address}/v3'
        # Nova's fixtures let everybody in, so the real middleware stands before them.
        self.nova = auth_token.AuthProtocol(self.known, {
            'auth_type': 'password', 'auth_url': keystone, 'www_authenticate_uri': keystone, 'username': 'admin',
            'password': PASSWORD, 'project_name': 'admin', 'user_domain_id': 'default', 'project_domain_id': 'default',
            'service_type': 'compute'})
        host, port = address.split(':')
        listener = eventlet.listen((host, int(port)))
        print('ready', file=sys.__stdout__, flush=True)
        eventlet.wsgi.server(listener, self.answer, log_output=False)

    def known(self, environ, start):
        """Passes a caller whom Keystone knows on, in the words of the fixtures."""
        roles = environ.get('HTTP_X_ROLES', '')
        environ['HTTP_X_AUTH_USER'] = 'admin' if 'admin' in roles.split(',') else 'somebody'
        environ['HTTP_X_AUTH_PROJECT_ID'] = environ.get('HTTP_X_PROJECT_ID', '')
        answer = self.api_fixture.app()(environ, start)
        if name := environ.get('openstack.global_request_id'):
            self.names.append(name)
        return answer

    def answer(self, environ, start):
        path = environ['PATH_INFO']
        if path.startswith('/_box/'):
            result = getattr(self, 'box_' + path.split('/')[2])(*path.split('/')[3:])
            start('200 OK', [('Content-Type', 'application/json')])
            return [json.dumps(result).encode()]
        if path == '/v2.1/':
            # Nova tells everybody which versions it speaks.
            environ['HTTP_X_ROLES'] = 'admin'
            return self.known(environ, start)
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
            return self.carry_out(environ, start)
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
        states = {power_state.RUNNING: 'running', power_state.SHUTDOWN: 'stopped'}
        alive = {host: compute for host, compute in self.computes.items() if host not in self.cut}
        return {host: {uuid: states.get(guest.state, 'other')
                       for uuid, guest in compute.manager.driver.instances.items()} for host, compute in alive.items()}

    def box_calls(self):
        return self.calls

    def box_evacuations(self):
        rows = self.admin_api.api_get('/os-migrations?migration_type=evacuation').body['migrations']
        return [(row['instance_uuid'], row['status']) for row in sorted(rows, key=lambda row: row['id'])]

    def box_boot(self, host, name, group=None):
        server = {'name': name, 'imageRef': IMAGE, 'flavorRef': '1', 'networks': 'none',
                  'availability_zone': f'nova:{host}'}
        hints = {}
        if group:
            if group not in self.groups:
                body = {'name': group, 'policy': 'soft-anti-affinity' if group.startswith('soft') else 'anti-affinity'}
                self.groups[group] = self.admin_api.post_server_groups(body)['id']
            hints = {'os:scheduler_hints': {'group': self.groups[group]}}
        uuid = self.admin_api.post_server({'server': server, **hints})['id']
        self._wait_for_state_change({'id': uuid}, 'ACTIVE')
        return uuid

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
                         'broken': ({'os-resetState': {'state': 'error'}}, 'ERROR')}[how]
        self.admin_api.post_server_action(uuid, action)
        self._wait_for_state_change({'id': uuid}, state, wait_for_fault_key=False)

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

    def box_lose(self, count):
        self.to_lose = int(count)


if __name__ == '__main__':
    unittest.main(verbosity=0)
