//! Follows symbolic links on file servers, so that the start guard knows a disk by the file that it leads to.
//!
//! A call into a file server that is down never returns. So the agent asks on a thread that it can leave behind, and the
//! hook, which has to end, asks in another process.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use futures_util::future::join_all;
use quorumfence_machine::GuestFile;

use super::describe::one_line;
use super::mounts::Mounts;
use crate::order::Domain;
use crate::single_flight::{SingleFlight, lock};

/// How long the hook waits for all disks of a guest. QEMU is about to open the same paths.
const HOOK_WAIT: Duration = Duration::from_secs(3);
const HOOK_POLL: Duration = Duration::from_micros(500);

/// libvirt gives this folder to QEMU's user and group.
const OWNED_BY_QEMU: &str = "var/lib/libvirt/qemu";

/// Returns whether [`Mounts::locate`] has stopped following links on the way to a disk.
fn may_be_link(disk: &GuestFile, mounts: &Mounts) -> bool {
    let path = Path::new(&disk.path);
    path.is_absolute() && !disk.mount.is_empty() && mounts.file_system(path).is_some_and(|mount| !mount.is_local())
}

/// Returns the files to which some of these disks lead, or a sentence that says why that is unknown.
///
/// `root` is the root of the file system that has libvirt's directories.
pub(super) fn targets_promptly(disks: &[GuestFile], mounts: &Mounts, root: &Path) -> Result<Vec<GuestFile>, String> {
    let deadline = Instant::now() + HOOK_WAIT;
    let mut targets = Vec::new();
    for disk in disks.iter().filter(|disk| may_be_link(disk, mounts)) {
        let target = target_of(&disk.path, root, deadline)
            .map_err(|error| format!("it cannot find out which file the disk {} is: {error}", one_line(&disk.path)))?;
        if let Some(target) = target.filter(|target| *target != disk.path) {
            targets.push(mounts.locate(disk.kind, &target));
        }
    }
    Ok(targets)
}

/// Returns `None` if there is no such file.
fn target_of(path: &str, root: &Path, deadline: Instant) -> io::Result<Option<String>> {
    let mut realpath = Command::new("realpath");
    realpath.args(["-ez", "--", path]).env("LC_ALL", "C");
    match real_path(&mut realpath, deadline) {
        // A server with `root_squash` keeps root out of folders that QEMU may enter.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let Ok(of_qemu) = fs::metadata(root.join(OWNED_BY_QEMU)) else { return Err(error) };
            real_path(realpath.uid(of_qemu.uid()).gid(of_qemu.gid()), deadline)
        }
        answer => answer,
    }
}

fn real_path(realpath: &mut Command, deadline: Instant) -> io::Result<Option<String>> {
    let mut child = realpath.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    while child.try_wait()?.is_none() {
        if Instant::now() >= deadline {
            // It is not waited for, because a hung mount may keep even a killed process.
            child.kill()?;
            return Err(io::Error::other("its file server does not answer"));
        }
        thread::sleep(HOOK_POLL);
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(Some(String::from_utf8_lossy(&output.stdout).trim_end_matches('\0').into()));
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    match complaint.trim_end().rsplit(": ").next() {
        Some("No such file or directory" | "Not a directory") => Ok(None),
        Some("Permission denied") => Err(io::ErrorKind::PermissionDenied.into()),
        Some(_) | None => Err(io::Error::other(one_line(&complaint))),
    }
}

/// Follows the links of a host's protected guests.
#[derive(Debug, Default)]
pub(super) struct LinkReader {
    /// Where each path led when its server last answered.
    targets: Arc<Mutex<BTreeMap<String, String>>>,
    /// One for each mount, so that a dead one holds up no other.
    readings: SingleFlight<String, ()>,
}

impl LinkReader {
    /// Adds the files to which their disks lead to the disks of these guests.
    pub(super) async fn add_to(&self, guests: &mut [Domain], mounts: &Mounts, wait: Duration) {
        let mut by_mount: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let disks = guests.iter().filter(|guest| guest.ha_enabled).flat_map(|guest| &*guest.details.exclusive_disks);
        for disk in disks.filter(|disk| may_be_link(disk, mounts)) {
            by_mount.entry(disk.mount.clone()).or_default().insert(disk.path.clone());
        }
        lock(&self.targets).retain(|path, _| by_mount.values().any(|paths| paths.contains(path)));
        let mut readings = Vec::new();
        for (mount, paths) in &by_mount {
            let (targets, paths) = (Arc::clone(&self.targets), paths.clone());
            readings.push(self.readings.run(mount, wait, move || follow(paths, &targets)));
        }
        join_all(readings).await;

        let targets = lock(&self.targets);
        for guest in guests {
            let disks = &mut *guest.details.exclusive_disks;
            let target = |disk: &GuestFile| Some(mounts.locate(disk.kind, targets.get(&disk.path)?));
            let others = Vec::from_iter(disks.iter().filter_map(target).filter(|target| !disks.contains(target)));
            disks.extend(others);
        }
    }
}

fn follow(paths: BTreeSet<String>, targets: &Mutex<BTreeMap<String, String>>) {
    for path in paths {
        match fs::canonicalize(&path) {
            Ok(target) if target == Path::new(&path) => drop(lock(targets).remove(&path)),
            Ok(target) => drop(lock(targets).insert(path, target.to_string_lossy().into())),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Added, GuestDetails, InstanceId, InstanceState, StateKind};

    use super::*;

    #[tokio::test]
    async fn the_hook_and_the_agent_both_know_a_link_on_a_file_server_by_its_target() {
        let folder = tempfile::tempdir().unwrap();
        let point = fs::canonicalize(folder.path()).unwrap();
        fs::write(point.join("db-2.img"), "").unwrap();
        std::os::unix::fs::symlink("db-2.img", point.join("db.img")).unwrap();
        let mounts = Mounts::parse(&format!("40 1 0:50 / {} rw - nfs4 nas:/vm rw,nolock", point.display()));
        let disk = |name| mounts.locate(StateKind::Disk, &point.join(name).to_string_lossy());
        let disks = ["absent.img", "db-2.img", "db.img"].map(disk);
        assert_eq!(targets_promptly(&disks, &mounts, &point), Ok(vec![disk("db-2.img")]));

        let mut guests = [Domain {
            instance: InstanceId([1; 16]),
            name: "db".into(),
            state: InstanceState::Running,
            definition: String::new(),
            ha_enabled: true,
            priority: 0,
            memory_mib: 64,
            autostart: false,
            details: GuestDetails { exclusive_disks: Added(vec![disk("db.img")]), ..GuestDetails::default() },
        }];
        LinkReader::default().add_to(&mut guests, &mounts, Duration::from_secs(60)).await;
        assert_eq!(*guests[0].details.exclusive_disks, ["db.img", "db-2.img"].map(disk));
    }

    #[test]
    fn a_path_that_gets_no_answer_is_unknown_and_not_a_plain_file() {
        let silence = real_path(Command::new("sleep").arg("60"), Instant::now()).unwrap_err();
        assert_eq!(silence.to_string(), "its file server does not answer");
        assert!(real_path(&mut Command::new("/no/such/program"), Instant::now() + HOOK_WAIT).is_err());
    }

    #[test]
    fn only_a_missing_file_is_no_link() {
        let failing = |words: &str| {
            let mut realpath = Command::new("sh");
            realpath.args(["-c", "echo \"realpath: /vm/db.img: $0\" >&2; exit 1", words]);
            real_path(&mut realpath, Instant::now() + Duration::from_secs(60)).map_err(|error| error.to_string())
        };
        assert_eq!(failing("No such file or directory"), Ok(None));
        assert_eq!(failing("Permission denied"), Err("permission denied".into()));
        assert_eq!(failing("Stale file handle"), Err("realpath: /vm/db.img: Stale file handle".into()));

        let folder = tempfile::tempdir().unwrap();
        let circle = folder.path().join("db.img");
        std::os::unix::fs::symlink(&circle, &circle).unwrap();
        assert!(target_of(&circle.to_string_lossy(), folder.path(), Instant::now() + Duration::from_secs(60)).is_err());
    }
}
