//! Host check: which hosts are enrolled, and whether every controller receives their heartbeats.

use crate::view::problem::span;
use quorumfence_machine::{ControllerId, Host, HostState, Millis};

use super::{Check, ClusterView, ControllerObservation, Finding, HostProblemView, Severity, grouped};

/// Heartbeats that may be missing before a host counts as silent.
const BEATS_MISSED: u64 = 3;

/// Additional delay allowed for a busy machine.
const SLACK: Millis = Millis(1000);

/// The problems that say why a host sends no heartbeat.
const NO_HEARTBEAT: [&str; 5] = ["silent", "off", "degraded", "rebooting", "agent_stopped"];

pub(super) fn check(cluster: &ClusterView) -> Check {
    let enrolled = cluster.hosts.iter().filter(|host| host.enrolment.is_some()).count();
    let up = cluster.hosts.iter().filter(|host| host.up_boot().is_some()).count();
    let mut findings: Vec<Finding> = cluster.hosts.iter().flat_map(|host| of_host(cluster, host)).collect();
    for id in cluster.segments.iter().filter(|segment| !segment.policy.enabled).map(|segment| &segment.id) {
        let finding = Finding::warning(
            format!("HA is switched off for segment {id}"),
            "Its hosts are not fenced, and their guests are not recovered.",
            format!("Switch it on with 'quorumfence segment set {id} --ha on'."),
        );
        findings.push(finding.grouped_as("segments have HA switched off", id));
    }
    if enrolled == 0 {
        findings.push(Finding::warning(
            "no host is enrolled",
            "There is nothing to fence and nothing to recover.",
            "'quorumfence token create --role agent' lets hosts in, and 'quorumfence host enrol HOST --segment SEGMENT' \
             enrols each.",
        ));
    }
    let first_stop = grouped(findings.iter().filter(|finding| finding.grade == Severity::Stop)).into_iter().next();
    let seen = first_stop.map_or_else(|| format!("{up} of {enrolled} enrolled hosts are up"), |stop| stop.what);
    Check { name: "hosts", seen, findings }
}

fn of_host(cluster: &ClusterView, host: &Host) -> Vec<Finding> {
    let problems = cluster.host_problems.get(&host.id).map_or(&[][..], Vec::as_slice);
    let is_reported = |problem: &&HostProblemView| host.maintenance.is_none() || problem.needs_person;
    let mut findings: Vec<Finding> =
        problems.iter().filter(is_reported).filter_map(|problem| of_problem(host, problem)).collect();
    let is_explained = problems.iter().any(|problem| NO_HEARTBEAT.contains(&problem.problem.as_str()));
    if host.maintenance.is_none() && !is_explained {
        findings.extend(of_state(cluster, host));
    }
    findings
}

fn of_problem(host: &Host, problem: &HostProblemView) -> Option<Finding> {
    let is_undecided = matches!(host.state, HostState::Up { .. } | HostState::Lost { .. });
    let unheard = if is_undecided { Severity::Stop } else { Severity::Warning };
    let (grade, meaning) = match problem.problem.as_str() {
        "fenced_but_alive" => (Severity::Stop, "Two copies of a guest that write to one disk corrupt it."),
        "silent" => {
            (unheard, "An armed cluster cuts the power of a host that stays silent, although it may be running.")
        }
        "off" => (unheard, "Its guests are down until its fence is proven."),
        "degraded" => (unheard, "Its guests may be hung, and are not recovered."),
        "rebooting" | "agent_stopped" => {
            (Severity::Warning, "It is not powered off during the stop grace of its segment.")
        }
        "quarantined" => (Severity::Warning, "It may fail again, and is not powered on automatically."),
        "hypervisor_down" | "agent_crashing" => {
            (Severity::Warning, "No guest is recovered there, and changes of its guests are not seen.")
        }
        "storage_lost" => {
            (Severity::Warning, "Its guests on that storage may be stalled, and it gets no others that need it.")
        }
        "service_failed" => (Severity::Warning, "If this lasts, it takes no guests. Its own stay where they are."),
        "monitor_error" => (Severity::Warning, "Failures that this monitor would find are not noticed."),
        "fenced" => (Severity::Warning, "Its segment has one host fewer."),
        // The checks of fencing devices and of probes report the rest, from the view of every controller.
        _ => return None,
    };
    let id = &host.id;
    let subject = problem.for_ms.map_or_else(|| id.to_string(), |millis| format!("{id} ({})", span(millis)));
    let finding = Finding::warning(problem.sentence(&format!("host {id}")), meaning, &problem.advice);
    Some(Finding { grade, ..finding }.grouped_as(format!("hosts are {}", problem.message), subject))
}

fn of_state(cluster: &ClusterView, host: &Host) -> Option<Finding> {
    let id = &host.id;
    let explain = format!("'quorumfence explain host {id}' says why.");
    if host.enrolment.is_none() {
        let segment = if let [only] = cluster.segments.as_slice() { only.id.as_str() } else { "SEGMENT" };
        let advice = format!(
            "Run 'quorumfence host enrol {id} --segment {segment} --ping ADDRESS --bmc ADDRESS --user USER --password-file \
             FILE'."
        );
        let meaning = "It is not monitored, and its guests are not recovered.";
        let finding = Finding::warning(format!("host {id} joined and is not enrolled"), meaning, advice);
        return Some(finding.grouped_as("hosts joined and are not enrolled", id));
    }
    match host.state {
        HostState::New if !host.agent_joined => {
            let meaning = "It is never fenced, gets no guests, and its own guests are not recovered.";
            let advice =
                "Create a token with 'quorumfence token create --role agent', and join its agent under this name.";
            let finding = Finding::warning(format!("the agent of host {id} has not joined"), meaning, advice);
            Some(finding.grouped_as("hosts have no agent that has joined", id))
        }
        HostState::New => {
            let meaning = "It is never fenced, gets no guests, and its own guests are not recovered.";
            let finding = Finding::warning(format!("host {id} was not admitted yet"), meaning, explain);
            Some(finding.grouped_as("hosts were not admitted yet", id))
        }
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
        HostState::Fencing { .. } | HostState::Fenced { .. } => None,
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
    fn a_host_without_heartbeats_is_named_once_with_its_duration_and_a_reboot_is_no_objection() {
        for (kind, grade) in
            [("silent", Severity::Stop), ("degraded", Severity::Stop), ("rebooting", Severity::Warning)]
        {
            let found = found(|cluster| {
                let host = cluster.hosts[0].id.clone();
                seen_by(cluster, 1).hosts.remove(&host);
                let problem = pb::HostProblem {
                    kind: kind.into(),
                    text: kind.into(),
                    for_ms: Some(40_000),
                    ..Default::default()
                };
                cluster.host_problems.insert(host, vec![problem.into()]);
            });
            assert_eq!(found, [(grade, format!("host a has been {kind} for 40 s"))]);
        }
    }

    #[test]
    fn hosts_that_take_no_part_are_told() {
        let warnings = found(|cluster| {
            cluster.hosts[0].state = HostState::New;
            cluster.hosts[1].enrolment = None;
        });
        let reported = ["host a was not admitted yet", "host b joined and is not enrolled"];
        assert_eq!(warnings, reported.map(|what| (Severity::Warning, what.into())));
        let nobody = found(|cluster| cluster.hosts.clear());
        assert_eq!(nobody, [(Severity::Warning, "no host is enrolled".into())]);
    }
}
