//! The hosts: which take part, and whether every controller hears them.

use quorumfence_machine::{ControllerId, Host, HostState, Millis};

use super::{Check, Finding, Patient};

/// Heartbeats that may be missing before a host counts as not heard.
const BEATS_MISSED: u64 = 3;

/// A busy machine may be so much later than that.
const SLACK: Millis = Millis(1000);

pub(super) fn check(patient: &Patient) -> Check {
    let enrolled = patient.hosts.iter().filter(|host| host.enrolment.is_some()).count();
    let up = patient.hosts.iter().filter(|host| host.up_boot().is_some()).count();
    let mut findings: Vec<Finding> = patient.hosts.iter().filter_map(|host| finding(patient, host)).collect();
    if !patient.hypervisors_down.is_empty() {
        findings.push(Finding::warning(
            format!("the hypervisor does not answer on {}", super::named(&patient.hypervisors_down)),
            "No guest is recovered there, and changes of its guests are not seen.",
            "Run 'virsh list' there, and restart libvirtd if that fails.",
        ));
    }
    if enrolled == 0 {
        findings.push(Finding::warning(
            "no host is enrolled",
            "There is nothing to fence and nothing to recover.",
            "'quorumfence token create --role agent' lets hosts in, 'quorumfence host enrol' gives them a segment and a BMC.",
        ));
    }
    Check { name: "hosts", seen: format!("{up} of {enrolled} enrolled hosts are up"), findings }
}

fn finding(patient: &Patient, host: &Host) -> Option<Finding> {
    let id = &host.id;
    let explain = format!("'quorumfence explain host {id}' says why.");
    if host.maintenance.is_some() {
        return None;
    }
    if host.enrolment.is_none() {
        let advice = format!("Give it a segment and a BMC with 'quorumfence host enrol {id}'.");
        let meaning = "Nobody watches it, and nothing of it starts elsewhere.";
        return Some(Finding::warning(format!("host {id} joined and is not enrolled"), meaning, advice));
    }
    match host.state {
        HostState::New => {
            let meaning = "It is never fenced, gets no guests, and nothing of it starts elsewhere.";
            Some(Finding::warning(format!("host {id} was not admitted yet"), meaning, explain))
        }
        HostState::Lost { .. } => Some(Finding::stop(
            format!("host {id} counts as lost"),
            "An armed cluster cuts its power at once, and starts its guests elsewhere.",
            format!("{explain} 'quorumfence host maintenance on {id}' keeps it from being fenced."),
        )),
        HostState::Up { .. } if host.agent.as_ref().is_some_and(|agent| agent.cannot_refuse) => Some(Finding::warning(
            format!("host {id} does not keep what it refuses"),
            "It is given no guests, and what it refused to start stays open.",
            "Look at its disk.",
        )),
        HostState::Up { .. } => unheard(patient, host),
        HostState::Fencing { .. } | HostState::Fenced { .. } => None,
    }
}

fn unheard(patient: &Patient, host: &Host) -> Option<Finding> {
    let settings = &patient.settings;
    let late = settings.heartbeat_interval.times(BEATS_MISSED).max(settings.suspect_after) + SLACK;
    let votes = |id: ControllerId| patient.members.iter().any(|member| member.id == id && member.votes);
    let is_heard = |age: Option<Millis>| age.is_some_and(|age| age <= late);
    let deaf = patient.seen().filter(|(id, sight)| {
        let age = sight.hosts.get(&host.id).and_then(|glance| glance.heartbeat_age);
        votes(*id) && !is_heard(age)
    });
    let deaf: Vec<String> = deaf.map(|(id, _)| format!("{id} at {}", patient.address(id))).collect();
    (!deaf.is_empty()).then(|| {
        Finding::stop(
            format!("host {} is not heard by {}", host.id, deaf.join(", ")),
            "A host that most of them do not hear is taken for dead: its power is cut although it may run.",
            "Let its agent connect to each of them, and see that it runs.",
        )
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{BootId, LogIndex, Maintenance};

    use super::super::Grade;
    use super::super::sample::{patient, seen_by};
    use super::*;

    fn found(change: impl FnOnce(&mut Patient)) -> Vec<(Grade, String)> {
        let mut patient = patient();
        change(&mut patient);
        check(&patient).findings.into_iter().map(|finding| (finding.grade, finding.what)).collect()
    }

    #[test]
    fn hosts_that_everybody_hears_are_well() {
        assert_eq!(found(|_| {}), []);
    }

    #[test]
    fn a_host_that_one_voter_does_not_hear_is_found() {
        let age = |age| {
            found(|patient| {
                let host = patient.hosts[0].id.clone();
                seen_by(patient, 3).hosts.get_mut(&host).expect("it is known").heartbeat_age = age;
            })
        };
        let deaf = [(Grade::Stop, "host a is not heard by controller-3 at c3:7420".to_string())];
        assert_eq!(age(Some(Millis(4000))), []);
        assert_eq!(age(Some(Millis(4001))), deaf);
        assert_eq!(age(None), deaf);
    }

    #[test]
    fn a_host_that_would_be_fenced_at_once_is_found_unless_it_is_maintained() {
        let lost = HostState::Lost { boot: BootId([1; 16]), at: LogIndex(9) };
        let stop = [(Grade::Stop, "host a counts as lost".into())];
        assert_eq!(found(|patient| patient.hosts[0].state = lost), stop);
        let maintained = found(|patient| {
            patient.hosts[0].state = lost;
            patient.hosts[0].maintenance = Some(Maintenance { reason: "disk".into(), since: LogIndex(9) });
        });
        assert_eq!(maintained, []);
    }

    #[test]
    fn hosts_that_take_no_part_are_told() {
        let warnings = found(|patient| {
            patient.hosts[0].state = HostState::New;
            patient.hosts[1].enrolment = None;
        });
        let told = ["host a was not admitted yet", "host b joined and is not enrolled"];
        assert_eq!(warnings, told.map(|what| (Grade::Warning, what.into())));
        let nobody = found(|patient| patient.hosts.clear());
        assert_eq!(nobody, [(Grade::Warning, "no host is enrolled".into())]);
    }
}
