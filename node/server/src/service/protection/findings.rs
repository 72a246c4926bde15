//! The one list of findings: the obstacles that the assessment found, and what is the matter right now.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::protection::{Acceptance, Code, Finding, Scope};
use quorumfence_machine::{GuestProblem, HostId, HostState, NotifyTarget, ProblemKind, State};
use quorumfence_node_client::view::problem::HostProblemView;
use quorumfence_proto::pb;

use super::Protection;
use crate::service::placement;
use crate::service::problems::{Problem, Problems};
use crate::service::tolerance::Tolerances;

/// A host's problems come from one controller's view. For these, the assessment has asked all.
const ASSESSED: [Code; 2] = [Code::Unfenceable, Code::NoFencingDevice];

/// Returns them all, worst first.
pub(super) fn all(protection: &Protection, tolerances: &Tolerances) -> Vec<pb::ProtectionFinding> {
    let state = &*protection.state;
    let assessed = protection.assessment.findings.iter().map(|finding| Finding::clone(finding));
    let mut found = BTreeMap::from_iter(assessed.map(|finding| ((finding.code, finding.subject.clone()), finding)));
    let of_hosts = protection
        .host_problems
        .iter()
        .flat_map(|(host, problems)| problems.iter().filter_map(|problem| of_host(host, problem)));
    let is_explained = |guest: &GuestProblem| {
        guest.kind == ProblemKind::Pinned
            && protection.obstacle(guest.instance).is_some_and(|why| why.code == Code::NoTarget)
    };
    let of_guests =
        protection.guest_problems.iter().filter(|guest| !is_explained(guest)).map(|guest| of_guest(state, guest));
    let of_targets = state.notify_targets().flat_map(|target| of_target(protection, target));
    for finding in of_hosts.chain(of_guests).chain(placement::findings(state, tolerances)).chain(of_targets) {
        found.entry((finding.code, finding.subject.clone())).or_insert(finding);
    }
    let mut findings = Vec::from_iter(found.into_values().map(|finding| {
        let accepted = state.acceptance(finding.code.name(), &finding.subject, protection.observations.wall);
        let accepted = accepted.filter(|_| finding.code.can_be_accepted());
        (
            (!finding.needs_person || accepted.is_some(), finding.code, Reverse(finding.lasted)),
            message(state, finding, accepted),
        )
    }));
    findings.sort_by_key(|(rank, _)| *rank);
    findings.into_iter().map(|(_, finding)| finding).collect()
}

/// Makes the problems of hosts agree with the findings on whether a person is needed.
pub(super) fn correct(problems: &mut Problems, findings: &[pb::ProtectionFinding]) {
    let urgent = findings.iter().filter(|finding| finding.needs_person);
    let urgent = BTreeSet::from_iter(urgent.map(|finding| (finding.code.as_str(), finding.subject.as_str())));
    for (host, problems) in problems {
        for problem in problems {
            problem.needs_person = urgent.contains(&(problem.kind.name(), host.as_str()));
        }
    }
}

impl Protection {
    /// Returns the findings, and then each acceptance that covers none at present.
    pub(crate) fn with_unused_acceptances(&self) -> Vec<pb::ProtectionFinding> {
        let unused = self
            .unused_acceptances()
            .filter(|(.., acceptance)| acceptance.until.is_none_or(|end| self.observations.wall < end));
        let unused = unused.map(|(code, subject, acceptance)| {
            let name = subject.parse().map_or_else(|_| subject.clone(), |id| self.state.guest_name(&id));
            let finding = Finding {
                name,
                plural: String::new(),
                ..Finding::new(code, subject, "there is no such finding now", "")
            };
            message(&self.state, finding, Some(acceptance))
        });
        self.findings.iter().cloned().chain(unused).collect()
    }

    /// Returns the acceptances that cover no finding, each with its code and subject.
    pub(crate) fn unused_acceptances(&self) -> impl Iterator<Item = (Code, &String, &Acceptance)> {
        let accepted = self
            .findings
            .iter()
            .filter_map(|finding| Some((finding.code.as_str(), finding.accepted.as_ref()?.subject.as_str())));
        let used = BTreeSet::from_iter(accepted);
        let records = self.state.finding_records().filter_map(|record| Some((Code::named(&record.code)?, record)));
        let all = records.flat_map(|(code, record)| {
            record.accepted.iter().map(move |(subject, acceptance)| (code, subject, acceptance))
        });
        all.filter(move |(code, subject, _)| !used.contains(&(code.name(), subject.as_str())))
    }
}

fn message(state: &State, finding: Finding, accepted: Option<&Acceptance>) -> pb::ProtectionFinding {
    let code = finding.code;
    let is_for_all =
        accepted.is_some() && accepted == state.finding_record(code.name()).and_then(|record| record.accepted.get(""));
    let covered = if is_for_all { String::new() } else { finding.subject.clone() };
    pb::ProtectionFinding {
        code: code.name().into(),
        meaning: code.meaning().into(),
        runbook: code.runbook(),
        lasted_ms: finding.lasted.map(|lasted| lasted.0),
        needs_person: finding.needs_person && accepted.is_none(),
        blocks_arming: accepted.is_none() && blocks_arming(state, &finding),
        accepted: accepted.map(|acceptance| (covered, acceptance.clone()).into()),
        subject: finding.subject,
        name: finding.name,
        text: finding.text,
        plural: finding.plural,
        advice: finding.advice,
    }
}

/// Returns whether arming would do harm, or would only seem to protect a host.
#[expect(clippy::wildcard_enum_match_arm, reason = "most findings leave it safe to arm")]
fn blocks_arming(state: &State, finding: &Finding) -> bool {
    let host =
        finding.subject.parse().ok().filter(|_| finding.code.scope() == Scope::Host).and_then(|id| state.host(&id));
    match finding.code {
        Code::RunsTwice => {
            finding.subject.parse().ok().and_then(|id| state.instance(&id)).is_none_or(|guest| guest.ha_enabled)
        }
        Code::FencedButAlive | Code::VoterMissing | Code::Unfenceable | Code::DevicesUnread => true,
        Code::NotEnrolled => finding.needs_person,
        Code::Silent | Code::Off | Code::Degraded => host.is_some_and(|host| {
            matches!(host.state, HostState::Up { .. } | HostState::Lost { .. })
                && (host.maintenance.is_none() || finding.needs_person)
        }),
        _ => false,
    }
}

fn of_host(host: &HostId, problem: &Problem) -> Option<Finding> {
    let code = Code::named(problem.kind.name()).filter(|code| !ASSESSED.contains(code))?;
    let view = HostProblemView::from(problem.message(host));
    Some(Finding {
        plural: format!("hosts are {}", view.message),
        lasted: problem.lasted,
        needs_person: problem.needs_person,
        ..Finding::new(code, host, view.sentence(host.as_str()), view.advice)
    })
}

fn of_guest(state: &State, GuestProblem { instance, name, kind, text }: &GuestProblem) -> Finding {
    let guest = state.instance(instance);
    let (code, advice) = match (kind, guest) {
        (ProblemKind::RunsTwice, None) => {
            (Code::RunsTwice, "Stop the one that Nova does not know of with 'virsh destroy', then check the file systems.".into())
        }
        (ProblemKind::RunsTwice, Some(guest)) if !guest.ha_enabled => (
            Code::RunsTwice,
            "It is not protected, so the cluster leaves both alone. Stop one copy with 'virsh destroy'. If they are separate \
             guests, give one of them a new UUID."
                .into(),
        ),
        (ProblemKind::RunsTwice, Some(_)) => (
            Code::RunsTwice,
            "Stop the one that does not belong there with 'virsh destroy', then check the file systems. A disk that is meant to \
             be shared needs <shareable/>."
                .into(),
        ),
        (ProblemKind::Down, None) => (
            Code::Down,
            format!("'openstack server event list {instance}' says more. To leave it down, run 'quorumfence instance forget {instance}'."),
        ),
        (ProblemKind::Down, Some(_)) => {
            (Code::Down, "'quorumfence instance show GUEST' says more, and 'quorumfence instance start GUEST' tries again.".into())
        }
        (ProblemKind::Misconfigured, _) => (
            Code::Misconfigured,
            "Correct its definition; 'quorumfence instance set GUEST --protection on' (or off) rewrites both of its tags.".into(),
        ),
        (ProblemKind::Pinned, _) => (Code::Pinned, "'quorumfence instance show GUEST' says more.".into()),
    };
    // The assessment has its own finding about a pinned guest that runs.
    Finding { name: name.clone(), ..Finding::new(code, instance, format!("{name} {text}"), advice) }
        .needs_person_if(*kind <= ProblemKind::Down)
}

fn of_target(protection: &Protection, target: &NotifyTarget) -> Vec<Finding> {
    let id = &target.id;
    let leader = protection.observations.leader.and_then(|leader| protection.observations.controllers.get(&leader));
    let failing = leader.and_then(|leader| leader.delivery_failures.get(id.as_str())).map(|why| {
        let advice = format!(
            "Repair it, or correct it with 'quorumfence notify set {id}'. 'quorumfence notify test {id}' tries it now."
        );
        Finding::new(Code::NotifyFailing, id, format!("notification target {id} gets nothing: {why}"), advice)
    });
    let refusing = Vec::from_iter(target.recipients.iter().filter(|(_, progress)| progress.refused > 0));
    let refused = refusing.iter().max_by_key(|(_, progress)| progress.is_refusing).map(|(recipient, progress)| {
        let whose = if recipient.is_empty() { String::new() } else { format!(" for {recipient}") };
        let others = if refusing.len() > 1 { format!(" (and for {} more)", refusing.len() - 1) } else { String::new() };
        let text = format!(
            "notification target {id} has refused {} message(s){whose}{others}: {}",
            progress.refused, progress.answer
        );
        let advice = format!("Correct the cause, and run 'quorumfence notify set {id}' again; that clears the count.");
        Finding::new(Code::NotifyRefused, id, text, advice).needs_person_if(progress.is_refusing)
    });
    failing.into_iter().chain(refused).collect()
}
