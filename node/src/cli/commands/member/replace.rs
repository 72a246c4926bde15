//! `quorumfence member replace`

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::{Client, mutation};
use quorumfence_node_client::view::print_step;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use quorumfence_proto::pb::member_wish::Wish;

use super::super::super::Globals;
use super::super::super::confirm::{ReasonArgs, confirm_by_name};
use super::list::listed;
use super::vote::{self, CatchUp, Vote};
use crate::cli::dry_run::{DryRun, print_member_dry_run};
use crate::cli::request_id::RequestIdArgs;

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
    dry_run: DryRun,
    #[command(flatten)]
    request_id: RequestIdArgs,
}

/// Every step may be repeated, so that the same command goes on where an earlier one was interrupted.
pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { old, new, why, dry_run, request_id } = args;
    if old == new {
        return Err(Failure::new(Exit::Usage, format!("{old} cannot replace itself; name a different controller")));
    }
    if dry_run.is_wanted {
        let wish = pb::MemberReplaceRequest { mutation: None, old: old.0, new: new.0 };
        return print_member_dry_run(globals, Wish::Replace(wish)).await;
    }
    let meaning = format!(
        "{new} votes in place of {old}, which will be removed permanently; its machine can only join again, under a \
         new id."
    );
    confirm_by_name(globals, &old.to_string(), &meaning)?;
    let mut client = globals.client()?;
    let last = request_id.mutation_to(&mut client, &format!("member replace {old} {new}"), "").await?;
    let members = listed(&mut client, false).await?;
    let role = |id: ControllerId| {
        let row = members.iter().find(|member| member.peer.as_ref().is_some_and(|peer| peer.id == id.0));
        row.map(pb::Member::role)
    };
    if role(old).is_none() && !has_joined(&mut client, old).await? {
        // A mistyped id must not be taken for a member that was already removed.
        let message = format!("{old} never joined; 'quorumfence member list' shows who did");
        return Err(Failure::new(Exit::NotFound, message));
    }
    let request = |id: ControllerId, mutation| pb::MemberRequest { mutation: Some(mutation), controller: id.0 };
    if !matches!(role(new), Some(pb::MemberRole::Learner | pb::MemberRole::Voter)) {
        let first = request(new, mutation(""));
        let added = client.change(first, |mut client, request| async move { client.member_add(request).await }).await?;
        print_step(globals.output, added.at, format!("{new} follows the log as a learner"))?;
    }
    let voting = vote::give(&mut client, new, Vote::Of(old), why.mutation(), CatchUp::Wait).await?;
    print_step(globals.output, voting.at, format!("{new} votes in place of {old}"))?;
    let last = request(old, last);
    let removed = client.change(last, |mut client, request| async move { client.member_remove(request).await }).await?;
    print_step(globals.output, removed.at, format!("{old} is out of the cluster"))
}

/// Returns whether a controller ever had this id. One that left is not listed any more.
async fn has_joined(client: &mut Client, id: ControllerId) -> Result<bool, Failure> {
    let request = pb::ReadRequest { local: false };
    let status = client.read(request, |mut client, request| async move { client.status(request).await }).await?;
    Ok(status.cluster.is_some_and(|cluster| id.0 <= cluster.last_controller))
}
