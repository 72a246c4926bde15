//! Planned stops: the agent's last heartbeats say that it is stopping, so that its silence is not taken for a failure.

use std::time::Duration;

use quorumfence_machine::{Millis, StopKind};
use quorumfence_raft::{Clock, Runtime};

use super::Agent;
use crate::environment::AgentEnvironment;

/// A stop is not held up for longer by controllers that do not answer.
const DEADLINE: Millis = Millis(2000);
/// Between two heartbeats while stopping. The answer to one of them says that the stop is in the log.
pub(crate) const INTERVAL: Millis = Millis(100);
/// Between two looks at the answers.
const POLL: Duration = Duration::from_millis(20);

impl<E: AgentEnvironment> Agent<E> {
    /// Announces a stop, and waits until every connected controller knows of it and the log has it, for two seconds at most.
    /// Returns how many controllers acknowledged it. [`Self::shutdown`] MUST follow.
    pub async fn announce_stop(&self, kind: StopKind) -> usize {
        let shared = &self.shared;
        let until = shared.clock.now() + DEADLINE;
        shared.stopping.send_replace(Some(kind));
        loop {
            let answers: Vec<Option<bool>> = shared
                .outbound()
                .values()
                .filter(|line| line.acknowledged.is_some())
                .map(|line| line.stop_logged)
                .collect();
            if (answers.contains(&Some(true)) && !answers.contains(&None)) || shared.clock.now() >= until {
                return answers.iter().flatten().count();
            }
            E::Runtime::sleep(POLL).await;
        }
    }
}
