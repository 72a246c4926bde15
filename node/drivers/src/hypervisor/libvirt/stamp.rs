//! Notices changes for which libvirt has no event: snapshots, `--config` changes, autostart and deferred starts.
//!
//! libvirt replaces a domain's files by renaming, which changes the time of their directory. The agent may read that time, though
//! not the files.

use std::time::{Duration, SystemTime};

/// Poll interval. A host that dies sooner than this after a snapshot leaves the definition from before it.
pub(super) const POLL: Duration = Duration::from_millis(100);

const DIRECTORIES: [&str; 4] =
    ["/run/libvirt/qemu", "/etc/libvirt/qemu", "/etc/libvirt/qemu/autostart", "/run/quorumfence-guard"];

/// When each of the directories was changed last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DirectoryTimes([Option<SystemTime>; 4]);

impl DirectoryTimes {
    pub(super) fn read() -> Self {
        Self(DIRECTORIES.map(|path| std::fs::metadata(path).and_then(|directory| directory.modified()).ok()))
    }
}

/// Returns a number that changes whenever libvirt's QEMU driver starts; 0 if that cannot be seen.
pub(super) fn libvirt_run() -> u32 {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/run/libvirt/qemu/driver.pid").map_or(0, |file| u32::try_from(file.mtime()).unwrap_or(0))
}
