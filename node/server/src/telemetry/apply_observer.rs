//! Apply observer: reports every applied entry and power-off order to the test harness.
//!
//! Each record reaches the kernel while its entry is being applied, so no effect is visible before it is reported,
//! even if the process is killed. A failed write aborts the process: checkers cannot judge an incomplete history.

use std::fmt;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Event, HostId, LogIndex, Millis, State};
use quorumfence_node_core::controller::{Controller, TimelineEvent, TimelineKind};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::{AppliedEntry, ApplyObserver};
use serde::{Deserialize, Serialize};

/// The state is fingerprinted after every so many entries.
const DIGEST_EVERY: u64 = 16;

/// Requested size of the socket's send buffer; the kernel may cap it.
const QUEUE_BYTES: usize = 4 * 1024 * 1024;

/// How long a write may block on a full buffer before the process aborts.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// One record, sent as a line of JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObserverRecord {
    /// When, in nanoseconds since this machine booted: one clock for all processes of a machine.
    pub at_ns: u64,
    /// The reporting controller.
    pub controller: ControllerId,
    /// What happened.
    pub said: ObserverEvent,
}

/// What a record reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObserverEvent {
    /// The controller runs, with this much applied.
    Runs { applied: LogIndex },
    /// It applied an entry.
    Applied {
        index: LogIndex,
        /// A hash of the term and the payload.
        content: u64,
        /// What it changed.
        events: Vec<Event>,
        /// Digest of the state after the entry, for some entries.
        digest: Option<String>,
    },
    /// A snapshot that ends at this entry replaced its state.
    Installed { index: LogIndex },
    /// It sent a power-off order. Reported afterwards, so only the BMC sees it if the sender dies in between.
    OffSent { host: HostId },
}

/// A controller's connection to the test harness.
pub struct SocketObserver {
    controller: ControllerId,
    socket: PathBuf,
    writer: Mutex<Writer>,
}

struct Writer {
    stream: UnixStream,
    /// Whether the starting log index has been reported.
    has_reported: bool,
}

impl SocketObserver {
    /// Connects to the laboratory.
    pub(crate) fn open(controller: ControllerId, socket: &Path) -> io::Result<Arc<Self>> {
        let stream = UnixStream::connect(socket)?;
        stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
        rustix::net::sockopt::set_socket_send_buffer_size(&stream, QUEUE_BYTES)?;
        let writer = Mutex::new(Writer { stream, has_reported: false });
        Ok(Arc::new(Self { controller, socket: socket.into(), writer }))
    }

    /// Reports the starting log index, unless an earlier record has established it.
    pub(crate) fn runs(&self, applied: LogIndex) {
        let mut writer = self.writer();
        if !writer.has_reported {
            self.report(&mut writer, now(), ObserverEvent::Runs { applied });
        }
    }

    /// Reports power-off orders until dropped.
    pub(crate) async fn follow_orders<E: Environment>(self: Arc<Self>, controller: Controller<E>) {
        let mut newest = controller.watch_timeline();
        let mut next = 1;
        loop {
            for TimelineEvent { sequence, at, host, kind, .. } in controller.timeline_from(next) {
                next = sequence + 1;
                if is_off_order(&kind) {
                    self.report(&mut self.writer(), nanos(at), ObserverEvent::OffSent { host });
                }
            }
            if newest.wait_for(|newest| *newest >= next).await.is_err() {
                return;
            }
        }
    }

    fn report(&self, writer: &mut Writer, at_ns: u64, said: ObserverEvent) {
        writer.has_reported = true;
        let record = ObserverRecord { at_ns, controller: self.controller, said };
        if let Err(error) = write_record(&writer.stream, &record) {
            tracing::error!(
                socket = %self.socket.display(),
                %error,
                "Cannot write to laboratory_socket. An incomplete history cannot be checked, \
                 so the process stops. Start the laboratory, then this controller."
            );
            std::process::abort();
        }
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ApplyObserver for SocketObserver {
    fn applied(&self, passage: &AppliedEntry<'_>) {
        let AppliedEntry { at, term, entry, events, state } = passage;
        let mut writer = self.writer();
        if !writer.has_reported {
            self.report(&mut writer, now(), ObserverEvent::Runs { applied: LogIndex(at.0.saturating_sub(1)) });
        }
        let said = ObserverEvent::Applied {
            index: *at,
            content: hash(&format!("{term} {entry:?}")),
            events: events.to_vec(),
            digest: (at.0 % DIGEST_EVERY == 0).then(|| state.digest().to_string()),
        };
        self.report(&mut writer, now(), said);
        assert_eq!(state.check(), [], "the state contradicts itself behind {at}");
    }

    fn installed(&self, at: LogIndex, _state: &State) {
        self.report(&mut self.writer(), now(), ObserverEvent::Installed { index: at });
    }
}

impl fmt::Debug for SocketObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SocketObserver").field("socket", &self.socket).finish_non_exhaustive()
    }
}

/// Returns at once while the kernel has room.
fn write_record(mut stream: &UnixStream, record: &ObserverRecord) -> io::Result<()> {
    let mut text = serde_json::to_vec(record)?;
    text.push(b'\n');
    stream.write_all(&text)
}

fn is_off_order(kind: &TimelineKind) -> bool {
    matches!(kind, TimelineKind::OffSent { .. })
}

/// Returns the time on the clock that all records use.
pub fn now() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let (seconds, nanos) = (u64::try_from(time.tv_sec).unwrap_or(0), u64::try_from(time.tv_nsec).unwrap_or(0));
    seconds * 1_000_000_000 + nanos
}

/// A controller's timeline uses the same clock.
fn nanos(at: Millis) -> u64 {
    at.0 * 1_000_000
}

/// FNV-1a: the same in every process.
fn hash(text: &str) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    text.bytes().fold(OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn the_starting_index_is_reported_once_and_first() {
        let place = tempfile::tempdir().expect("a directory");
        let socket = place.path().join("witness");
        let listener = UnixListener::bind(&socket).expect("a socket");
        let observer = SocketObserver::open(ControllerId(2), &socket).expect("somebody listens");
        let mut lines = BufReader::new(listener.accept().expect("a connection").0).lines();
        let mut receive = || -> ObserverRecord {
            let record = lines.next().expect("a line").expect("it can be read");
            serde_json::from_str(&record).expect("it is a line")
        };
        let state = State::default();
        let entry = quorumfence_raft::EntryContent::Blank;
        let term = quorumfence_raft::Term(3);
        observer.applied(&AppliedEntry { at: LogIndex(8), term, entry, events: &[], state: &state });
        observer.runs(LogIndex(1));
        observer.applied(&AppliedEntry { at: LogIndex(9), term, entry, events: &[], state: &state });
        let first = receive();
        assert_eq!((first.controller, first.said), (ControllerId(2), ObserverEvent::Runs { applied: LogIndex(7) }));
        let content = hash("3 Blank");
        for index in [8, 9] {
            let said = ObserverEvent::Applied { index: LogIndex(index), content, events: Vec::new(), digest: None };
            assert_eq!(receive().said, said);
        }
    }

    #[test]
    fn a_missing_socket_is_an_error() {
        let place = tempfile::tempdir().expect("a directory");
        let error = SocketObserver::open(ControllerId(1), &place.path().join("nosuch")).expect_err("nobody listens");
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
