//! Host check: which hosts are enrolled, and whether every controller receives their heartbeats.

use std::collections::BTreeSet;

use quorumfence_machine::{ControllerId, Host, HostState, Millis};

use super::{Check, ClusterView, ControllerObservation, Finding};

/// Heartbeats that may be missing before a host counts as silent.
const BEATS_MISSED: u64 = 3;

/// Additional delay allowed for a busy machine.
const SLACK: Millis = Millis(1000);

/// The findings that say why a host sends no heartbeat.
const NO_HEARTBEAT: [&str; 5] = ["silent", "off", "degraded", "rebooting", "agent_stopped"];

pub(super) fn check(cluster: &ClusterView) -> Check {
    let enrolled = cluster.hosts.iter().filter(|host| host.enrolment.is_some()).count();
    let up = cluster.hosts.iter().filter(|host| host.up_boot().is_some()).count();
    let explained = cluster.findings.iter().filter(|finding| NO_HEARTBEAT.contains(&finding.code.as_str()));
    let explained = BTreeSet::from_iter(explained.map(|finding| finding.subject.as_str()));
    let watched = cluster.hosts.iter().filter(|host| host.enrolment.is_some() && host.maintenance.is_none());
    let findings =
        watched.filter(|host| !explained.contains(host.id.as_str())).filter_map(|host| of_state(cluster, host));
    Check { name: "hosts", seen: format!("{up} of {enrolled} enrolled hosts are up"), findings: findings.collect() }
}

fn of_state(cluster: &ClusterView, host: &Host) -> Option<Finding> {
    let id = &host.id;
    let explain = format!("'quorumfence explain host {id}' says why.");
    match host.state {
        HostState::Lost { .. } => {
            let meaning = "An armed cluster cuts its power at once, and starts its guests elsewhere.";
            let advice = format!("{explain} 'quorumfence host maintenance on {id} --reason TEXT' prevents its fence.");
            Some(
                Finding::stop(format!("host {id} counts as lost"), meaning, advice)
                    .grouped_as("hosts count as lost", id),
            )
        }
        HostState::Up { .. } if host.agent.as_ref().is_some_and(|agent| agent.cannot_refuse) => {
            let what = format!("host {id} cannot write its journal of refused starts");
            let meaning = "It is given no guests, and starts that failed there stay unresolved.";
            Some(
                Finding::warning(what, meaning, "Check the disk of its agent.")
                    .grouped_as("hosts cannot write their journal of refused starts", id),
            )
        }
        HostState::Up { .. } => unheard(cluster, host),
        HostState::New | HostState::Fencing { .. } | HostState::Fenced { .. } => None,
    }
}

/// Returns whether a controller has a recent heartbeat of a host.
pub(super) fn is_heard(cluster: &ClusterView, observation: &ControllerObservation, host: &Host) -> bool {
    let settings = &cluster.settings;
    let late = settings.heartbeat_interval.times(BEATS_MISSED).max(settings.suspect_after) + SLACK;
    observation.hosts.get(&host.id).and_then(|observed_host| observed_host.heartbeat_age).is_some_and(|age| age <= late)
}

fn unheard(cluster: &ClusterView, host: &Host) -> Option<Finding> {
    let votes = |id: ControllerId| cluster.members.iter().any(|member| member.id == id && member.votes);
    let missed_by = cluster.seen().filter(|(id, observation)| votes(*id) && !is_heard(cluster, observation, host));
    let missed_by = Vec::from_iter(missed_by.map(|(id, _)| format!("{id} at {}", cluster.address(id)))).join(", ");
    (!missed_by.is_empty()).then(|| {
        Finding::stop(
            format!("host {} is not heard by {missed_by}", host.id),
            "If most controllers miss its heartbeats, it may be powered off while it is running.",
            "Check that its agent is running and can connect to each controller.",
        )
        .grouped_as(format!("hosts are not heard by {missed_by}"), &host.id)
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{BootId, LogIndex, Maintenance};
    use quorumfence_proto::pb;

    use super::super::Severity;
    use super::super::sample::{cluster, seen_by};
    use super::*;

    fn found(change: impl FnOnce(&mut ClusterView)) -> Vec<(Severity, String)> {
        let mut cluster = cluster();
        change(&mut cluster);
        check(&cluster).findings.into_iter().map(|finding| (finding.grade, finding.what)).collect()
    }

    #[test]
    fn hosts_that_everybody_hears_are_well() {
        assert_eq!(found(|_| {}), []);
    }

    #[test]
    fn a_host_that_one_voter_does_not_hear_is_found() {
        let age = |age| {
            found(|cluster| {
                let host = cluster.hosts[0].id.clone();
                seen_by(cluster, 3).hosts.get_mut(&host).expect("it is known").heartbeat_age = age;
            })
        };
        let missed_by = [(Severity::Stop, "host a is not heard by controller-3 at c3:7420".to_string())];
        assert_eq!(age(Some(Millis(4000))), []);
        assert_eq!(age(Some(Millis(4001))), missed_by);
        assert_eq!(age(None), missed_by);
    }

    #[test]
    fn a_host_that_would_be_fenced_at_once_is_found_unless_it_is_maintained() {
        let lost = HostState::Lost { boot: BootId([1; 16]), at: LogIndex(9) };
        let stop = [(Severity::Stop, "host a counts as lost".into())];
        assert_eq!(found(|cluster| cluster.hosts[0].state = lost), stop);
        let maintained = found(|cluster| {
            cluster.hosts[0].state = lost;
            cluster.hosts[0].maintenance = Some(Maintenance { reason: "disk".into(), since: LogIndex(9) });
        });
        assert_eq!(maintained, []);
    }

    #[test]
    fn a_host_whose_silence_the_assessment_explains_is_not_named_again() {
        let found = found(|cluster| {
            let host = cluster.hosts[0].id.clone();
            seen_by(cluster, 1).hosts.remove(&host);
            cluster.findings.push(pb::ProtectionFinding {
                code: "rebooting".into(),
                subject: host.into(),
                ..Default::default()
            });
        });
        assert_eq!(found, []);
    }
}
