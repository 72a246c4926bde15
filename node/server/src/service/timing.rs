//! Timeline events that this controller observed, for timelines and benchmarks.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::stream;
use futures_util::stream::BoxStream;
use quorumfence_machine::{HostId, InstanceId, LogIndex, Millis, Token, WallMillis};
use quorumfence_node_core::controller::{TimelineEvent, TimelineKind};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb};
use tokio::sync::watch;

use super::{Caller, Error, Node};

/// Returns the timeline from number `from` on; with `follow`, also later events as they happen.
pub fn list<E: Environment>(
    node: &Arc<Node<E>>,
    caller: &Caller,
    request: pb::MomentListRequest,
) -> Result<BoxStream<'static, pb::Moment>, Error> {
    caller.authorize_read()?;
    let pb::MomentListRequest { from, follow } = request;
    let newest = node.controller.watch_timeline();
    let reader = Reader { node: Arc::clone(node), newest, follow, next: from, batch: VecDeque::new() };
    Ok(Box::pin(stream::unfold(reader, |mut reader| async move { Some((to_wire(reader.next().await?), reader)) })))
}

struct Reader<E: Environment> {
    node: Arc<Node<E>>,
    newest: watch::Receiver<u64>,
    follow: bool,
    next: u64,
    batch: VecDeque<TimelineEvent>,
}

impl<E: Environment> Reader<E> {
    async fn next(&mut self) -> Option<TimelineEvent> {
        loop {
            if let Some(moment) = self.batch.pop_front() {
                self.next = moment.sequence + 1;
                return Some(moment);
            }
            // Marked as seen before the read, so that a later event wakes the wait below.
            self.newest.borrow_and_update();
            self.batch = self.node.controller.timeline_from(self.next).into();
            if self.batch.is_empty() {
                if !self.follow {
                    return None;
                }
                self.newest.changed().await.ok()?;
            }
        }
    }
}

fn to_wire(moment: TimelineEvent) -> pb::Moment {
    use pb::moment::{Committed, OffSent, StartAnswered, StartOrdered};
    type Wire = pb::moment::Kind;
    let kind = match moment.kind {
        TimelineKind::LastHeartbeat => Wire::LastHeartbeat(pb::Unit {}),
        TimelineKind::BmcAsked => Wire::BmcAsked(pb::Unit {}),
        TimelineKind::BmcRead(power) => Wire::BmcRead(power.into()),
        TimelineKind::Voted(verdict) => Wire::Voted(verdict.into()),
        TimelineKind::Committed { at, event } => Wire::Committed(Committed { at: at.0, event: Some(event.into()) }),
        TimelineKind::OffSent { device, since_lost } => {
            Wire::OffSent(OffSent { device, since_lost_ms: since_lost.map(|time| time.0) })
        }
        TimelineKind::OffAccepted { device } => Wire::OffAccepted(device),
        TimelineKind::OffRead { device } => Wire::OffRead(device),
        TimelineKind::OffConfirmed { device } => Wire::OffConfirmed(device),
        TimelineKind::StartOrdered { instance, to, since_proof } => Wire::StartOrdered(StartOrdered {
            instance: instance.0.into(),
            to: to.to_string(),
            since_proof_ms: since_proof.map(|time| time.0),
        }),
        TimelineKind::StartAnswered { instance, to, outcome } => Wire::StartAnswered(StartAnswered {
            instance: instance.0.into(),
            to: to.to_string(),
            outcome: Some(outcome.into()),
        }),
    };
    pb::Moment {
        sequence: moment.sequence,
        at_ms: moment.at.0,
        wall_ms: moment.wall.0,
        host: moment.host.to_string(),
        token: moment.token.map(|token| token.0.0),
        kind: Some(kind),
    }
}

/// Decodes a timeline event from a controller's reply.
pub fn from_wire(moment: pb::Moment) -> Result<TimelineEvent, convert::Error> {
    type Wire = pb::moment::Kind;
    let missing = || convert::Error { field: "kind".into(), problem: convert::Problem::Missing };
    let kind = match moment.kind.ok_or_else(missing)? {
        Wire::LastHeartbeat(pb::Unit {}) => TimelineKind::LastHeartbeat,
        Wire::BmcAsked(pb::Unit {}) => TimelineKind::BmcAsked,
        Wire::BmcRead(power) => TimelineKind::BmcRead(power.try_into()?),
        Wire::Voted(verdict) => TimelineKind::Voted(verdict.try_into()?),
        Wire::Committed(committed) => {
            TimelineKind::Committed { at: LogIndex(committed.at), event: convert::required(committed.event, "event")? }
        }
        Wire::OffSent(sent) => {
            TimelineKind::OffSent { device: sent.device, since_lost: sent.since_lost_ms.map(Millis) }
        }
        Wire::OffAccepted(device) => TimelineKind::OffAccepted { device },
        Wire::OffRead(device) => TimelineKind::OffRead { device },
        Wire::OffConfirmed(device) => TimelineKind::OffConfirmed { device },
        Wire::StartOrdered(ordered) => TimelineKind::StartOrdered {
            instance: InstanceId(convert::uuid(ordered.instance, "instance")?),
            to: convert::name(ordered.to, "to")?,
            since_proof: ordered.since_proof_ms.map(Millis),
        },
        Wire::StartAnswered(answered) => TimelineKind::StartAnswered {
            instance: InstanceId(convert::uuid(answered.instance, "instance")?),
            to: convert::name(answered.to, "to")?,
            outcome: convert::required(answered.outcome, "outcome")?,
        },
    };
    let host: HostId = convert::name(moment.host, "host")?;
    Ok(TimelineEvent {
        sequence: moment.sequence,
        at: Millis(moment.at_ms),
        wall: WallMillis(moment.wall_ms),
        host,
        token: moment.token.map(|token| Token(LogIndex(token))),
        kind,
    })
}
