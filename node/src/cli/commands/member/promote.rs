//! `quorumfence member promote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::member::MemberOperation;

use super::super::super::Globals;
use super::vote;
use crate::cli::dry_run::DryRun;
use crate::cli::request_id::RequestIdArgs;

/// Arguments of `member promote`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    /// Wait until its log has caught up, at most for --timeout.
    #[arg(long)]
    wait: bool,
    /// Do not wait; this is the default.
    #[arg(long = "no-wait", overrides_with = "wait")]
    _no_wait: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.controller;
    let mut context =
        args.request_id.context(globals, &args.dry_run, "")?.identified_by(format!("member promote {id}"));
    vote::give(&mut context, id, MemberOperation::Promote, args.wait).await?.print(globals.output)
}
