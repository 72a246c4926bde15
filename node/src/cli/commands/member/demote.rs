//! `quorumfence member demote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::print_change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::super::super::confirm::{Why, typed_name};
use crate::cli::dry_run::{DryRun, foresee_member};
use crate::cli::request_id::Once;

/// Arguments of `member demote`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    #[command(flatten)]
    why: Why,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    once: Once,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    if args.dry_run.is_wanted {
        return foresee_member(globals, Wish::Demote(args.controller.0)).await;
    }
    let meaning = format!("{} loses its vote, and the cluster tolerates fewer failures.", args.controller);
    typed_name(globals, &args.controller.to_string(), &meaning)?;
    let mut client = globals.client()?;
    let wish = format!("member demote {}", args.controller);
    let mutation = args.once.mutation_to(&mut client, &wish, args.why.words()).await?;
    let request = pb::MemberRequest { mutation: Some(mutation), controller: args.controller.0 };
    let reply =
        client.change(request, |mut client, request| async move { client.member_demote(request).await }).await?;
    print_change(globals.output, reply.at, format!("{} follows the log as a learner", args.controller))
}
