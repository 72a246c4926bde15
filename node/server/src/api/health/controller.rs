//! Liveness and readiness checks of a controller.

use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_machine::{LogIndex, Millis};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::{ReadError, Runtime};

use super::{Check, Monitored};
use crate::api::metrics;
use crate::service::Node;

/// A loop idle for this long is hung. Installing a large snapshot takes less; a supervisor should still probe more
/// than once before it kills the process.
const LIVENESS_TIMEOUT: Millis = Millis(3000);

/// The same for the agent thread, whose tick queues behind every host: a restart would only make them all reconnect.
const AGENT_THREAD_TIMEOUT: Millis = Millis(30_000);

/// A healthy quorum confirms a read in milliseconds, and probes time out after a second by default.
const READINESS_TIMEOUT: Duration = Duration::from_millis(900);

impl<E: Environment> Monitored for Node<E> {
    async fn live(&self) -> Vec<Check> {
        let replica = self.controller.replica().clone();
        let check_liveness =
            async move { E::Runtime::timeout(LIVENESS_TIMEOUT.into(), replica.check_liveness()).await }.boxed().await;
        let hangs = match check_liveness {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            // Both loops wait for syncs, and a restart would make the disk no faster.
            Err(_) if self.controller.replica().waits_for_slow_disk() => None,
            Err(_) => {
                Some(format!("consensus or the loop that applies entries did not answer within {LIVENESS_TIMEOUT}"))
            }
        };
        let idle = self.controller.idle();
        let detector_stalled = (idle > LIVENESS_TIMEOUT).then(|| format!("the failure detector last ran {idle} ago"));
        let acceptor_lag = self.controller.acceptor_lag();
        let agent_thread_stalled = (acceptor_lag > AGENT_THREAD_TIMEOUT)
            .then(|| format!("the thread that listens to agents last ran {acceptor_lag} ago"));
        vec![
            Check { name: "entries are applied", failure: hangs },
            Check { name: "hosts are watched", failure: detector_stalled.or(agent_thread_stalled) },
        ]
    }

    /// Uses a quorum read, because a partitioned follower remembers its last leader indefinitely.
    async fn ready(&self) -> Vec<Check> {
        let replica = self.controller.replica().clone();
        let read = async move { E::Runtime::timeout(READINESS_TIMEOUT, replica.linearizable()).await }.boxed().await;
        let read = read.unwrap_or(Err(ReadError::TimedOut));
        let stopped = (read == Err(ReadError::Stopped)).then(|| "it stopped, and the process ends".into());
        let no_leader = read.err().map(|error| error.to_string());
        let status = self.controller.replica().status();
        // Where the read was confirmed, what was committed before it is applied.
        let behind = no_leader.is_some() && status.applied < status.committed;
        let behind = behind.then(|| {
            let index = |place: Option<LogIndex>| place.map_or(0, |place| place.0);
            format!("entry {} is committed and {} is the last applied", index(status.committed), index(status.applied))
        });
        vec![
            Check { name: "replica runs", failure: stopped },
            Check { name: "leader known", failure: no_leader },
            Check { name: "log applied", failure: behind },
            Check { name: "fencing devices answer", failure: self.no_device_answers() },
            super::certificate(&self.identity),
        ]
    }

    fn metrics(&self) -> String {
        metrics::controller::text(self)
    }
}

impl<E: Environment> Node<E> {
    /// One dead BMC is its host's problem, and raises an alert. If none answers, this controller is cut off.
    fn no_device_answers(&self) -> Option<String> {
        let health_by_host = self.controller.health_by_host();
        let results: Vec<bool> =
            health_by_host.values().filter_map(|health| Some(health.readiness.as_ref()?.is_fenceable())).collect();
        let none_answers = !results.is_empty() && !results.contains(&true);
        none_answers.then(|| {
            format!("none of {} host(s) passed the last fencing device check; check the BMC network", results.len())
        })
    }
}
