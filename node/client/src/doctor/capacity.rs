//! Capacity: how many hosts may be lost before a guest finds no place, or the minimum healthy share holds a fence back.

use quorumfence_machine::{BrokenRule, Host, Record, Segment, State, Tolerance, tolerances};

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
        // Nova's instances are not known beforehand, but the share holds their recovery too.
        if allowed == 0 && up > 1 && (tolerance.is_some() || segment.platform.is_nova()) {
            findings.push(at_minimum_share(segment));
        }
        findings.extend(without_cpu_count(segment, &cluster.hosts));
        let Some(tolerance) = tolerance else { continue };
        let losses = Losses::of(segment, tolerance, allowed);
        let summary =
            format!("{} of {up} hosts may be lost in segment {}{}", losses.figure(), segment.id, losses.limit);
        limits.push((losses.count, summary));
        findings.extend(without_room(segment, tolerance));
        findings.extend(losses.below_wanted(segment).map(|what| {
            let advice =
                format!("Add a host, or ask for less with 'quorumfence segment set {} --tolerate COUNT'.", segment.id);
            let finding = Finding::warning(what, "More losses than that may leave guests down.", advice);
            finding.grouped_as("segments tolerate fewer losses than they should", &segment.id)
        }));
    }
    findings.extend(state.broken_rules().into_iter().map(broken));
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

fn at_minimum_share(segment: &Segment) -> Finding {
    let Segment { id, minimum_healthy_percent: percent, .. } = segment;
    let finding = Finding::warning(
        format!("segment {id} would not recover the next host that it loses"),
        format!("It keeps {percent} % of its hosts healthy, so that fence would wait for a person."),
        format!("Add a host, bring one back, or run 'quorumfence segment set {id} --minimum-healthy PERCENT'."),
    );
    finding.grouped_as("segments are at their minimum healthy share", id)
}

fn without_room(segment: &Segment, tolerance: &Tolerance) -> Option<Finding> {
    let shortfall = tolerance.capacity.shortfall.as_ref().filter(|loss| loss.lost.len() == 1)?;
    let limit = tolerance.limit.as_ref()?;
    let finding = Finding::warning(
        format!("segment {} has no room for the loss of {}", segment.id, shortfall.lost[0]),
        format!(
            "{} of its guests would wait until a host is back, such as {}: {}.",
            shortfall.parked, limit.guest, limit.lack
        ),
        "Give the hosts what they lack, add a host, or switch protection off for guests of low priority.",
    );
    Some(finding.grouped_as("segments have no room for the loss of a host", &segment.id))
}

fn broken(BrokenRule { rule, text, .. }: BrokenRule) -> Finding {
    let finding = Finding::warning(
        format!("rule {rule} is broken: {text}"),
        "The cluster moves no running guest for the sake of a rule.",
        "Move one with 'quorumfence instance move GUEST'.",
    );
    finding.grouped_as("rules are broken", &rule)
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
            let Check { seen, findings, .. } = check(&cluster);
            (seen, findings.len())
        };
        assert_eq!(
            of_three(33),
            ("2 of 3 hosts may be lost in segment default; the loss of a and b and c would leave vm1 down".into(), 0)
        );
        assert_eq!(of_three(50), ("1 of 3 hosts may be lost in segment default, which keeps 50 % healthy".into(), 0));
        assert_eq!(of_three(67), ("0 of 3 hosts may be lost in segment default, which keeps 67 % healthy".into(), 1));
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
        let Check { seen, findings, .. } = check(&cluster);
        assert_eq!(seen, "0 of 2 hosts may be lost in segment default; the loss of a would leave vm1 down");
        let what: Vec<&str> = findings.iter().map(|finding| finding.what.as_str()).collect();
        assert_eq!(what, ["segment default has no room for the loss of a"]);
    }

    #[test]
    fn a_vcpu_ratio_that_cannot_count_the_cpus_of_a_host_is_a_finding() {
        let mut cluster = cluster();
        cluster.segments[0].policy.planning.vcpu_percent = 400;
        assert_eq!(check(&cluster).findings[0].what, "host a does not report its CPUs");
    }

    #[test]
    fn a_segment_that_tolerates_fewer_losses_than_it_wants_is_a_finding() {
        let mut cluster = cluster();
        cluster.segments[0].policy.planning.losses_wanted = 1;
        assert_eq!(check(&cluster).findings, []);
        cluster.segments[0].policy.planning.losses_wanted = 2;
        assert!(
            check(&cluster).findings[0]
                .what
                .starts_with("the loss of 2 host(s) should be tolerated, but only 1 may be lost in segment default")
        );
    }
}
