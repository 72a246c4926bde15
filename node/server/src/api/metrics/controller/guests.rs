//! Metrics of libvirt guests (promises S1, S10, S11 and L4 in deploy/docs/safety.md).

use quorumfence_machine::{Cluster, ProblemKind, State};

use super::{Metric, MetricType, Scrape};

/// What a scrape takes out of the state about guests.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct GuestCounts {
    hosts_without_guard: usize,
}

impl GuestCounts {
    pub(super) fn of(state: &State) -> Self {
        let was_armed = state.cluster().is_some_and(Cluster::was_armed);
        // On a compute host libvirt may run in a container, where the agent is the barrier.
        let hosts =
            state.hosts().filter(|host| was_armed && host.up_boot().is_some() && !state.platform(&host.id).is_nova());
        let details = hosts.filter_map(|host| host.agent.as_ref()?.details.as_ref());
        Self { hosts_without_guard: details.filter(|details| details.guard_missing).count() }
    }
}

pub(super) const PROBLEMS: Metric<Scrape> = Metric {
    name: "quorumfence_guest_problems",
    kind: MetricType::Gauge,
    help: "Guests that run twice, are down, are misconfigured or cannot leave their host.",
    read: |scrape, samples| {
        for kind in ProblemKind::ALL {
            let count = scrape.protection.health.guest_problems.iter().filter(|problem| problem.kind == kind).count();
            samples.labelled([("problem", kind.name())], count);
        }
    },
};

pub(super) const COPIES_STOPPED: Metric<Scrape> = Metric {
    name: "quorumfence_guest_copies_stopped_total",
    kind: MetricType::Counter,
    help: "Copies of guests that were stopped on returning hosts since this controller's start.",
    read: |scrape, samples| {
        samples.labelled([("copy", "second")], scrape.event_counters.second_copies_stopped);
        samples.labelled([("copy", "only")], scrape.event_counters.only_copies_stopped);
    },
};

pub(super) const STATE_LEFT: Metric<Scrape> = Metric {
    name: "quorumfence_guest_state_left_behind_total",
    kind: MetricType::Counter,
    help: "Recoveries since this controller's start that left state on a guest's former host.",
    read: |scrape, samples| samples.value(scrape.event_counters.state_left_behind),
};

pub(super) const WITHOUT_GUARD: Metric<Scrape> = Metric {
    name: "quorumfence_hosts_without_start_guard",
    kind: MetricType::Gauge,
    help: "Hosts that are up and whose libvirt has not loaded the start guard, once the cluster has been armed.",
    read: |scrape, samples| samples.value(scrape.facts.guests.hosts_without_guard),
};
