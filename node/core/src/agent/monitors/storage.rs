//! Storage monitor: writes this host's heartbeat to each directory, and reads those of the hosts that controllers ask
//! about.

use std::collections::BTreeMap;

use quorumfence_drivers::order::HeartbeatDirectory;
use quorumfence_machine::{HostId, Millis, PeerReading, PeerWatch, STORAGE_INTERVAL, Stamp, WATCHED_MAX};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;

/// A directory is lost after this long without a write.
const LOST_AFTER: Millis = Millis(10_000);

/// A peer is read for this long after a controller last asked about it.
const WANTED_FOR: Millis = Millis(10_000);

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The directories that have worked, each with why it is lost.
    pub(super) directories: BTreeMap<String, String>,
    /// Why the others have not.
    pub(super) errors: BTreeMap<String, String>,
    peers: BTreeMap<HostId, Peer>,
}

#[derive(Debug, Default)]
struct Peer {
    asked: Millis,
    /// By directory.
    watches: BTreeMap<String, PeerWatch>,
}

/// Notes that a controller asks about these hosts, and returns what is known about them.
pub(in crate::agent) fn readings<E: AgentEnvironment>(shared: &Shared<E>, hosts: &[HostId]) -> Vec<PeerReading> {
    if shared.monitors.directories.is_empty() {
        return Vec::new();
    }
    let (now, peers) = (shared.clock.now(), &mut shared.findings().storage.peers);
    let reading = |host: &HostId| {
        let peer = peers.entry(host.clone()).or_default();
        peer.asked = now;
        PeerWatch::reading(host, peer.watches.values(), now)
    };
    hosts.iter().take(WATCHED_MAX).filter_map(reading).collect()
}

/// Serves one directory. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, directory: &dyn HeartbeatDirectory) {
    let (path, mut failing_since) = (directory.path(), None);
    loop {
        let began = shared.clock.now();
        let wanted = {
            let peers = &mut shared.findings().storage.peers;
            peers.retain(|_, peer| began - peer.asked <= WANTED_FOR);
            peers.keys().cloned().collect()
        };
        let mut exchange = directory.exchange(Stamp { boot: shared.boot, counter: began.0 }, wanted);
        let result = E::Runtime::timeout(LOST_AFTER.into(), &mut exchange).await.ok();
        let result = match result {
            Some(result) => result,
            None => {
                set_status(shared, path, Some("its storage does not answer; check the mount"), true);
                exchange.await
            }
        };
        let ended = shared.clock.now();
        match result {
            Ok(stamps) => {
                failing_since = None;
                for (host, peer) in &mut shared.findings().storage.peers {
                    let before = peer.watches.remove(path);
                    peer.watches.extend(
                        stamps.get(host).map(|stamp| (path.into(), PeerWatch::after(before, *stamp, began, ended))),
                    );
                }
                set_status(shared, path, None, false);
            }
            Err(error) => {
                set_status(shared, path, Some(&error), ended - *failing_since.get_or_insert(began) >= LOST_AFTER)
            }
        }
        E::Runtime::sleep((began + STORAGE_INTERVAL - ended).into()).await;
    }
}

/// A directory that has never worked is an error of the configuration, and not lost storage.
fn set_status<E: AgentEnvironment>(shared: &Shared<E>, path: &str, error: Option<&str>, has_lasted: bool) {
    {
        let found = &mut shared.findings().storage;
        match (error, found.directories.get_mut(path)) {
            (None, _) => {
                found.errors.remove(path);
                found.directories.insert(path.into(), String::new());
            }
            (Some(error), None) => {
                drop(found.errors.insert(path.into(), format!("storage heartbeat directory {path}: {error}")))
            }
            // The first reason stays, so that changing errors cost the log nothing.
            (Some(error), Some(lost)) if has_lasted && lost.is_empty() => *lost = error.into(),
            (Some(_), Some(_)) => {}
        }
    }
    shared.amend_report();
}
