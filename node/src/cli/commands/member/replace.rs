//! `quorumfence member replace`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::member::MemberOperation;
use quorumfence_node_client::operation::{Outcome, read};
use quorumfence_node_client::view::print_step;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;

use super::vote;
use crate::cli::{ChangeArgs, Globals, ReasonArgs};

/// Arguments of `member replace`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The controller to remove, such as controller-2 or 2. It may be dead, or be the leader.
    old: ControllerId,
    /// The controller that replaces it, once its log has caught up. It must have joined and be running.
    new: ControllerId,
    #[command(flatten)]
    why: ReasonArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Every step may be repeated, so that the same command goes on where an earlier one was interrupted.
pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { old, new, why, change } = args;
    if old == new {
        return Err(Failure::new(Exit::Usage, format!("{old} cannot replace itself; name a different controller")));
    }
    let mut context = change.context(globals, "")?.identified_by(format!("member replace {old} {new}"));
    let replace = MemberOperation::Replace(old);
    if context.is_dry_run() {
        return replace.run(&mut context, new).await?.print(globals.output);
    }
    replace.confirm(&mut context, new)?;
    context.refuse_repetition().await?;
    let members = read::members(&mut context.client, false).await?;
    let role = |id: ControllerId| {
        let row = members.iter().find(|member| member.peer.as_ref().is_some_and(|peer| peer.id == id.0));
        row.map(pb::Member::role)
    };
    if role(old).is_none() && !has_joined(&mut context.client, old).await? {
        // A mistyped id must not be taken for a member that was already removed.
        let message = format!("{old} never joined; 'quorumfence member list' shows who did");
        return Err(Failure::new(Exit::NotFound, message));
    }
    let mut earlier = context.earlier_step();
    if !matches!(role(new), Some(pb::MemberRole::Learner | pb::MemberRole::Voter)) {
        print(globals, MemberOperation::Add.run(&mut earlier, new).await?)?;
    }
    earlier.reason = why.as_str().into();
    print(globals, vote::give(&mut earlier, new, replace, true).await?)?;
    print(globals, MemberOperation::Remove.run(&mut context, old).await?)
}

fn print(globals: &Globals, step: Outcome) -> Result<(), Failure> {
    let Outcome::Committed(change) = step else { return step.print(globals.output) };
    print_step(globals.output, change.log_index, change.message)
}

/// Returns whether a controller ever had this id. One that left is not listed any more.
async fn has_joined(client: &mut Client, id: ControllerId) -> Result<bool, Failure> {
    let status = rpc!(client.read, status, pb::ReadRequest { local: false })?;
    Ok(status.cluster.is_some_and(|cluster| id.0 <= cluster.last_controller))
}
