//! Nova's servers as agents see them: which may start on a host that has failed, which run twice, and which are down.
//!
//! An order for a dead host waits on Nova's message bus, and `nova-compute` carries it out when it is back. So a server
//! that was evacuated starts on its old host only on Nova's word, until that queue is known to be empty.

pub(in crate::state) mod drain;
mod locks;
pub(in crate::state) mod second_copies;

use std::borrow::Cow;
use std::sync::Arc;

use crate::added::Added;
use crate::command::{AgentReport, Verdict};
use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{HostId, InstanceId};
use crate::monitor::{Failure, FaultKind};
use crate::openstack::evacuation::Stay;
use crate::openstack::restart::RestartEnding;
use crate::openstack::servers::{AgentsWord, ServerList};
use crate::state::{AgentFacts, Host, HostState, State, monitor};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

/// A `nova-compute` that takes orders has carried out those of its queue within this time.
const QUEUE_TIME: Millis = Millis(300_000);

impl AgentReport {
    /// Returns the servers of a compute host.
    pub fn servers(&self) -> Option<&ServerList> {
        self.details.as_ref()?.servers.as_ref()
    }
}

impl AgentFacts {
    pub(crate) fn servers(&self) -> Option<&ServerList> {
        self.details.as_ref()?.servers.as_ref()
    }
}

impl State {
    /// Returns whether the cluster version in force has what agents see of Nova's servers.
    pub fn follows_servers(&self) -> bool {
        self.version() >= Version::FOLLOWS_SERVERS
    }

    /// Returns a compute host's report with a list of servers in place of its instances, whose definitions are Nova's.
    pub fn with_server_list<'a>(&self, host: &HostId, report: &'a AgentReport) -> Cow<'a, AgentReport> {
        let is_wanted = self.follows_servers() && self.platform(host).is_nova();
        let Some(details) = report.details.as_ref().filter(|_| is_wanted) else { return Cow::Borrowed(report) };
        let mut details = Arc::clone(details);
        *Arc::make_mut(&mut details).servers = Some(ServerList::of(&report.instances));
        Cow::Owned(AgentReport { instances: Vec::new(), details: Added(Some(details)), ..report.clone() })
    }

    /// Returns the servers of a host whose last report is from a boot that is not known to be lost.
    pub(crate) fn live_servers<'a>(&self, host: &'a Host) -> Option<&'a ServerList> {
        let agent = host.agent.as_ref()?;
        let is_over = match host.state {
            HostState::Fenced { .. } => {
                agent.earlier.contains(&agent.boot) || self.is_fenced_boot(&host.id, agent.boot)
            }
            HostState::New | HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => {
                self.is_lost_in(host, agent.boot)
            }
        };
        agent.servers().filter(|_| !is_over)
    }

    /// Returns what the agent of a host that is up says about a server.
    pub fn agents_word_on(&self, host: &Host, server: InstanceId) -> AgentsWord {
        let Some(listed) = self.live_servers(host) else { return AgentsWord::NoList };
        let is_heard = host.votes.values().any(|vote| matches!(vote.verdict, Verdict::Alive { .. }));
        if !is_heard || host.announced_stop().is_some() {
            AgentsWord::Silent
        } else if listed.running.contains(&server) {
            AgentsWord::Runs
        } else if listed.moving.contains(&server) {
            AgentsWord::Moving
        } else {
            AgentsWord::Absent
        }
    }

    /// Returns whether a server runs on a living host whose agent says that its QEMU does not answer.
    pub fn is_server_stalled(&self, host: &HostId, server: InstanceId) -> bool {
        self.definitions_on(host).is_some_and(|row| row.report.stalled_servers.contains(&server))
            && self.runs_server(host, server)
    }

    /// Returns the living hosts whose agents list a server as running.
    pub fn hosts_running(&self, server: InstanceId) -> impl Iterator<Item = &HostId> {
        let runs = move |host: &&Host| self.live_servers(host).is_some_and(|listed| listed.running.contains(&server));
        self.hosts().filter(runs).map(|host| &host.id)
    }

    /// Returns whether a living host lists a server as running.
    pub(in crate::state) fn runs_server(&self, host: &HostId, server: InstanceId) -> bool {
        let listed = self.host(host).and_then(|host| self.live_servers(host));
        listed.is_some_and(|listed| listed.running.contains(&server))
    }

    /// Returns whether another living host lists a server as running.
    pub fn runs_server_elsewhere(&self, host: &HostId, server: InstanceId) -> bool {
        self.hosts_running(server).any(|other| other != host)
    }

    /// Returns whether another host may have a process of a server: it listed one, and has not been proven dead since.
    pub fn may_have_server_elsewhere(&self, host: &HostId, server: InstanceId) -> bool {
        self.hosts().filter(|other| other.id != *host).any(|other| {
            let has_listed = other.agent.as_ref().and_then(AgentFacts::servers).is_some_and(|last| last.has(&server));
            has_listed && (self.live_servers(other).is_some() || !self.is_proven_dead(&other.id))
        })
    }

    /// Returns the servers whose old orders may still wait in a host's queue.
    pub(crate) fn departed<'a>(&self, host: &'a Host) -> impl Iterator<Item = &'a InstanceId> + use<'a> {
        let is_open = !self.is_queue_empty(host);
        host.service.servers.departed.iter().filter(move |_| is_open)
    }

    pub(crate) fn is_queue_empty(&self, host: &Host) -> bool {
        host.service.servers.serves_since.is_some_and(|since| self.clock().since(since) >= QUEUE_TIME)
    }
}

/// Notes that Nova is about to be asked to move a server away from a host.
pub(super) fn departs(state: &mut State, name: &HostId, server: InstanceId) {
    if !state.follows_servers() {
        return;
    }
    forget_empty_queue(state, name);
    if let Some(host) = state.hosts.get_mut(name) {
        host.service.servers.departed.insert(server);
        host.service.servers.serves_since = None;
    }
}

fn forget_empty_queue(state: &mut State, name: &HostId) {
    if state.host(name).is_some_and(|host| state.is_queue_empty(host))
        && let Some(host) = state.hosts.get_mut(name)
    {
        host.service.servers.departed.clear();
        host.service.servers.serves_since = None;
    }
}

/// Takes the list of servers that a host has just reported.
pub(in crate::state) fn reported(state: &mut State, name: &HostId, before: Option<&AgentFacts>) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(listed) = state.live_servers(host).cloned() else { return Vec::new() };
    let is_same_boot = before.map(|facts| facts.boot) == host.agent.as_ref().map(|facts| facts.boot);
    let ran = before.and_then(AgentFacts::servers).map(|earlier| earlier.running.clone()).unwrap_or_default();

    let gone = state.departed(host).filter(|server| is_same_boot && ran.contains(server) && !listed.has(server));
    let stopped_copies = Vec::from_iter(gone.copied().filter(|server| state.runs_server_elsewhere(name, *server)));

    // Only nova-compute starts servers, and it takes its orders in turn. A second copy shows nothing.
    let is_watched = !host.service.servers.departed.is_empty() && host.up_boot().is_some();
    let serves = is_watched && listed.running.iter().any(|server| !state.runs_server_elsewhere(name, *server));
    let clock = state.clock();
    if serves && let Some(host) = state.hosts.get_mut(name) {
        host.service.servers.serves_since.get_or_insert(clock);
    }
    if !is_same_boot && let Some(host) = state.hosts.get_mut(name) {
        host.service.servers.ran_before.extend(ran);
    }
    forget_empty_queue(state, name);
    take_off_down_lists(state, |server| listed.running.contains(server));
    let mut events = Vec::new();
    for instance in stopped_copies {
        second_copies::note(state, name, instance);
        let what = GuestEvent::CopyStopped { was_only: false };
        events.push(Event::InstanceChanged { instance, host: name.clone(), what });
    }
    events
}

/// Removes servers from every host's list of those that are down.
pub(super) fn take_off_down_lists(state: &mut State, is_meant: impl Fn(&InstanceId) -> bool) {
    let concerned = state.hosts().filter(|host| host.service.servers.down.keys().any(&is_meant));
    for name in concerned.map(|host| host.id.clone()).collect::<Vec<_>>() {
        if let Some(host) = state.hosts.get_mut(&name) {
            host.service.servers.down.retain(|server, _| !is_meant(server));
        }
    }
}

/// Has Nova restart the servers that went down with a host and are still there, now that it is admitted.
pub(in crate::state) fn admitted(state: &mut State, name: &HostId) {
    let Some(host) = state.hosts.get_mut(name) else { return };
    host.service.servers.ran_before.clear();
    let waiting = host.service.servers.down.iter().filter(|(_, server)| server.why == Some(Stay::HostIsBack));
    for server in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
        monitor::queue_notification(state, name, Failure::Guest(server, FaultKind::Crashed));
    }
}

/// Returns whether a server is to be restarted on a host because it went down with it.
pub(super) fn waits_for_restart(state: &State, name: &HostId, server: InstanceId) -> bool {
    let down = state.host(name).and_then(|host| host.service.servers.down.get(&server));
    down.is_some_and(|down| down.why == Some(Stay::HostIsBack))
}

/// Lists a server as down if its restart has ended without it running.
pub(super) fn restart_ended(state: &mut State, name: &HostId, server: InstanceId, ending: RestartEnding) {
    use RestartEnding::{Expired, Failed, KeepsCrashing, Refused};
    // Only an agent's list shows that it runs again.
    let is_watched = state.host(name).and_then(|host| host.agent.as_ref()?.servers()).is_some();
    if is_watched
        && [Failed, Refused, KeepsCrashing, Expired].contains(&ending)
        && !state.runs_server_elsewhere(name, server)
        && let Some(host) = state.hosts.get_mut(name)
    {
        host.service.servers.down.entry(server).or_default().restart = Some(ending);
    }
}

/// Stops showing a server as down; `None` if it is not shown so.
pub(in crate::state) fn dismiss(state: &mut State, server: InstanceId) -> Option<Event> {
    let (host, down) = state.hosts().find_map(|host| Some((host, host.service.servers.down.get(&server)?)))?;
    let what = GuestEvent::Forgotten(down.printable_name(server));
    let event = Event::InstanceChanged { instance: server, host: host.id.clone(), what };
    take_off_down_lists(state, |id| *id == server);
    Some(event)
}

/// Returns whether a host's inventory, taken after an entry, shows that a server has no process there.
pub(super) fn is_shown_absent(state: &State, name: &HostId, server: InstanceId, since: LogIndex) -> bool {
    let Some(host) = state.host(name) else { return false };
    let is_recent = host.agent.as_ref().is_some_and(|agent| agent.as_of >= Some(since));
    is_recent && state.live_servers(host).is_some_and(|listed| !listed.has(&server))
}

impl State {
    /// Returns whether a call to evacuate a server from a host may be under way, whatever Nova shows at this moment.
    pub fn may_be_evacuating(&self, host: &HostId, server: InstanceId) -> bool {
        let mut evacuees =
            self.evacuations().filter(|row| row.host == *host).filter_map(|row| row.evacuees.get(&server));
        evacuees.any(|evacuee| evacuee.intent().is_some() || self.clock() < evacuee.quiet_from)
    }
}
