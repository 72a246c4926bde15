//! Feeder daemon: connects the watchdog, the mailboxes, the BMC and the agent's socket to the feeder's loops.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io, thread};

use quorumfence_drivers::feeder::{FeederSocket, InBandTimer, LinuxWatchdog, MailboxFiles, lock_memory};
use quorumfence_node_core::feeder::{FEED_INTERVAL, FeederDrivers, FeederService};
use quorumfence_raft::SystemClock;
use tokio::signal::unix::{SignalKind, signal};

use super::process::notify_ready;
use crate::production::Production;

/// How often the feeder looks for a newer program.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the feeder until it has been told to stop or its program was replaced, and its watchdog is disarmed.
pub async fn run() -> io::Result<()> {
    run_with("").await
}

/// Does as [`run`], with the watchdog that has this file or identity. An empty text leaves the choice to the feeder.
pub async fn run_with(watchdog: &str) -> io::Result<()> {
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
        watchdog: Arc::new(LinuxWatchdog::new(root).choosing(watchdog)),
        mailboxes: Arc::new(MailboxFiles),
        timer: Arc::new(InBandTimer::new(root)),
    };
    let feeder = Arc::new(FeederService::<Production>::new(drivers, SystemClock));
    spawn_feeding_thread(Arc::downgrade(&feeder))?;
    notify_ready();
    let ended = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = upgraded(&feeder) => tracing::info!("the program was replaced, so the feeder ends to be started anew"),
        }
        feeder.prepare_to_end().await;
    };
    tokio::select! {
        () = feeder.run_without_feeding() => {}
        () = socket.serve(|request| feeder.exchange(request)) => {}
        () = ended => {}
    }
    Ok(())
}

/// The thread does nothing else, and ends with the feeder.
fn spawn_feeding_thread(feeder: Weak<FeederService<Production>>) -> io::Result<()> {
    let feeding = move || {
        while let Some(feeder) = feeder.upgrade() {
            feeder.feed();
            thread::sleep(FEED_INTERVAL.into());
        }
    };
    thread::Builder::new().name("feeding".into()).spawn(feeding).map(drop)
}

/// Waits until another program is installed in the place of this one, and the watchdog is not armed. Only systemd would
/// start that program, so without it this never returns.
async fn upgraded(feeder: &FeederService<Production>) {
    let is_supervised = std::env::var_os("NOTIFY_SOCKET").is_some();
    let Some(program) = std::env::current_exe().ok().filter(|_| is_supervised) else {
        return std::future::pending().await;
    };
    while feeder.is_armed() || !is_replaced(&program) {
        tokio::time::sleep(UPGRADE_INTERVAL).await;
    }
}

fn is_replaced(program: &Path) -> bool {
    match (fs::metadata(program), fs::metadata("/proc/self/exe")) {
        (Ok(installed), Ok(running)) => installed.ino() != running.ino(),
        _ => false,
    }
}
