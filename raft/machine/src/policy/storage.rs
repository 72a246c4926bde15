//! Storage heartbeats as evidence: which agents witness a silent host, and what their readings mean (rule 25 in
//! deploy/docs/safety.md).
//!
//! Only the files of silent hosts are read, each by a few witnesses, so the reads grow linearly with the hosts.

use std::collections::BTreeMap;

use crate::{Host, HostId, HostState, Millis, PeerReading, STORAGE_INTERVAL, SegmentId, State, View};

/// A host that is silent on every network and on its storage is voted dead after this long.
pub const STORAGE_SILENCE: Millis = Millis(15_000);

/// A counter has stopped when it misses four writes. A witness can say so before [`STORAGE_SILENCE`] is over.
const STOPPED_AFTER: Millis = STORAGE_INTERVAL.times(4);

/// Witnesses of one host.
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
    pub(super) fn working_directories(&self) -> impl Iterator<Item = &String> {
        self.monitors().into_iter().flat_map(|report| report.working_directories())
    }

    /// A directory that it has reported lost may have come back while it was silent.
    fn directories(&self) -> impl Iterator<Item = &String> {
        self.monitors().into_iter().flat_map(|report| report.directories.keys())
    }
}

impl View {
    /// Takes a witness's reading.
    pub fn read_storage(&mut self, reading: &PeerReading, at: Millis) {
        let Some(observed) = self.hosts.get_mut(&reading.host) else { return };
        let wrote = reading.wrote_within.filter(|_| reading.stopped_for < STOPPED_AFTER).map(|age| at - age);
        let evidence = &mut observed.storage;
        if observed.heartbeat.is_none_or(|beat| beat.boot != reading.boot) {
            // The writes of a later boot protect no guest, and an earlier boot's file says nothing.
            evidence.wrote.take_if(|_| wrote.is_some());
        } else if reading.stopped_for >= STOPPED_AFTER {
            evidence.stopped = Some(at);
        } else if wrote.is_some_and(|wrote| at - wrote < STOPPED_AFTER) {
            *evidence = StorageEvidence { wrote: wrote.max(evidence.wrote), stopped: None };
        }
    }
}

/// Returns the silent hosts whose storage heartbeats each agent is to read.
///
/// A host's witnesses are the next ones by name that send heartbeats and write to all of its directories.
pub fn storage_witnesses(state: &State, view: &View, now: Millis) -> BTreeMap<HostId, Vec<HostId>> {
    let suspect_after = state.settings().suspect_after;
    let hosts = |are_silent: bool| {
        let chosen = view.of_hosts(state).filter(move |(_, observed)| {
            observed.heartbeat.is_some_and(|beat| (now - beat.at > suspect_after) == are_silent)
        });
        let writing = chosen.map(|(host, _)| host).filter(|host| host.directories().next().is_some());
        writing.filter(|host| !matches!(host.state, HostState::Fenced { .. }))
    };
    let mut watched: BTreeMap<HostId, Vec<HostId>> = BTreeMap::new();
    let mut silent = hosts(true).peekable();
    if silent.peek().is_none() {
        return watched;
    }
    let mut candidates: BTreeMap<Option<&SegmentId>, Vec<&Host>> = BTreeMap::new();
    hosts(false).for_each(|host| candidates.entry(host.segment()).or_default().push(host));
    for host in silent {
        let Some(peers) = candidates.get(&host.segment()) else { continue };
        let (before, after) = peers.split_at(peers.partition_point(|peer| peer.id < host.id));
        let can_witness = |peer: &&&Host| {
            let is_shared = |path| peer.working_directories().any(|own| own == path);
            watched.get(&peer.id).is_none_or(|hosts| hosts.len() < WATCHED_MAX)
                && host.working_directories().all(is_shared)
                && host.directories().any(is_shared)
        };
        for witness in after.iter().chain(before).filter(can_witness).take(WITNESSES).collect::<Vec<_>>() {
            watched.entry(witness.id.clone()).or_default().push(host.id.clone());
        }
    }
    watched
}
