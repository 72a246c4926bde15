//! Check of a folder: whether its file system is mounted and answers, and which folder it is.
//!
//! Identities come from the file system where possible, because a copy of a folder has its marker file too. Clusters
//! store them and hosts compare them, so their wording must not change.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use quorumfence_machine::{StoreReading, StoreStatus};

use super::{device, hidden, of_error, unchecked};
use crate::hypervisor::describe::one_line;
use crate::hypervisor::mounts::{Mount, Mounts};
use crate::input;

/// The file by which an operator identifies a folder whose file system does not.
const MARKER: &str = ".quorumfence-id";
const MARKER_BYTES_MAX: u64 = 128;

/// File systems that several hosts mount from one block device.
const CLUSTER_TYPES: [&str; 2] = ["gfs2", "ocfs2"];

/// FUSE gives the root of every mount this inode number, whichever directory of the server it is.
const FUSE_ROOT: u64 = 1;

pub(super) fn check(path: &Path, wanted_mount: &str) -> StoreReading {
    let mounts = Mounts::read().unwrap_or_default();
    let Some(mount) = mounts.file_system(path) else { return unchecked("the agent cannot read the mount table") };
    if !wanted_mount.is_empty() && mounts.name_at(path) != wanted_mount {
        return StoreReading::with_problem(StoreStatus::Missing, format!("'{wanted_mount}' is not mounted"));
    }
    if mounts.is_hidden(path) {
        return hidden();
    }
    match identify(path, mount) {
        Ok(reading) if mount.is_read_only => {
            StoreReading { status: StoreStatus::ReadOnly, problem: "it is mounted read-only".into(), ..reading }
        }
        // A guest whose image has all its blocks still writes there, so a start is not refused.
        Ok(reading) if is_full(path) => StoreReading { problem: "its file system is full".into(), ..reading },
        Ok(reading) => reading,
        Err(error) => of_error(&error),
    }
}

/// Some FUSE file systems report no size at all.
fn is_full(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|space| space.f_blocks > 0 && space.f_bavail == 0)
}

fn identify(path: &Path, mount: &Mount) -> io::Result<StoreReading> {
    // Unlike the attributes of a folder, this is never answered from a cache.
    rustix::fs::statfs(path)?;
    if let Some(export) = &mount.export {
        return Ok(StoreReading::identified(format!("export {export}")));
    }
    let metadata = fs::metadata(path)?;
    if mount.is_local() {
        return Ok(StoreReading::identified(local_identity(&metadata)));
    }
    let file_system = if CLUSTER_TYPES.contains(&mount.kind.as_str()) {
        device::identity(metadata.dev())
    } else {
        ceph_fsid(path).filter(|_| metadata.ino() != FUSE_ROOT)
    };
    match file_system {
        Some(file_system) => Ok(StoreReading::identified(format!("inode {} of {file_system}", metadata.ino()))),
        None => marker(path),
    }
}

/// Identifies a file or folder on a local file system. Hosts that were cloned from one image differ only in the machine.
pub(super) fn local_identity(metadata: &Metadata) -> String {
    let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let machine = fs::read_to_string("/sys/class/dmi/id/product_uuid");
    let machine = machine.map(|uuid| format!(" of machine {}", uuid.trim())).unwrap_or_default();
    format!("local inode {}-{:x}{machine}", metadata.ino(), born.as_millis())
}

fn ceph_fsid(path: &Path) -> Option<String> {
    let mut value = [0_u8; 64];
    let length = rustix::fs::getxattr(path, "ceph.cluster_fsid", &mut value).ok()?;
    Some(format!("Ceph cluster {}", one_line(&String::from_utf8_lossy(&value[..length]))))
}

fn marker(folder: &Path) -> io::Result<StoreReading> {
    let path = folder.join(MARKER);
    let problem = match input::file_text(&path, MARKER_BYTES_MAX) {
        Ok(text) if !text.trim().is_empty() => {
            return Ok(StoreReading::identified(format!("marker {}", one_line(&text))));
        }
        Ok(_) => "its marker is empty".into(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => "its file system does not identify it".into(),
        Err(error) if error.raw_os_error().is_none() => format!("its marker is malformed: {error}"),
        Err(error) => return Err(error),
    };
    let problem = format!("{problem}; on one host, write a new UUID to {}", path.display());
    Ok(StoreReading::with_problem(StoreStatus::Reached, problem))
}

/// Returns a number made of a file's size and of the time of its last write. The server is asked, and not the cache.
pub(super) fn file_stamp(path: &Path) -> Result<u64, String> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
    let facts = statx(CWD, path, AtFlags::STATX_FORCE_SYNC, StatxFlags::MTIME | StatxFlags::SIZE)
        .map_err(|error| error.to_string())?;
    let seconds = facts.stx_mtime.tv_sec.cast_unsigned();
    Ok(seconds.wrapping_mul(1_000_000_000).wrapping_add(facts.stx_mtime.tv_nsec.into()).wrapping_add(facts.stx_size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_keeps_its_identity_and_another_one_at_its_path_does_not_get_it() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("images");
        assert_eq!(check(&path, "").status, StoreStatus::Missing);
        fs::create_dir(&path).unwrap();
        let first = check(&path, "");
        fs::write(path.join("db"), "").unwrap();
        assert_eq!(check(&path, ""), first);
        assert_eq!(check(&path, "nas:/vm on /srv").problem, "'nas:/vm on /srv' is not mounted");
        fs::rename(&path, parent.path().join("old")).unwrap();
        fs::create_dir(&path).unwrap();
        assert_ne!(check(&path, "").identity, first.identity);
    }

    #[test]
    fn a_marker_is_read_as_editors_save_it_and_a_bad_one_identifies_nothing() {
        let folder = tempfile::tempdir().unwrap();
        for (content, identity) in
            [("a1\n", "marker a1"), ("\u{feff}a1 \r\n", "marker a1"), ("\n", ""), (&"a".repeat(999), "")]
        {
            fs::write(folder.path().join(MARKER), content).unwrap();
            assert_eq!(marker(folder.path()).unwrap().identity, identity);
        }
    }
}
