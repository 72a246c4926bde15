//! Timeline: the steps of fences and recoveries as this controller saw them, to the millisecond.
//!
//! It feeds the demo, traces and latency figures. It is bounded and unreplicated, and no decision depends on it.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use quorumfence_machine::{
    Event, HostId, InstanceId, InstanceState, LogIndex, Millis, Outcome, Power, Token, Verdict, WallMillis,
};
use tokio::sync::watch;

/// Retained events; the oldest are dropped first. A fence with its recovery produces about thirty.
const EVENTS_MAX: usize = 4096;

/// One event of the timeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineEvent {
    /// Its number, from 1, without gaps.
    pub sequence: u64,
    /// When, on this controller's monotonic clock.
    pub at: Millis,
    /// When, on this controller's wall clock.
    pub wall: WallMillis,
    /// The host that it is about.
    pub host: HostId,
    /// The token of the related decision, if any.
    pub token: Option<Token>,
    /// What happened.
    pub kind: TimelineKind,
}

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimelineKind {
    /// The last heartbeat before the host became suspect.
    LastHeartbeat,
    /// The host's fencing devices are asked whether its power is off.
    BmcAsked,
    /// The result of that probe.
    BmcRead(Outcome<Power>),
    /// This controller proposes another verdict.
    Voted(Verdict),
    /// An entry changed something about the host.
    Committed {
        /// The entry.
        at: LogIndex,
        /// What changed.
        event: Event,
    },
    /// Power-off is sent to a device.
    OffSent {
        /// Its address.
        device: String,
        /// Time since this controller applied the entry that made the host lost.
        since_lost: Option<Millis>,
    },
    /// The device accepted the order, which does not prove that the host is off.
    OffAccepted {
        /// Its address.
        device: String,
    },
    /// The device read off.
    OffRead {
        /// Its address.
        device: String,
    },
    /// The device read off in a second session.
    OffConfirmed {
        /// Its address.
        device: String,
    },
    /// A start order is sent to an agent. The event's host is the fenced one.
    StartOrdered {
        /// The instance.
        instance: InstanceId,
        /// The agent's host.
        to: HostId,
        /// Time since this controller applied the proof.
        since_proof: Option<Millis>,
    },
    /// The agent answered.
    StartAnswered {
        /// The instance.
        instance: InstanceId,
        /// The agent's host.
        to: HostId,
        /// What it saw.
        outcome: Outcome<InstanceState>,
    },
}

/// An event that has no sequence number yet.
#[derive(Debug)]
pub(crate) struct NewTimelineEvent {
    pub(crate) at: Millis,
    pub(crate) wall: WallMillis,
    pub(crate) host: HostId,
    pub(crate) token: Option<Token>,
    pub(crate) kind: TimelineKind,
}

/// Ring buffer of the newest events.
#[derive(Debug)]
pub(crate) struct Timeline {
    events: Mutex<VecDeque<TimelineEvent>>,
    newest: watch::Sender<u64>,
}

impl Timeline {
    pub(crate) fn new() -> Self {
        Self { events: Mutex::default(), newest: watch::Sender::new(0) }
    }

    pub(crate) fn note(&self, mark: NewTimelineEvent) {
        let NewTimelineEvent { at, wall, host, token, kind } = mark;
        let sequence = {
            let mut events = self.events();
            if events.len() >= EVENTS_MAX {
                events.pop_front();
            }
            let sequence = events.back().map_or(0, |last| last.sequence) + 1;
            events.push_back(TimelineEvent { sequence, at, wall, host, token, kind });
            sequence
        };
        // Two tasks may record concurrently; the newest number never decreases.
        self.newest.send_if_modified(|newest| {
            let grows = *newest < sequence;
            *newest = (*newest).max(sequence);
            grows
        });
    }

    pub(crate) fn newest(&self) -> watch::Receiver<u64> {
        self.newest.subscribe()
    }

    pub(crate) fn from(&self, first: u64) -> Vec<TimelineEvent> {
        self.events().iter().filter(|entry| entry.sequence >= first).cloned().collect()
    }

    /// Returns when this controller applied the newest entry about `host` that `predicate` picks.
    pub(crate) fn committed_at(&self, host: &HostId, predicate: impl Fn(&Event) -> bool) -> Option<Millis> {
        let picks = |entry: &&TimelineEvent| {
            entry.host == *host && matches!(&entry.kind, TimelineKind::Committed { event, .. } if predicate(event))
        };
        self.events().iter().rev().find(picks).map(|entry| entry.at)
    }

    fn events(&self) -> MutexGuard<'_, VecDeque<TimelineEvent>> {
        self.events.lock().expect("nothing panics while it holds the timeline")
    }
}
