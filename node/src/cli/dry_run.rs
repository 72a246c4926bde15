//! `--dry-run`: the effects of a change, as computed by the state machine and the leader.

use quorumfence_machine::{Change, Event, Version};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::pb::member_wish;
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::Globals;

/// The option of every command that changes the log or a store.
#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Show what the command would do, and change nothing.
    #[arg(long = "dry-run")]
    pub is_wanted: bool,
}

/// What a change would do.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DryRunReport {
    /// What it would change.
    pub(super) events: Vec<String>,
    /// What the leader would decide as a result.
    pub(super) next: Vec<String>,
}

impl Printed for DryRunReport {
    const KIND: &'static str = "DryRun";
}

/// Prints what a change would do if it were made at this moment, or fails as it would.
pub(super) async fn print_dry_run(client: &mut Client, globals: &Globals, change: Change) -> Result<(), Failure> {
    dry_run_report(client, Wish::Change(change.into())).await?.print(globals)
}

/// Prints what a change of the members would do if it were made at this moment, or fails as it would.
pub(super) async fn print_member_dry_run(globals: &Globals, wish: member_wish::Wish) -> Result<(), Failure> {
    member_dry_run(globals, wish).await?.print(globals)
}

/// Returns what a change of the members would do if it were made at this moment, or fails as it would.
pub(super) async fn member_dry_run(globals: &Globals, wish: member_wish::Wish) -> Result<DryRunReport, Failure> {
    let wish = Wish::Member(pb::MemberWish { wish: Some(wish) });
    dry_run_report(&mut globals.client()?, wish).await
}

/// Returns what a request would do at this moment, or fails as it would.
pub(super) async fn dry_run_report(client: &mut Client, wish: Wish) -> Result<DryRunReport, Failure> {
    Ok(dry_run_with_effects(client, wish).await?.0)
}

/// As [`dry_run_report`], with what arming would set off.
pub(super) async fn dry_run_with_effects(
    client: &mut Client,
    wish: Wish,
) -> Result<(DryRunReport, Vec<pb::ArmEffect>), Failure> {
    let request = pb::ForeseeRequest { wish: Some(wish), known_version: Version::NEWEST.0 };
    let reply = client.read(request, |mut client, request| async move { client.foresee(request).await }).await?;
    let odd = |error: convert::Error| Failure::of(Exit::Failed, &error);
    let events: Vec<Event> = convert::list(reply.events, "events").map_err(odd)?;
    let next: Vec<Event> = convert::list(reply.next, "next").map_err(odd)?;
    let describe = |events: Vec<Event>| events.into_iter().map(|event| event.to_string());
    let events = reply.steps.into_iter().chain(describe(events)).collect();
    Ok((DryRunReport { events, next: describe(next).collect() }, reply.arm_effects))
}

impl DryRunReport {
    /// Prints it.
    pub(super) fn print(self, globals: &Globals) -> Result<(), Failure> {
        output::print(globals.output, &[self], |report| report.iter().map(text).collect())
    }
}

pub(super) fn text(report: &DryRunReport) -> String {
    let lines = |lines: &[String]| lines.iter().map(|line| format!("  {line}\n")).collect::<String>();
    let DryRunReport { events, next } = report;
    if events.is_empty() {
        return "Nothing was changed, and nothing would be: the cluster is already in that state.\n".into();
    }
    let next = if next.is_empty() { String::new() } else { format!("Then the leader would go on:\n{}", lines(next)) };
    format!("Nothing was changed. It would do this:\n{}{next}", lines(events))
}
