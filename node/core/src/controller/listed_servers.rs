//! Nova's list of servers, corrected by what the log knows. Where Nova and an agent differ, the agent says what runs.

use std::collections::BTreeMap;

use quorumfence_drivers::hypervisor::nova::inventory::{Inventory, ListedServer, ServerDetails, ServerStatus};
use quorumfence_machine::protection::cloud::ServerException;
use quorumfence_machine::protection::{Observations, ServerObservation};
use quorumfence_machine::{
    AgentsWord, DownServer, Evacuee, Host, HostId, HostState, InstanceId, NovaState, ServerStanding, State, Stay,
};
use quorumfence_proto::pb;
use quorumfence_proto::pb::ServerState;

/// One server, as operators see it.
#[derive(Debug)]
pub struct Server<'a> {
    /// Its id.
    pub id: InstanceId,
    /// Its name, as its tenant wrote it.
    pub name: &'a str,
    /// The host that has it.
    pub host: &'a HostId,
    /// Its state.
    pub state: ServerState,
    /// Why Nova would not be asked to move it, or would refuse.
    pub stays: Option<Hindrance>,
    /// Whether Nova or its host's agent sees it run. A failed rebuild clears the power state that Nova has.
    has_power: bool,
    /// What the agent of its host says; `None` unless that host is up.
    agents_word: Option<AgentsWord>,
    listed: Option<&'a ListedServer>,
    down: Option<(&'a Host, &'a DownServer)>,
}

/// Why a server would not be recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hindrance {
    /// The cluster would not ask Nova.
    Stay(Stay),
    /// Nova would refuse.
    Other(&'static str),
}

impl Hindrance {
    /// Returns the reason in words.
    pub fn text(self) -> String {
        match self {
            Self::Stay(why) => why.to_string(),
            Self::Other(why) => why.into(),
        }
    }
}

impl Server<'_> {
    /// Returns whether it has a process that would end with its host.
    pub fn is_live(&self) -> bool {
        [ServerState::Running, ServerState::Paused, ServerState::Moving].contains(&self.state)
            || (self.state == ServerState::Error && self.has_power)
            || (self.state == ServerState::Unknown && self.agents_word == Some(AgentsWord::Silent))
    }

    /// Returns whether it would stay for a reason that its owner chose, or that passes by itself (rule 59).
    pub fn is_set_aside(&self) -> bool {
        let Some(listed) = self.listed else { return false };
        let is_passing =
            matches!(self.stays, Some(Hindrance::Stay(Stay::State | Stay::Unclear | Stay::Paused | Stay::Resized)));
        // It has no process for a while as it leaves its rescue, or is deleted.
        let is_active = self.is_live() || self.is_missing();
        is_active && self.takes_part() && is_passing && listed.status != ServerStatus::Error
    }

    /// Returns whether Nova has it as running on a host whose agent does not list it.
    fn is_missing(&self) -> bool {
        self.state == ServerState::Down && self.agents_word == Some(AgentsWord::Absent)
    }

    fn exception(&self, has_task: bool) -> Option<ServerException> {
        if !self.takes_part() {
            None
        } else if self.is_set_aside() {
            Some(ServerException::SetAside)
        } else if self.is_missing() {
            Some(ServerException::NotRunning { has_task })
        } else if self.state == ServerState::Running && self.listed?.status == ServerStatus::Stopped {
            Some(ServerException::StoppedInNova)
        } else {
            None
        }
    }

    /// Returns whether its tags and its segment's rules protect it.
    pub fn takes_part(&self) -> bool {
        self.listed.is_none_or(takes_part)
    }

    /// Returns whether Nova has it in ERROR.
    pub fn is_in_error(&self) -> bool {
        self.listed.is_some_and(|row| row.status == ServerStatus::Error)
    }

    /// Returns its flavor's memory.
    pub fn memory_mib(&self) -> u64 {
        self.listed.map_or(0, |row| row.memory_mib)
    }

    /// Its name is a tenant's choice, and may hold any character.
    pub fn printable_name(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { self.name.escape_debug().to_string() }
    }

    /// Returns it as clients get it.
    pub fn message(&self, state: &State, is_stale: bool) -> pb::Server {
        pb::Server {
            id: self.id.0.into(),
            name: if self.name.is_empty() { self.id.to_string() } else { self.name.into() },
            host: self.host.to_string(),
            state: self.state.into(),
            takes_part: self.takes_part(),
            stays: self.stays.map(Hindrance::text),
            priority: self.listed.map_or(0, |row| row.instance.priority.into()),
            memory_mib: self.memory_mib(),
            fault: self.listed.map(|row| row.fault.clone()).unwrap_or_default(),
            problem: match self.down {
                Some((host, down)) => state.why_server_is_down(host, self.id, down),
                None if state.is_server_stalled(self.host, self.id) => "is stalled: its QEMU does not answer".into(),
                None => String::new(),
            },
            is_stale,
        }
    }
}

/// Returns whether a server's tags and its segment's rules protect it.
pub fn takes_part(listed: &ListedServer) -> bool {
    ![NovaState::OptedOut, NovaState::NotOptedIn].contains(&listed.instance.state)
}

/// Returns what a list says about a server that its agent reports as down.
pub(crate) fn standing(inventory: Option<&Inventory>, id: InstanceId) -> ServerStanding {
    let Some(inventory) = inventory else { return ServerStanding::Unknown };
    let Some(listed) = inventory.get(&id).filter(|listed| listed.instance.state != NovaState::Shelved) else {
        return ServerStanding::Unlisted;
    };
    if !takes_part(listed) {
        return ServerStanding::Unprotected;
    }
    if listed.status == ServerStatus::Moving {
        return ServerStanding::Busy;
    }
    let is_in_error = listed.status == ServerStatus::Error;
    ServerStanding::Protected { name: listed.instance.name.clone(), host: listed.host.clone(), is_in_error }
}

/// Returns all servers, sorted by id. Those of a host that is not enrolled yet are among the libvirt guests instead.
pub fn all<'a>(state: &'a State, inventory: &'a Inventory) -> Vec<Server<'a>> {
    let hosts: BTreeMap<HostId, &Host> = state.hosts().map(|host| (host.compute_id(), host)).collect();
    let mut down: BTreeMap<_, _> = state.down_servers().map(|(host, id, server)| (id, (host, server))).collect();
    let listed = inventory.iter().filter(|(id, _)| state.instance(id).is_none());
    let mut all =
        Vec::from_iter(listed.map(|(id, row)| of(state, row, hosts.get(&row.host).copied(), down.remove(id))));
    all.extend(down.into_iter().map(|(id, (host, server))| Server {
        id,
        name: &server.name,
        host: &host.id,
        state: ServerState::Down,
        stays: None,
        has_power: false,
        agents_word: None,
        listed: None,
        down: Some((host, server)),
    }));
    all.sort_by_key(|server| server.id);
    all
}

fn of<'a>(
    state: &'a State,
    listed: &'a ListedServer,
    mut host: Option<&'a Host>,
    down: Option<(&'a Host, &'a DownServer)>,
) -> Server<'a> {
    let id = listed.instance.id;
    let mut shown = match listed.status {
        ServerStatus::Running => ServerState::Running,
        ServerStatus::Stopped => ServerState::Stopped,
        ServerStatus::Paused => ServerState::Paused,
        ServerStatus::Moving => ServerState::Moving,
        ServerStatus::Error => ServerState::Error,
    };
    let mut agents_word = None;
    // Nova shows the servers of a dead host as active, and the list lags behind an evacuation.
    if down.is_some() {
        shown = ServerState::Down;
    } else if let Some(failed) = host.filter(|host| !matches!(host.state, HostState::New | HostState::Up { .. }))
        && ![ServerState::Stopped, ServerState::Error].contains(&shown)
    {
        match state.hosts_running(id).next() {
            Some(target) => (host, shown) = (state.host(target), ServerState::Running),
            None if matches!(failed.state, HostState::Fenced { .. }) => shown = ServerState::Down,
            None => shown = ServerState::Unknown,
        }
    } else if let Some(own) = host {
        let word = state.agents_word_on(own, id);
        agents_word = Some(word);
        match (shown, word) {
            (ServerState::Stopped, AgentsWord::Runs) => shown = ServerState::Running,
            (ServerState::Running, AgentsWord::Silent) => shown = ServerState::Unknown,
            // Nova has one state for all unconfirmed resizes, and this server was stopped before its own.
            (ServerState::Running, AgentsWord::Absent) if listed.instance.state == NovaState::Resized => {
                shown = ServerState::Stopped;
            }
            (ServerState::Running, AgentsWord::Absent) => match state.hosts_running(id).next() {
                // The list lags behind a migration too.
                Some(target) => host = state.host(target),
                None => shown = ServerState::Down,
            },
            _ => {}
        }
    }
    Server {
        id,
        name: &listed.instance.name,
        host: host.map_or(&listed.host, |host| &host.id),
        state: shown,
        // The ERROR of a failed evacuation does not keep it from being tried again.
        stays: if down.is_none() { hindrance(state, listed, host) } else { None },
        has_power: listed.has_power || (shown == ServerState::Error && state.hosts_running(id).next().is_some()),
        agents_word,
        listed: Some(listed),
        down,
    }
}

fn hindrance(state: &State, listed: &ListedServer, host: Option<&Host>) -> Option<Hindrance> {
    let segment = host.and_then(|host| state.segment_of(&host.id)).filter(|segment| segment.platform.is_nova());
    let Some(segment) = segment else {
        return Some(Hindrance::Other("its host is in no segment of Nova"));
    };
    match Evacuee::would_stay(&listed.instance, segment.platform) {
        // The list lacks the server's migrations, which decide that.
        Some(Stay::Broken) => Some(Hindrance::Other(
            "Nova has it in ERROR, so its evacuation is in doubt; if it works, run 'openstack server set --state active' for it",
        )),
        Some(why) => Some(Hindrance::Stay(why)),
        None => listed.obstacle.map(|obstacle| Hindrance::Other(obstacle.text())),
    }
}

/// Adds the servers that have a process to the verdict's input. Their forecast needs [`observe_in_detail`].
pub fn observe(observations: &mut Observations, state: &State, inventory: &Inventory) {
    observe_in_detail(observations, state, inventory, &ServerDetails::new());
}

/// Adds the servers that have a process or should have one to the verdict's input, with what they need of a target.
pub fn observe_in_detail(
    observations: &mut Observations,
    state: &State,
    inventory: &Inventory,
    details: &ServerDetails,
) {
    let cloud = &mut observations.cloud;
    for server in all(state, inventory) {
        let Some(listed) = server.listed else { continue };
        let detail = details.get(&server.id);
        if cloud.answers.groups.as_ref().is_some_and(|groups| groups.contains_key(&server.id)) {
            cloud.member_hosts.insert(server.id, listed.host.clone());
        }
        if let Some(detail) = detail
            && server.stays.is_none()
        {
            cloud.evacuees.entry(server.host.clone()).or_default().insert(server.id, detail.needs.clone());
        }
        if let Some(exception) = server.exception(detail.is_some_and(|detail| detail.has_task)) {
            cloud.exceptions.insert(server.id, exception);
        }
        if server.is_live() || server.is_missing() {
            observations.servers.entry(server.host.clone()).or_default().push(ServerObservation {
                id: server.id,
                name: server.printable_name(),
                memory_mib: server.memory_mib(),
                is_opted_in: server.takes_part(),
                stays: server.stays.map(Hindrance::text),
                unread: listed.unread.clone(),
            });
        } else if matches!(server.state, ServerState::Unknown | ServerState::Down) {
            cloud.names.insert(server.id, server.printable_name());
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::NovaInstance;

    use super::*;
    use crate::sample::host;

    #[test]
    fn a_server_without_a_process_is_no_alarm_while_it_leaves_its_rescue_or_is_deleted() {
        let instance = NovaInstance {
            id: InstanceId([1; 16]),
            name: "web".into(),
            state: NovaState::Running,
            has_local_disk: false,
            group: None,
            last_migration: 0,
            harmless_to: 0,
            priority: 500,
            tags_unread: false,
            restore: None,
        };
        let listed = ListedServer {
            instance,
            host: host("a"),
            status: ServerStatus::Running,
            has_power: true,
            obstacle: None,
            unread: None,
            memory_mib: 64,
            fault: String::new(),
        };
        let exception = |stays: Option<Stay>| {
            let server = Server {
                id: listed.instance.id,
                name: "web",
                host: &listed.host,
                state: ServerState::Down,
                stays: stays.map(Hindrance::Stay),
                has_power: true,
                agents_word: Some(AgentsWord::Absent),
                listed: Some(&listed),
                down: None,
            };
            server.exception(true)
        };
        assert_eq!([Some(Stay::Paused), Some(Stay::State)].map(exception), [Some(ServerException::SetAside); 2]);
        assert_eq!(exception(None), Some(ServerException::NotRunning { has_task: true }));
    }
}
