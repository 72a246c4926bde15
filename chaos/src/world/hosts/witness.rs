//! Records of the controllers' apply observers: each applied entry and each power-off that is sent.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow, ensure};
use quorumfence_machine::{ControllerId, LogIndex, WallMillis};
use quorumfence_node_server::telemetry::apply_observer;
use quorumfence_node_server::telemetry::apply_observer::{ObserverEvent, ObserverRecord};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::{TICK, pause};
use crate::history::account::Fact;
use crate::world::ear::{self, Ears};

/// So many ticks pass at most until a line that was written is read.
const TICKS_MAX: usize = 150;

/// Causes and their effects are further apart here than this.
const STEP_MAX: Duration = Duration::from_millis(10);

const SOCKET: &str = "witness";

/// Listens on a thread of its own: this world's calls block.
#[derive(Debug)]
pub(super) struct Witness {
    heard: Arc<Mutex<Vec<Result<ObserverRecord, String>>>>,
    /// When this machine booted, since the epoch: lines count from there, the rig's facts from the epoch.
    booted: Duration,
    ears: Ears,
    place: TempDir,
    _runtime: Runtime,
}

impl Witness {
    pub(super) fn open() -> anyhow::Result<Self> {
        let place = tempfile::tempdir().context("a directory for the observer's socket")?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
        let heard = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&heard);
        let keep = move |line| kept.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        let ears = runtime.block_on(async { ear::listen(&place.path().join(SOCKET), keep) })?;
        Ok(Self { heard, booted: booted()?, ears, place, _runtime: runtime })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.place.path().join(SOCKET)
    }

    /// Waits for the last words of controllers that are all dead.
    pub(super) fn hear_out(&self) -> anyhow::Result<()> {
        ensure!(soon(|| self.ears.heard_all()), "a controller that was killed still sends observations");
        let step = booted()?.abs_diff(self.booted);
        ensure!(step <= STEP_MAX, "this machine's wall clock was set by {step:?}, so the order of events is unknown");
        Ok(())
    }

    /// Waits until each of these controllers has told of an entry that it is known to have, or of a later one.
    pub(super) fn wait_for(&self, listed: &[(ControllerId, LogIndex)]) -> anyhow::Result<()> {
        for (id, last) in listed {
            let reaches = |line: &ObserverRecord| match line.said {
                ObserverEvent::Runs { applied: index }
                | ObserverEvent::Applied { index, .. }
                | ObserverEvent::Installed { index } => line.controller == *id && index >= *last,
                ObserverEvent::OffSent { .. } => false,
            };
            ensure!(
                soon(|| self.heard().iter().flatten().any(reaches)),
                "{id} lists {last} but never reported applying it"
            );
        }
        Ok(())
    }

    fn heard(&self) -> Vec<Result<ObserverRecord, String>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns what was said so far, in the order of its time.
    pub(super) fn facts(&self) -> anyhow::Result<Vec<Fact>> {
        let seen: Result<Vec<_>, _> = self.heard().into_iter().map(|line| line.map(ear::seen)).collect();
        let mut seen = seen.map_err(|lost| anyhow!("the history has gaps, so the run is inconclusive: {lost}"))?;
        seen.sort_by_key(|(at, _)| *at);
        let wall = |at| u64::try_from((self.booted + Duration::from_nanos(at)).as_millis()).map(WallMillis);
        seen.into_iter().map(|(at, seen)| Ok(Fact { at: wall(at)?, seen })).collect()
    }
}

/// Returns when this machine booted. Whoever is interrupted between the two clocks finds too early a moment, so it looks twice.
fn booted() -> anyhow::Result<Duration> {
    let look = || SystemTime::UNIX_EPOCH.elapsed().map(|wall| wall - Duration::from_nanos(apply_observer::now()));
    Ok(look()?.max(look()?))
}

fn soon(is_so: impl Fn() -> bool) -> bool {
    for _ in 0..TICKS_MAX {
        if is_so() {
            return true;
        }
        pause(TICK);
    }
    false
}
