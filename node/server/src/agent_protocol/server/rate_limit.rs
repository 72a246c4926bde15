//! Per-agent message rate limiter.
//!
//! Excess messages wait in the agent's connection. The limits are far above normal traffic, because heartbeats would
//! wait too, and late heartbeats get a host voted dead.

use quorumfence_machine::Millis;
use quorumfence_proto::pb::AgentMessage;
use quorumfence_proto::pb::agent_message::Kind;

/// Cost of a heartbeat or an answer: there are five heartbeats a second, and an answer for each order.
const WORD: Millis = Millis(5);

/// Cost of an inventory report, which may be of maximum size: an agent sends fewer than ten a second.
const REPORT: Millis = Millis(50);

/// Allows for a burst, as after a network outage.
const ADVANCE: Millis = Millis(10_000);

/// The rate limiter of one connection.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The time up to which earlier messages have used the budget.
    taken_until: Millis,
}

impl Pace {
    /// Returns how long a message has to wait that arrives at `now`.
    pub(super) fn wait(&mut self, message: &AgentMessage, now: Millis) -> Millis {
        let attention = match message.kind {
            Some(Kind::Report(_)) => REPORT,
            Some(Kind::Heartbeat(_) | Kind::Answer(_)) | None => WORD,
        };
        self.taken_until = self.taken_until.max(now) + attention;
        self.taken_until - (now + ADVANCE)
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_proto::pb;

    use super::*;

    fn said(kind: Kind) -> AgentMessage {
        AgentMessage { kind: Some(kind) }
    }

    /// Returns how long the last of so many messages waits that come at equal distances.
    fn last_wait(message: &AgentMessage, count: u64, every: Millis) -> Millis {
        let mut pace = Pace::default();
        (0..count).fold(Millis::ZERO, |_, number| pace.wait(message, every.times(number)))
    }

    #[test]
    fn an_agent_at_its_busiest_is_never_late() {
        assert_eq!(last_wait(&said(Kind::Heartbeat(pb::Heartbeat::default())), 100_000, Millis(10)), Millis::ZERO);
        assert_eq!(last_wait(&said(Kind::Report(pb::AgentReport::default())), 100_000, Millis(100)), Millis::ZERO);
        assert_eq!(last_wait(&said(Kind::Answer(pb::OrderAnswer::default())), 1024, Millis::ZERO), Millis::ZERO);
    }

    #[test]
    fn whoever_never_stops_talking_waits() {
        assert!(last_wait(&said(Kind::Heartbeat(pb::Heartbeat::default())), 2100, Millis::ZERO) > Millis::ZERO);
        assert!(last_wait(&said(Kind::Report(pb::AgentReport::default())), 210, Millis::ZERO) > Millis::ZERO);
    }
}
