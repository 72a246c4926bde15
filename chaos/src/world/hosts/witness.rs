//! Keeps what the controllers' witnesses say: each entry that one applies, each off order that one sends.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow, bail};
use quorumfence_machine::WallMillis;
use quorumfence_node::wiring::testimony::{self, Line};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::facts::Fact;
use super::{TICK, pause};
use crate::world::ear::{self, Ears};

/// So many ticks pass at most until the last line of a killed controller is read.
const TICKS_MAX: usize = 150;

const SOCKET: &str = "witness";

/// Listens on a thread of its own: this world's calls block.
#[derive(Debug)]
pub(super) struct Witness {
    heard: Arc<Mutex<Vec<Result<Line, String>>>>,
    /// When this machine booted, since the epoch: lines count from there, the rig's facts from the epoch.
    booted: Duration,
    ears: Ears,
    place: TempDir,
    _runtime: Runtime,
}

impl Witness {
    pub(super) fn open() -> anyhow::Result<Self> {
        let place = tempfile::tempdir().context("a directory for the witness's socket")?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
        let heard = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&heard);
        let keep = move |line| kept.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        let ears = runtime.block_on(async { ear::listen(&place.path().join(SOCKET), keep) })?;
        let booted = SystemTime::UNIX_EPOCH.elapsed()? - Duration::from_nanos(testimony::now());
        Ok(Self { heard, booted, ears, place, _runtime: runtime })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.place.path().join(SOCKET)
    }

    /// Waits for the last words of controllers that are all dead.
    pub(super) fn hear_out(&self) -> anyhow::Result<()> {
        for _ in 0..TICKS_MAX {
            if self.ears.heard_all() {
                return Ok(());
            }
            pause(TICK);
        }
        bail!("a controller that was killed still talks to the witness")
    }

    /// Returns what was said so far, in the order of its time.
    pub(super) fn facts(&self) -> anyhow::Result<Vec<Fact>> {
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let seen: Result<Vec<_>, _> = heard.into_iter().map(|line| line.map(ear::seen)).collect();
        let mut seen = seen.map_err(|lost| anyhow!("the history has holes, so nothing can be judged: {lost}"))?;
        seen.sort_by_key(|(at, _)| *at);
        let wall = |at| u64::try_from((self.booted + Duration::from_nanos(at)).as_millis()).map(WallMillis);
        seen.into_iter().map(|(at, seen)| Ok(Fact { at: wall(at)?, seen })).collect()
    }
}
