//! Remembers across a restart when this controller last heard each host.
//!
//! After a power cut of the whole site no controller has seen a host fall silent. Without this file, the downtime of the
//! guests would begin when the quorum is back. It dates incidents only: no fence depends on it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Actor, BootId, Change, HostId, State, Version, WallMillis};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::Clock;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::notes;
use crate::service::Node;

/// A downtime can be counted too long by this much.
const SAVE_INTERVAL: Duration = Duration::from_secs(15);
/// An incident is dated before it is announced.
const DATING_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Heard {
    boot: BootId,
    at: WallMillis,
}

type HeardHosts = BTreeMap<HostId, Heard>;

/// Keeps `file` current, and dates incidents by what an earlier process has left there.
pub(super) async fn follow<E: Environment>(node: Arc<Node<E>>, file: PathBuf) {
    // The heartbeats of boots that this process has not heard, and whose end the log does not have yet.
    let mut earlier: HeardHosts = notes::load(&file).unwrap_or_else(|error| {
        tracing::warn!(?file, %error, "cannot read when hosts were last heard; an outage may be counted too short");
        HeardHosts::new()
    });
    let mut saved = earlier.clone();
    let mut waited = Duration::ZERO;
    loop {
        let interval = if earlier.is_empty() { SAVE_INTERVAL } else { DATING_INTERVAL };
        sleep(interval).await;
        waited += interval;

        let mut heard = heard_now(&node);
        earlier.retain(|host, old| heard.get(host).is_none_or(|new| new.boot != old.boot));
        let replica = node.controller.replica();
        let dates = replica.read(|state| better_dates(state, &mut earlier));
        if !dates.is_empty()
            && let Err(error) = replica.propose(Actor::Controller(replica.id()), None, Change::LastHeard(dates)).await
        {
            tracing::debug!(%error, "the last heartbeats of failed hosts were not committed");
        }

        heard.extend(earlier.clone());
        if waited >= SAVE_INTERVAL && heard != saved {
            waited = Duration::ZERO;
            if let Err(error) = notes::save(file.clone(), heard.clone()).await {
                tracing::warn!(%error, "cannot save when hosts were last heard");
            }
            saved = heard;
        }
    }
}

fn heard_now<E: Environment>(node: &Node<E>) -> HeardHosts {
    let now = node.clock.wall();
    let heartbeats = node.controller.last_heartbeats().into_iter();
    heartbeats.map(|(host, boot, age)| (host, Heard { boot, at: WallMillis(now.0.saturating_sub(age.0)) })).collect()
}

/// Returns the incidents that these heartbeats date better, and drops the heartbeats that can date none any more.
fn better_dates(state: &State, earlier: &mut HeardHosts) -> Vec<(u64, WallMillis)> {
    let mut dates = Vec::new();
    earlier.retain(|name, heard| {
        let Some(host) = state.host(name).filter(|_| state.version() >= Version::KEEPS_DESIRED_STATES) else {
            return false;
        };
        let mut of_host = state.recorded_incidents().filter(|incident| incident.host == *name);
        match of_host.find(|incident| incident.cause.is_host_failure() && incident.opened > heard.at) {
            Some(incident) if incident.is_dated_better_by(heard.at) => {
                dates.push((incident.number, heard.at));
                true
            }
            Some(_) => false,
            // A host that has rebooted in order has no incident.
            None => host.up_boot().is_none_or(|boot| boot == heard.boot),
        }
    });
    dates
}
