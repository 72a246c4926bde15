//! Nova's servers: a controller's copy of Nova's list, corrected by what the log knows. No read waits for Nova.

mod copy;
pub(crate) mod drain;

use std::collections::BTreeMap;

use futures_util::stream;
use futures_util::stream::BoxStream;
use quorumfence_drivers::hypervisor::nova::inventory::{ListedServer, ServerStatus};
use quorumfence_drivers::hypervisor::nova::obstacles::Obstacle;
use quorumfence_machine::{DownServer, Evacuee, Host, HostId, HostState, InstanceId, NovaState, State, Stay};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::ServerState;
use quorumfence_proto::{convert, pb};

pub use self::copy::ServerCopy;
pub(crate) use self::copy::{Listing, follow, has_nova, wait_for_nova_segment};
pub use self::drain::migrate;
use super::protection::Protection;
use super::{Caller, Error, Node};

/// Servers in one part of the list.
const PART: usize = 500;

/// One server, as operators see it.
#[derive(Debug)]
pub(crate) struct Server<'a> {
    pub(crate) id: InstanceId,
    pub(crate) name: &'a str,
    pub(crate) host: &'a HostId,
    pub(crate) state: ServerState,
    /// Why Nova would not be asked to move it, or would refuse.
    pub(crate) stays: Option<Hindrance>,
    /// Whether Nova or its host's agent sees it run. A failed rebuild clears the power state that Nova has.
    has_power: bool,
    listed: Option<&'a ListedServer>,
    down: Option<(&'a Host, &'a DownServer)>,
}

/// Why a server would not be recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hindrance {
    Stay(Stay),
    Other(&'static str),
}

impl Hindrance {
    pub(crate) fn text(self) -> String {
        match self {
            Self::Stay(why) => why.to_string(),
            Self::Other(why) => why.into(),
        }
    }
}

impl Server<'_> {
    /// Returns whether it has a process that would end with its host.
    pub(crate) fn is_live(&self) -> bool {
        [ServerState::Running, ServerState::Paused, ServerState::Moving].contains(&self.state)
            || (self.state == ServerState::Error && self.has_power)
    }

    /// Returns why it may stay down if its host died, if it runs.
    pub(crate) fn why_unprotected(&self, protection: &Protection) -> Option<String> {
        let assessed = || Some(protection.obstacle(self.id)?.text.clone());
        self.stays.map(Hindrance::text).or_else(assessed).filter(|_| self.is_live())
    }

    /// Returns whether its tags and its segment's rules protect it.
    pub(crate) fn takes_part(&self) -> bool {
        self.listed.is_none_or(|row| ![NovaState::OptedOut, NovaState::NotOptedIn].contains(&row.instance.state))
    }

    /// Says which of its images or volumes has not been read.
    pub(crate) fn unread(&self) -> Option<String> {
        self.listed?.unread.clone()
    }

    pub(crate) fn memory_mib(&self) -> u64 {
        self.listed.map_or(0, |row| row.memory_mib)
    }

    /// Its name is a tenant's choice, and may hold any character.
    pub(crate) fn printable_name(&self) -> String {
        if self.name.is_empty() { self.id.to_string() } else { self.name.escape_debug().to_string() }
    }

    pub(crate) fn message(&self, state: &State, listing: &Listing) -> pb::Server {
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
            problem: self.down.map(|(host, down)| state.why_server_is_down(host, self.id, down)).unwrap_or_default(),
            is_stale: listing.stale.is_some(),
        }
    }
}

/// Returns all servers, sorted by id. Those of a host that is not enrolled yet are among the libvirt guests instead.
pub(crate) fn all<'a>(state: &'a State, listing: &'a Listing) -> Vec<Server<'a>> {
    let hosts: BTreeMap<HostId, &Host> = state.hosts().map(|host| (host.compute_id(), host)).collect();
    let mut down: BTreeMap<_, _> = state.down_servers().map(|(host, id, server)| (id, (host, server))).collect();
    let listed = listing.servers.iter().filter(|(id, _)| state.instance(id).is_none());
    let mut all =
        Vec::from_iter(listed.map(|(id, row)| of(state, row, hosts.get(&row.host).copied(), down.remove(id))));
    all.extend(down.into_iter().map(|(id, (host, server))| Server {
        id,
        name: &server.name,
        host: &host.id,
        state: ServerState::Down,
        stays: None,
        has_power: false,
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
    }
    Server {
        id,
        name: &listed.instance.name,
        host: host.map_or(&listed.host, |host| &host.id),
        state: shown,
        // The ERROR of a failed evacuation does not keep it from being tried again.
        stays: hindrance(state, listed, host).filter(|_| down.is_none()),
        has_power: listed.has_power || (shown == ServerState::Error && state.hosts_running(id).next().is_some()),
        listed: Some(listed),
        down,
    }
}

fn hindrance(state: &State, listed: &ListedServer, host: Option<&Host>) -> Option<Hindrance> {
    let segment = host.and_then(|host| state.segment_of(&host.id)).filter(|segment| segment.platform.is_nova());
    let Some(segment) = segment else {
        return Some(Hindrance::Other("its host is in no segment of Nova"));
    };
    let other = listed.obstacle.map(Obstacle::text);
    Evacuee::would_stay(&listed.instance, segment.platform).map(Hindrance::Stay).or(other.map(Hindrance::Other))
}

pub(crate) fn summary(servers: &[Server<'_>], listing: &Listing, protection: &Protection) -> pb::ServerSummary {
    let count =
        |is_meant: &dyn Fn(&Server<'_>) -> bool| super::status::count(servers.iter().filter(|row| is_meant(row)));
    pb::ServerSummary {
        count: count(&|_| true),
        unprotected: count(&|server| server.why_unprotected(protection).is_some()),
        in_error: count(&|server| server.listed.is_some_and(|row| row.status == ServerStatus::Error)),
        stale: listing.stale.clone(),
        has_failed: listing.has_failed,
    }
}

/// Lists all servers, or those with an id or a name.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ServersRequest,
) -> Result<BoxStream<'static, pb::ServersReply>, Error> {
    caller.authorize_read()?;
    let pb::ServersRequest { local, instance, name } = request;
    let only = Some(instance).filter(|id| !id.is_empty()).map(|id| convert::uuid(id, "instance")).transpose()?;
    node.read_barrier(local).await?;
    let listing = Listing::of(node);
    let parts = node.controller.replica().read(|state| {
        let mut servers = all(state, &listing);
        let summary = summary(&servers, &listing, &node.assessor.latest());
        servers.retain(|server| only.is_none_or(|id| server.id.0 == id) && (name.is_empty() || server.name == name));
        let part = |servers: &[Server<'_>]| pb::ServersReply {
            summary: Some(summary.clone()),
            servers: servers.iter().map(|server| server.message(state, &listing)).collect(),
        };
        if servers.is_empty() { vec![part(&[])] } else { servers.chunks(PART).map(part).collect() }
    });
    Ok(Box::pin(stream::iter(parts)))
}
