//! Metrics of host problems (L4 in deploy/docs/safety.md), and of what blocks fencing.

use std::collections::BTreeMap;

use quorumfence_machine::health::Finding;
use quorumfence_machine::{Host, SegmentId, State};

use super::{Metric, MetricType, Scrape, seconds};

/// What a scrape takes out of the state about the things that hold fences back.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Holds {
    fences_paused: usize,
    enabled: Vec<(SegmentId, bool)>,
    /// Of the segments that have hosts.
    losses_allowed: Vec<(SegmentId, usize)>,
}

impl Holds {
    pub(super) fn of(state: &State) -> Self {
        let mut members: BTreeMap<Option<&SegmentId>, Vec<&Host>> = BTreeMap::new();
        for host in state.hosts() {
            members.entry(host.segment()).or_default().push(host);
        }
        let losses_allowed = members.into_iter().filter_map(|(id, hosts)| {
            let segment = state.segment(id?)?;
            Some((segment.id.clone(), segment.losses_allowed(hosts, state.version())))
        });
        Self {
            fences_paused: state.fences().filter(|fence| state.fence_hold(fence).is_some()).count(),
            enabled: state.segments().map(|segment| (segment.id.clone(), segment.policy.enabled)).collect(),
            losses_allowed: losses_allowed.collect(),
        }
    }
}

/// Returns every problem with its labels.
fn problems(scrape: &Scrape) -> impl Iterator<Item = ([(&str, &str); 2], &Finding)> {
    scrape.protection.host_problems.iter().flat_map(|(host, problems)| {
        problems.iter().map(|problem| ([("host", host.as_str()), ("problem", problem.code.name())], problem))
    })
}

pub(super) const PROBLEM: Metric<Scrape> = Metric {
    name: "quorumfence_host_problem",
    kind: MetricType::Gauge,
    help: "1 for each problem that a host has, such as silent, rebooting or unfenceable; others have no sample.",
    read: |scrape, samples| problems(scrape).for_each(|(labels, _)| samples.labelled(labels, 1)),
};

pub(super) const PROBLEM_DURATION: Metric<Scrape> = Metric {
    name: "quorumfence_host_problem_seconds",
    kind: MetricType::Gauge,
    help: "How long a host has had a problem, where that is known. Take the maximum: a follower may lag.",
    read: |scrape, samples| {
        for (labels, problem) in problems(scrape) {
            if let Some(lasted) = problem.lasted {
                samples.labelled(labels, seconds(lasted));
            }
        }
    },
};

pub(super) const NEEDS_PERSON: Metric<Scrape> = Metric {
    name: "quorumfence_host_needs_person",
    kind: MetricType::Gauge,
    help: "1 for each problem of a host that is not planned and that the cluster will not resolve by itself.",
    read: |scrape, samples| {
        for (labels, _) in problems(scrape).filter(|(_, problem)| problem.needs_person()) {
            samples.labelled(labels, 1);
        }
    },
};

pub(super) const FENCES_PAUSED: Metric<Scrape> = Metric {
    name: "quorumfence_fences_paused",
    kind: MetricType::Gauge,
    help: "Open fences for which no power-off is sent, and which are about to be withdrawn.",
    read: |scrape, samples| samples.value(scrape.facts.holds.fences_paused),
};

pub(super) const SEGMENT_ENABLED: Metric<Scrape> = Metric {
    name: "quorumfence_segment_enabled",
    kind: MetricType::Gauge,
    help: "1 while HA is on for a segment, 0 while it is switched off.",
    read: |scrape, samples| {
        for (segment, enabled) in &scrape.facts.holds.enabled {
            samples.labelled([("segment", segment.as_str())], u8::from(*enabled));
        }
    },
};

pub(super) const LOSSES_ALLOWED: Metric<Scrape> = Metric {
    name: "quorumfence_segment_losses_allowed",
    kind: MetricType::Gauge,
    help: "Hosts that a segment may still lose before its minimum healthy share holds a fence back.",
    read: |scrape, samples| {
        for (segment, losses) in &scrape.facts.holds.losses_allowed {
            samples.labelled([("segment", segment.as_str())], losses);
        }
    },
};

pub(super) const BOOT_ID_KNOWN: Metric<Scrape> = Metric {
    name: "quorumfence_boot_id_known",
    kind: MetricType::Gauge,
    help: "1 if this controller could read the boot id of its machine, by which it recognises the host that it runs on.",
    read: |scrape, samples| samples.value(u8::from(scrape.knows_boot)),
};
