//! Coverage: unprotected instances and pending recoveries.

use quorumfence_machine::{Evacuation, EvacuationStage, Host, Instance, RecoveryStage, Segment, State, Stay};

/// How well the instances are protected.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) unprotected: Unprotected,
    pub(crate) recoveries: Recoveries,
}

/// Why an instance would stay down if its host died: its label in the metrics, and in words.
const REASONS: [(&str, &str); 6] = [
    ("not_opted_in", "its protection is off"),
    ("not_enrolled", "its host is not enrolled"),
    ("segment_off", "HA is off for its segment"),
    ("no_evacuation", "evacuation is off for its segment"),
    ("no_fencing_level", "its host has no fencing device"),
    ("maintenance", "its host is in maintenance"),
];

/// The number of instances for each of the [`REASONS`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unprotected([usize; REASONS.len()]);

/// Instances of fenced hosts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Recoveries {
    waiting: usize,
    starting: usize,
    parked: usize,
    /// Opted-in Nova instances that are not evacuated.
    stays: usize,
}

impl Coverage {
    pub(crate) fn of(state: &State) -> Self {
        let mut cover = Self { recoveries: Recoveries::of(state), ..Self::default() };
        for host in state.hosts().filter(|host| host.fence().is_none() && !state.platform(&host.id).is_nova()) {
            let segment = state.segment_of(&host.id);
            let running =
                state.instances_of(&host.id).filter(|row| row.recovery.is_none() && row.state.dies_with_its_owner());
            running.for_each(|row| cover.unprotected.count(row, host, segment));
        }
        cover
    }
}

/// Returns the first of the [`REASONS`] that holds.
fn reason(is_opted_in: bool, host: &Host, segment: Option<&Segment>) -> Option<usize> {
    let holds = [
        !is_opted_in,
        segment.is_none(),
        segment.is_some_and(|segment| !segment.policy.enabled),
        segment.is_some_and(|segment| !segment.evacuation_enabled),
        host.devices().next().is_none(),
        host.maintenance.is_some(),
    ];
    holds.iter().position(|holds| *holds)
}

/// Returns why a running libvirt guest would stay down if its host died, whatever room there is.
pub(crate) fn unprotected(state: &State, row: &Instance) -> Option<String> {
    let host = state.host(&row.owner).filter(|host| host.fence().is_none() && row.recovery.is_none())?;
    let segment = host.segment().and_then(|segment| state.segment(segment));
    if !row.state.dies_with_its_owner() || segment.is_some_and(|segment| segment.platform.is_nova()) {
        return None;
    }
    let local = || Some(quorumfence_machine::pinned(row, &segment?.placement)?.to_string());
    reason(row.ha_enabled, host, segment).map(|place| REASONS[place].1.into()).or_else(local)
}

/// Returns why no instance of a host would be recovered.
pub(super) fn unprotected_host(host: &Host, segment: &Segment) -> Option<&'static str> {
    reason(true, host, Some(segment)).map(|place| REASONS[place].1)
}

impl Unprotected {
    fn count(&mut self, row: &Instance, host: &Host, segment: Option<&Segment>) {
        reason(row.ha_enabled, host, segment).into_iter().for_each(|place| self.0[place] += 1);
    }

    pub(crate) fn named(&self) -> [(&'static str, usize); 6] {
        std::array::from_fn(|place| (REASONS[place].0, self.0[place]))
    }
}

impl Recoveries {
    fn of(state: &State) -> Self {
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

    pub(crate) fn named(&self) -> [(&'static str, usize); 4] {
        [("waiting", self.waiting), ("starting", self.starting), ("parked", self.parked), ("stays", self.stays)]
    }
}
