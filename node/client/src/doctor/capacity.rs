//! Capacity: how many hosts may be lost before a guest finds no place, or the minimum healthy share holds a fence back.

use quorumfence_machine::{Host, Record, Segment, State, tolerances};

use super::{Check, ClusterView, Finding};
use crate::view::tolerance::Losses;

pub(super) fn check(cluster: &ClusterView) -> Check {
    let state = state(cluster);
    let tolerances = tolerances(&state, &cluster.hypervisors_down);
    let mut findings = Vec::new();
    let mut limits = Vec::new();
    for segment in &cluster.segments {
        let allowed = segment.losses_allowed(&cluster.hosts, cluster.version);
        let tolerance = tolerances.get(&segment.id).filter(|tolerance| tolerance.capacity.protected > 0);
        let members = cluster.hosts.iter().filter(|host| host.segment() == Some(&segment.id));
        let up = members.filter(|host| host.up_boot().is_some() && host.maintenance.is_none()).count();
        findings.extend(without_cpu_count(segment, &cluster.hosts));
        let Some(tolerance) = tolerance else { continue };
        let losses = Losses::of(segment, tolerance, allowed);
        let summary =
            format!("{} of {up} hosts may be lost in segment {}{}", losses.figure(), segment.id, losses.limit);
        limits.push((losses.count, summary));
    }
    let scarcest = limits.into_iter().min_by_key(|(losses, _)| *losses);
    let seen = scarcest.map_or_else(|| "no protected guest is running".into(), |(_, summary)| summary);
    Check { name: "capacity", seen, findings }
}

fn state(cluster: &ClusterView) -> State {
    let segments = cluster.segments.iter().cloned().map(Record::Segment);
    let hosts = cluster.hosts.iter().cloned().map(Record::Host);
    let instances = cluster.instances.iter().cloned().map(Record::Instance);
    State::from_records(segments.chain(hosts).chain(instances).chain(cluster.other_records.iter().cloned()))
}

fn without_cpu_count(segment: &Segment, hosts: &[Host]) -> Vec<Finding> {
    let has_ratio = segment.policy.planning.vcpu_percent > 0;
    let members = hosts.iter().filter(|host| has_ratio && host.segment() == Some(&segment.id));
    let uncounted = members.filter(|host| {
        host.agent.as_ref().is_some_and(|agent| agent.details.as_ref().is_none_or(|details| details.hardware.cpus == 0))
    });
    let findings = uncounted.map(|host| {
        let finding = Finding::warning(
            format!("host {} does not report its CPUs", host.id),
            format!("The vCPU ratio of segment {} does not limit it.", segment.id),
            "Upgrade its agent, and check that 'virsh capabilities' lists its CPUs.",
        );
        finding.grouped_as("hosts do not report their CPUs", &host.id)
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::super::sample::cluster;
    use super::*;

    #[test]
    fn a_loss_that_the_minimum_healthy_share_would_hold_is_not_promised() {
        let of_three = |percent| {
            let mut cluster = cluster();
            cluster.hosts.push(cluster.hosts[0].clone());
            cluster.hosts[2].id = quorumfence_node_core::sample::host("c");
            cluster.segments[0].minimum_healthy_percent = percent;
            check(&cluster).seen
        };
        assert_eq!(
            of_three(33),
            "2 of 3 hosts may be lost in segment default; the loss of a and b and c would leave vm1 down"
        );
        assert_eq!(of_three(50), "1 of 3 hosts may be lost in segment default, which keeps 50 % healthy");
        assert_eq!(of_three(67), "0 of 3 hosts may be lost in segment default, which keeps 67 % healthy");
    }

    #[test]
    fn the_first_loss_that_has_no_room_is_told() {
        let mut cluster = cluster();
        let Check { seen, findings, .. } = check(&cluster);
        assert_eq!(
            (seen.as_str(), findings),
            ("1 of 2 hosts may be lost in segment default; the loss of a and b would leave vm1 down", vec![])
        );
        cluster.instances[0].memory_mib = 16_000;
        assert_eq!(
            check(&cluster).seen,
            "0 of 2 hosts may be lost in segment default; the loss of a would leave vm1 down"
        );
    }

    #[test]
    fn a_vcpu_ratio_that_cannot_count_the_cpus_of_a_host_is_a_finding() {
        let mut cluster = cluster();
        cluster.segments[0].policy.planning.vcpu_percent = 400;
        assert_eq!(check(&cluster).findings[0].what, "host a does not report its CPUs");
    }
}
