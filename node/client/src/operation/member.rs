//! Operations on the controllers: their roles, the leadership and the cluster version.

use quorumfence_machine::ControllerId;
use quorumfence_node_pki::operator::controller_of_operator;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::pb::{leader_transfer_request, member_wish};

use super::{Context, Outcome, commit, read};
use crate::client::Client;
use crate::view::required_field;
use crate::{Exit, Failure, rpc};

/// A change of one controller's role.
#[derive(Debug, Clone, Copy)]
pub enum MemberOperation {
    /// Makes a joined controller a learner.
    Add,
    /// Makes a learner a voter.
    Promote,
    /// Gives a learner this voter's vote.
    Replace(ControllerId),
    Demote,
    /// Takes a learner out for good.
    Remove,
}

impl MemberOperation {
    pub fn confirm(self, context: &mut Context, id: ControllerId) -> Result<(), Failure> {
        let leaver = match self {
            Self::Add | Self::Promote | Self::Demote => None,
            Self::Replace(old) => Some(old),
            Self::Remove => Some(id),
        };
        let person = context.client.person();
        if let Some(own) = controller_of_operator(person)
            && leaver == Some(own)
        {
            let message = format!(
                "you are {person}, which ends together with {own}, so nothing was done; run this on another host"
            );
            return Err(Failure::new(Exit::Conflict, message));
        }
        let removal = "will be removed permanently; its machine can only join again, under a new id.";
        match self {
            Self::Add | Self::Promote => Ok(()),
            Self::Replace(old) => context.confirm(old, &format!("{id} votes in place of {old}, which {removal}")),
            Self::Demote => {
                context.confirm(id, &format!("{id} loses its vote, and the cluster tolerates fewer failures."))
            }
            Self::Remove => context.confirm(id, &format!("{id} {removal}")),
        }
    }

    pub async fn run(self, context: &mut Context, id: ControllerId) -> Result<Outcome, Failure> {
        self.confirm(context, id)?;
        let (wish, message) = match self {
            Self::Add => (member_wish::Wish::Add(id.0), format!("{id} follows the log as a learner")),
            Self::Promote => (member_wish::Wish::Promote(id.0), format!("{id} votes")),
            Self::Replace(old) => {
                let request = pb::MemberReplaceRequest { mutation: None, old: old.0, new: id.0 };
                (member_wish::Wish::Replace(request), format!("{id} votes in place of {old}"))
            }
            Self::Demote => (member_wish::Wish::Demote(id.0), format!("{id} follows the log as a learner")),
            Self::Remove => (member_wish::Wish::Remove(id.0), format!("{id} is out of the cluster")),
        };
        if !context.only_previews(Wish::Member(pb::MemberWish { wish: Some(wish.clone()) })).await? {
            let mutation = context.mutation(&format!("member {self:?}")).await?;
            context.at = commit::members(&mut context.client, wish, mutation).await?;
        }
        context.done(message)
    }
}

/// Moves the leadership to a controller, or to any other.
#[derive(Debug, Clone)]
pub struct TransferLeader(pub Option<ControllerId>);

impl TransferLeader {
    /// Also returns the new leader and its term, unless it is a dry run.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Option<(ControllerId, u64)>), Failure> {
        let wish = match self.0 {
            Some(controller) => leader_transfer_request::Wish::To(controller.0),
            None => leader_transfer_request::Wish::AwayFrom(leading(&mut context.client).await?),
        };
        let mut request = pb::LeaderTransferRequest { mutation: None, wish: Some(wish) };
        if context.only_previews(Wish::LeaderTransfer(request.clone())).await? {
            return Ok((context.done("")?, None));
        }
        request.mutation = Some(context.mutation("leader").await?);
        let reply = rpc!(context.client.change, leader_transfer, request)?;
        let leader = ControllerId(required_field(reply.leader)?.id);
        Ok((context.done(format!("{leader} leads"))?, Some((leader, reply.term))))
    }
}

/// Returns the current leader. The request names it, so that a retry does not move the leadership again.
async fn leading(client: &mut Client) -> Result<u64, Failure> {
    let members = read::members(client, false).await?;
    let leader = members.into_iter().find(|member| member.leader).and_then(|member| member.peer);
    Ok(required_field(leader)?.id)
}

/// Raises the cluster version to the newest that all controllers have.
#[derive(Debug, Clone)]
pub struct UpgradeCluster;

impl UpgradeCluster {
    /// Also returns the version in force, unless it is a dry run.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Option<pb::UpgradeReply>), Failure> {
        if context.only_previews(Wish::Upgrade(pb::Unit {})).await? {
            return Ok((context.done("")?, None));
        }
        let mut consequences = "This enables the features of the installed release. From then on no controller can go \
                                back to an older release."
            .to_string();
        let wish = Some(Wish::Upgrade(pb::Unit {}));
        let preview =
            pb::ForeseeRequest { wish, known_version: quorumfence_machine::Version::NEWEST.0, after: Vec::new() };
        let steps = match rpc!(context.client.read, foresee, preview) {
            Ok(reply) => reply.steps,
            // The operator must not confirm without the list of hosts that lose a proof.
            Err(failure) if matches!(failure.exit, Exit::TimedOut | Exit::Unreachable) => return Err(failure),
            // The change itself says why it is refused, or repeats its earlier result.
            Err(_) => Vec::new(),
        };
        for step in steps {
            consequences += &format!("\nAfterwards {step}.");
        }
        let cluster = context.client.cluster_name().to_string();
        context.confirm(cluster, &consequences)?;
        let mutation = context.mutation("upgrade").await?;
        let reply = rpc!(context.client.change, upgrade, mutation)?;
        context.at = reply.at.unwrap_or_default();
        Ok((context.done(format!("cluster version {} is in force", reply.version))?, Some(reply)))
    }
}
