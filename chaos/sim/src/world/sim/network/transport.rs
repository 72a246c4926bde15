//! Calls between replicas over the simulated network.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_proto::pb;
use quorumfence_raft::{CallError, HandleError, Lane, Peer, Request, Response, Transport};

use super::half_broken::Demand;
use super::{Arrives, Errand, Place, SimNetwork};
use crate::world::sim::record::Record;
use crate::world::sim::runtime::SimRuntime;

/// Until a firewall has answered.
const RESET: Duration = Duration::from_millis(2);

/// Calls replicas over the simulated network. What is under way arrives even when its sender dies meanwhile.
#[derive(Debug, Clone)]
pub struct SimTransport {
    pub(in crate::world::sim) network: Arc<SimNetwork>,
    pub(in crate::world::sim) record: Record,
    pub(in crate::world::sim) me: ControllerId,
}

impl SimTransport {
    /// Fails as a call does that never reaches its peer.
    async fn connect(&self, to: ControllerId, demand: Demand, deadline: Duration) -> Result<(), CallError> {
        let (after, error) = if self.network.is_rejected(&Place::Controller(self.me), &Place::Controller(to)) {
            (RESET, CallError::Unreachable("connection refused".into()))
        } else if self.network.drops(self.me, to, demand) {
            (deadline, CallError::TimedOut)
        } else if demand.needs_new_connection && self.network.fails_handshake(self.me, to) {
            (RESET, CallError::Unreachable("certificate not valid yet".into()))
        } else {
            return Ok(());
        };
        SimRuntime::sleep(after).await;
        Err(error)
    }
}

/// Followers have no connections to each other before an election.
fn demand(request: &Request) -> Demand {
    let has_entries = matches!(request, Request::AppendEntries(append) if !append.entries.is_empty());
    Demand {
        is_large: has_entries || matches!(request, Request::InstallSnapshot(_)),
        needs_new_connection: matches!(request, Request::Vote(_) | Request::PreVote(_)),
    }
}

impl Transport for SimTransport {
    async fn check_link(
        &self,
        peer: &Peer,
        test: pb::LinkTest,
        deadline: Duration,
    ) -> Result<Option<pb::LinkTestReply>, CallError> {
        let from = self.me;
        let to = peer.id;
        self.connect(to, Demand { is_large: true, needs_new_connection: true }, deadline).await?;
        let errand = Errand {
            from: Place::Controller(from),
            to: Place::Controller(to),
            what: "link test".into(),
            arrives: Arrives::Once,
        };
        let serve = || {
            let network = Arc::clone(&self.network);
            let test = test.clone();
            async move {
                let station = network.station(to)?;
                station.node.spawn(async move { station.replica.answer_link_test(from, test).await }).await.ok()
            }
        };
        let answer = self.network.ask(errand, deadline, serve).await.ok_or(CallError::TimedOut)?;
        answer.map(Some).map_err(|error| refusal(&error))
    }

    async fn ask_about_store(
        &self,
        peer: &Peer,
        question: pb::StoreQuestion,
        deadline: Duration,
    ) -> Result<Option<pb::StoreReply>, CallError> {
        let from = self.me;
        let to = peer.id;
        self.connect(to, Demand { is_large: false, needs_new_connection: true }, deadline).await?;
        let errand = Errand {
            from: Place::Controller(from),
            to: Place::Controller(to),
            what: "store question".into(),
            arrives: Arrives::Once,
        };
        let serve = || {
            let network = Arc::clone(&self.network);
            async move {
                let station = network.station(to)?;
                station
                    .node
                    .spawn(async move { station.replica.answer_store_question(from, question).await })
                    .await
                    .ok()
            }
        };
        let answer = self.network.ask(errand, deadline, serve).await.ok_or(CallError::TimedOut)?;
        answer.map(Some).map_err(|error| refusal(&error))
    }

    async fn call(&self, peer: &Peer, lane: Lane, request: Request, deadline: Duration) -> Result<Response, CallError> {
        let (from, to) = (self.me, peer.id);
        let errand = Errand {
            from: Place::Controller(from),
            to: Place::Controller(to),
            what: format!("{lane:?} {}", name(&request)),
            arrives: arrives(&request),
        };
        self.connect(to, demand(&request), deadline).await?;
        let vote = if let Request::Vote(asked) = &request { asked.vote } else { None };
        let snapshot = if let Request::InstallSnapshot(sent) = &request {
            sent.header.last_log_id.map(|last| (sent.vote, LogIndex(last.index)))
        } else {
            None
        };
        let serve = || {
            let (network, record, request) = (Arc::clone(&self.network), self.record.clone(), request.clone());
            async move {
                let station = network.station(to)?;
                let handling = station.node.spawn(async move {
                    let answer = station.replica.handle(from, request).await;
                    if let (Some(vote), Ok(Response::Vote(reply))) = (vote, &answer)
                        && reply.granted
                    {
                        record.granted(to, &vote);
                    }
                    // A reply with another vote is a refusal.
                    if let (Some((sender, last)), Ok(Response::InstallSnapshot(reply))) = (snapshot, &answer)
                        && reply.vote == Some(sender)
                    {
                        record.acknowledged_snapshot(to, last);
                    }
                    answer
                });
                handling.await.ok()
            }
        };
        match self.network.ask(errand, deadline, serve).await {
            Some(Ok(response)) => Ok(response),
            Some(Err(error)) => Err(refusal(&error)),
            None => Err(CallError::TimedOut),
        }
    }
}

/// Consensus must bear to be told twice, and so must what carries a request id. Nobody promises that of a proposal
/// without one, and HTTP/2 delivers it at most once.
fn arrives(request: &Request) -> Arrives {
    match request {
        Request::Propose(proposal) if proposal.request.is_none() => Arrives::Once,
        Request::AppendEntries(_)
        | Request::Vote(_)
        | Request::PreVote(_)
        | Request::InstallSnapshot(_)
        | Request::TransferLeader(_)
        | Request::Propose(_)
        | Request::ReadIndex(_)
        | Request::Speaks(_) => Arrives::PerhapsTwice,
    }
}

fn name(request: &Request) -> &'static str {
    match request {
        Request::AppendEntries(_) => "append",
        Request::Vote(_) => "vote",
        Request::PreVote(_) => "pre-vote",
        Request::InstallSnapshot(_) => "snapshot",
        Request::TransferLeader(_) => "transfer",
        Request::Propose(_) => "propose",
        Request::ReadIndex(_) => "read-index",
        Request::Speaks(_) => "speaks",
    }
}

fn refusal(error: &HandleError) -> CallError {
    match error {
        HandleError::Impostor { .. } | HandleError::NotAMember(_) | HandleError::Malformed(_) => {
            CallError::Refused(error.to_string())
        }
        HandleError::Left(_) => CallError::Left(error.to_string()),
        HandleError::Unknown(why) => CallError::Broken(why.clone()),
        HandleError::Stopped => CallError::Broken(error.to_string()),
    }
}
