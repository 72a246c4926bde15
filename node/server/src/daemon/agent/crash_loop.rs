//! Crash loop detection. An agent that dies right after each start still sends heartbeats, so its host looks healthy.
//!
//! A file counts the starts of this boot, and is removed when a run lasts or ends in order.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_machine::{BootId, Millis};

/// A run of this length has taken several inventories.
pub(super) const STABLE_AFTER: Millis = Millis(30_000);

/// Short runs in a row that make a crash loop.
const SHORT_RUNS: u32 = 5;

const FILE_BYTES_MAX: u64 = 128;

#[derive(Debug, Clone)]
pub(super) struct StartCounter(PathBuf);

impl StartCounter {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self(data_dir.join("starts"))
    }

    /// Counts this start, and returns whether the agent is in a crash loop.
    pub(super) fn count(&self, boot: BootId) -> bool {
        let text = input::file_text(&self.0, FILE_BYTES_MAX).unwrap_or_default();
        let earlier: u32 =
            text.strip_prefix(&boot.to_string()).and_then(|count| count.trim().parse().ok()).unwrap_or(0);
        match fs::write(&self.0, format!("{boot} {}\n", earlier.saturating_add(1))) {
            Ok(()) => earlier >= SHORT_RUNS,
            Err(error) => {
                tracing::warn!(%error, "cannot count the agent's starts, so a crash loop is not noticed");
                false
            }
        }
    }

    pub(super) fn reset(&self) {
        if let Err(error) = fs::remove_file(&self.0)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot reset the count of the agent's starts");
        }
    }

    pub(super) async fn reset_when_stable(self) {
        tokio::time::sleep(STABLE_AFTER.into()).await;
        self.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_runs_in_a_row_and_in_one_boot_make_a_crash_loop() {
        let directory = tempfile::tempdir().unwrap();
        let counter = StartCounter::new(directory.path());
        for boot in [1, 2] {
            assert_eq!(
                [BootId([boot; 16]); 6].map(|boot| counter.count(boot)),
                [false, false, false, false, false, true]
            );
        }
        counter.reset();
        assert!(!counter.count(BootId([2; 16])));
    }
}
