//! S10: the cluster powers no healthy host off ([`HealthyHosts`], [`Resets`]), resets no healthy guest ([`Restarts`]), and
//! stops neither the only running copy of a guest, nor one that did not opt in.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Destination, Event, HostId, InstanceId};

use super::Promise;
use super::committed::Committed;
use super::healthy_hosts::HealthyHosts;
use super::resets::Resets;
use super::restarts::Restarts;
use crate::observation::{GuestChange, HostFact, Observation, Seen};

/// Checks S10 whenever the cluster stops a copy of a defined guest. A returning host that keeps a copy counts as a check too.
#[derive(Debug, Default)]
pub struct NoNeedlessOutage {
    committed: Committed,
    hosts: HealthyHosts,
    restarts: Restarts,
    resets: Resets,
    /// The copies that Ceph has cut off from their disks. Stopping one loses nothing.
    cut_off: BTreeSet<(InstanceId, HostId)>,
    copies: BTreeSet<(InstanceId, HostId)>,
    /// Whether each defined guest has opted in.
    opted_in: BTreeMap<InstanceId, bool>,
    /// The guests with a start order in flight, which cannot be called back.
    ordered: BTreeSet<InstanceId>,
    /// The hosts that have booted and are not admitted yet.
    returning: BTreeSet<HostId>,
    judged: u64,
}

impl Promise for NoNeedlessOutage {
    fn id(&self) -> &'static str {
        "S10"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        self.hosts.see(observation)?;
        self.resets.see(observation)?;
        if let Seen::Changed { instance, host, change } = &observation.seen {
            let copy = (*instance, host.clone());
            if *change == GuestChange::WritesBlocked {
                self.cut_off.insert(copy);
            } else if self.cut_off.contains(&copy)
                && matches!(change, GuestChange::CopyStopped | GuestChange::Destroyed)
            {
                return Ok(());
            }
            if *change == GuestChange::Destroyed && self.hosts.may_end_stalled_guests(host, observation.at) {
                return Ok(());
            }
        }
        self.restarts.see(&observation.seen)?;
        if let Some(entry) = self.committed.entry(observation) {
            entry.events.iter().for_each(|event| self.take(event));
            entry.events.iter().try_for_each(|event| self.restarts.take(event))?;
        } else if let Seen::Started { instance, host, .. } = &observation.seen {
            self.copies.insert((*instance, host.clone()));
            self.cut_off.remove(&(*instance, host.clone()));
        } else if let Seen::Ended { instance, host } = &observation.seen {
            self.copies.remove(&(*instance, host.clone()));
        } else if let Seen::Host { host, fact: HostFact::ReleasedLocks { living } } = &observation.seen {
            self.judged += 1;
            if let Some(living) = living {
                return Err(format!("{host} releases the file locks of {living}, which still runs"));
            }
        } else if let Seen::PowerOn { host, .. } = &observation.seen {
            self.returning.insert(host.clone());
        } else if let Seen::Changed {
            instance, change: change @ (GuestChange::OptedIn | GuestChange::OptedOut), ..
        } = &observation.seen
        {
            self.opted_in.insert(*instance, *change == GuestChange::OptedIn);
        } else if let Seen::Changed { instance, host, change: GuestChange::CopyStopped } = &observation.seen {
            self.judged += 1;
            if self.opted_in.get(instance) == Some(&false) {
                return Err(format!("{instance} is stopped on {host}, and has not opted in"));
            }
            if !self.ordered.contains(instance)
                && !self.copies.iter().any(|(id, other)| id == instance && other != host)
            {
                return Err(format!("the only copy of {instance} is stopped on {host}"));
            }
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged + self.resets.judged + self.hosts.judged() + self.restarts.judged
    }
}

impl NoNeedlessOutage {
    /// Returns a checker that goes by the log alone, since a busy machine can keep a healthy host from being heard.
    pub fn on_a_real_machine() -> Self {
        Self { hosts: HealthyHosts::on_a_real_machine(), ..Self::default() }
    }

    fn take(&mut self, event: &Event) {
        if let Event::RecoveryPlanned { instance, to: Destination::Host { .. }, .. } = event {
            self.ordered.insert(*instance);
        } else if let Event::RecoveryPlanned { instance, .. }
        | Event::InstanceStarted { instance, .. }
        | Event::InstanceMoved { instance, .. }
        | Event::StartRefused { instance, .. } = event
        {
            self.ordered.remove(instance);
        } else if let Event::HostAdmitted { host, .. } = event
            && self.returning.remove(host)
        {
            self.judged += u64::from(self.copies.iter().any(|(id, on)| on == host && self.opted_in.contains_key(id)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::sample::{Scenario, assert_holds, assert_violation, planned, refused};

    #[test]
    fn only_a_second_copy_of_a_protected_guest_may_be_stopped() {
        let one = Scenario::new().changed(1, "a", GuestChange::OptedIn).started(1, "a", None);
        let stopped = |scenario: Scenario| scenario.changed(1, "a", GuestChange::CopyStopped);
        let (two, ordered) =
            (one.clone().started(1, "b", Some(9)), one.clone().entry(9, vec![planned(1, "a", "b", 9)]));
        assert_holds::<NoNeedlessOutage>(&stopped(two.clone()));
        assert_holds::<NoNeedlessOutage>(&stopped(ordered.clone()));
        for alone in [one, two.clone().ended(1, "b"), ordered.entry(10, vec![refused(1, "b", 9)])] {
            assert_violation::<NoNeedlessOutage>(&stopped(alone), "the only copy");
        }
        assert_violation::<NoNeedlessOutage>(&stopped(two.changed(1, "b", GuestChange::OptedOut)), "has not opted in");
    }
}
