//! Failover capacity: how many hosts a segment can lose before an instance cannot be placed.

use std::collections::BTreeMap;

use super::placement::Targets;
use crate::{Destination, Host, HostId, HostState, Instance, Segment, Version};

/// More losses are not tried: the storm limit trips first.
pub const LOSSES_MAX: usize = 8;

/// Hosts whose individual loss is simulated, largest first. One host with a single large instance may exceed the
/// capacity where larger hosts do not, and segments of thousands are not filled to the last host.
const ALONE_MAX: usize = 500;

/// How many hosts of a segment may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capacity {
    /// Hosts that take instances.
    pub hosts: usize,
    /// Instances on them that take part in recovery.
    pub protected: usize,
    /// So many hosts may be lost at once, [`LOSSES_MAX`] at most, and every such instance finds a place.
    pub losses: usize,
    /// The first simulated loss that exceeds the capacity, if any.
    pub shortfall: Option<Shortfall>,
}

/// A loss of hosts that exceeds the capacity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    /// The hosts, largest first.
    pub lost: Vec<HostId>,
    /// Instances that would be parked.
    pub parked: usize,
}

impl Segment {
    /// Returns how many more of these hosts may be lost before the segment's minimum healthy share holds a fence back.
    pub fn losses_allowed<'a>(&self, hosts: impl IntoIterator<Item = &'a Host>, version: Version) -> usize {
        let (mut counted, mut healthy) = (0, 0);
        for host in hosts.into_iter().filter(|host| host.segment() == Some(&self.id) && host.state != HostState::New) {
            counted += usize::from(host.maintenance.is_none() || version < Version::PROTECTS_HOSTS);
            healthy += usize::from(host.maintenance.is_none() && host.up_boot().is_some());
        }
        healthy.saturating_sub((counted * usize::from(self.minimum_healthy_percent)).div_ceil(100))
    }
}

/// Returns how many losses a segment has memory for, of these hosts and instances of the whole cluster.
/// [`Segment::losses_allowed`] is the other limit.
///
/// Simulates the loss of each host alone, then of the largest hosts together. Size is free plus needed memory.
pub fn capacity(segment: &Segment, hosts: &[Host], instances: &[Instance]) -> Capacity {
    let members = hosts.iter().filter(|host| host.segment() == Some(&segment.id));
    let targets = Targets::among(segment, members, instances.iter());
    let mut guests: BTreeMap<&HostId, Vec<&Instance>> = targets.hosts().map(|(host, _)| (host, Vec::new())).collect();
    let is_protected = |row: &&Instance| row.ha_enabled && row.recovery.is_none() && row.state.dies_with_its_owner();
    for row in instances.iter().filter(is_protected) {
        if let Some(there) = guests.get_mut(&row.owner) {
            there.push(row);
        }
    }
    let protected = guests.values().map(Vec::len).sum();
    let needed = |host: &HostId| guests[host].iter().map(|row| row.memory_mib).sum::<u64>();
    let mut heaviest: Vec<(&HostId, u64)> =
        targets.hosts().map(|(host, free)| (host, free.saturating_add(needed(host)))).collect();
    heaviest.sort_by(|(a_id, a), (b_id, b)| b.cmp(a).then(a_id.cmp(b_id)));
    let heaviest: Vec<&HostId> = heaviest.into_iter().map(|(host, _)| host).collect();

    let alone = heaviest.iter().take(ALONE_MAX).map(std::slice::from_ref);
    let together = (2..=heaviest.len().min(LOSSES_MAX)).map(|count| &heaviest[..count]);
    let shortfall = alone.chain(together).find_map(|lost| match parked(&targets, &guests, lost) {
        0 => None,
        parked => Some(Shortfall { lost: lost.iter().copied().cloned().collect(), parked }),
    });
    let losses = shortfall.as_ref().map_or(heaviest.len().min(LOSSES_MAX), |loss| loss.lost.len() - 1);
    Capacity { hosts: heaviest.len(), protected, losses, shortfall }
}

/// Returns how many instances find no place when these hosts are lost.
fn parked(targets: &Targets, guests: &BTreeMap<&HostId, Vec<&Instance>>, lost: &[&HostId]) -> usize {
    let mut displaced: Vec<&Instance> = lost.iter().flat_map(|host| &guests[host]).copied().collect();
    if displaced.is_empty() {
        return 0;
    }
    displaced.sort_by(|a, b| b.priority.cmp(&a.priority).then(a.id.cmp(&b.id)));
    let mut targets = targets.clone();
    targets.lose(lost);
    let finds_none = |row: &&Instance| !matches!(targets.take(row, None, u32::MAX), Some(Destination::Host { .. }));
    displaced.into_iter().filter(finds_none).count()
}
