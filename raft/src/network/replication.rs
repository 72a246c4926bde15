//! Replication stream: carries appends to one peer and stays open between requests.
//!
//! A unary call costs each append its headers, three writes and as many tasks.

use std::mem::take;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures_util::{FutureExt, StreamExt};
use quorumfence_proto::pb;
use quorumfence_proto::pb::raft_client::RaftClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

/// Unary appends sent to a peer without stream support before streaming is retried: it is about to be upgraded.
const CALLS_BETWEEN_TRIES: u32 = 100;

/// Carries the appends of one lane.
#[derive(Default)]
pub(super) struct Appends(Mutex<Next>);

/// How the next append travels.
#[derive(Default)]
enum Next {
    /// Also while one is under way: another at the same time has a stream of its own.
    #[default]
    NewStream,
    Stream(Box<Replication>),
    Call {
        left: u32,
    },
}

impl Appends {
    pub(super) async fn send(
        &self,
        client: &mut RaftClient<Channel>,
        request: pb::AppendEntriesRequest,
    ) -> Result<pb::AppendEntriesReply, Status> {
        let mut next = take(&mut *self.next());
        if let Next::Stream(stream) = &mut next
            && stream.has_ended()
        {
            next = Next::NewStream;
        }
        let (reply, stream) = match next {
            Next::Stream(stream) => stream.exchange(request).await?,
            Next::Call { left } => return self.call(client, request, left).await,
            Next::NewStream => match Replication::open(client, request.clone()).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    return self.call(client, request, CALLS_BETWEEN_TRIES).await;
                }
                opened => opened?,
            },
        };
        *self.next() = Next::Stream(stream);
        Ok(reply)
    }

    async fn call(
        &self,
        client: &mut RaftClient<Channel>,
        request: pb::AppendEntriesRequest,
        left: u32,
    ) -> Result<pb::AppendEntriesReply, Status> {
        *self.next() = if left > 1 { Next::Call { left: left - 1 } } else { Next::NewStream };
        Ok(client.append_entries(request).await?.into_inner())
    }

    fn next(&self) -> MutexGuard<'_, Next> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A stream with no outstanding request.
///
/// Replies carry no request id, so a request owns the stream until its reply arrives. A cancelled request drops the
/// stream, and a late reply is never matched to a later request.
struct Replication {
    requests: mpsc::Sender<pb::AppendEntriesRequest>,
    replies: Streaming<pb::AppendEntriesReply>,
}

impl Replication {
    /// Opens a stream with its first request. That does not wait for the peer to take the stream: where a heartbeat's deadline has room
    /// for one round trip and not for two, none would ever be answered.
    async fn open(
        client: &mut RaftClient<Channel>,
        first: pb::AppendEntriesRequest,
    ) -> Result<(pb::AppendEntriesReply, Box<Self>), Status> {
        let (requests, queue) = mpsc::channel(1);
        let replies = client.replicate(tokio_stream::once(first).chain(ReceiverStream::new(queue))).await?.into_inner();
        Box::new(Self { requests, replies }).reply().await
    }

    /// Returns whether it has ended since the last reply, as it does when the peer starts again.
    fn has_ended(&mut self) -> bool {
        self.replies.message().now_or_never().is_some()
    }

    async fn exchange(
        self: Box<Self>,
        request: pb::AppendEntriesRequest,
    ) -> Result<(pb::AppendEntriesReply, Box<Self>), Status> {
        self.requests.send(request).await.map_err(|_| ended())?;
        self.reply().await
    }

    async fn reply(mut self: Box<Self>) -> Result<(pb::AppendEntriesReply, Box<Self>), Status> {
        let reply = self.replies.message().await?.ok_or_else(ended)?;
        Ok((reply, self))
    }
}

fn ended() -> Status {
    Status::unavailable("the peer has ended the stream of appends")
}
