//! Metrics of placement: how many hosts may be lost, and broken rules.

use std::collections::BTreeMap;

use quorumfence_machine::{SegmentId, State};

use super::{Metric, MetricType, Scrape};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PlacementFacts {
    /// The losses that each segment with evacuation wants to tolerate.
    wanted: BTreeMap<SegmentId, u8>,
    /// Whether each broken rule is hard.
    broken: Vec<bool>,
}

impl PlacementFacts {
    pub(super) fn of(state: &State) -> Self {
        let segments = state.segments().filter(|segment| segment.evacuation_enabled);
        Self {
            wanted: segments.map(|segment| (segment.id.clone(), segment.policy.planning.losses_wanted)).collect(),
            broken: state.broken_rules().iter().map(|rule| rule.is_hard).collect(),
        }
    }
}

pub(super) const TOLERATED: Metric<Scrape> = Metric {
    name: "quorumfence_capacity_host_failures_tolerated",
    kind: MetricType::Gauge,
    help: "Hosts that a segment may lose with a place left for every protected instance: a lower bound, 8 at most.",
    read: |scrape, samples| {
        for (segment, tolerance) in scrape.tolerances.iter() {
            if tolerance.capacity.protected > 0 && scrape.facts.placement.wanted.contains_key(segment) {
                samples.labelled([("segment", segment.as_str())], tolerance.capacity.losses);
            }
        }
    },
};

pub(super) const WANTED: Metric<Scrape> = Metric {
    name: "quorumfence_capacity_host_failures_wanted",
    kind: MetricType::Gauge,
    help: "Hosts that a segment should be able to lose, where it says so.",
    read: |scrape, samples| {
        for (segment, wanted) in scrape.facts.placement.wanted.iter().filter(|(_, wanted)| **wanted > 0) {
            samples.labelled([("segment", segment.as_str())], usize::from(*wanted));
        }
    },
};

pub(super) const BROKEN_RULES: Metric<Scrape> = Metric {
    name: "quorumfence_placement_rules_broken",
    kind: MetricType::Gauge,
    help: "Placement rules that running guests break, by whether they are hard or soft.",
    read: |scrape, samples| {
        for (strength, is_hard) in [("hard", true), ("soft", false)] {
            let count = scrape.facts.placement.broken.iter().filter(|broken| **broken == is_hard).count();
            samples.labelled([("strength", strength)], count);
        }
    },
};
