//! `quorumfence member promote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::member::MemberOperation;

use super::vote;
use crate::cli::{ChangeArgs, Globals};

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
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.controller;
    let mut context = args.change.context(globals, "")?.identified_by(format!("member promote {id}"));
    vote::give(&mut context, id, MemberOperation::Promote, args.wait).await?.print(globals.output)
}
