//! `quorumfence member demote`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::member::MemberOperation;

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `member demote`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller, such as controller-2 or 2.
    controller: ControllerId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.controller;
    let mut context = args.change.context(globals, args.why.as_str())?.identified_by(format!("member demote {id}"));
    MemberOperation::Demote.run(&mut context, id).await?.print(globals.output)
}
