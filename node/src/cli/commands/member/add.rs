//! `quorumfence member add`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::mutation;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::promote;
use super::vote::{self, CatchUp, Vote};
use crate::cli::dry_run::{DryRun, member_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `member add`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    /// Make it a voter as well.
    #[arg(long)]
    promote: bool,
    /// With --promote: wait until its log has caught up, at most for --timeout.
    #[arg(long, requires = "promote")]
    wait: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return print_dry_run(&args, globals).await;
    }
    let mut client = globals.client()?;
    let operation = format!("member add {}{}", args.controller, if args.promote { " --promote" } else { "" });
    let last = args.request_id.mutation_to(&mut client, &operation, "").await?;
    let first = if args.promote { mutation("") } else { last.clone() };
    let request = pb::MemberRequest { mutation: Some(first), controller: args.controller.0 };
    let reply = client.change(request, |mut client, request| async move { client.member_add(request).await }).await?;
    if !args.promote {
        return print_change(globals.output, reply.at, format!("{} follows the log as a learner", args.controller));
    }
    let catch_up = if args.wait { CatchUp::Wait } else { CatchUp::None };
    let reply = vote::give(&mut client, args.controller, Vote::Another, last, catch_up).await?;
    print_change(globals.output, reply.at, format!("{} votes", args.controller))
}

/// An existing member only needs the promotion.
async fn print_dry_run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let mut added = member_dry_run(globals, Wish::Add(args.controller.0)).await?;
    if args.promote && added.events.is_empty() {
        return promote::print_dry_run(args.controller, args.wait, globals).await;
    }
    if args.promote {
        let when = if args.wait { "once it has caught up" } else { "if it has caught up at once; --wait waits for it" };
        added.events.push(format!("{} votes, {when}", args.controller));
    }
    added.print(globals.output)
}
