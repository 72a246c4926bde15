//! Planned stops: the last heartbeats announce the stop, so that the silence is not taken for a failure.

use std::time::Duration;

use quorumfence_machine::{Millis, StopKind};
use quorumfence_raft::{Clock, Runtime};

use super::Agent;
use crate::environment::AgentEnvironment;

/// Longest time that unresponsive controllers can delay a stop.
const DEADLINE: Millis = Millis(2000);
/// Heartbeat interval while stopping. An acknowledgement confirms that the stop is in the log.
pub(crate) const INTERVAL: Millis = Millis(100);
/// Poll interval for those acknowledgements.
const POLL: Duration = Duration::from_millis(20);

impl<E: AgentEnvironment> Agent<E> {
    /// Announces a stop, and waits until every connected controller knows of it and the log has it, for two seconds at
    /// most. It also waits that long for the release of the host's watchdog. Returns how many controllers
    /// acknowledged it. [`Self::shutdown`] MUST follow.
    pub async fn announce_stop(&self, kind: StopKind) -> usize {
        let shared = &self.shared;
        let until = shared.clock.now() + DEADLINE;
        shared.stopping.send_replace(Some(kind));
        loop {
            let answers: Vec<Option<bool>> = shared
                .outbound()
                .values()
                .filter(|handle| handle.acknowledged.is_some())
                .map(|handle| handle.stop_logged)
                .collect();
            let is_logged = answers.contains(&Some(true)) && !answers.contains(&None);
            let awaits_release = shared.has_armed_watchdog();
            if (is_logged && !awaits_release) || shared.clock.now() >= until {
                if awaits_release {
                    tracing::warn!(
                        "the watchdog is still armed, and only the mailbox renews its lease now; a stall of that storage resets this host"
                    );
                }
                return answers.iter().flatten().count();
            }
            E::Runtime::sleep(POLL).await;
        }
    }
}
