//! `quorumfence member remove`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::member::MemberOperation;
use quorumfence_node_client::{Exit, Failure};

use crate::cli::{ChangeArgs, Globals, ReasonArgs};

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
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.controller;
    let mut context = args.change.context(globals, args.why.as_str())?.identified_by(format!("member remove {id}"));
    if args.demote {
        MemberOperation::Remove.confirm(&mut context, id)?;
        context.refuse_repetition().await?;
        match MemberOperation::Demote.run(&mut context.earlier_step(), id).await {
            Ok(Outcome::DryRun(mut demoted)) if !demoted.events.is_empty() => {
                demoted.events.push(format!("{id} leaves the cluster for good"));
                return demoted.print(globals.output);
            }
            // A removed member cannot be demoted, but an interrupted removal must be repeatable.
            Err(failure) if failure.exit != Exit::NotFound => return Err(failure),
            Ok(_) | Err(_) => {}
        }
    }
    MemberOperation::Remove.run(&mut context, id).await?.print(globals.output)
}
