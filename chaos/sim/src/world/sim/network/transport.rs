//! Calls between replicas over the simulated network.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorumfence_machine::ControllerId;
use quorumfence_raft::{CallError, HandleError, Lane, Peer, Request, Response, Transport};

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

impl Transport for SimTransport {
    async fn call(&self, peer: &Peer, lane: Lane, request: Request, deadline: Duration) -> Result<Response, CallError> {
        let (from, to) = (self.me, peer.id);
        let errand = Errand {
            from: Place::Controller(from),
            to: Place::Controller(to),
            what: format!("{lane:?} {}", name(&request)),
            arrives: arrives(&request),
        };
        if self.network.is_rejected(&errand.from, &errand.to) {
            SimRuntime::sleep(RESET).await;
            return Err(CallError::Unreachable("connection refused".into()));
        }
        let vote = if let Request::Vote(asked) = &request { asked.vote } else { None };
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
