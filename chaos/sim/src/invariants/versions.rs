//! The part of S11 about versions: a guest never boots on older disks or older TPM state than it must have.
//!
//! It must have what the log has recorded. On the host where it ran last, it must also have what it wrote there.
//! If it boots elsewhere without a snapshot that the log has missed, the log must find that out when that host is back.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_drivers::lab::Versions;
use quorumfence_machine::{HostId, InstanceId};

use crate::observation::GuestChange;

/// The least versions of each guest.
#[derive(Debug, Default)]
pub(super) struct VersionFloors {
    recorded: BTreeMap<InstanceId, Versions>,
    /// What it has written since it last started or arrived somewhere else.
    written: BTreeMap<InstanceId, (HostId, Versions)>,
    /// What it had written on the host before the one that it has just started on.
    left: BTreeMap<InstanceId, (HostId, Versions)>,
    /// The guests that have booted on older disks than they had on a host, until the log has found that.
    unnoticed: BTreeSet<(InstanceId, HostId)>,
    /// The guests whose stale record the log has found, until their next boot.
    noticed: BTreeMap<InstanceId, HostId>,
    /// The guests with two sets of disks. The record follows the one that a start under way has.
    in_doubt: BTreeMap<InstanceId, Doubt>,
}

/// A doubt about a guest's disks. It ends once the guest has booted, and its record has the disks of that boot.
#[derive(Debug)]
struct Doubt {
    recorded_disks: u32,
    has_booted: bool,
}

impl VersionFloors {
    /// Takes a start, or the arrival of a live migration. Before cluster version 7, a stale record need not be noticed.
    pub(super) fn started(&mut self, instance: InstanceId, host: &HostId, must_notice: bool) {
        self.left.remove(&instance);
        if self.written.get(&instance).is_some_and(|(last, _)| last != host) {
            self.left.extend(self.written.remove_entry(&instance).filter(|_| must_notice));
        }
    }

    /// Returns a guest that has lost a snapshot on one of these hosts, without the log's noticing.
    pub(super) fn unnoticed_loss(&self, is_back: impl Fn(&HostId) -> bool) -> Option<&(InstanceId, HostId)> {
        self.unnoticed.iter().find(|(_, host)| is_back(host))
    }

    /// Returns what is wrong with a change.
    pub(super) fn violation(
        &mut self,
        instance: InstanceId,
        host: &HostId,
        change: GuestChange,
    ) -> Option<&'static str> {
        let recorded = self.recorded.get(&instance).copied().unwrap_or_default();
        if let GuestChange::Wrote(versions) = change {
            self.written.insert(instance, (host.clone(), versions));
        } else if change == GuestChange::StaleRecordFound {
            if !self.unnoticed.remove(&(instance, host.clone())) {
                self.noticed.insert(instance, host.clone());
            }
            self.in_doubt.insert(instance, Doubt { recorded_disks: recorded.disks, has_booted: false });
            self.recorded.entry(instance).or_default().disks = 0;
        } else if let GuestChange::Recorded(versions) = change {
            // A guest that opts out has no copy, which is not an older one.
            let state = if versions.state == 0 { recorded.state } else { versions.state };
            self.recorded.insert(instance, versions);
            if let Some(doubt) = self.in_doubt.get_mut(&instance) {
                if doubt.has_booted && doubt.recorded_disks != versions.disks {
                    self.in_doubt.remove(&instance);
                } else {
                    doubt.recorded_disks = versions.disks;
                    self.recorded.entry(instance).or_default().disks = 0;
                }
            }
            return is_older(Versions { state, ..versions }, recorded).then_some("and the log had newer ones");
        } else if let GuestChange::Booted(versions) = change {
            match self.in_doubt.get_mut(&instance) {
                Some(doubt) if doubt.recorded_disks > versions.disks => doubt.has_booted = true,
                Some(_) | None => drop(self.in_doubt.remove(&instance)),
            }
            let noticed = self.noticed.remove(&instance);
            let lost = self.left.remove(&instance).filter(|(_, written)| versions.disks < written.disks);
            let unnoticed = lost.filter(|(former, _)| noticed.as_ref() != Some(former));
            self.unnoticed.extend(unnoticed.map(|(former, _)| (instance, former)));
            if is_older(versions, recorded) {
                return Some("and the log has newer ones");
            }
            let own = self.written.get(&instance).filter(|(last, _)| last == host);
            return own.filter(|(_, written)| is_older(versions, *written)).map(|_| "and wrote newer ones there");
        }
        None
    }
}

fn is_older(versions: Versions, than: Versions) -> bool {
    versions.disks < than.disks || versions.state < than.state
}

#[cfg(test)]
mod tests {
    use super::super::nothing_destroyed::NothingDestroyed;
    use super::*;
    use crate::invariants::sample::{Scenario, admitted, assert_holds, assert_violation};
    use crate::observation::{Cause, Seen};

    fn at(disks: u32, state: u32) -> Versions {
        Versions { disks, state }
    }

    #[test]
    fn a_guest_may_lose_only_what_the_log_lacks_and_only_on_another_host() {
        let recorded = Scenario::new().started(1, "a", None).changed(1, "a", GuestChange::Recorded(at(2, 3)));
        let written = recorded.changed(1, "a", GuestChange::Wrote(at(4, 5)));
        let then = |host, change| written.clone().changed(1, host, change);
        assert_holds::<NothingDestroyed>(&then("b", GuestChange::Booted(at(2, 3))));
        assert_holds::<NothingDestroyed>(&then("a", GuestChange::Booted(at(4, 5))));
        for older in [at(1, 3), at(2, 2)] {
            assert_violation::<NothingDestroyed>(&then("b", GuestChange::Booted(older)), "the log has newer");
            assert_violation::<NothingDestroyed>(&then("b", GuestChange::Recorded(older)), "the log had newer");
        }
        assert_violation::<NothingDestroyed>(&then("a", GuestChange::Booted(at(4, 3))), "wrote newer ones there");
    }

    #[test]
    fn a_lost_snapshot_must_be_noticed_once_its_host_is_back() {
        let upgraded = quorumfence_machine::Event::ClusterUpgraded { version: quorumfence_machine::Version::NEWEST };
        let written = Scenario::new().entry(1, vec![upgraded]).started(1, "a", None).changed(
            1,
            "a",
            GuestChange::Wrote(at(4, 0)),
        );
        let lost = written.power_off("a", Cause::Outside).started(1, "b", Some(9)).changed(
            1,
            "b",
            GuestChange::Booted(at(0, 0)),
        );
        assert_holds::<NothingDestroyed>(&lost.clone().seen(Seen::Closed));
        let back = lost.power_on("a", 2).entry(20, vec![admitted("a", 2)]);
        assert_violation::<NothingDestroyed>(&back.clone().seen(Seen::Closed), "nobody is told");
        assert_holds::<NothingDestroyed>(&back.changed(1, "a", GuestChange::StaleRecordFound).seen(Seen::Closed));
    }

    #[test]
    fn a_record_in_doubt_may_follow_the_boot_on_the_older_disks_once() {
        let found = Scenario::new().started(1, "a", None).changed(1, "a", GuestChange::StaleRecordFound);
        let booted =
            found.changed(1, "a", GuestChange::Recorded(at(4, 1))).changed(1, "b", GuestChange::Booted(at(2, 1)));
        let followed =
            booted.changed(1, "b", GuestChange::Recorded(at(4, 2))).changed(1, "b", GuestChange::Recorded(at(2, 2)));
        assert_holds::<NothingDestroyed>(&followed);
        let older = followed.changed(1, "b", GuestChange::Recorded(at(1, 2)));
        assert_violation::<NothingDestroyed>(&older, "the log had newer");
    }
}
