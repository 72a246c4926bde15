//! Metrics of the assessment (promise L5 in deploy/docs/safety.md).

use std::collections::BTreeMap;

use quorumfence_machine::protection::{Code, HostFailure, Tally};

use super::{Metric, MetricType, Scrape};
use crate::service::protection::Protection;

/// The reasons of [`UNPROTECTED`] that release 0.2.0 had, which are always there. Any other is the name of its code.
const REASONS: [(Code, &str); 5] = [
    (Code::NotEnrolled, "not_enrolled"),
    (Code::SegmentOff, "segment_off"),
    (Code::EvacuationOff, "no_evacuation"),
    (Code::NoFencingDevice, "no_fencing_level"),
    (Code::Maintenance, "maintenance"),
];

pub(super) const GUESTS: Metric<Scrape> = Metric {
    name: "quorumfence_protection_guests",
    kind: MetricType::Gauge,
    help: "Protected guests and servers, by what would follow if their host failed in each way.",
    read: |scrape, samples| {
        for failure in HostFailure::ALL {
            let Tally { recovered, blocked, unknown } = scrape.protection.health.assessment.tally(Some(failure));
            for (outlook, count) in [("recovered", recovered), ("blocked", blocked), ("unknown", unknown)] {
                samples.labelled([("failure", failure.name()), ("outlook", outlook)], count);
            }
        }
    },
};

pub(super) const FINDINGS: Metric<Scrape> = Metric {
    name: "quorumfence_findings",
    kind: MetricType::Gauge,
    help: "Findings of each code that has any: those that need a person, accepted ones, and notes.",
    read: |scrape, samples| {
        let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for finding in &scrape.protection.findings {
            *counts.entry((&finding.code, quorumfence_node_client::view::finding::state(finding))).or_default() += 1;
        }
        for ((code, state), count) in counts {
            samples.labelled([("code", code), ("state", state)], count);
        }
    },
};

pub(super) const AGE: Metric<Scrape> = Metric {
    name: "quorumfence_protection_age_seconds",
    kind: MetricType::Gauge,
    help: "Age of this controller's assessment.",
    read: |scrape, samples| {
        scrape.protection.began.iter().for_each(|began| samples.value(began.elapsed().as_secs_f64()))
    },
};

pub(super) const UNPROTECTED: Metric<Scrape> = Metric {
    name: "quorumfence_vms_unprotected",
    kind: MetricType::Gauge,
    help: "Running instances that may stay down if their host died, by the first reason. Excludes Nova.",
    read: |scrape, samples| {
        for (reason, count) in unprotected(&scrape.protection) {
            samples.labelled([("reason", reason)], count);
        }
    },
};

pub(super) fn unprotected(protection: &Protection) -> BTreeMap<&'static str, usize> {
    let state = &protection.state;
    let mut counts = BTreeMap::from_iter(
        REASONS.iter().map(|(_, reason)| *reason).chain(["not_opted_in"]).map(|reason| (reason, 0)),
    );
    for host in state.hosts().filter(|host| host.fence().is_none() && !state.platform(&host.id).is_nova()) {
        for guest in
            state.instances_of(&host.id).filter(|guest| guest.recovery.is_none() && guest.state.dies_with_its_owner())
        {
            let code = protection.obstacle(guest.id).map(|finding| finding.code);
            let reason = code
                .map(|code| REASONS.iter().find(|(known, _)| *known == code).map_or(code.name(), |(_, reason)| reason));
            if let Some(reason) = if guest.ha_enabled { reason } else { Some("not_opted_in") } {
                *counts.entry(reason).or_default() += 1;
            }
        }
    }
    counts
}
