//! Metrics of recovery duration by phase.

use quorumfence_node_core::controller::{DURATION_BUCKETS as BOUNDS, EventCounters};

use super::{Metric, MetricType, Scrape, seconds};

pub(super) const DURATION_BUCKETS: Metric<Scrape> = Metric {
    name: "quorumfence_recovery_duration_seconds",
    kind: MetricType::Histogram,
    help: "Phases of recoveries: detect, decide and fence for each host, place and boot for each instance. 'recover' is from a \
           fence's decision until its instances are started or parked, where one was started.",
    read: |scrape, samples| {
        let EventCounters { phases, fence_durations, recovery_durations, .. } = &scrape.event_counters;
        let phases = [
            ("detect", &phases.detect),
            ("decide", &phases.decide),
            ("fence", fence_durations),
            ("place", &phases.place),
            ("boot", &phases.boot),
            ("recover", recovery_durations),
        ];
        for (phase, durations) in phases {
            let phase = ("phase", phase);
            for (bound, count) in BOUNDS.into_iter().zip(durations.within) {
                samples.part("_bucket", [phase, ("le", &format!("{:?}", seconds(bound)))], count);
            }
            samples.part("_bucket", [phase, ("le", "+Inf")], durations.count);
            samples.part("_count", [phase], durations.count);
            samples.part("_sum", [phase], seconds(durations.sum));
        }
    },
};
