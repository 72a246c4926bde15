//! Storage heartbeats as evidence: which agents witness a silent host, and what their readings mean (rule 25 in
//! deploy/docs/safety.md).
//!
//! Each host keeps writing a counter to shared storage. A *witness* is another host of its segment that reads this
//! counter for the controllers. A counter that advances prevents an automatic power-off, and one that has stopped
//! shortens the wait for it.
//!
//! Only the files of silent hosts are read, each by a few witnesses, so the reads grow linearly with the hosts.

use std::collections::BTreeMap;

use crate::agent::{PeerReading, STORAGE_INTERVAL};
use crate::id::{HostId, SegmentId};
use crate::policy::{View, Watched};
use crate::state::{Host, HostState, State};
use crate::time::Millis;

/// A host that is silent on every network and on its storage is voted dead after this long.
pub const STORAGE_SILENCE: Millis = Millis(15_000);

/// A counter has stopped when it misses four writes. A witness can say so before [`STORAGE_SILENCE`] is over.
const STOPPED_AFTER: Millis = STORAGE_INTERVAL.times(4);

/// A silent host gets at most this many witnesses.
const WITNESSES: usize = 3;

/// Most hosts that one controller asks one witness about.
pub const WATCHED_MAX: usize = 64;

/// What witnesses have said about a host's storage heartbeat.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StorageEvidence {
    /// It wrote after this time.
    pub wrote: Option<Millis>,
    /// When a witness last said that it has stopped.
    pub stopped: Option<Millis>,
}

impl Host {
    pub(crate) fn working_directories(&self) -> impl Iterator<Item = &String> {
        self.monitors().into_iter().flat_map(|report| report.working_directories())
    }

    /// Returns all of the host's heartbeat directories. One that it reported as lost may have come back while the host
    /// was silent.
    fn directories(&self) -> impl Iterator<Item = &String> {
        self.monitors().into_iter().flat_map(|report| report.directories.keys())
    }
}

impl View {
    /// Returns whether a witness has just seen the storage heartbeat of a silent host advance.
    pub fn sees_writes_of(&self, host: &HostId, now: Millis) -> bool {
        let Some(observed) = self.hosts.get(host) else { return false };
        let Some(wrote) = observed.storage.wrote else { return false };
        observed.is_after_last_heartbeat(Some(wrote)) && now - wrote < STORAGE_SILENCE
    }

    /// Updates the evidence about a host from a witness's reading, which arrived at the time `at`.
    pub fn read_storage(&mut self, reading: &PeerReading, at: Millis) {
        let observed = self.hosts.entry(reading.host.clone()).or_default();
        let evidence = &mut observed.storage;
        let has_stopped = reading.stopped_for >= STOPPED_AFTER;

        // Of a host that was never heard, the writes of any boot count.
        let is_last_heard_boot = observed.heartbeat.is_none_or(|beat| beat.boot == reading.boot);
        if !is_last_heard_boot {
            // Another boot that writes is a later one, and its writes protect no guest. A file that stands still may be
            // an earlier boot's, and says nothing. But two boots that write in turn are a host and its copy.
            if !has_stopped && reading.wrote_within.is_some() {
                evidence.wrote.take_if(|wrote| at - *wrote >= STOPPED_AFTER);
            }
            return;
        }
        if has_stopped {
            evidence.stopped = Some(at);
            return;
        }
        let Some(age) = reading.wrote_within else { return };
        let wrote = at - age;
        if at - wrote < STOPPED_AFTER {
            // Another witness may have seen a later write.
            evidence.wrote = evidence.wrote.max(Some(wrote));
            evidence.stopped = None;
        }
    }
}

/// Returns, for each witness, the silent hosts whose storage heartbeats it is to read.
///
/// A host's witnesses are the next hosts of its segment by name that send heartbeats and can see its writes.
pub fn storage_witnesses(state: &State, view: &View, now: Millis) -> BTreeMap<HostId, Vec<HostId>> {
    Watched::all(state, view, now).storage_witnesses()
}

impl Watched<'_> {
    /// See [`storage_witnesses`].
    pub fn storage_witnesses(&self) -> BTreeMap<HostId, Vec<HostId>> {
        let silent = hosts_with_storage_heartbeat(self, Contact::Silent);
        if silent.is_empty() {
            return BTreeMap::new();
        }
        let all = Watched::all(self.state, self.view, self.now);
        assign_witnesses(silent, hosts_with_storage_heartbeat(&all, Contact::Heard))
    }
}

fn assign_witnesses(silent: Vec<&Host>, heard: Vec<&Host>) -> BTreeMap<HostId, Vec<HostId>> {
    let mut candidates: BTreeMap<Option<&SegmentId>, Vec<&Host>> = BTreeMap::new();
    for host in heard {
        candidates.entry(host.segment()).or_default().push(host);
    }

    let mut watched_by: BTreeMap<HostId, Vec<HostId>> = BTreeMap::new();
    for host in silent {
        let Some(peers) = candidates.get(&host.segment()) else { continue };
        // The search begins after the host's own name and wraps around, which spreads the reads over the segment.
        let (before, after) = peers.split_at(peers.partition_point(|peer| peer.id < host.id));
        let mut witnesses = 0;
        for peer in after.iter().chain(before) {
            let is_full = watched_by.get(&peer.id).is_some_and(|hosts| hosts.len() >= WATCHED_MAX);
            if is_full || !can_witness(peer, host) {
                continue;
            }
            watched_by.entry(peer.id.clone()).or_default().push(host.id.clone());
            witnesses += 1;
            if witnesses == WITNESSES {
                break;
            }
        }
    }
    watched_by
}

/// Whether this controller still receives a host's heartbeats over the network.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Heard,
    Silent,
}

/// Returns the heard or the silent hosts that have a storage heartbeat and are not fenced, by name. A host that this
/// controller has never heard is silent once it has had the time to connect.
fn hosts_with_storage_heartbeat<'a>(watched: &Watched<'a>, wanted: Contact) -> Vec<&'a Host> {
    let suspect_after = watched.state.settings().suspect_after;
    let mut hosts = Vec::new();
    for &(host, observed) in &watched.hosts {
        let contact = match observed.heartbeat {
            Some(beat) if watched.now - beat.at <= suspect_after => Contact::Heard,
            None if watched.now - watched.view.since <= suspect_after => continue,
            Some(_) | None => Contact::Silent,
        };
        if contact != wanted {
            continue;
        }
        if host.directories().next().is_some() && !matches!(host.state, HostState::Fenced { .. }) {
            hosts.push(host);
        }
    }
    hosts
}

/// A witness must reach every directory that worked for the host, or it could miss a write. If none worked, it must
/// reach one of those that the host had lost.
fn can_witness(peer: &Host, host: &Host) -> bool {
    let peer_reaches = |path| peer.working_directories().any(|own| own == path);
    host.working_directories().all(peer_reaches) && host.directories().any(peer_reaches)
}
