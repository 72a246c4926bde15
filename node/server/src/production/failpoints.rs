//! Failpoints: let tests pause or crash a node at a named step.
//!
//! With `laboratory = true`, a node checks the `stalls` folder of its data directory. A file there is named after a
//! failpoint and holds milliseconds, or `panic`; the first task to reach the failpoint consumes it. Otherwise a
//! failpoint costs one read of an empty cell.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use quorumfence_drivers::input;
use quorumfence_raft::Failpoint;

/// The folder, below a data directory.
const FOLDER: &str = "stalls";

/// Cap on a pause: longer than any permit, election or timeout.
const STALL_MAX: Duration = Duration::from_secs(600);

/// A failpoint's file holds one number or word.
const FILE_BYTES_MAX: u64 = 1024;

static LABORATORY: OnceLock<PathBuf> = OnceLock::new();

/// Enables failpoints for the rest of this process's life.
pub(crate) fn enable(data_dir: &Path) {
    // The first node of a process decides: a laboratory has one process for each.
    LABORATORY.get_or_init(|| data_dir.join(FOLDER));
}

/// Pauses if the failpoint is set.
pub(crate) async fn pass(point: Failpoint) {
    let Some(stall) = LABORATORY.get().and_then(|folder| take(folder, point)) else { return };
    tracing::warn!(%point, ?stall, "pausing at a failpoint");
    hold(stall).await;
}

fn take(folder: &Path, point: Failpoint) -> Option<Duration> {
    let file = folder.join(point.name());
    let text = input::file_text(&file, FILE_BYTES_MAX).ok()?;
    // If two tasks read the file, only the one that removes it pauses.
    std::fs::remove_file(&file).ok()?;
    assert!(text.trim() != "panic", "the laboratory wants a panic at {point}");
    let millis = text.trim().parse().ok()?;
    Some(Duration::from_millis(millis).min(STALL_MAX))
}

async fn hold(stall: Duration) {
    tokio::time::sleep(stall).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_holds_one_passer_for_its_time_and_a_stranger_holds_nobody() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        assert_eq!(take(folder, Failpoint::FenceAfterPermit), None);
        std::fs::write(folder.join("fence-after-permit"), "1500\n").unwrap();
        assert_eq!(take(folder, Failpoint::FenceBeforePermit), None);
        assert_eq!(take(folder, Failpoint::FenceAfterPermit), Some(Duration::from_millis(1500)));
        assert_eq!(take(folder, Failpoint::FenceAfterPermit), None);
        std::fs::write(folder.join("fence-after-permit"), "9999999999").unwrap();
        assert_eq!(take(folder, Failpoint::FenceAfterPermit), Some(STALL_MAX));
        std::fs::write(folder.join("fence-after-permit"), "for ever").unwrap();
        assert_eq!(take(folder, Failpoint::FenceAfterPermit), None);
    }
}
