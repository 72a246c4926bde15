//! `quorumfence member promote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::vote::{self, Patience, Vote};
use crate::cli::dry_run::{DryRun, Foreseen, foreseen_member};
use crate::cli::request_id::Once;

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
    once: Once,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return foresee(args.controller, args.wait, globals).await;
    }
    let patience = if args.wait { Patience::Wait } else { Patience::None };
    let mut client = globals.client()?;
    let mutation = args.once.mutation_to(&mut client, &format!("member promote {}", args.controller), "").await?;
    let reply = vote::give(&mut client, args.controller, Vote::Another, mutation, patience).await?;
    print_change(globals.output, reply.at, format!("{} votes", args.controller))
}

/// Shows what a promotion would do. One that waits is not refused for a learner that is behind.
pub(super) async fn foresee(controller: ControllerId, waits: bool, globals: &Globals) -> Result<(), Failure> {
    match foreseen_member(globals, Wish::Promote(controller.0)).await {
        Err(failure) if waits && failure.exit == Exit::Conflict => {
            let events = vec![format!("{controller} votes, once this has changed: {}", failure.message)];
            Foreseen { events, ..Foreseen::default() }.print(globals)
        }
        foreseen => foreseen?.print(globals),
    }
}
