//! The findings in the status of a controller of release 0.2.0 or earlier, which has no assessment.

use quorumfence_machine::protection::Code;
use quorumfence_machine::{ControllerId, GuestProblem, ProblemKind};
use quorumfence_proto::pb;

use crate::Failure;
use crate::client::from_proto;
use crate::view::problem::HostProblemGroupView;

fn finding(code: &str, text: String, advice: String, needs_person: bool) -> pb::ProtectionFinding {
    let meaning = Code::named(code).map(Code::meaning).unwrap_or_default().into();
    pb::ProtectionFinding {
        code: code.into(),
        text,
        advice,
        meaning,
        needs_person,
        blocks_arming: needs_person,
        ..Default::default()
    }
}

/// Returns them, each group of hosts as one.
pub fn earlier_findings(reply: &pb::StatusReply) -> Result<Vec<pb::ProtectionFinding>, Failure> {
    let groups = reply.host_problems.iter().cloned().map(HostProblemGroupView::from);
    let mut findings = Vec::from_iter(
        groups.map(|group| finding(&group.first.problem, group.sentence(), group.advice(), group.first.needs_person)),
    );
    let mut add =
        |code: Code, text: String, needs_person| findings.push(finding(code.name(), text, String::new(), needs_person));
    // Release 0.1.0 reports no problems, only counts.
    let lost = reply.hosts.map_or(0, |hosts| hosts.lost + hosts.fencing);
    if lost > 0 && reply.host_problems.is_empty() {
        add(Code::Silent, format!("{lost} host(s) are lost"), true);
    }
    for row in &reply.guest_problems {
        let GuestProblem { name, kind, text, .. } = from_proto(row.clone())?;
        add(
            Code::named(kind.name()).unwrap_or(Code::Misconfigured),
            format!("{name} {text}"),
            kind <= ProblemKind::Down,
        );
    }
    for segment in &reply.segments_off {
        add(Code::SegmentOff, format!("HA is OFF for segment {segment}: no host is fenced there"), false);
    }
    if reply.cluster.as_ref().is_some_and(|cluster| cluster.storm.is_some()) {
        add(Code::StormLimit, "the storm limit has tripped".into(), true);
    }
    if reply.leader.is_none() {
        add(Code::NoQuorum, "no controller leads".into(), true);
    }
    let absent =
        reply.members.iter().filter(|member| member.role() == pb::MemberRole::Voter && member.answers == Some(false));
    for peer in absent.filter_map(|member| member.peer.as_ref()) {
        add(Code::VoterMissing, format!("{} does not answer the leader", ControllerId(peer.id)), true);
    }
    Ok(findings)
}
