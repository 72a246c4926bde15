//! `quorumfence member add`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::member::MemberOperation;

use super::vote;
use crate::cli::{ChangeArgs, Globals};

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
    /// Do not wait; this is the default.
    #[arg(long = "no-wait", overrides_with = "wait")]
    _no_wait: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let id = args.controller;
    let identity = format!("member add {id}{}", if args.promote { " --promote" } else { "" });
    let mut context = args.change.context(globals, "")?.identified_by(identity);
    if !args.promote {
        return MemberOperation::Add.run(&mut context, id).await?.print(globals.output);
    }
    context.refuse_repetition().await?;
    // Only a member's promotion can be tried.
    if let Outcome::DryRun(mut added) = MemberOperation::Add.run(&mut context.earlier_step(), id).await?
        && !added.events.is_empty()
    {
        let when = if args.wait { "once it has caught up" } else { "if it has caught up at once; --wait waits for it" };
        added.events.push(format!("{id} votes, {when}"));
        return added.print(globals.output);
    }
    vote::give(&mut context, id, MemberOperation::Promote, args.wait).await?.print(globals.output)
}
