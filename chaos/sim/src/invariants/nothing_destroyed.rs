//! S11: no guest goes back to an older definition, memory image, disk or TPM state, and nothing is changed before the first `arm`.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Event, HostId, InstanceId, Version};

use super::Promise;
use super::committed::Committed;
use super::versions::VersionFloors;
use crate::observation::{GuestChange, Observation, Seen};

/// Checks S11 at each change of a defined guest.
#[derive(Debug, Default)]
pub struct NothingDestroyed {
    committed: Committed,
    was_armed: bool,
    /// The guests are Nova's servers, whose tags no host knows.
    is_novas: bool,
    ever_opted_in: BTreeSet<InstanceId>,
    /// Where each guest ran last. That host has its newest state.
    last_host: BTreeMap<InstanceId, HostId>,
    /// The guests that have not run since they were saved.
    saved: BTreeSet<InstanceId>,
    versions: VersionFloors,
    /// Whether the cluster version looks for stale records.
    guards_disks: bool,
    /// The hosts that were admitted since they last lost their power.
    back: BTreeSet<HostId>,
    judged: u64,
}

impl Promise for NothingDestroyed {
    fn id(&self) -> &'static str {
        "S11"
    }

    fn see(&mut self, observation: &Observation) -> Result<(), String> {
        if let Some(entry) = self.committed.entry(observation) {
            self.was_armed |= entry.events.iter().any(|event| matches!(event, Event::Armed { .. }));
            for event in entry.events {
                if let Event::ClusterUpgraded { version } = event {
                    self.guards_disks = *version >= Version::GUARDS_DISKS;
                } else if let Event::HostAdmitted { host, .. } = event {
                    self.back.insert(host.clone());
                }
            }
        } else if let Seen::PowerOff { host, .. } = &observation.seen {
            self.back.remove(host);
        } else if observation.seen == Seen::Closed
            && let Some((instance, host)) = self.versions.unnoticed_loss(|host| self.back.contains(host))
        {
            return Err(format!("{instance} has booted without its last snapshot on {host}, and nobody is told"));
        } else if let Seen::Opened { segment, .. } = &observation.seen {
            self.is_novas = segment.platform.is_nova();
        } else if let Seen::Started { instance, host, .. } = &observation.seen {
            self.last_host.insert(*instance, host.clone());
            self.saved.remove(instance);
            self.versions.started(*instance, host, self.guards_disks);
        } else if let Seen::Changed { instance, host, change } = &observation.seen
            && let Some(why) = self.violation(*instance, host, *change)
        {
            return Err(format!("{instance} {change} on {host}, {why}"));
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}

impl NothingDestroyed {
    fn violation(&mut self, instance: InstanceId, host: &HostId, change: GuestChange) -> Option<&'static str> {
        self.ever_opted_in.extend((change == GuestChange::OptedIn).then_some(instance));
        self.saved.extend((change == GuestChange::Saved).then_some(instance));
        let ran_here_last = self.last_host.get(&instance) == Some(host);
        let why = match change {
            GuestChange::OptedIn | GuestChange::OptedOut | GuestChange::Saved => return None,
            GuestChange::Crashed
            | GuestChange::Hung
            | GuestChange::Paused
            | GuestChange::Working
            | GuestChange::WritesBlocked
            | GuestChange::WritesAllowed
            | GuestChange::Destroyed => return None,
            GuestChange::TwinStarted | GuestChange::TwinRefused => return None,
            GuestChange::Booted(_)
            | GuestChange::Wrote(_)
            | GuestChange::Recorded(_)
            | GuestChange::StaleRecordFound => self.versions.violation(instance, host, change),
            GuestChange::Resumed => {
                (!ran_here_last || !self.saved.contains(&instance)).then_some("and has run since it was saved")
            }
            _ if !self.was_armed => Some("and the cluster was never armed"),
            GuestChange::StartRefused if self.is_novas => None,
            _ if !self.ever_opted_in.contains(&instance) => Some("and never opted in"),
            GuestChange::Redefined => ran_here_last.then_some("which had its newest definition"),
            GuestChange::StartedOnLocalDisk => (!ran_here_last).then_some("and its data is on another host"),
            GuestChange::StartRefused
            | GuestChange::AutostartTaken
            | GuestChange::AutostartReturned
            | GuestChange::CopyStopped => None,
        };
        self.judged += 1;
        why
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::sample::{Scenario, armed, assert_holds, assert_violation};

    fn observed() -> Scenario {
        Scenario::new().changed(1, "a", GuestChange::OptedIn).started(1, "a", None)
    }

    #[test]
    fn a_guest_is_changed_only_after_its_opt_in_and_the_first_arm() {
        let taken = |scenario: Scenario, guest| scenario.changed(guest, "a", GuestChange::AutostartTaken);
        assert_violation::<NothingDestroyed>(&taken(observed(), 1), "never armed");
        assert_violation::<NothingDestroyed>(&taken(observed().entry(5, vec![armed()]), 2), "never opted in");
        assert_holds::<NothingDestroyed>(&taken(observed().entry(5, vec![armed()]), 1));
    }

    #[test]
    fn a_guest_never_goes_back_to_older_state() {
        let saved = observed().entry(5, vec![armed()]).changed(1, "a", GuestChange::Saved);
        let moved = saved.clone().started(1, "b", Some(9));
        for (change, right, wrong, why) in [
            (GuestChange::Resumed, &saved, &moved, "has run since"),
            (GuestChange::StartedOnLocalDisk, &saved, &moved, "on another host"),
            (GuestChange::Redefined, &moved, &saved, "newest definition"),
        ] {
            assert_holds::<NothingDestroyed>(&right.clone().changed(1, "a", change));
            assert_violation::<NothingDestroyed>(&wrong.clone().changed(1, "a", change), why);
        }
    }
}
