//! Counts the instances of fenced hosts that do not run elsewhere yet.

use quorumfence_machine::{Evacuation, EvacuationStage, Host, RecoveryStage, State, Stay};

/// Instances of fenced hosts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Recoveries {
    waiting: usize,
    starting: usize,
    parked: usize,
    /// Opted-in Nova instances that are not evacuated.
    stays: usize,
}

impl Recoveries {
    pub(super) fn of(state: &State) -> Self {
        let mut all = Self::default();
        for recovery in state.instances().filter_map(|row| row.recovery.as_ref()) {
            match recovery.stage {
                RecoveryStage::Waiting | RecoveryStage::Refused { .. } => all.waiting += 1,
                RecoveryStage::Assigned(_) => all.starting += 1,
                RecoveryStage::Parked(_) => all.parked += 1,
            }
        }
        let is_open = |row: &&Evacuation| state.host(&row.host).and_then(Host::fence) == Some(row.fence);
        for evacuee in state.evacuations().filter(is_open).flat_map(|row| row.evacuees.values()) {
            match evacuee.stage {
                EvacuationStage::Waiting => all.waiting += 1,
                EvacuationStage::Begun(_) => all.starting += 1,
                EvacuationStage::Stays(why) => {
                    all.stays += usize::from(!matches!(why, Stay::OptedOut | Stay::NotOptedIn))
                }
                EvacuationStage::Evacuated(_) => {}
            }
        }
        all
    }

    pub(super) fn named(&self) -> [(&'static str, usize); 4] {
        [("waiting", self.waiting), ("starting", self.starting), ("parked", self.parked), ("stays", self.stays)]
    }
}
