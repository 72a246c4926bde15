//! Per-agent message rate limiter.
//!
//! Excess messages wait in the agent's connection. The limits are far above normal traffic, because heartbeats would
//! wait too, and late heartbeats get a host voted dead.

use quorumfence_machine::Millis;
use quorumfence_proto::pb::AgentMessage;
use quorumfence_proto::pb::agent_message::Kind;

/// Cost of any other message: there are five heartbeats and at most 32 state copies a second, and an answer for each order.
const MESSAGE_COST: Millis = Millis(5);

/// Cost of an inventory report, which may be of maximum size: an agent sends fewer than ten a second.
const REPORT_COST: Millis = Millis(50);

/// Cost of asking for the list of all disks, whose answer may be of maximum size: an agent asks at most once a second.
const LIST_COST: Millis = Millis(200);

/// Allows for a burst, as after a network outage.
const BURST: Millis = Millis(10_000);

/// The rate limiter of one connection.
#[derive(Debug, Default)]
pub(super) struct MessageRateLimiter {
    /// The time up to which earlier messages have used the budget.
    taken_until: Millis,
}

impl MessageRateLimiter {
    /// Returns how long a message has to wait that arrives at `now`.
    pub(super) fn wait(&mut self, message: &AgentMessage, now: Millis) -> Millis {
        let cost = match message.kind {
            Some(Kind::Report(_) | Kind::DiskQuestion(_) | Kind::Definitions(_) | Kind::Addresses(_)) => REPORT_COST,
            Some(Kind::ListDisks(_)) => LIST_COST,
            Some(
                Kind::Heartbeat(_)
                | Kind::Answer(_)
                | Kind::Peers(_)
                | Kind::State(_)
                | Kind::RenewMs(_)
                | Kind::ArrivalQuestion(_),
            )
            | None => MESSAGE_COST,
        };
        self.taken_until = self.taken_until.max(now) + cost;
        self.taken_until - (now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_proto::pb;

    use super::*;

    fn message(kind: Kind) -> AgentMessage {
        AgentMessage { kind: Some(kind) }
    }

    /// Returns how long the last of so many messages waits that come at equal distances.
    fn last_wait(message: &AgentMessage, count: u64, every: Millis) -> Millis {
        let mut rate_limiter = MessageRateLimiter::default();
        (0..count).fold(Millis::ZERO, |_, number| rate_limiter.wait(message, every.times(number)))
    }

    #[test]
    fn an_agent_at_its_busiest_is_never_late() {
        assert_eq!(last_wait(&message(Kind::Heartbeat(pb::Heartbeat::default())), 100_000, Millis(10)), Millis::ZERO);
        assert_eq!(last_wait(&message(Kind::Report(pb::AgentReport::default())), 100_000, Millis(100)), Millis::ZERO);
        assert_eq!(last_wait(&message(Kind::Answer(pb::OrderAnswer::default())), 1024, Millis::ZERO), Millis::ZERO);
    }

    #[test]
    fn a_flood_is_delayed() {
        assert!(last_wait(&message(Kind::Heartbeat(pb::Heartbeat::default())), 2100, Millis::ZERO) > Millis::ZERO);
        assert!(last_wait(&message(Kind::Report(pb::AgentReport::default())), 210, Millis::ZERO) > Millis::ZERO);
    }
}
