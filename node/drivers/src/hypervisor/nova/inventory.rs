//! A copy of Nova's list of servers, for display and the forecast. No recovery depends on it.
//!
//! After one whole list it asks only for what has changed. Nova does not count the removal of a tag, or new tags of an
//! image or an aggregate, as a change of the server, so the whole list is read again every hour. Nor does it count an
//! attached volume, so Cinder is asked for those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::protection::cloud::{ServerKind, ServerNeeds};
use quorumfence_machine::{HostId, InstanceId, NovaInstance, Rules, WallMillis};
use tokio::time::{Instant, timeout};

use super::messages::{OneServer, Server, Servers, Services};
use super::obstacles::{Obstacle, Obstacles};
use super::session::Error;
use super::{Nova, instance};
use crate::calendar;
use crate::hypervisor::describe::one_line;

pub(super) const WHOLE_LIST_INTERVAL: Duration = Duration::from_secs(3600);

/// Changes are asked for from this long before the last list began: Nova stamps them by its own clocks.
const OVERLAP: Duration = Duration::from_secs(120);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for the images of one page, and for its volumes.
const OBSTACLES_TIMEOUT: Duration = Duration::from_secs(15);

/// Time between two questions for the volumes that have changed.
const VOLUMES_INTERVAL: Duration = Duration::from_secs(25);

/// The first microversion that says whether a server's owner asked for its availability zone.
const PINNED_ZONES: ((u32, u32), &str) = ((2, 96), "compute 2.96");

/// The details of each server of an [`Inventory`].
pub type ServerDetails = BTreeMap<InstanceId, Arc<ServerDetail>>;

/// What the verdict needs to know of a server, beyond what operators see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerDetail {
    /// What it needs of a target.
    pub needs: ServerNeeds,
    /// Whether Nova is doing something with it.
    pub has_task: bool,
    /// Its volumes that are an obstacle.
    pub hindering_volumes: BTreeSet<String>,
}

/// The servers that are on a host.
pub type Inventory = BTreeMap<InstanceId, Arc<ListedServer>>;

/// The recovery rules by the name of a compute service, in lower case. All other hosts have the default rules.
pub type RulesByHost = BTreeMap<HostId, Rules>;

/// A server as Nova last listed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedServer {
    /// What a survey would make of it, except that neither its migrations nor its root disk are read.
    pub instance: NovaInstance,
    /// The name of its compute service, in lower case.
    pub host: HostId,
    /// What it is doing.
    pub status: ServerStatus,
    /// Whether its host last saw it running, as it may in ERROR too.
    pub has_power: bool,
    /// Why its evacuation would fail.
    pub obstacle: Option<Obstacle>,
    /// Which of its images or volumes has not been read, and so may hide an obstacle.
    pub unread: Option<String>,
    /// Its flavor's memory.
    pub memory_mib: u64,
    /// Nova's message, if it is in ERROR.
    pub fault: String,
}

/// What a server is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerStatus {
    /// It is active, rescued or resized.
    Running,
    /// It is stopped or shelved.
    Stopped,
    /// It is paused or suspended.
    Paused,
    /// It is being built, rebuilt or migrated.
    Moving,
    /// It is in ERROR.
    Error,
}

/// Keeps an [`Inventory`] current.
#[derive(Debug)]
pub struct Lister {
    nova: Arc<Nova>,
    obstacles: Obstacles,
    rules: RulesByHost,
    /// When the last whole list began, and when the last list of any kind did.
    listed: Option<(Instant, WallMillis)>,
    /// Whether the volumes were listed since the last whole list began, and whether that worked.
    knows_volumes: Option<bool>,
    /// The servers with an image or a volume that could not be read. Nova would not list them again.
    unread: BTreeMap<InstanceId, Server>,
    details: ServerDetails,
    /// Each kind of server is kept once.
    kinds: BTreeSet<Arc<ServerKind>>,
    /// Whether Nova lists the zones that owners have asked for.
    knows_pinned_zones: bool,
    volumes_read_at: Option<Instant>,
    /// The servers whose volumes have changed, and that are still to be read again.
    outdated: BTreeSet<InstanceId>,
}

impl Lister {
    /// Its first list is a whole one.
    pub fn new(nova: Arc<Nova>) -> Self {
        Self {
            nova,
            obstacles: Obstacles::default(),
            rules: RulesByHost::new(),
            listed: None,
            knows_volumes: None,
            unread: BTreeMap::new(),
            details: ServerDetails::new(),
            kinds: BTreeSet::new(),
            knows_pinned_zones: false,
            volumes_read_at: None,
            outdated: BTreeSet::new(),
        }
    }

    /// Returns the details of the servers in the last inventory.
    pub fn details(&self) -> &ServerDetails {
        &self.details
    }

    /// Returns the inventory that follows `known`, which MUST be the last one that it returned.
    ///
    /// # Errors
    /// Says why Nova's list could not be read in full.
    pub async fn refresh(
        &mut self,
        known: &Inventory,
        rules: RulesByHost,
        now: WallMillis,
    ) -> Result<Inventory, String> {
        if rules != self.rules {
            (self.rules, self.listed) = (rules, None);
        }
        let mut path = String::from("/servers/detail?all_tenants=1");
        let (whole_at, mut inventory) = match self.listed.filter(|(at, _)| at.elapsed() < WHOLE_LIST_INTERVAL) {
            Some((whole_at, last)) => {
                let since = WallMillis(last.0.saturating_sub(OVERLAP.as_secs() * 1000));
                path = format!("{path}&changes-since={}", calendar::instant(since));
                (whole_at, known.clone())
            }
            None => {
                self.obstacles.expire();
                self.knows_volumes = None;
                self.unread.clear();
                (Instant::now(), Inventory::new())
            }
        };
        let nova = Arc::clone(&self.nova);
        self.knows_pinned_zones = in_time(nova.session.has_version(PINNED_ZONES.0)).await?;
        let mut pages = nova.pages(&path);
        pages.version = self.version();
        while let Some(mut page) = in_time(pages.next::<Servers>()).await? {
            read_obstacles(&self.nova, &mut self.obstacles, &mut self.knows_volumes, &page).await;
            self.read_tags(&mut page).await;
            page.iter().for_each(|server| self.take(&mut inventory, server));
        }
        in_time(self.check_cells()).await?;
        self.note_volume_changes().await;
        drop(timeout(OBSTACLES_TIMEOUT, self.read_outdated(&mut inventory)).await);
        self.retry_unread(&mut inventory).await;
        self.details.retain(|id, _| inventory.contains_key(id));
        self.kinds.retain(|kind| Arc::strong_count(kind) > 1);
        self.listed = Some((whole_at, now));
        Ok(inventory)
    }

    fn version(&self) -> Option<&'static str> {
        if self.knows_pinned_zones { Some(PINNED_ZONES.1) } else { None }
    }

    /// Finds the servers that have got or lost a volume which is an obstacle.
    async fn note_volume_changes(&mut self) {
        if self.volumes_read_at.is_some_and(|at| at.elapsed() < VOLUMES_INTERVAL) {
            return;
        }
        self.volumes_read_at = Some(Instant::now());
        // The next reading covers the time of a failed one, and a Cinder that stays away has a finding of its own.
        let changes = match timeout(OBSTACLES_TIMEOUT, self.obstacles.read_volume_changes(&self.nova)).await {
            Ok(Ok(changes)) => changes,
            Ok(Err(Error::NoService(_))) => return,
            Ok(Err(error)) => {
                tracing::warn!(error = error.with_causes(), "Cinder does not list the volumes that have changed");
                return;
            }
            Err(_) => {
                tracing::warn!("Cinder does not list the volumes that have changed in time");
                return;
            }
        };
        for (id, detail) in &self.details {
            let name = id.to_string();
            let differs = |(volume, servers): (&String, &Vec<String>)| {
                servers.contains(&name) != detail.hindering_volumes.contains(volume)
            };
            if changes.iter().any(differs) {
                self.outdated.insert(*id);
            }
        }
    }

    async fn read_outdated(&mut self, inventory: &mut Inventory) {
        for id in self.outdated.clone() {
            match self.nova.session.get_in(self.version(), &format!("/servers/{id}")).await {
                Ok(OneServer { server }) => {
                    let mut alone = [server];
                    self.read_tags(&mut alone).await;
                    self.take(inventory, &alone[0]);
                }
                Err(error) if error.is_not_found() => {}
                Err(_) => return,
            }
            self.outdated.remove(&id);
        }
    }

    fn detail_of(&mut self, server: &Server, listed: &ListedServer) -> ServerDetail {
        let kind = Arc::new(server.kind());
        let kind = self.kinds.get(&kind).cloned().unwrap_or(kind);
        self.kinds.insert(Arc::clone(&kind));
        // An older Nova does not say whether the owner asked for the zone, so every server counts as bound to its own.
        let zone = if self.knows_pinned_zones { &server.pinned_availability_zone } else { &server.zone };
        let needs = ServerNeeds {
            kind,
            zone: zone.clone().filter(|zone| !zone.is_empty()),
            has_ports: !server.addresses.is_empty(),
            takes_disk: listed.instance.has_local_disk,
        };
        let hindering_volumes = self.obstacles.hindering_volumes(server);
        ServerDetail { needs, has_task: server.task_state.is_some(), hindering_volumes }
    }

    async fn retry_unread(&mut self, inventory: &mut Inventory) {
        let servers = Vec::from_iter(self.unread.values().cloned());
        drop(timeout(OBSTACLES_TIMEOUT, self.obstacles.read_volumes(&self.nova, &servers)).await);
        drop(timeout(OBSTACLES_TIMEOUT, self.obstacles.read_images(&self.nova, &servers)).await);
        servers.iter().for_each(|server| self.take(inventory, server));
        self.obstacles.keep_expired_for(&servers);
    }

    /// A paged list silently omits the servers of a cell that is down.
    async fn check_cells(&self) -> Result<(), Error> {
        let Services { services } = self.nova.session.get("/os-services?binary=nova-compute").await?;
        if services.iter().all(|service| service.id.is_some()) { Ok(()) } else { Err(Error::CellsDown) }
    }

    fn rules_of(&self, server: &Server) -> Option<&Rules> {
        self.rules.get(&server.host_id()?)
    }

    async fn read_tags(&self, servers: &mut [Server]) {
        let mut kinds: Vec<&Rules> = Vec::new();
        for rules in self.rules.values().filter(|rules| rules.ask_images_and_aggregates) {
            kinds.extend((!kinds.contains(&rules)).then_some(rules));
        }
        for rules in kinds {
            servers.sort_by_cached_key(|server| self.rules_of(server) != Some(rules));
            let count = servers.partition_point(|server| self.rules_of(server) == Some(rules));
            self.nova.read_inherited_tags(&mut servers[..count], rules).await;
        }
    }

    fn take(&mut self, inventory: &mut Inventory, server: &Server) {
        let Ok(id) = server.id.parse() else { return };
        match self.listed_server(server) {
            Some(listed) => {
                let detail = self.detail_of(server, &listed);
                self.details.insert(id, Arc::new(detail));
                inventory.insert(id, Arc::new(listed))
            }
            None => inventory.remove(&id),
        };
        if inventory.contains_key(&id) && !self.obstacles.knows(server) {
            self.unread.insert(id, server.clone());
        } else {
            self.unread.remove(&id);
        }
    }

    /// Returns `None` for a server that is deleted or on no host.
    fn listed_server(&self, server: &Server) -> Option<ListedServer> {
        let status = match server.vm_state.as_deref()? {
            "deleted" | "soft-delete" => return None,
            "error" => ServerStatus::Error,
            "building" => ServerStatus::Moving,
            _ if server.is_migrating() || server.is_being_rebuilt() => ServerStatus::Moving,
            "active" | "rescued" | "resized" => ServerStatus::Running,
            "paused" | "suspended" => ServerStatus::Paused,
            _ => ServerStatus::Stopped,
        };
        let usual = Rules::default();
        Some(ListedServer {
            instance: instance(server, self.rules_of(server).unwrap_or(&usual), None, std::iter::empty())?,
            host: server.host_id()?,
            status,
            has_power: server.ran(),
            obstacle: self.obstacles.of(server),
            unread: self.obstacles.unread(server),
            memory_mib: server.flavor.ram,
            fault: server.fault.as_ref().map(|fault| one_line(&fault.message)).unwrap_or_default(),
        })
    }
}

/// What cannot be read is left to a later refresh. `doctor openstack` shows the cause.
async fn read_obstacles(nova: &Nova, obstacles: &mut Obstacles, knows_volumes: &mut Option<bool>, page: &[Server]) {
    if knows_volumes.is_none() && page.iter().any(|server| !server.volumes.is_empty()) {
        *knows_volumes = Some(in_time(obstacles.list_volumes(nova)).await.is_ok());
    }
    if *knows_volumes == Some(true) {
        drop(timeout(OBSTACLES_TIMEOUT, obstacles.read_volumes(nova, page)).await);
    }
    drop(timeout(OBSTACLES_TIMEOUT, obstacles.read_images(nova, page)).await);
}

async fn in_time<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    match timeout(REQUEST_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(|error| one_line(&error.with_causes())),
        Err(_) => Err(format!("Nova gives no answer within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}
