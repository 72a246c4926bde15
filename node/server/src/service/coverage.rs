//! Coverage: unprotected instances, pending recoveries and spare capacity.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use quorumfence_machine::{
    Evacuation, EvacuationStage, Host, HostId, Instance, InstanceId, LOSSES_MAX, RecoveryMethod, RecoveryStage,
    Reserve, Segment, SegmentId, State, Stay, capacity,
};

/// How well the instances are protected.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) unprotected: Unprotected,
    pub(crate) recoveries: Recoveries,
    /// The hosts that take instances, in the order of their names.
    targets: BTreeMap<SegmentId, Vec<Target>>,
    /// Segments with reserved hosts, which need the full capacity calculation.
    with_reserve: Vec<(Segment, Vec<Host>, Vec<Instance>)>,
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

#[derive(Debug, PartialEq, Eq)]
struct Target {
    free_mib: u64,
    guests: Vec<Guest>,
}

/// A protected instance. They sort as a recovery places them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Guest {
    priority: Reverse<u16>,
    id: InstanceId,
    memory_mib: u64,
}

impl Coverage {
    pub(crate) fn of(state: &State) -> Self {
        let mut cover = Self { recoveries: Recoveries::of(state), ..Self::default() };
        let hosts = state.hosts().map(|host| {
            let segment = host.segment().and_then(|segment| state.segment(segment));
            (&host.id, (host, segment, segment.and_then(|segment| Target::of(host, segment))))
        });
        // What Nova has on its hosts is not known before they are fenced.
        let mut hosts: BTreeMap<&HostId, _> =
            hosts.filter(|(_, (_, segment, _))| !segment.is_some_and(|segment| segment.platform.is_nova())).collect();
        for row in state.instances().filter(|row| row.state.dies_with_its_owner()) {
            let Some((host, segment, target)) = row.holder().and_then(|(id, _, _)| hosts.get_mut(id)) else { continue };
            if row.recovery.is_none() && host.fence().is_none() {
                cover.unprotected.count(row, host, *segment);
            }
            let Some(target) = target else { continue };
            target.free_mib = target.free_mib.saturating_sub(row.memory_mib);
            if row.ha_enabled && row.recovery.is_none() {
                target.guests.push(Guest { priority: Reverse(row.priority), id: row.id, memory_mib: row.memory_mib });
            }
        }
        for (_, segment, target) in hosts.into_values() {
            let Some((segment, target)) = segment.filter(|row| row.evacuation_enabled).zip(target) else { continue };
            cover.targets.entry(segment.id.clone()).or_default().push(target);
        }
        let reserved = state.hosts().filter(|host| host.service.reserve != Reserve::No);
        let reserved: Vec<&SegmentId> = reserved.filter_map(Host::segment).collect();
        let has_reserve = |row: &&Segment| row.method == RecoveryMethod::ReservedHost || reserved.contains(&&row.id);
        for segment in state.segments().filter(has_reserve).filter(|row| cover.targets.contains_key(&row.id)) {
            let hosts: Vec<Host> = state.hosts().filter(|host| host.segment() == Some(&segment.id)).cloned().collect();
            let instances = hosts.iter().flat_map(|host| state.instances_of(&host.id)).cloned().collect();
            cover.with_reserve.push((segment.clone(), hosts, instances));
        }
        cover
    }

    /// Returns how many hosts may be lost, for each segment in which something protected runs.
    pub(crate) fn losses_tolerated(&self) -> impl Iterator<Item = (&SegmentId, usize)> {
        let used = self.targets.iter().filter(|(_, targets)| targets.iter().any(|target| !target.guests.is_empty()));
        used.map(|(id, targets)| match self.with_reserve.iter().find(|(segment, ..)| segment.id == *id) {
            Some((segment, hosts, instances)) => (id, capacity(segment, hosts, instances).losses),
            None => (id, losses(targets)),
        })
    }
}

/// A cheaper [`quorumfence_machine::capacity`], which copies the segment for each loss. Each guest goes to the host
/// with the most free memory, so only as many hosts matter as there are guests. A test checks that the two agree.
fn losses(targets: &[Target]) -> usize {
    let ranked = |weight: fn(&Target) -> u64| {
        let mut places: Vec<usize> = (0..targets.len()).collect();
        places.sort_by_cached_key(|at| Reverse(weight(&targets[*at])));
        places
    };
    let freest = ranked(|target| target.free_mib);
    let heaviest =
        ranked(|target| target.guests.iter().map(|guest| guest.memory_mib).fold(target.free_mib, u64::saturating_add));
    let has_room = |lost: &[usize]| {
        let mut displaced: Vec<&Guest> = lost.iter().flat_map(|at| &targets[*at].guests).collect();
        displaced.sort();
        let left = freest.iter().filter(|at| !lost.contains(at)).take(displaced.len());
        let mut room: BinaryHeap<u64> = left.map(|at| targets[*at].free_mib).collect();
        displaced.iter().all(|guest| {
            let rest = room.pop().and_then(|free| free.checked_sub(guest.memory_mib));
            room.extend(rest);
            rest.is_some()
        })
    };
    if !heaviest.chunks(1).all(has_room) {
        return 0;
    }
    (1..=targets.len().min(LOSSES_MAX)).take_while(|count| has_room(&heaviest[..*count])).count()
}

impl Target {
    fn of(host: &Host, segment: &Segment) -> Option<Self> {
        let agent = host.agent.as_ref()?;
        let takes = host.maintenance.is_none()
            && !host.life.monitors.degraded
            && host.up_boot() == Some(agent.boot)
            && !agent.cannot_refuse;
        takes.then(|| Self { free_mib: segment.placement.usable_mib(agent.memory_mib), guests: Vec::new() })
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
