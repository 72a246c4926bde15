//! Tracer: turns a controller's timeline events into the spans of a fence.
//!
//! ```text
//! fence          decided ─ permit ──────────────────── proven                           the leader
//!   attempt                permit ──────────────────── result                           the permit holder
//!     switch off             order ─ accepted ─ off ─ off                               the same, for each device
//!   recovery                                           proven ─ planned ── finished     the leader
//!   start                                                         order ─ answer        the order's sender
//! ```
//!
//! Each controller exports its own part. The trace id and the root span id derive from the fencing token, so the
//! parts join up without coordination.
//!
//! Traces are informational: no decision uses them, and a controller that dies loses its unexported spans.

pub(crate) mod otlp;

use std::collections::BTreeMap;

use quorumfence_machine::{
    ClusterId, ControllerId, Event, HostId, InstanceId, InstanceState, Outcome, Token, WallMillis,
};
use quorumfence_node_core::controller::{TimelineEvent, TimelineKind};
use sha2::{Digest, Sha256};

use self::otlp::{KeyValue, Span, SpanEvent, SpanKind, Status};

/// Events per span: a fence that waits days for an operator is retried thousands of times.
const SPAN_EVENTS_MAX: usize = 128;

/// The unfinished spans of each host's newest fence.
#[derive(Debug)]
pub(crate) struct Tracer {
    cluster: ClusterId,
    me: ControllerId,
    fences: BTreeMap<HostId, Fence>,
}

#[derive(Debug)]
struct Fence {
    token: Token,
    me: ControllerId,
    trace: Vec<u8>,
    /// Committed events not yet attached to a span.
    events: Vec<SpanEvent>,
    proven: Option<WallMillis>,
    /// This controller's current attempt.
    attempt: Option<Attempt>,
    /// When this controller ordered starts, by their assignments.
    starts: BTreeMap<(InstanceId, Token), WallMillis>,
}

#[derive(Debug)]
struct Attempt {
    since: WallMillis,
    level: u8,
    number: u32,
    /// What was done at each device, by its address.
    devices: BTreeMap<String, Vec<SpanEvent>>,
}

impl Tracer {
    pub(crate) fn new(cluster: ClusterId, me: ControllerId) -> Self {
        Self { cluster, me, fences: BTreeMap::new() }
    }

    /// Handles the next timeline event, and returns the spans that it completes.
    pub(crate) fn take(&mut self, moment: &TimelineEvent, leads: bool) -> Vec<Span> {
        match &moment.kind {
            TimelineKind::Committed { event, .. } => self.committed(moment, event, leads),
            TimelineKind::OffSent { device, .. } => self.device_step(moment, device, "off ordered"),
            TimelineKind::OffAccepted { device } => self.device_step(moment, device, "order accepted"),
            TimelineKind::OffRead { device } => self.device_step(moment, device, "off read"),
            TimelineKind::OffConfirmed { device } => self.device_step(moment, device, "off read in a second session"),
            TimelineKind::StartOrdered { instance, .. } => {
                if let (Some(fence), Some(token)) = (self.fences.get_mut(&moment.host), moment.token) {
                    fence.starts.insert((*instance, token), moment.wall);
                }
                Vec::new()
            }
            TimelineKind::StartAnswered { instance, to, outcome } => {
                self.started(moment, *instance, to, outcome).into_iter().collect()
            }
            TimelineKind::LastHeartbeat
            | TimelineKind::BmcAsked
            | TimelineKind::BmcRead(_)
            | TimelineKind::Voted(_) => Vec::new(),
        }
    }

    fn committed(&mut self, moment: &TimelineEvent, event: &Event, leads: bool) -> Vec<Span> {
        if let Event::RecoveryPlanned { from, .. } = event {
            // Its token is the assignment's.
            self.fences.get_mut(from).into_iter().for_each(|fence| fence.add_event(moment, event));
            return Vec::new();
        }
        let (Event::FenceDecided { host, token }
        | Event::PermitGranted { host, token, .. }
        | Event::FenceAttemptFailed { host, token, .. }
        | Event::FenceNeedsHuman { host, token }
        | Event::HostFenced { host, token, .. }
        | Event::RecoveryFinished { host, token, .. }) = event
        else {
            return Vec::new();
        };
        let (cluster, me) = (self.cluster, self.me);
        let known = self.fences.entry(host.clone()).or_insert_with(|| Fence::new(cluster, me, *token));
        if known.token < *token {
            *known = Fence::new(cluster, me, *token);
        } else if known.token > *token {
            return Vec::new();
        }
        known.add_event(moment, event);
        if let Event::PermitGranted { executor, level, attempt, .. } = event {
            let unanswered = known.end_attempt(moment, Some("another permit was granted before there was a result"));
            let attempt = Attempt { since: moment.wall, level: *level, number: *attempt, devices: BTreeMap::new() };
            known.attempt = (*executor == me).then_some(attempt);
            return unanswered;
        }
        if let Event::FenceAttemptFailed { .. } = event {
            return known.end_attempt(moment, Some(&event.to_string()));
        }
        if let Event::HostFenced { .. } = event {
            known.proven = Some(moment.wall);
            let mut spans = known.end_attempt(moment, None);
            spans.extend(known.end_phase(moment, Phase::Fence).filter(|_| leads));
            return spans;
        }
        if let Event::RecoveryFinished { .. } = event {
            return known.end_phase(moment, Phase::Recovery).filter(|_| leads).into_iter().collect();
        }
        Vec::new()
    }

    /// Notes what was done at a device of the host that is being switched off.
    fn device_step(&mut self, moment: &TimelineEvent, device: &str, what: &str) -> Vec<Span> {
        if let Some(attempt) = self.fences.get_mut(&moment.host).and_then(|fence| fence.attempt.as_mut()) {
            let event = SpanEvent { time_unix_nano: nanos(moment.wall), name: what.into() };
            attempt.devices.entry(device.into()).or_default().push(event);
        }
        Vec::new()
    }

    fn started(
        &mut self,
        moment: &TimelineEvent,
        id: InstanceId,
        to: &HostId,
        seen: &Outcome<InstanceState>,
    ) -> Option<Span> {
        let key = (id, moment.token?);
        let fence = self.fences.values_mut().find(|fence| fence.starts.contains_key(&key))?;
        let since = fence.starts.remove(&key)?;
        let failed = match seen {
            Outcome::Observed(_) => None,
            Outcome::Refused(refusal) => Some(refusal.to_string()),
            Outcome::Unknown(doubt) => Some(doubt.to_string()),
        };
        let attributes = vec![KeyValue::text("quorumfence.instance", id), KeyValue::text("quorumfence.target", to)];
        let span = fence.child_span(moment, "start", since);
        Some(Span { kind: SpanKind::Client.into(), attributes, status: failed.map(Status::error), ..span })
    }
}

/// The spans that the leader exports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// From the decision to the proof.
    Fence,
    /// From the proof until every instance runs or is parked.
    Recovery,
}

impl Fence {
    fn new(cluster: ClusterId, me: ControllerId, token: Token) -> Self {
        let trace = name(&[&cluster.0, &token.0.0.to_be_bytes()], 16);
        Self { token, me, trace, events: Vec::new(), proven: None, attempt: None, starts: BTreeMap::new() }
    }

    fn add_event(&mut self, moment: &TimelineEvent, event: &Event) {
        if self.events.len() < SPAN_EVENTS_MAX {
            self.events.push(SpanEvent { time_unix_nano: nanos(moment.wall), name: event.to_string() });
        }
    }

    /// Returns a child of the root span that ends at this event.
    fn child_span(&self, moment: &TimelineEvent, what: &str, since: WallMillis) -> Span {
        // Sequence numbers restart with the process, so the time is included.
        let which = [self.me.0, moment.sequence, moment.at.0].map(u64::to_be_bytes).concat();
        Span {
            trace_id: self.trace.clone(),
            span_id: name(&[&self.trace, what.as_bytes(), &which], 8),
            parent_span_id: self.root(),
            name: what.into(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: nanos(since),
            // A clock that was set back meanwhile makes no span of a negative length.
            end_time_unix_nano: nanos(since.max(moment.wall)),
            ..Span::default()
        }
    }

    fn root(&self) -> Vec<u8> {
        name(&[&self.trace], 8)
    }

    /// Ends this controller's own attempt, if there is one.
    fn end_attempt(&mut self, moment: &TimelineEvent, failed: Option<&str>) -> Vec<Span> {
        let Some(Attempt { since, level, number, devices }) = self.attempt.take() else { return Vec::new() };
        let attributes = vec![
            KeyValue::number("quorumfence.attempt", number.into()),
            KeyValue::number("quorumfence.level", u64::from(level) + 1),
        ];
        let status = failed.map(Status::error);
        let attempt = Span { attributes, status, ..self.child_span(moment, "attempt", since) };
        let mut spans = vec![attempt];
        for (device, events) in devices {
            let attributes = vec![KeyValue::text("server.address", &device)];
            let begun = events.first().map_or(nanos(since), |event| event.time_unix_nano);
            let ended = events.last().map_or(begun, |event| event.time_unix_nano);
            spans.push(Span {
                span_id: name(&[&spans[0].span_id, device.as_bytes()], 8),
                parent_span_id: spans[0].span_id.clone(),
                kind: SpanKind::Client.into(),
                start_time_unix_nano: begun,
                end_time_unix_nano: ended.max(begun),
                attributes,
                events,
                ..self.child_span(moment, "switch off", since)
            });
        }
        spans
    }

    /// Ends the span of a phase, with the committed events that belong to it.
    fn end_phase(&mut self, moment: &TimelineEvent, phase: Phase) -> Option<Span> {
        let events = std::mem::take(&mut self.events);
        let first = events.first()?.time_unix_nano;
        let attributes = vec![
            KeyValue::text("quorumfence.host", &moment.host),
            KeyValue::number("quorumfence.token", self.token.0.0),
        ];
        let span = match phase {
            Phase::Fence => Span {
                span_id: self.root(),
                parent_span_id: Vec::new(),
                start_time_unix_nano: first.min(nanos(moment.wall)),
                ..self.child_span(moment, "fence", moment.wall)
            },
            // What was parked and starts later is another recovery, which begins with its plan.
            Phase::Recovery => {
                let since = self.proven.take().map_or(first, nanos);
                Span {
                    start_time_unix_nano: since.min(nanos(moment.wall)),
                    ..self.child_span(moment, "recovery", moment.wall)
                }
            }
        };
        Some(Span { attributes, events, ..span })
    }
}

/// Derives a trace or span id by hashing, so that every controller gets the same one.
fn name(about: &[&[u8]], length: usize) -> Vec<u8> {
    let mut hash = Sha256::new();
    about.iter().for_each(|part| hash.update(part));
    hash.finalize()[..length].to_vec()
}

fn nanos(wall: WallMillis) -> u64 {
    wall.0.saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests;
