//! Raft membership: listing, adding and removing controllers, and leadership transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorumfence_machine::{Actor, CertificatesEnd, Change, Controller, ControllerId, LogIndex, Millis};
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::operator::controller_of_operator;
use quorumfence_proto::pb;
use quorumfence_proto::pb::leader_transfer_request::Wish;
use quorumfence_proto::pb::member_wish;
use quorumfence_raft::{MembershipError, Peer, Status as RaftStatus, VoteChange};
use tokio::time::{Instant, sleep};

use super::dry_run::evaluate;
use super::idempotency::IdempotencyRecord;
use super::mutation::{propose, record_reason};
use super::protection::digests;
use super::{Caller, Error, Node};

/// How long a new leader waits for the first answers of the voters: time for a connection and a heartbeat.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

const FIRST_ANSWER_POLL: Duration = Duration::from_millis(10);

/// Lists the controllers and their Raft roles.
pub async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ReadRequest,
) -> Result<pb::MemberListReply, Error> {
    caller.authorize_read()?;
    node.leader_read_barrier(request.local).await?;
    Ok(pb::MemberListReply { members: reports(node) })
}

/// Adds a joined controller as a learner.
pub async fn add<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::MemberRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let (id, mutation) = (ControllerId(request.controller), request.mutation.as_ref());
    change_members(node, by, mutation, format!("make {id} a member"), add_learner(node, id)).await
}

/// Makes a learner a voter.
pub async fn promote<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::MemberRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let (id, mutation) = (ControllerId(request.controller), request.mutation.as_ref());
    let change = async { done(node.controller.replica().promote(id).await) };
    change_members(node, by, mutation, format!("give {id} a vote"), change).await
}

/// Makes a voter a learner.
pub async fn demote<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::MemberRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let (id, mutation) = (ControllerId(request.controller), request.mutation.as_ref());
    change_members(node, by, mutation, format!("take the vote of {id}"), demote_voter(node, id)).await
}

/// Replaces a voter by a learner.
pub async fn replace<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::MemberReplaceRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    let (old, new) = (ControllerId(request.old), ControllerId(request.new));
    let change = replace_voter(node, old, new);
    change_members(node, by, request.mutation.as_ref(), format!("replace {old} by {new}"), change).await
}

/// Returns every controller that joined, with its Raft role.
pub(super) fn reports<E: Environment>(node: &Node<E>) -> Vec<pb::Member> {
    let replica = node.controller.replica();
    let view = MembershipView {
        raft: replica.status(),
        answering: replica.answering(),
        answered: replica.answered(),
        quorum_silence: replica.quorum_silence(),
    };
    let joined = |row: &Controller| (row.id, row.address.clone());
    let mut all: BTreeMap<ControllerId, String> = replica.read(|state| state.controllers().map(joined).collect());
    // A removal that was interrupted must show.
    let members = view.raft.voters.iter().chain(&view.raft.learners);
    all.extend(members.map(|peer| (peer.id, peer.address.clone())));
    let verdict = node.assessor.latest();
    let mut reports = Vec::new();
    for (id, address) in all {
        let host = verdict.health.history.host_of(id).map(ToString::to_string);
        reports.push(pb::Member { host, ..member(&view, Peer { id, address }) });
    }
    reports
}

/// This controller's view of the members. A follower knows only who votes and who leads.
struct MembershipView {
    raft: RaftStatus,
    answering: BTreeSet<ControllerId>,
    answered: BTreeMap<ControllerId, Millis>,
    quorum_silence: Option<Duration>,
}

fn member(view: &MembershipView, controller: Peer) -> pb::Member {
    let MembershipView { raft, answering, answered, quorum_silence } = view;
    let id = controller.id;
    let is_among = |peers: &[Peer]| peers.iter().any(|peer| peer.id == id);
    let role = if is_among(&raft.voters) {
        pb::MemberRole::Voter
    } else if is_among(&raft.learners) {
        pb::MemberRole::Learner
    } else {
        pb::MemberRole::Outside
    };
    let base = pb::Member {
        leader: raft.leader.as_ref().is_some_and(|leader| leader.id == id),
        peer: Some(pb::Peer { id: id.0, address: controller.address }),
        role: role.into(),
        ..Default::default()
    };
    if !raft.leads || role == pb::MemberRole::Outside {
        return base;
    }
    if id == raft.id {
        let answered_ms = quorum_silence.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let matched = raft.last_log.map(|last| last.0);
        return pb::Member { matched, behind: Some(0), answers: Some(true), answered_ms, ..base };
    }
    let follower = raft.followers.get(&id);
    pb::Member {
        matched: follower.and_then(|follower| follower.matched).map(|index| index.0),
        behind: follower.map(|follower| follower.lag),
        snapshot: follower
            .and_then(|follower| follower.snapshot)
            .map(|sent| pb::SnapshotSent { bytes: sent.bytes, of_bytes: sent.of }),
        answers: Some(answering.contains(&id)),
        answered_ms: answered.get(&id).map(|age| age.0),
        ..base
    }
}

/// Returns a controller that joined and has not left, or why there is none.
async fn joined<E: Environment>(node: &Node<E>, id: ControllerId) -> Result<Peer, Error> {
    let replica = node.controller.replica();
    replica.linearizable().await?;
    let (joined, last) = replica.read(|state| {
        let row = state.controllers().find(|row| row.id == id).cloned();
        (row, state.cluster().map(|cluster| cluster.last_controller))
    });
    match joined {
        Some(Controller { address, .. }) => Ok(Peer { id, address }),
        None => Err(if Some(id) <= last { retired(id) } else { not_joined(id) }),
    }
}

/// Returns a controller that joined, if it could follow the log.
async fn compatible_peer<E: Environment>(node: &Node<E>, id: ControllerId) -> Result<Peer, Error> {
    let replica = node.controller.replica();
    let peer = joined(node, id).await?;
    let status = replica.status();
    let in_force = replica.version();
    // A new member may copy a wrong state from the leader, and would then make it that of the majority.
    if !status.voters.iter().chain(&status.learners).any(|member| member.id == id) {
        digests::require_agreement(node).await?;
    }
    // A controller that does not answer learns the version from the log, and stops there if it does not support it.
    if status.leads
        && let Ok(supported) = replica.ask_version(&peer).await
        && supported < in_force
    {
        return Err(Error::FailedPrecondition(format!(
            "{id} runs an older release, which speaks cluster version {supported} at most, and version {in_force} is in force; \
             install the release there that the others run"
        )));
    }
    Ok(peer)
}

/// Makes a joined controller a learner; one that is a member already stays what it is.
async fn add_learner<E: Environment>(node: &Node<E>, id: ControllerId) -> Result<pb::MutationReply, Error> {
    let peer = compatible_peer(node, id).await?;
    done(node.controller.replica().add_learner(peer).await)
}

fn not_joined(id: ControllerId) -> Error {
    Error::NotFound(format!("{id} has not joined; let it in with 'quorumfence token create --role controller'"))
}

fn retired(id: ControllerId) -> Error {
    Error::FailedPrecondition(format!(
        "{id} left the cluster for good, and an id is never used again; let its machine join anew in an empty directory, with \
         'quorumfence controller join'"
    ))
}

/// Waits until every voter has answered once. A newly elected leader would otherwise count them as unreachable.
async fn await_first_answers<E: Environment>(node: &Node<E>) {
    let replica = node.controller.replica();
    let is_waiting = || {
        let (status, answered) = (replica.status(), replica.answered());
        status.leads && status.voters.iter().any(|voter| voter.id != status.id && !answered.contains_key(&voter.id))
    };
    let deadline = Instant::now() + FIRST_ANSWER_TIMEOUT;
    while is_waiting() && Instant::now() < deadline {
        sleep(FIRST_ANSWER_POLL).await;
    }
}

/// Demotes a voter. If that is this leader, it hands over and redirects the caller to its successor.
async fn demote_voter<E: Environment>(node: &Node<E>, id: ControllerId) -> Result<pb::MutationReply, Error> {
    await_first_answers(node).await;
    match node.controller.replica().demote(id).await {
        Err(MembershipError::Leads(_)) => Err(hand_over_and_redirect(node, None).await),
        changed => done(changed),
    }
}

/// Gives a voter's vote to a learner. If the voter is this leader, it hands over and redirects the caller.
async fn replace_voter<E: Environment>(
    node: &Node<E>,
    old: ControllerId,
    new: ControllerId,
) -> Result<pb::MutationReply, Error> {
    await_first_answers(node).await;
    match node.controller.replica().replace(old, new).await {
        Err(MembershipError::Leads(_)) => Err(hand_over_and_redirect(node, None).await),
        changed => done(changed),
    }
}

/// Returns the leader if it satisfies the request. Otherwise hands over and redirects the caller to the successor.
pub async fn transfer<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::LeaderTransferRequest,
) -> Result<pb::LeaderTransferReply, Error> {
    let by = caller.authorize_change()?;
    let pb::LeaderTransferRequest { mutation, wish } = request;
    let wish = wish.ok_or_else(|| Error::missing_field("wish"))?;
    node.leader_read_barrier(false).await?;
    let description = match wish {
        Wish::To(id) => format!("let {} lead", ControllerId(id)),
        Wish::AwayFrom(id) => format!("let another than {} lead", ControllerId(id)),
    };
    let record = IdempotencyRecord::new(node, by, mutation.as_ref(), description)?;
    let replica = node.controller.replica();
    let leadership = replica.leadership().borrow().clone();
    let leader = leadership.leader.as_ref().map(peer);
    let Some(term) = leadership.lead_term else { return Err(Error::NotLeader(leadership.leader)) };
    let me = replica.id().0;
    let reply = pb::LeaderTransferReply { leader, term: term.0 };
    if record.previous_result()?.is_some() {
        return Ok(reply);
    }
    match wish {
        Wish::To(id) if id != me => Err(hand_over_and_redirect(node, Some(ControllerId(id))).await),
        Wish::AwayFrom(id) if id == me => Err(hand_over_and_redirect(node, None).await),
        Wish::To(_) | Wish::AwayFrom(_) => record.commit().await.map(|()| reply),
    }
}

/// Returns to whom this leader would hand over, or why it would not.
pub(super) async fn dry_run_transfer<E: Environment>(node: &Node<E>, wish: Wish) -> Result<pb::ForeseeReply, Error> {
    await_first_answers(node).await;
    let replica = node.controller.replica();
    let me = replica.id();
    let next = match wish {
        Wish::To(id) if id != me.0 => replica.successor(ControllerId(id)),
        Wish::AwayFrom(id) if id == me.0 => replica.best_successor(),
        Wish::To(_) | Wish::AwayFrom(_) => return Ok(pb::ForeseeReply::default()),
    };
    let next = next?;
    Ok(pb::ForeseeReply { steps: vec![format!("{me} hands the leadership over to {next}")], ..Default::default() })
}

/// Hands over the leadership. Returns the redirect to the successor, or why the handover failed.
async fn hand_over_and_redirect<E: Environment>(node: &Node<E>, to: Option<ControllerId>) -> Error {
    await_first_answers(node).await;
    let replica = node.controller.replica();
    match replica.hand_over(to).await {
        Ok(()) => Error::NotLeader(replica.status().leader),
        Err(error) => Error::from(error),
    }
}

/// Removes a learner permanently. Its address can be reused; its id cannot.
pub async fn remove<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::MemberRequest,
) -> Result<pb::MutationReply, Error> {
    let by = caller.authorize_change()?;
    tracing::info!(controller = %ControllerId(request.controller), %by, "asked to take a controller out of the cluster");
    let wish = || format!("remove {}", ControllerId(request.controller));
    record_reason(node, &by, request.mutation.as_ref(), wish).await?;
    let (replica, controller) = (node.controller.replica(), ControllerId(request.controller));
    let removed = done(replica.remove(controller).await)?;
    let retire = Change::ControllerRetire { controller };
    if replica.version() < retire.since() {
        return Ok(removed);
    }
    let retired = propose(node, by.clone(), request.mutation.as_ref(), retire).await?;
    revoke_operators_of(node, by, controller).await?;
    Ok(retired)
}

/// Revokes the identity that root got on a controller's machine when that joined.
async fn revoke_operators_of<E: Environment>(node: &Node<E>, by: Actor, controller: ControllerId) -> Result<(), Error> {
    let replica = node.controller.replica();
    let operators: Vec<Actor> = replica.read(|state| {
        let joined = state.certificates().filter(|record| record.joined).map(|record| record.of.clone());
        joined.filter(|actor| controller_of_operator(&actor.clone().into()) == Some(controller)).collect()
    });
    for of in operators {
        replica.propose(by.clone(), None, Change::CertificatesEnd { of, end: CertificatesEnd::Refused }).await?;
    }
    Ok(())
}

/// Returns what a change of the members would do, or why it would be refused.
pub(super) async fn dry_run<E: Environment>(
    node: &Node<E>,
    by: Actor,
    wish: member_wish::Wish,
) -> Result<pb::ForeseeReply, Error> {
    use member_wish::Wish;
    await_first_answers(node).await;
    let replica = node.controller.replica();
    let members = replica.status();
    if members.changing {
        return Err(Error::from(MembershipError::InProgress));
    }
    let is_among = |peers: &[Peer], id| peers.iter().any(|peer| peer.id == id);
    match wish {
        Wish::Add(id) => {
            let id = ControllerId(id);
            let is_member = is_among(&members.voters, id) || is_among(&members.learners, id);
            let steps = if is_member { Vec::new() } else { vec![learner_step(compatible_peer(node, id).await?.id)] };
            Ok(pb::ForeseeReply { steps, ..Default::default() })
        }
        Wish::Remove(id) => {
            let id = ControllerId(id);
            if is_among(&members.voters, id) {
                return Err(Error::from(MembershipError::StillVotes(id)));
            }
            let leaves = is_among(&members.learners, id).then(|| removal_step(id));
            let leaves = leaves.into_iter().collect();
            evaluate(node, leaves, move |controller| controller.dry_run_members(by, None, Some(id))).await
        }
        Wish::Promote(id) => dry_run_votes(node, by, VoteChange::Give(ControllerId(id))).await,
        Wish::Demote(id) => dry_run_votes(node, by, VoteChange::Take(ControllerId(id))).await,
        Wish::Replace(pb::MemberReplaceRequest { old, new, .. }) => {
            let (old, new) = (ControllerId(old), ControllerId(new));
            let last = replica.read(|state| state.cluster().map(|cluster| cluster.last_controller));
            if Some(old) > last {
                return Err(not_joined(old));
            }
            let is_learner = is_among(&members.learners, new);
            if !is_learner && !is_among(&members.voters, new) {
                // It becomes a learner first, whether or not it then gets the vote.
                let new = compatible_peer(node, new).await?.id;
                let refused = match members.voters.as_slice() {
                    voters if !is_among(voters, old) => Some(MembershipError::NoVoteToGive { old, new }),
                    [_] => Some(MembershipError::LastVoter(old)),
                    _ => None,
                };
                return refused.map_or_else(
                    || Ok(deferred_replacement(old, new, vec![learner_step(new)])),
                    |why| Err(Error::from(why)),
                );
            }
            match replica.voters_after(VoteChange::Pass { old, new }) {
                Err(MembershipError::NotCaughtUp { .. }) => Ok(deferred_replacement(old, new, Vec::new())),
                _ => dry_run_votes(node, by, VoteChange::Pass { old, new }).await,
            }
        }
    }
}

async fn dry_run_votes<E: Environment>(
    node: &Node<E>,
    by: Actor,
    change: VoteChange,
) -> Result<pb::ForeseeReply, Error> {
    let replica = node.controller.replica();
    let voters = replica.voters_after(change)?;
    let mut steps = Vec::new();
    if voters.is_some() && change.leaver() == Some(replica.id()) {
        let next = replica.best_successor()?;
        steps.push(format!("{} hands the leadership over to {next}", replica.id()));
    }
    let gone = match change {
        VoteChange::Give(_) => None,
        VoteChange::Take(id) => {
            steps.extend(voters.is_some().then(|| format!("{id} loses its vote, and stays as a learner")));
            None
        }
        VoteChange::Pass { old, .. } => {
            let status = replica.status();
            let is_member = status.voters.iter().chain(&status.learners).any(|peer| peer.id == old);
            steps.extend(is_member.then(|| removal_step(old)));
            Some(old)
        }
    };
    evaluate(node, steps, move |controller| controller.dry_run_members(by, voters.as_ref(), gone)).await
}

/// What `member replace` does once the newcomer has caught up: by then others may vote and lead.
fn deferred_replacement(old: ControllerId, new: ControllerId, mut steps: Vec<String>) -> pb::ForeseeReply {
    steps.push(format!("once {new} has caught up, it votes in place of {old}, which leaves for good"));
    pb::ForeseeReply { steps, ..Default::default() }
}

fn learner_step(id: ControllerId) -> String {
    format!("{id} follows the log as a learner")
}

fn removal_step(id: ControllerId) -> String {
    format!("{id} stops receiving the log")
}

fn done(changed: Result<LogIndex, MembershipError>) -> Result<pb::MutationReply, Error> {
    let at = changed?;
    Ok(pb::MutationReply { at: at.0, reply: Some(quorumfence_machine::Reply::Done.into()) })
}

/// Records the reason, then makes a membership change at most once for its request id.
async fn change_members<E: Environment>(
    node: &Node<E>,
    by: Actor,
    mutation: Option<&pb::Mutation>,
    wish: String,
    change: impl Future<Output = Result<pb::MutationReply, Error>>,
) -> Result<pb::MutationReply, Error> {
    record_reason(node, &by, mutation, || wish.clone()).await?;
    IdempotencyRecord::new(node, by, mutation, wish)?.once(change).await
}

/// Converts a Raft peer to its message.
pub(crate) fn peer(peer: &Peer) -> pb::Peer {
    pb::Peer { id: peer.id.0, address: peer.address.clone() }
}
