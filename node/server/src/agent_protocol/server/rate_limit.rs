//! How much one agent is listened to.
//!
//! What it says beyond that waits in its own connection. The limits are far above what an agent has to say, because its
//! heartbeats would wait too, and a host whose heartbeats are late is taken for dead.

use quorumfence_machine::Millis;
use quorumfence_proto::pb::AgentMessage;
use quorumfence_proto::pb::agent_message::Kind;

/// Attention for a heartbeat or an answer: there are five heartbeats a second, and an answer for each order.
const WORD: Millis = Millis(5);

/// Attention for a list of instances, which has up to a whole message: an agent makes fewer than ten a second.
const REPORT: Millis = Millis(50);

/// Attention that is given in advance, as after an outage of the network.
const ADVANCE: Millis = Millis(10_000);

/// One agent's attention.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Until when its messages take attention that was given.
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
