//! Targets' answers in the planner: which hosts are asked about a guest, and how their answers rank them.

use std::collections::BTreeMap;

use super::{Layout, Planner};
use crate::guest::CanStart;
use crate::id::InstanceId;
use crate::state::{Host, Instance};

/// In a large segment, so many hosts are asked about each guest besides the planner's choice.
const SPARES: usize = 4;

/// How likely a start on a host is to work, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Prospect {
    Good,
    Unknown,
    Poor,
}

impl Prospect {
    pub(super) fn of(guest: &Instance, host: &Host) -> Self {
        if guest.tracking.refusals.contains_key(&host.id) {
            return Self::Poor;
        }
        // Nobody is asked about the guests of older agents, and no host about its own.
        if guest.record().is_none() || guest.owner == host.id {
            return Self::Good;
        }
        match host.can_start(guest) {
            Some(CanStart::Yes) => Self::Good,
            Some(CanStart::Unknown(_)) | None => Self::Unknown,
            Some(CanStart::No(_)) => Self::Poor,
        }
    }
}

impl Planner<'_> {
    /// Lists the targets that have said yes to each guest. That pays for a caller that plans for most guests.
    pub(crate) fn index_answers(&mut self) {
        let mut willing: BTreeMap<InstanceId, Vec<usize>> = BTreeMap::new();
        for host in self.targets.iter().copied() {
            for (guest, answer) in self.hosts[host].row.start_checks().into_iter().flat_map(|checks| &checks.answers) {
                if answer.can_start == CanStart::Yes {
                    willing.entry(*guest).or_default().push(host);
                }
            }
        }
        self.willing = Some(willing);
    }

    /// Returns hosts among which are all whose prospect for a guest is good, if those are known to be few.
    pub(super) fn promising_hosts(&self, guest: usize) -> Option<Vec<usize>> {
        let guest = self.guests[guest].row;
        guest.record()?;
        let mut hosts = self.willing.as_ref()?.get(&guest.id).cloned().unwrap_or_default();
        hosts.extend(self.available(&guest.owner));
        Some(hosts)
    }

    /// Returns a few of the hosts that the rules and the recovery method prefer for a guest.
    ///
    /// Each guest looks from its own place in the list of hosts. By free memory, the emptiest host would be asked
    /// about every guest, and the choice would change with each start.
    pub(crate) fn spares(&self, layout: &Layout, guest: usize) -> Vec<usize> {
        let id = u128::from_be_bytes(self.guests[guest].row.id.0);
        let first = usize::try_from(id % self.hosts.len() as u128).expect("it is below the number of hosts");
        let mut best = Vec::new();
        for host in (first..self.hosts.len()).chain(0..first) {
            if self.hosts[host].unavailable.is_some() {
                continue;
            }
            let Some(rank) = self.plain_rank(layout, guest, host) else { continue };
            let Some(breaches) = self.cost(layout, guest, host) else { continue };
            let drawbacks = (breaches, rank.pool.0);
            let position = best.partition_point(|(known, _)| *known <= drawbacks);
            if position < SPARES && self.is_eligible(layout, guest, host) {
                best.insert(position, (drawbacks, host));
                best.truncate(SPARES);
                if position == SPARES - 1 && drawbacks == (0, 0) {
                    break;
                }
            }
        }
        best.into_iter().map(|(_, host)| host).collect()
    }
}
