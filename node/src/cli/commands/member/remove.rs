//! `quorumfence member remove`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::view::print_change;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::{DryRun, member_dry_run, print_member_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `member remove`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    /// Demote it first; required for a voter. A leader hands over its leadership before that.
    #[arg(long)]
    demote: bool,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return print_dry_run(&args, globals).await;
    }
    let meaning =
        format!("{} will be removed permanently; its machine can only join again, under a new id.", args.controller);
    confirm_by_name(globals, &args.controller.to_string(), &meaning)?;
    let request = |mutation| pb::MemberRequest { mutation: Some(mutation), controller: args.controller.0 };
    let mut client = globals.client()?;
    let operation = format!("member remove {}", args.controller);
    let last = args.request_id.mutation_to(&mut client, &operation, args.why.as_str()).await?;
    if args.demote {
        // With its own request id, or the removal would be taken for a retry.
        let first = request(args.why.mutation());
        let demoted = client.change(first, |mut client, request| async move { client.member_demote(request).await });
        unless_gone(demoted.await)?;
    }
    let reply =
        client.change(request(last), |mut client, request| async move { client.member_remove(request).await }).await?;
    print_change(globals.output, reply.at, format!("{} is out of the cluster", args.controller))
}

async fn print_dry_run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    if args.demote
        && let Some(mut demoted) = unless_gone(member_dry_run(globals, Wish::Demote(args.controller.0)).await)?
        && !demoted.events.is_empty()
    {
        demoted.events.push(format!("{} leaves the cluster for good", args.controller));
        return demoted.print(globals.output);
    }
    print_member_dry_run(globals, Wish::Remove(args.controller.0)).await
}

/// Ignores that a removed member cannot be demoted, so that an interrupted removal can be repeated.
fn unless_gone<T>(demoted: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match demoted {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        demoted => demoted.map(Some),
    }
}
