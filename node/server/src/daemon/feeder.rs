//! Feeder daemon: connects the watchdog, the mailboxes, the BMC and the agent's socket to the feeder's loops.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorumfence_drivers::feeder::{FeederSocket, InBandTimer, LinuxWatchdog, MailboxFiles, lock_memory};
use quorumfence_node_core::feeder::{FeederDrivers, FeederService};
use quorumfence_raft::SystemClock;
use tokio::signal::unix::{SignalKind, signal};

use super::process::notify_ready;
use crate::production::Production;

/// Runs the feeder until it has been told to stop and its watchdog is disarmed.
pub async fn run() -> io::Result<()> {
    let root = Path::new("/");
    let socket = FeederSocket::listen(root)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Its default action would end the process, and so reset the host.
    let _hangup = signal(SignalKind::hangup())?;
    if let Err(error) = lock_memory() {
        tracing::warn!(%error, "cannot lock the feeder's memory, so heavy swapping could reset this host");
    }
    let drivers = FeederDrivers {
        watchdog: Arc::new(LinuxWatchdog::new(root)),
        mailboxes: Arc::new(MailboxFiles),
        timer: Arc::new(InBandTimer::new(root)),
    };
    let feeder = FeederService::<Production>::new(drivers, SystemClock);
    notify_ready();
    let ended = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        feeder.prepare_to_end().await;
    };
    tokio::select! {
        () = feeder.run() => {}
        () = socket.serve(|request| feeder.exchange(request)) => {}
        () = ended => {}
    }
    Ok(())
}
