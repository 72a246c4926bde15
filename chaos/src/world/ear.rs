//! Listener for the apply observers of all controllers.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorumfence_node_server::telemetry::apply_observer::{ObserverEvent, ObserverRecord};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use crate::observation::Seen;

pub(super) const NANOS_PER_MILLI: u64 = 1_000_000;

/// Everybody who listens to controllers.
#[derive(Debug)]
pub(super) struct Ears {
    _accepting: JoinSet<()>,
    /// Connections that are open.
    open: Arc<AtomicU64>,
}

impl Ears {
    /// Whether every controller that ever spoke is dead and heard to its end.
    pub(super) fn heard_all(&self) -> bool {
        self.open.load(Ordering::SeqCst) == 0
    }
}

/// Listens at a socket until dropped. `keep` gets each line, or what was lost of them.
pub(super) fn listen(
    socket: &Path,
    keep: impl Fn(Result<ObserverRecord, String>) + Clone + Send + Sync + 'static,
) -> io::Result<Ears> {
    let listener = UnixListener::bind(socket)?;
    let open = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&open);
    let mut accepting = JoinSet::new();
    accepting.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            match listener.accept().await {
                Ok((connection, _)) => {
                    count.fetch_add(1, Ordering::SeqCst);
                    let (keep, count) = (keep.clone(), Arc::clone(&count));
                    connections.spawn(async move {
                        if let Err(error) = hear(connection, |line| keep(Ok(line))).await {
                            keep(Err(format!("a line from a controller's observer: {error}")));
                        }
                        count.fetch_sub(1, Ordering::SeqCst);
                    });
                }
                Err(error) => keep(Err(format!("the connection of a controller's observer: {error}"))),
            }
            while connections.try_join_next().is_some() {}
        }
    });
    Ok(Ears { _accepting: accepting, open })
}

/// Returns the moment of a line, and what the checker sees in it.
pub(super) fn seen(line: ObserverRecord) -> (u64, Seen) {
    let ObserverRecord { at_ns, controller, said } = line;
    match said {
        ObserverEvent::Runs { applied } => (at_ns, Seen::Running { controller, applied }),
        ObserverEvent::Applied { index, content, events, digest } => {
            (at_ns, Seen::Applied { controller, index, content, events, digest })
        }
        ObserverEvent::Installed { index } => (at_ns, Seen::Installed { controller, index }),
        ObserverEvent::OffSent { host } => (end_of_milli(at_ns), Seen::OffSent { controller, host }),
    }
}

/// What is known to the millisecond comes after what is known better.
pub(super) fn end_of_milli(at: u64) -> u64 {
    at + NANOS_PER_MILLI - 1
}

async fn hear(connection: UnixStream, keep: impl Fn(ObserverRecord)) -> io::Result<()> {
    let mut lines = BufReader::new(connection);
    loop {
        let mut text = String::new();
        if lines.read_line(&mut text).await? == 0 {
            return Ok(());
        }
        // Killed in the middle of a line: whatever it was about, nobody can have seen an effect of it.
        let Some(line) = text.strip_suffix('\n') else { return Ok(()) };
        keep(serde_json::from_str::<ObserverRecord>(line).map_err(io::Error::other)?);
    }
}
