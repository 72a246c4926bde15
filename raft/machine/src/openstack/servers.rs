//! The log's records of Nova's servers: those that agents list, those that have left a host, and those that are down.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::InstanceReport;
use crate::guest::StateKind;
use crate::id::{HostId, InstanceId};
use crate::openstack::evacuation::Stay;
use crate::openstack::restart::RestartEnding;
use crate::outcome::InstanceState;
use crate::state::Host;
use crate::store::{NetworkDisk, Store};
use crate::time::ClusterTime;

/// The servers that have a process on a compute host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServerList {
    /// Those that run.
    pub running: BTreeSet<InstanceId>,
    /// Those that are starting, or that a live migration brings or takes away.
    pub moving: BTreeSet<InstanceId>,
    /// The RBD images that they write, sorted by pool.
    pub pools: Vec<PoolImages>,
    /// Those with such an image that can also write elsewhere.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub outside_ceph: Added<BTreeSet<InstanceId>>,
}

/// What the agent of a compute host says about one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentsWord {
    /// It runs there.
    Runs,
    /// It is starting, arriving or leaving.
    Moving,
    /// It has no process there.
    Absent,
    /// The agent is not heard, so its list may be out of date.
    Silent,
    /// The agent has not listed any servers.
    NoList,
}

/// The images of one Ceph pool that the servers of a host write.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PoolImages {
    /// The pool.
    pub store: Store,
    /// The name of each image, with its server.
    pub images: BTreeSet<(InstanceId, String)>,
}

/// What a compute host's failures and drains have left to watch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostServers {
    /// The servers that Nova was asked to evacuate from it. Their old orders may wait in its queue on Nova's message bus.
    pub departed: BTreeSet<InstanceId>,
    /// Since when its `nova-compute` is known to take orders again.
    pub serves_since: Option<ClusterTime>,
    /// The servers that ran when a boot ended, until the host is admitted.
    pub ran_before: BTreeSet<InstanceId>,
    /// The protected servers that ran when it failed or whose restart was given up, and that have not run since.
    pub down: BTreeMap<InstanceId, DownServer>,
    /// A drain has put it into maintenance, so its compute service is disabled until that ends.
    pub is_drained: bool,
    /// From its fence to its admission: the hosts of its segment that are unlike it.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub unlike: Added<UnlikeHosts>,
}

/// A host aggregate of Nova's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Aggregate {
    /// The availability zone that it stands for.
    pub zone: Option<String>,
    /// The names of its compute services, in lower case.
    pub hosts: BTreeSet<HostId>,
}

/// The hosts that would be a poor replacement for a dead one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UnlikeHosts {
    /// These are in another availability zone, and never replace it.
    pub other_zone: BTreeSet<HostId>,
    /// These are missing from one of its aggregates, and come after all others.
    pub other_aggregates: BTreeSet<HostId>,
}

impl UnlikeHosts {
    /// Compares some hosts with a dead one. With `joins`, a replacement first joins the aggregates of the dead host.
    pub fn among<'a>(
        hosts: impl Iterator<Item = &'a Host>,
        dead: &Host,
        aggregates: &[Aggregate],
        joins: bool,
    ) -> Self {
        let dead_name = dead.compute_id();
        let wanted_zone = zone_of(aggregates, &dead_name);
        let mut unlike = Self::default();
        for host in hosts {
            let name = host.compute_id();
            let zone = zone_of(aggregates, &name);
            let listed = host.agent.as_ref().and_then(|agent| agent.servers());
            let runs_servers = listed.is_some_and(|listed| !listed.running.is_empty());
            // Nova lets a host into a zone's aggregate only while it is in no other zone, and has no server.
            let will_join_zone = joins && zone.is_none() && !runs_servers;
            let is_missing = |group: &Aggregate| group.hosts.contains(&dead_name) && !group.hosts.contains(&name);
            if zone != wanted_zone && !will_join_zone {
                unlike.other_zone.insert(host.id.clone());
            } else if aggregates.iter().any(is_missing) {
                unlike.other_aggregates.insert(host.id.clone());
            }
        }
        unlike
    }
}

/// Returns `None` for a host in Nova's default zone.
fn zone_of<'a>(aggregates: &'a [Aggregate], host: &HostId) -> Option<&'a str> {
    aggregates.iter().filter(|group| group.hosts.contains(host)).find_map(|group| group.zone.as_deref())
}

/// A server that went down with its host, or crashed there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DownServer {
    /// Its name, as its owner wrote it; empty after a crash.
    pub name: String,
    /// Why it had not moved when the host was admitted again.
    pub why: Option<Stay>,
    /// Nova's message about its last evacuation that failed on a target; empty if there is none.
    pub fault: String,
    /// Why its last restart was given up.
    pub restart: Option<RestartEnding>,
}

impl DownServer {
    /// Returns its name for a terminal, or its id if the name is not known.
    pub fn printable_name(&self, id: InstanceId) -> String {
        if self.name.is_empty() { id.to_string() } else { self.name.escape_debug().to_string() }
    }
}

fn writes_outside_ceph(row: &InstanceReport) -> bool {
    row.details.as_ref().is_none_or(|details| {
        details.files.iter().any(|file| matches!(file.kind, StateKind::Disk | StateKind::Device))
            || details.network_disks.iter().any(|disk| disk.is_written && !matches!(disk.store, Store::Ceph(_)))
    })
}

impl ServerList {
    /// Reduces an agent's inventory to the servers that have a process.
    pub fn of(rows: &[InstanceReport]) -> Self {
        let in_state = |state| rows.iter().filter(|row| row.state == state).map(|row| row.id).collect();
        let mut listed = Self {
            running: in_state(InstanceState::Running),
            moving: in_state(InstanceState::Moving),
            ..Self::default()
        };
        let mut pools: BTreeMap<&Store, BTreeSet<(InstanceId, String)>> = BTreeMap::new();
        for row in rows.iter().filter(|row| listed.has(&row.id)) {
            let disks = row.details.iter().flat_map(|details| details.network_disks.iter());
            for disk in disks.filter(|disk| disk.is_written && matches!(disk.store, Store::Ceph(_))) {
                pools.entry(&disk.store).or_default().insert((row.id, disk.image.clone()));
            }
        }
        let in_ceph = BTreeSet::from_iter(pools.values().flatten().map(|(id, _)| *id));
        let mixed = rows.iter().filter(|row| in_ceph.contains(&row.id) && writes_outside_ceph(row));
        *listed.outside_ceph = mixed.map(|row| row.id).collect();
        listed.pools = pools.into_iter().map(|(store, images)| PoolImages { store: store.clone(), images }).collect();
        listed
    }

    /// Returns the RBD images that a server writes.
    pub fn disks_of(&self, server: InstanceId) -> Vec<NetworkDisk> {
        let mut disks = Vec::new();
        for PoolImages { store, images } in &self.pools {
            let own = images.iter().filter(|(id, _)| *id == server);
            disks.extend(own.map(|(_, image)| NetworkDisk {
                store: store.clone(),
                image: image.clone(),
                is_written: true,
            }));
        }
        disks
    }

    /// Returns whether a server has a process.
    pub fn has(&self, server: &InstanceId) -> bool {
        self.running.contains(server) || self.moving.contains(server)
    }
}
