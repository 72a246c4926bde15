//! `quorumfence member promote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::vote::{self, CatchUp, Vote};
use crate::cli::dry_run::{DryRun, member_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `member promote`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    /// Wait until its log has caught up, at most for --timeout.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return print_dry_run(args.controller, args.wait, globals).await;
    }
    let catch_up = if args.wait { CatchUp::Wait } else { CatchUp::None };
    let mut client = globals.client()?;
    let mutation = args.request_id.mutation_to(&mut client, &format!("member promote {}", args.controller), "").await?;
    let reply = vote::give(&mut client, args.controller, Vote::Another, mutation, catch_up).await?;
    print_change(globals.output, reply.at, format!("{} votes", args.controller))
}

/// Shows what a promotion would do. One that waits is not refused for a learner that is behind.
pub(super) async fn print_dry_run(controller: ControllerId, waits: bool, globals: &Globals) -> Result<(), Failure> {
    match member_dry_run(globals, Wish::Promote(controller.0)).await {
        Err(failure) if waits && failure.exit == Exit::Conflict => {
            let events = vec![format!("{controller} votes, once this has changed: {}", failure.message)];
            DryRunReport { events, ..DryRunReport::default() }.print(globals.output)
        }
        report => report?.print(globals.output),
    }
}
