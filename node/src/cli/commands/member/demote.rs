//! `quorumfence member demote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use crate::cli::dry_run::{DryRun, print_member_dry_run};
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `member demote`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return print_member_dry_run(globals, Wish::Demote(args.controller.0)).await;
    }
    let meaning = format!("{} loses its vote, and the cluster tolerates fewer failures.", args.controller);
    confirm_by_name(globals, &args.controller.to_string(), &meaning)?;
    let mut client = globals.client()?;
    let operation = format!("member demote {}", args.controller);
    let mutation = args.request_id.mutation_to(&mut client, &operation, args.why.as_str()).await?;
    let request = pb::MemberRequest { mutation: Some(mutation), controller: args.controller.0 };
    let reply =
        client.change(request, |mut client, request| async move { client.member_demote(request).await }).await?;
    print_change(globals.output, reply.at, format!("{} follows the log as a learner", args.controller))
}
