//! `quorumfence cluster status`

use std::collections::BTreeMap;

use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::columns::{Column, Listed};
use quorumfence_node_client::view::member::MemberView;
use quorumfence_node_client::view::{age, dash};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;

/// Arguments of `cluster status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    display: TableArgs,
}

/// One controller's status, from its own report and the leader's.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ControllerView {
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

type Answers = BTreeMap<ControllerId, Result<pb::StatusReply, Failure>>;

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let mut answers = poll_all(client).await;
        // The context may be older than some members.
        let peers = best(&answers)?.members.iter().filter_map(|member| member.peer.as_ref());
        let others = client.among(peers.filter(|peer| !answers.contains_key(&ControllerId(peer.id))));
        answers.extend(poll_all(&others).await);
        let best = best(&answers)?;
        Ok(best.members.iter().map(|member| view(member, best, &answers)).collect::<Vec<_>>())
    };
    args.display.print(globals, fetch).await
}

async fn poll_all(client: &Client) -> Answers {
    let request = pb::ReadRequest { local: true };
    client.each(|mut client| async move { Ok(client.status(request).await?.into_inner()) }).await
}

/// Returns the best-informed reply: the leader's, or else the newest.
fn best(answers: &Answers) -> Result<&pb::StatusReply, Failure> {
    answers.values().flatten().max_by_key(|reply| (leads(reply), reply.term, reply.applied)).ok_or_else(|| {
        let failures = answers.iter().filter_map(|(id, answer)| Some((id, answer.as_ref().err()?)));
        if let Some((_, refusal)) = failures.clone().find(|(_, failure)| failure.exit != Exit::Unreachable) {
            return refusal.clone();
        }
        let causes = failures.map(|(id, failure)| format!("{id}: {}", failure.message)).collect();
        let message = "no controller answers; check that one runs and that this machine can reach it";
        Failure { causes, ..Failure::new(Exit::Unreachable, message) }
    })
}

/// Only a leader with a quorum reports which members answer. An isolated one still names itself as leader.
fn leads(reply: &pb::StatusReply) -> bool {
    reply.members.iter().any(|member| member.answers.is_some())
}

fn view(member: &pb::Member, best: &pb::StatusReply, answers: &Answers) -> ControllerView {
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
