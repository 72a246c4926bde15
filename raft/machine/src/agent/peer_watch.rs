//! Storage heartbeats of a peer, as a witness reads them.
//!
//! Each host keeps writing a counter to shared storage. When a host (the *peer*) falls silent, other hosts (its
//! *witnesses*) read that counter in rounds. Only changes of the counter count, so no clocks are compared.
//!
//! Invariant: a counter counts as stopped only for the time in which the witness's own storage worked.

use crate::id::{BootId, HostId};
use crate::time::Millis;

/// How often an agent writes its counter, and reads those that it is asked about.
pub const STORAGE_INTERVAL: Millis = Millis(2000);

/// A longer gap between two readings means that the witness's own storage stalled, which says nothing about the peer.
const GAP_MAX: Millis = STORAGE_INTERVAL.times(2);

/// After an outage, a peer may be back this much later than its witness: a login to Ceph can take 10 s to fail.
const RECONNECT: Millis = Millis(10_000);

/// The content of a heartbeat file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The boot that wrote it.
    pub boot: BootId,
    /// Differs with each write.
    pub counter: u64,
}

/// What a witness says about one peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerReading {
    /// The peer.
    pub host: HostId,
    /// The boot that wrote its file.
    pub boot: BootId,
    /// Its last write that was seen is at most this old.
    pub wrote_within: Option<Millis>,
    /// For how long its counter has stood still while the witness's own storage worked.
    pub stopped_for: Millis,
}

/// The readings of one peer's file in one directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerWatch {
    /// The stamp that the last round read.
    stamp: Stamp,
    /// When the last round of reading began.
    began: Millis,
    /// The last write came after this.
    wrote_after: Option<Millis>,
    /// The counter counts as stopped from this time on.
    unchanged_since: Millis,
}

impl PeerWatch {
    /// Returns the watch after a round in which the witness wrote its own file and read this stamp.
    pub fn after(before: Option<Self>, stamp: Stamp, began: Millis, ended: Millis) -> Self {
        let fresh = Self { stamp, began, wrote_after: None, unchanged_since: ended };
        let Some(before) = before else { return fresh };
        if stamp != before.stamp {
            // The peer wrote at some time after the previous round began.
            return Self { wrote_after: Some(before.began), ..fresh };
        }
        if ended - before.began > GAP_MAX {
            // The storage may have stalled for the peer too, so the time without a write counts from zero.
            return Self { wrote_after: before.wrote_after, ..fresh };
        }
        Self { began, ..before }
    }

    /// Returns for how long the counter was seen to stand still. That is zero while the witness's own round is overdue.
    fn stopped_for(&self, now: Millis) -> Millis {
        if now - self.began > GAP_MAX { Millis::ZERO } else { self.began - self.unchanged_since }
    }

    /// Returns the watch of a witness whose own storage had failed, and has worked again since `back`.
    #[must_use]
    pub fn after_outage(self, back: Millis) -> Self {
        Self { unchanged_since: self.unchanged_since.max(back + RECONNECT), ..self }
    }

    /// Combines the watches of a peer in all directories: a write to any of them counts.
    pub fn reading<'a>(host: &HostId, watches: impl Iterator<Item = &'a Self>, now: Millis) -> Option<PeerReading> {
        let watches: Vec<&Self> = watches.collect();
        let newest = watches.iter().max_by_key(|watch| watch.wrote_after)?;
        Some(PeerReading {
            host: host.clone(),
            boot: newest.stamp.boot,
            wrote_within: newest.wrote_after.map(|after| now - after),
            stopped_for: watches.iter().map(|watch| watch.stopped_for(now)).min()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the second and the counter of each round. Returns the reading in seconds.
    fn read(rounds: &[(u64, u64)], now: u64) -> (Option<u64>, u64) {
        let watch = rounds.iter().fold(None, |watch, (second, counter)| {
            let (stamp, at) = (Stamp { boot: BootId([1; 16]), counter: *counter }, Millis(second * 1000));
            Some(PeerWatch::after(watch, stamp, at, at))
        });
        let reading = PeerWatch::reading(&"a".parse().unwrap(), watch.iter(), Millis(now * 1000)).unwrap();
        (reading.wrote_within.map(|age| age.0 / 1000), reading.stopped_for.0 / 1000)
    }

    #[test]
    fn after_an_outage_a_peer_gets_time_to_log_in_again() {
        let stamp = Stamp { boot: BootId([1; 16]), counter: 1 };
        let mut watch = None;
        let stopped = [30, 34, 38, 42].map(|second| {
            let at = Millis(second * 1000);
            watch = Some(PeerWatch::after(watch, stamp, at, at).after_outage(Millis(30_000)));
            PeerWatch::reading(&"a".parse().unwrap(), watch.iter(), at).unwrap().stopped_for.0
        });
        assert_eq!(stopped, [0, 0, 0, 2000]);
    }

    #[test]
    fn a_counter_stands_still_only_while_the_witness_reads_it() {
        assert_eq!(read(&[(0, 1), (2, 2)], 3), (Some(3), 0));
        assert_eq!(read(&[(0, 1), (2, 1), (4, 1)], 5), (None, 4));
        assert_eq!(read(&[(0, 1), (2, 1), (4, 1)], 30), (None, 0), "the witness's storage hangs");
        assert_eq!(read(&[(0, 1), (2, 1), (30, 1), (32, 1)], 32), (None, 2), "it hung meanwhile");
    }
}
