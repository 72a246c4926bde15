//! Storage heartbeat stamps: their text, and reads of peers' stamps that cannot hold up this host's own.
//!
//! On CephFS a read of a dead host's file blocks for a minute, and on RADOS each object may be on another OSD.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

use quorumfence_machine::{HostId, Stamp};
use tokio::time::Instant;

/// Half the interval of heartbeats. A slower read is left for the next round.
const READ_WAIT: Duration = Duration::from_secs(1);

pub(crate) fn format(stamp: Stamp) -> String {
    format!("{} {}\n", stamp.boot, stamp.counter)
}

pub(crate) fn parse(bytes: &[u8]) -> Option<Stamp> {
    let (boot, counter) = std::str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
    Some(Stamp { boot: boot.parse().ok()?, counter: counter.parse().ok()? })
}

/// The reads in flight: at most one thread for each peer.
#[derive(Debug, Default)]
pub(crate) struct PeerReads(BTreeMap<HostId, Receiver<Option<Stamp>>>);

impl PeerReads {
    /// Reads all peers at once, and returns the stamps that arrive in time.
    pub(crate) fn round(
        &mut self,
        peers: Vec<HostId>,
        read: impl Fn(&HostId) -> Option<Stamp> + Clone + Send + 'static,
    ) -> BTreeMap<HostId, Stamp> {
        // A result that is not wanted now would be stale when it is wanted again.
        self.0.retain(|peer, result| peers.contains(peer) || result.try_recv() == Err(TryRecvError::Empty));
        for peer in &peers {
            self.0.entry(peer.clone()).or_insert_with(|| begin(peer.clone(), read.clone()));
        }
        let until = Instant::now() + READ_WAIT;
        let mut stamps = BTreeMap::new();
        for peer in peers {
            let Some(result) = self.0.remove(&peer) else { continue };
            match result.recv_timeout(until.saturating_duration_since(Instant::now())) {
                Ok(stamp) => stamps.extend(stamp.map(|stamp| (peer, stamp))),
                Err(RecvTimeoutError::Timeout) => drop(self.0.insert(peer, result)),
                Err(RecvTimeoutError::Disconnected) => {}
            }
        }
        stamps
    }
}

fn begin(peer: HostId, read: impl Fn(&HostId) -> Option<Stamp> + Send + 'static) -> Receiver<Option<Stamp>> {
    let (sender, result) = sync_channel(1);
    if let Err(error) = thread::Builder::new().name("storage-witness".into()).spawn(move || sender.send(read(&peer))) {
        tracing::error!(%error, "cannot start a thread to read a storage heartbeat");
    }
    result
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use quorumfence_machine::BootId;

    use super::*;

    #[test]
    fn a_blocked_read_is_left_out_and_arrives_in_a_later_round() {
        let peer: HostId = "slow".parse().unwrap();
        let stamp = Stamp { boot: BootId([1; 16]), counter: 7 };
        let release = Arc::new(Barrier::new(2));
        let blocked = Arc::clone(&release);
        let mut reads = PeerReads::default();
        let first = reads.round(vec![peer.clone()], move |_| {
            blocked.wait();
            Some(stamp)
        });
        assert_eq!(first, BTreeMap::new());
        release.wait();
        let later = (0..60).find_map(|_| reads.round(vec![peer.clone()], |_| None).remove(&peer));
        assert_eq!(later, Some(stamp));
    }
}
