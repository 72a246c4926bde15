//! Storage monitor: writes this host's heartbeat to each directory, and reads those of the hosts that controllers ask
//! about.

use std::collections::BTreeMap;

use quorumfence_drivers::order::{HeartbeatDirectory, StorageAccess};
use quorumfence_machine::{
    HeartbeatStore, HostId, Millis, PeerReading, PeerWatch, STORAGE_INTERVAL, Stamp, WATCHED_MAX,
};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;

/// A directory is lost after this long without a write.
const LOST_AFTER: Millis = Millis(10_000);

/// A peer is read for this long after a controller last asked about it.
const WANTED_FOR: Millis = Millis(10_000);

/// How often the network path to a directory is compared with that to the controllers.
const LINK_INTERVAL: Millis = Millis(15_000);

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The directories that have worked, each with why it is lost.
    pub(super) directories: BTreeMap<String, String>,
    /// Why the others have not.
    pub(super) errors: BTreeMap<String, String>,
    /// The directories that are reached over the same link as the controllers.
    shared_links: BTreeMap<String, String>,
    /// The same for the directory of the mailboxes.
    mailbox_link: Option<(String, String)>,
    peers: BTreeMap<HostId, Peer>,
}

impl Findings {
    /// Returns each place that is reached over the same link as the controllers, with that link.
    pub(super) fn shared_links(&self) -> BTreeMap<String, String> {
        self.shared_links.clone().into_iter().chain(self.mailbox_link.clone()).collect()
    }

    fn forget(&mut self, path: &str) {
        self.directories.remove(path);
        self.errors.remove(path);
        self.shared_links.remove(path);
        for peer in self.peers.values_mut() {
            peer.watches.remove(path);
        }
    }
}

#[derive(Debug, Default)]
struct Peer {
    asked: Millis,
    /// By directory.
    watches: BTreeMap<String, PeerWatch>,
}

/// Notes that a controller asks about these hosts, and returns what is known about them.
pub(in crate::agent) fn readings<E: AgentEnvironment>(shared: &Shared<E>, hosts: &[HostId]) -> Vec<PeerReading> {
    if hosts.is_empty() {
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

/// Serves the place that the host's segment names, whichever that is. Never returns.
pub(super) async fn follow_segment<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    loop {
        let place = place_of_segment(shared);
        let changed = async {
            while place_of_segment(shared) == place {
                E::Runtime::sleep(STORAGE_INTERVAL.into()).await;
            }
        };
        match place.as_ref().map(|place| access.heartbeats(place, &shared.host)) {
            Some(Ok(directory)) if shared.monitors.directories.iter().all(|own| own.path() != directory.path()) => {
                tokio::select! {
                    biased;
                    () = changed => {}
                    () = run(shared, &*directory) => {}
                    () = watch_link(shared, &*directory) => {}
                }
                shared.findings().storage.forget(directory.path());
            }
            Some(Err(why)) => {
                shared.findings().storage.errors.insert(why.clone(), why.clone());
                shared.amend_report();
                changed.await;
                shared.findings().storage.forget(&why);
            }
            // Heartbeats are off, or the agent's own configuration names the same directory.
            Some(Ok(_)) | None => changed.await,
        }
        shared.amend_report();
    }
}

fn place_of_segment<E: AgentEnvironment>(shared: &Shared<E>) -> Option<HeartbeatStore> {
    shared.guests.custody().storage.as_ref()?.heartbeat.clone()
}

/// Notes whether one link's failure would stop both kinds of heartbeat. The next write reports it. Never returns.
pub(super) async fn watch_link<E: AgentEnvironment>(shared: &Shared<E>, directory: &dyn HeartbeatDirectory) {
    // The path to Ceph is known only after a write.
    E::Runtime::sleep(STORAGE_INTERVAL.into()).await;
    loop {
        match shared_link(shared, directory).await {
            Some(link) => shared.findings().storage.shared_links.insert(directory.path().into(), link),
            None => shared.findings().storage.shared_links.remove(directory.path()),
        };
        E::Runtime::sleep(LINK_INTERVAL.into()).await;
    }
}

/// Notes whether one link's failure would close both channels of the watchdog's lease. Never returns.
pub(super) async fn watch_mailbox_link<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    loop {
        E::Runtime::sleep(LINK_INTERVAL.into()).await;
        let link = mailbox_link(shared, access).await;
        shared.findings().storage.mailbox_link = link;
        shared.amend_report();
    }
}

async fn mailbox_link<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) -> Option<(String, String)> {
    let path = shared.guests.custody().feeder.directory.clone()?;
    let directory = access.heartbeats(&HeartbeatStore::Directory(path.clone()), &shared.host).ok()?;
    Some((path, shared_link(shared, &*directory).await?))
}

async fn shared_link<E: AgentEnvironment>(shared: &Shared<E>, directory: &dyn HeartbeatDirectory) -> Option<String> {
    let controllers = shared.controllers.borrow().peers.iter().map(|peer| peer.address.clone()).collect();
    directory.shared_link(controllers).await
}

/// Serves one directory. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, directory: &dyn HeartbeatDirectory) {
    let path = directory.path();
    let mut failing_since = None;
    let mut back_since = None;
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
                set_status(shared, path, Some("its storage does not answer; check its server and the network"), true);
                exchange.await
            }
        };
        let ended = shared.clock.now();
        match result {
            Ok(stamps) => {
                if failing_since.take().is_some() {
                    back_since = Some(ended);
                }
                for (host, peer) in &mut shared.findings().storage.peers {
                    // A read that is late leaves the watch as it is, so that its result can still show a write.
                    let Some(stamp) = stamps.get(host) else { continue };
                    let before = peer.watches.get(path).copied();
                    let watch = PeerWatch::after(before, *stamp, began, ended);
                    peer.watches.insert(path.into(), back_since.map_or(watch, |back| watch.after_outage(back)));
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
