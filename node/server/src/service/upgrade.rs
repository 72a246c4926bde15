//! Cluster upgrade: raises the cluster version once every controller supports it, and all have the same state.

use quorumfence_machine::{Change, Version};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::DigestAnswer;

use super::idempotency::IdempotencyRecord;
use super::mutation::propose;
use super::protection::digests;
use super::{Caller, Error, Node};

/// Activates the newest cluster version that every member supports.
pub async fn upgrade<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::Mutation,
) -> Result<pb::UpgradeReply, Error> {
    let by = caller.authorize_change()?;
    node.leader_read_barrier(false).await?;
    let in_force = || pb::UpgradeReply { version: node.controller.replica().version().0, at: None };
    let record =
        IdempotencyRecord::new(node, by.clone(), Some(&request), "have the newest cluster version in force".into())?;
    if record.previous_result()?.is_some() {
        return Ok(in_force());
    }
    let Some(to) = next(node).await? else {
        // Without a record, a retry after the next release would upgrade again, which cannot be undone.
        return record.commit().await.map(|()| in_force());
    };
    let reply = propose(node, by, Some(&request), Change::ClusterUpgrade { to }).await?;
    Ok(pb::UpgradeReply { version: to.0, at: Some(reply.at) })
}

/// Returns what an operator should know before the cluster is raised to a version, a sentence each.
pub(super) fn consequences<E: Environment>(node: &Node<E>, to: Version) -> Vec<String> {
    if node.controller.replica().version() >= Version::TIMES_DRILLS || to < Version::TIMES_DRILLS {
        return Vec::new();
    }
    let voided = |host| {
        format!(
            "the watchdog of host {host} has a pretimeout, so it proves nothing until 'quorumfence fence drill {host} --watchdog' passes again"
        )
    };
    node.controller.hosts_drilled_with_pretimeout().into_iter().map(voided).collect()
}

/// Returns the version to activate, or `None` if no member supports a newer one. Refuses while the members' states
/// differ: an upgrade cannot be undone, and each member would build on its own state.
pub(super) async fn next<E: Environment>(node: &Node<E>) -> Result<Option<Version>, Error> {
    let to = newest_supported(node).await?;
    let round = digests::compare(node).await;
    digests::require_agreement(node).await?;
    if to.is_none() {
        return Ok(None);
    }
    for (id, answer) in &round.answers {
        let why = match answer {
            DigestAnswer::Digest(_) | DigestAnswer::Unsupported => continue,
            DigestAnswer::Applied(applied) => format!("it was at log {applied}, and not at {}", round.at),
            DigestAnswer::Failed(why) => why.clone(),
        };
        return Err(Error::Aborted(format!(
            "the state of {id} could not be compared with the others', so nothing was changed; repeat the command once \
             'quorumfence member list' shows that it answers and has caught up ({why})"
        )));
    }
    Ok(to)
}

/// Returns the newest version that all members support, or `None` if that is in force.
///
/// Every member must answer: an unreachable one may run an older release, and would stop at the first entry that it
/// does not understand.
async fn newest_supported<E: Environment>(node: &Node<E>) -> Result<Option<Version>, Error> {
    let replica = node.controller.replica();
    let mut versions = Vec::new();
    for (id, answer) in replica.ask_versions().await {
        versions.push((answer.map_err(|why| Error::Aborted(format!(
            "{id} does not answer, so its supported cluster versions are unknown, and nothing was changed; start it, or take it \
             out with 'quorumfence member demote' and 'remove' ({why})"
        )))?, id));
    }
    let in_force = replica.version();
    let to = versions.iter().map(|(supported, _)| *supported).min().unwrap_or(in_force);
    if to > in_force {
        return Ok(Some(to));
    }
    if versions.iter().all(|(supported, _)| *supported <= in_force) {
        return Ok(None);
    }
    let older = versions.iter().filter(|(supported, _)| *supported <= in_force).map(|(_, id)| id.to_string());
    Err(Error::FailedPrecondition(format!(
        "an older release runs on {}, which speaks cluster version {in_force} at most, so nothing was changed; install the newest \
         one there first, one controller after the other",
        older.collect::<Vec<_>>().join(" and ")
    )))
}
