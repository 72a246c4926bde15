//! The part of S11 about versions: a guest never boots on older disks or older TPM state than it must have.
//!
//! It must have what the log has recorded. On the host where it ran last, it must also have what it wrote there.

use std::collections::BTreeMap;

use quorumfence_drivers::lab::Versions;
use quorumfence_machine::{HostId, InstanceId};

use crate::observation::GuestChange;

/// The least versions of each guest.
#[derive(Debug, Default)]
pub(super) struct VersionFloors {
    recorded: BTreeMap<InstanceId, Versions>,
    /// What it has written since it last started or arrived somewhere else.
    written: BTreeMap<InstanceId, (HostId, Versions)>,
}

impl VersionFloors {
    /// Takes a start, or the arrival of a live migration.
    pub(super) fn started(&mut self, instance: InstanceId, host: &HostId) {
        if self.written.get(&instance).is_some_and(|(last, _)| last != host) {
            self.written.remove(&instance);
        }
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
        } else if let GuestChange::Recorded(versions) = change {
            // A guest that opts out has no copy, which is not an older one.
            let state = if versions.state == 0 { recorded.state } else { versions.state };
            self.recorded.insert(instance, versions);
            return is_older(Versions { state, ..versions }, recorded).then_some("and the log had newer ones");
        } else if let GuestChange::Booted(versions) = change {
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
    use crate::invariants::sample::{Scenario, assert_holds, assert_violation};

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
}
