//! Each controller's own status as the command line shows it.

use std::collections::BTreeMap;

use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_proto::pb;
use serde::Serialize;

use super::member::MemberView;
use super::{age, dash};
use crate::Failure;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// One controller's status, from its own report and the leader's.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ControllerView {
    id: u64,
    name: String,
    address: String,
    role: &'static str,
    leader: bool,
    term: Option<u64>,
    applied: Option<u64>,
    /// Entries of the leader's log that it lacks.
    behind: Option<u64>,
    /// How long it stays leader without another answer from a quorum.
    lease_left_ms: Option<u64>,
    health: &'static str,
    version: Option<String>,
    /// Why it could not be asked.
    error: Option<String>,
}

impl Printed for ControllerView {
    const KIND: &'static str = "ControllerStatus";
}

impl Listed for ControllerView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("CONTROLLER", |row| row.name.clone()),
        Column::wide("ADDRESS", |row| row.address.clone()),
        Column::new("ROLE", |row| row.role.into()),
        Column::new("LEADER", |row| dash(row.leader.then_some("yes"))),
        Column::new("TERM", |row| dash(row.term)),
        Column::new("APPLIED", |row| dash(row.applied.map(LogIndex))),
        Column::new("BEHIND", |row| dash(row.behind)),
        Column::new("LEASE LEFT", |row| age(row.lease_left_ms)),
        Column::new("HEALTH", |row| row.health.into()),
        Column::wide("VERSION", |row| dash(row.version.as_ref())),
        Column::wide("ERROR", |row| dash(row.error.as_ref())),
    ];
    const NONE: &'static str = "No controller is known.";
}

/// Each controller's own status, or why it gave none.
pub type Answers = BTreeMap<ControllerId, Result<pb::StatusReply, Failure>>;

impl ControllerView {
    /// Combines a member's entry in the best-informed reply with its own answer.
    pub fn of(member: &pb::Member, best: &pb::StatusReply, answers: &Answers) -> ControllerView {
        let reported = MemberView::from(member.clone());
        let (own, error) = match answers.get(&ControllerId(reported.id)) {
            Some(Ok(reply)) => (Some(reply), None),
            Some(Err(failure)) => (None, Some(failure.message.clone())),
            None => (None, Some("it joined a moment ago, and was not asked".into())),
        };
        let health = match (own, reported.answers) {
            (None, Some(true)) => "unreachable from here",
            (None, Some(false) | None) => "unreachable",
            (Some(_), Some(true)) => "ok",
            (Some(_), Some(false)) => "cut off from the leader",
            (Some(_), None) if member.role() == pb::MemberRole::Outside => "no member",
            (Some(_), None) => "no leader seen",
        };
        ControllerView {
            id: reported.id,
            name: reported.name,
            address: reported.address,
            role: reported.role,
            leader: member.leader && leads(best),
            term: own.map(|own| own.term),
            applied: own.map(|own| own.applied),
            behind: reported.behind,
            lease_left_ms: own.and_then(|own| own.lease_left_ms),
            health,
            version: own.map(|own| own.version.clone()),
            error,
        }
    }
}

/// Only a leader with a quorum reports which members answer. An isolated one still names itself as leader.
pub fn leads(reply: &pb::StatusReply) -> bool {
    reply.members.iter().any(|member| member.answers.is_some())
}
