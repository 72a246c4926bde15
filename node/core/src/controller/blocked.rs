//! Metrics of blocked hosts, by reason.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{Hold, HostId, Reason, Report};

/// Counts, for each reason, the hosts that it blocks in `after` but not in `before`.
pub fn newly_blocked(before: &Report, after: &Report) -> BTreeMap<&'static str, u64> {
    let mut blocked = BTreeMap::new();
    for host in after.hosts.keys() {
        for name in names(after, host).difference(&names(before, host)) {
            *blocked.entry(*name).or_default() += 1;
        }
    }
    blocked
}

fn names(report: &Report, host: &HostId) -> BTreeSet<&'static str> {
    report.hosts.get(host).into_iter().flatten().map(reason_name).collect()
}

fn reason_name(reason: &Reason) -> &'static str {
    match reason {
        Reason::Disarmed => "disarmed",
        Reason::Maintenance => "maintenance",
        Reason::NotEnrolled => "not_enrolled",
        Reason::NoFencingLevel => "no_fencing_level",
        Reason::FencesInFlight { .. } => "fences_in_flight",
        Reason::StormBrake => "storm_brake",
        Reason::MinimumHealthy { .. } => "minimum_healthy",
        Reason::WaitsForNewBoot => "waits_for_new_boot",
        Reason::WaitsForPermits => "waits_for_permits",
        Reason::WaitsForInstances { .. } => "waits_for_instances",
        Reason::WaitsForHeartbeats { .. } => "waits_for_heartbeats",
        Reason::NeedsHuman { .. } => "needs_human",
        Reason::ProofNotEnough { .. } => "proof_not_enough",
        Reason::WaitsForCopies { .. } => "waits_for_copies",
        Reason::NobodyCanTell { .. } => "nobody_can_tell",
        Reason::BreaksQuorum { .. } => "breaks_quorum",
        Reason::Parked { .. } => "parked",
        Reason::WaitsForNova { .. } => "waits_for_nova",
        Reason::InstancesStay { .. } => "instances_stay",
        Reason::InstancesMove { .. } => "instances_move",
        Reason::WaitsForService { .. } => "waits_for_service",
        Reason::Host(Hold::SegmentOff) => "segment_off",
        Reason::Host(Hold::Cancelled) => "cancelled",
        Reason::Host(Hold::Heard) => "heard",
        Reason::Host(Hold::Answers) => "answers",
        Reason::Host(Hold::Waiting) => "waiting",
        Reason::Host(Hold::PlannedStop) => "planned_stop",
        Reason::Host(Hold::Booting) => "booting",
        Reason::Host(Hold::ProbeFailed) => "probe_failed",
        Reason::Host(Hold::PeersReturning) => "peers_returning",
        Reason::Host(Hold::NotOff) => "not_off",
        Reason::Host(Hold::Dumping) => "dumping",
        Reason::Host(Hold::MailboxOpen) => "mailbox_open",
        Reason::Host(Hold::LeaseRunsOut) => "lease_runs_out",
        Reason::Host(Hold::Blocklisted) => "blocklisted",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_counts_for_each_host_when_it_begins() {
        let report = |hosts: &[(&str, &[Reason])]| Report {
            hosts: hosts.iter().map(|(host, reasons)| (host.parse().expect("a name"), reasons.to_vec())).collect(),
        };
        let both = [Reason::Disarmed, Reason::StormBrake];
        let (before, after) = (report(&[("a", &both[..1])]), report(&[("a", &both), ("b", &both)]));
        assert_eq!(newly_blocked(&before, &after), [("disarmed", 1), ("storm_brake", 2)].into());
        assert_eq!(newly_blocked(&after, &before), [].into());
    }
}
