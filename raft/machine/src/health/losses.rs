//! The number of hosts that each segment may lose, by its room and by its minimum healthy share.

use std::collections::BTreeMap;

use crate::id::SegmentId;
use crate::policy::Tolerance;
use crate::segment::Segment;
use crate::state::{Host, State};

/// Returns the losses of each segment that has hosts. A libvirt segment is left out until it has a tolerance.
pub fn losses<'a>(state: &'a State, tolerances: &BTreeMap<SegmentId, Tolerance>) -> Vec<(&'a Segment, Losses)> {
    let mut all = Vec::new();
    for (segment, hosts) in hosts_by_segment(state) {
        let allowed = segment.losses_allowed(hosts, state.version());
        if segment.platform.is_nova() {
            let count = if segment.is_enabled() { allowed } else { 0 };
            all.push((segment, Losses { count, is_exact: true, limit: String::new() }));
        } else if let Some(tolerance) = tolerances.get(&segment.id) {
            all.push((segment, Losses::of(segment, tolerance, allowed)));
        }
    }
    all
}

/// Returns each segment that has hosts, with those hosts.
pub(super) fn hosts_by_segment(state: &State) -> Vec<(&Segment, Vec<&Host>)> {
    let mut members: BTreeMap<&SegmentId, Vec<&Host>> = BTreeMap::new();
    for host in state.hosts() {
        if let Some(segment) = host.segment() {
            members.entry(segment).or_default().push(host);
        }
    }
    state.segments().filter_map(|segment| Some((segment, members.remove(&segment.id)?))).collect()
}

/// How many hosts a segment may lose by all its limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Losses {
    /// The number of hosts.
    pub count: usize,
    /// Whether one more is known to be too many.
    pub is_exact: bool,
    /// What limits it, as the end of a sentence about the segment.
    pub limit: String,
}

impl Losses {
    /// `allowed` is what the minimum healthy share allows.
    pub fn of(segment: &Segment, tolerance: &Tolerance, allowed: usize) -> Self {
        let room = tolerance.capacity.losses;
        if !segment.is_enabled() {
            Self { count: 0, is_exact: true, limit: ", which recovers no guest".into() }
        } else if allowed < room || (allowed == room && !tolerance.is_exact) {
            let limit = format!(", which keeps {} % healthy", segment.minimum_healthy_percent);
            Self { count: allowed, is_exact: true, limit }
        } else {
            let limit = tolerance.limit.as_ref().map(|limit| format!("; {}", limit.summary())).unwrap_or_default();
            Self { count: room, is_exact: tolerance.is_exact, limit }
        }
    }

    /// Returns the number, marked if it is a lower bound.
    pub fn figure(&self) -> String {
        format!("{}{}", if self.is_exact { "" } else { "at least " }, self.count)
    }

    /// Says so if the segment asks for more.
    pub fn below_wanted(&self, segment: &Segment) -> Option<String> {
        let wanted = segment.policy.planning.losses_wanted;
        let verb = if self.is_exact { "may be lost" } else { "are proven to be safe to lose" };
        (self.count < usize::from(wanted)).then(|| {
            format!(
                "the loss of {wanted} host(s) should be tolerated, but only {} {verb} in segment {}{}",
                self.count, segment.id, self.limit
            )
        })
    }
}
