//! `--dry-run`: the effects of a change, as computed by the state machine and the leader.

use quorumfence_machine::Change;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::pb::member_wish;

use super::Globals;

/// The option of every command that changes the log or a store.
#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Show what the command would do, and change nothing.
    #[arg(long = "dry-run")]
    pub is_wanted: bool,
}

/// Prints what a change would do if it were made at this moment, or fails as it would.
pub(super) async fn print_dry_run(client: &mut Client, globals: &Globals, change: Change) -> Result<(), Failure> {
    dry_run_report(client, Wish::Change(change.into())).await?.print(globals.output)
}

/// Prints what a change of the members would do if it were made at this moment, or fails as it would.
pub(super) async fn print_member_dry_run(globals: &Globals, wish: member_wish::Wish) -> Result<(), Failure> {
    member_dry_run(globals, wish).await?.print(globals.output)
}

/// Returns what a change of the members would do if it were made at this moment, or fails as it would.
pub(super) async fn member_dry_run(globals: &Globals, wish: member_wish::Wish) -> Result<DryRunReport, Failure> {
    let wish = Wish::Member(pb::MemberWish { wish: Some(wish) });
    dry_run_report(&mut globals.client()?, wish).await
}

/// Returns what a request would do at this moment, or fails as it would.
pub(super) async fn dry_run_report(client: &mut Client, wish: Wish) -> Result<DryRunReport, Failure> {
    Ok(read::dry_run(client, wish).await?.0)
}
