//! Request handler: authorizes and serves requests from peers.

use futures_util::FutureExt;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError};
use quorumfence_machine::{Actor, Change, Command, ControllerId, RequestId, Version};
use quorumfence_proto::{convert, pb};

use super::Replica;
use super::batching::Written;
use super::open_writes::Answer;
use crate::codec::{log_id_from_pb, log_id_to_pb, snapshot, vote_from_pb, vote_to_pb};
use crate::error::chain;
use crate::types::{LogId, Proposal, Snapshot, TypeConfig, Vote};
use crate::{
    Clock, CodecError, Environment, Failpoint, HandleError, Peer, Request, Response, Runtime, SnapshotTransfer, wire,
};

const HISTORY_LOST: &str = "the other controllers have lost committed entries that this one has, so one of them was \
    started from an old copy of its disk. Disarm the cluster and repeat its recent changes. Then take this controller out \
    with 'quorumfence member demote' and 'member remove', and join it again in an empty directory";

/// What a request of consensus says about its sender.
struct Claim {
    sender: ControllerId,
    role: ClaimedRole,
}

/// Grounds for accepting a sender that is missing from our log, which may be stale.
enum ClaimedRole {
    /// It says that it was elected with this vote.
    Leader(Vote),
    /// It wants to be elected with a log that ends here.
    Candidate(Option<LogId>),
}

impl<E: Environment> Replica<E> {
    /// Answers a peer. `from` is who the peer's certificate says it is; the request must not say otherwise.
    pub async fn handle(&self, from: ControllerId, request: Request) -> Result<Response, HandleError> {
        if self.stopped() {
            return Err(HandleError::Stopped);
        }
        if matches!(request, Request::Vote(_) | Request::PreVote(_) | Request::TransferLeader(_)) {
            self.may_vote().await?;
        }
        let accepts_sender = match claim(&request)? {
            Some(claim) if claim.sender != from => {
                return Err(HandleError::Impostor { certificate: from, claimed: claim.sender });
            }
            Some(claim) => self.accepts_sender(from, &claim.role),
            None => self.is_member(from),
        };
        if !accepts_sender || self.has_gone_back(from) {
            // It may be one of several that were presumed lost, and that would carry on as a separate cluster.
            if self.read(|state| state.has_left(from)) {
                return Err(HandleError::Left(from));
            }
            // Versions are exchanged with a joining controller before it is a member.
            if !matches!(request, Request::Speaks(_)) {
                return Err(HandleError::NotAMember(from));
            }
        }
        self.serve(request).await
    }

    /// Answers a request whose sender was checked, or that is this replica's own.
    pub(super) async fn serve(&self, request: Request) -> Result<Response, HandleError> {
        let raft = &self.inner.raft;
        if let Some(point) = before(&request) {
            E::pass(point).await;
        }
        Ok(match request {
            Request::AppendEntries(message) => {
                let needs = message.entries.iter().map(|entry| Version(entry.format)).max();
                self.require_supported("the log", needs.unwrap_or_default())?;
                let request = wire::append_request(message).map_err(malformed)?;
                let named = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
                self.require_same_history(named)?;
                let reply = raft.append_entries(request).await.map_err(unwrap)?;
                E::pass(Failpoint::AppendBeforeReply).await;
                Response::AppendEntries(wire::append_reply(&reply))
            }
            Request::Vote(message) => {
                let request = wire::vote_request(&message, self.own_vote()).map_err(malformed)?;
                let reply = raft.vote(request).await.map_err(unwrap)?;
                E::pass(Failpoint::VoteBeforeReply).await;
                Response::Vote(wire::vote_reply(&reply))
            }
            Request::PreVote(message) => {
                let request = wire::vote_request(&message, self.own_vote()).map_err(malformed)?;
                Response::PreVote(wire::vote_reply(&raft.pre_vote(request).await.map_err(unwrap)?))
            }
            Request::InstallSnapshot(SnapshotTransfer { vote, header, data }) => {
                self.require_supported("the leader's snapshot", snapshot::version_of(&data))?;
                // Read here, where a damaged snapshot is the sender's fault and does not stop this replica.
                let (meta, _) = snapshot::read(header, &data).map_err(malformed)?;
                let sender = vote_from_pb(&vote);
                if let Some(last) = meta.last_log_id
                    && self.has_entry(sender, last).await?
                {
                    self.sync(last).await?;
                    return Ok(Response::InstallSnapshot(pb::SnapshotReply { vote: Some(vote) }));
                }
                let snapshot = Snapshot { meta, snapshot: data };
                let response = raft.install_full_snapshot(sender, snapshot).await.map_err(ended)?;
                E::pass(Failpoint::InstallBeforeReply).await;
                Response::InstallSnapshot(pb::SnapshotReply { vote: Some(vote_to_pb(&response.vote)) })
            }
            Request::TransferLeader(message) => {
                let request = wire::transfer_request(&message).map_err(malformed)?;
                let response = raft.handle_transfer_leader(request).await.map_err(ended)?;
                Response::TransferLeader(wire::transfer_reply(&response))
            }
            Request::Propose(message) => self.serve_propose(message).await?,
            Request::ReadIndex(pb::ReadIndexRequest {}) => self.serve_read_index().await?,
            Request::Speaks(pb::SpeaksRequest {}) => Response::Speaks(pb::SpeaksReply { version: self.speaks().0 }),
        })
    }

    /// Stops this replica if a leader has newer entries in the place of committed ones.
    ///
    /// Only the vote of a member that went back in time unnoticed can elect such a leader.
    fn require_same_history(&self, mut entries: impl Iterator<Item = LogId>) -> Result<(), HandleError> {
        let Some(applied) = self.inner.raft.metrics().borrow_watched().last_applied else { return Ok(()) };
        if entries.any(|entry| entry.index <= applied.index && entry > applied) {
            self.inner.end.stop(HISTORY_LOST.into());
            return Err(HandleError::Stopped);
        }
        Ok(())
    }

    /// Returns whether this replica follows the sender, and its log reaches the snapshot's end already.
    ///
    /// A snapshot on its way may be overtaken by the entries that it holds, which the log's lane carries. To install it
    /// then would gain nothing.
    async fn has_entry(&self, sender: Vote, last: LogId) -> Result<bool, HandleError> {
        let raft = &self.inner.raft;
        raft.with_raft_state(move |state| *state.vote_ref() == sender && state.log_ids.get(last.index) == Some(last))
            .await
            .map_err(ended)
    }

    /// Waits until the log is durable up to this entry: the reply to a snapshot implies that to the sender.
    async fn sync(&self, last: LogId) -> Result<(), HandleError> {
        match self.inner.durable.holds(&last).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(HandleError::Unknown("the entries that overtook the snapshot are not written yet".into())),
            Err(error) => {
                Err(HandleError::Unknown(format!("the entries that overtook the snapshot are lost: {error}")))
            }
        }
    }

    async fn serve_propose(&self, message: pb::ProposeRequest) -> Result<Response, HandleError> {
        let (by, request, change) = proposal(message).map_err(malformed)?;
        // Before it has applied what earlier leaders committed, a leader does not know the cluster's clock.
        let Some(term) = self.inner.leadership.borrow().lead_term else { return Ok(self.not_leader()) };
        let clock = self.inner.cluster_clock.read(term, &self.inner.shared);
        let version = change.version_after(self.version());
        let command = Command { by, wall: self.inner.clock.wall(), clock, request, change };
        E::pass(Failpoint::ProposeBeforeWrite).await;
        let write = self.write(Proposal { version, command: command.into() }).map(answer_to_write::<E>).boxed();
        let answer = match request {
            Some(request) => self.inner.open_writes.answer(request, self.inner.clock.now(), write).boxed(),
            None => write,
        };
        let answer = E::Runtime::timeout(self.inner.options.call_deadline.into(), answer)
            .await
            .map_err(|_| HandleError::Unknown("the entry was not applied in time".into()))?;
        E::pass(Failpoint::ProposeAfterWrite).await;
        answer
    }

    async fn serve_read_index(&self) -> Result<Response, HandleError> {
        let read = self.inner.raft.get_read_log_id(ReadPolicy::ReadIndex);
        let read = E::Runtime::timeout(self.inner.options.call_deadline.into(), read)
            .await
            .map_err(|_| HandleError::Unknown("no quorum answered in time".into()))?;
        match read {
            Ok((read, _)) => Ok(Response::ReadIndex(pb::ReadIndexReply { log_id: Some(log_id_to_pb(read.log_id())) })),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => Ok(forwarded(forward)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
                Err(HandleError::Unknown(error.to_string()))
            }
            Err(RaftError::Fatal(fatal)) => Err(ended(fatal)),
        }
    }

    fn own_vote(&self) -> Vote {
        self.inner.raft.metrics().borrow_watched().vote
    }

    fn not_leader(&self) -> Response {
        let leader = self.inner.leadership.borrow().leader.clone();
        Response::NotLeader(leader.filter(|leader| leader.id != self.inner.me))
    }

    pub(super) fn is_member(&self, id: ControllerId) -> bool {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_node(&id.0).is_some()
    }

    /// A node without members accepts any controller of its cluster: it waits to be added. A member accepts members,
    /// and senders that entries it lacks may have added; refusing those could leave the group leaderless for ever.
    fn accepts_sender(&self, id: ControllerId, role: &ClaimedRole) -> bool {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        if membership.nodes().next().is_none() || membership.get_node(&id.0).is_some() {
            return true;
        }
        match role {
            ClaimedRole::Leader(vote) => vote.committed && vote.leader_id.term >= metrics.current_term,
            ClaimedRole::Candidate(last) => *last > metrics.last_applied,
        }
    }
}

/// Returns the failpoint that precedes a consensus request.
fn before(request: &Request) -> Option<Failpoint> {
    match request {
        Request::AppendEntries(_) => Some(Failpoint::AppendBeforeHandle),
        Request::Vote(_) => Some(Failpoint::VoteBeforeHandle),
        Request::PreVote(_) => Some(Failpoint::PreVoteBeforeHandle),
        Request::InstallSnapshot(_) => Some(Failpoint::InstallBeforeHandle),
        Request::TransferLeader(_) => Some(Failpoint::TransferBeforeHandle),
        Request::Propose(_) | Request::ReadIndex(_) | Request::Speaks(_) => None,
    }
}

fn claim(request: &Request) -> Result<Option<Claim>, HandleError> {
    let missing = |message| malformed(CodecError::Missing { message, field: "vote" });
    let leader = |vote: &pb::RaftVote| Claim {
        sender: ControllerId(vote.node_id),
        role: ClaimedRole::Leader(vote_from_pb(vote)),
    };
    Ok(match request {
        Request::AppendEntries(message) => {
            Some(leader(message.vote.as_ref().ok_or_else(|| missing("AppendEntriesRequest"))?))
        }
        Request::Vote(message) | Request::PreVote(message) => {
            let vote = message.vote.as_ref().ok_or_else(|| missing("VoteRequest"))?;
            let role = ClaimedRole::Candidate(message.last_log_id.as_ref().map(log_id_from_pb));
            Some(Claim { sender: ControllerId(vote.node_id), role })
        }
        Request::InstallSnapshot(transfer) => Some(leader(&transfer.vote)),
        Request::TransferLeader(message) => {
            Some(leader(message.from_leader.as_ref().ok_or_else(|| missing("TransferLeaderRequest"))?))
        }
        Request::Propose(_) | Request::ReadIndex(_) | Request::Speaks(_) => None,
    })
}

fn proposal(message: pb::ProposeRequest) -> Result<(Actor, Option<RequestId>, Change), convert::Error> {
    let request = match message.request {
        Some(bytes) => Some(RequestId(convert::uuid(bytes, "request")?)),
        None => None,
    };
    Ok((convert::required(message.by, "by")?, request, convert::required(message.change, "change")?))
}

fn answer_to_write<E: Environment>(written: Written<E>) -> Answer {
    match written {
        Ok(written) => Ok(Response::Propose(pb::ProposeReply {
            log_id: Some(log_id_to_pb(&written.log_id)),
            answered: Some(written.response.reply.into()),
        })),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => Ok(forwarded(forward)),
        Err(RaftError::APIError(error)) => Err(HandleError::Unknown(error.to_string())),
        Err(RaftError::Fatal(fatal)) => Err(HandleError::Unknown(fatal.to_string())),
    }
}

fn forwarded<R: Runtime>(forward: ForwardToLeader<TypeConfig<R>>) -> Response {
    let peer = |(id, node): (u64, openraft::impls::BasicNode)| Peer { id: ControllerId(id), address: node.addr };
    Response::NotLeader(forward.leader_id.zip(forward.leader_node).map(peer))
}

fn malformed(error: impl std::error::Error) -> HandleError {
    HandleError::Malformed(chain(&error))
}

fn unwrap<R: Runtime>(error: RaftError<TypeConfig<R>>) -> HandleError {
    ended(error.unwrap_fatal())
}

/// Consensus messages may be repeated, so a stopped replica is all that their sender needs to know.
fn ended<R: Runtime>(_fatal: Fatal<TypeConfig<R>>) -> HandleError {
    HandleError::Stopped
}
