//! Follows symbolic links on file servers, so that the start guard knows a disk by the file that it leads to.
//!
//! A call into a file server that is down never returns. So the agent asks on a thread that it can leave behind, and the
//! hook, which has to end, asks in another process.

use std::collections::{BTreeMap, BTreeSet};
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

/// Returns whether [`Mounts::locate`] has stopped following links on the way to a disk.
fn may_be_link(disk: &GuestFile, mounts: &Mounts) -> bool {
    let path = Path::new(&disk.path);
    path.is_absolute() && !disk.mount.is_empty() && mounts.file_system(path).is_some_and(|mount| !mount.is_local())
}

/// Returns the files to which some of these disks lead, or a sentence that says why that is unknown.
pub(super) fn targets_promptly(disks: &[GuestFile], mounts: &Mounts) -> Result<Vec<GuestFile>, String> {
    let deadline = Instant::now() + HOOK_WAIT;
    let mut targets = Vec::new();
    for disk in disks.iter().filter(|disk| may_be_link(disk, mounts)) {
        let target = real_path(Command::new("realpath").args(["-ez", "--", &disk.path]), deadline)
            .map_err(|error| format!("it cannot find out which file the disk {} is: {error}", one_line(&disk.path)))?;
        if !target.is_empty() && target != disk.path {
            targets.push(mounts.locate(disk.kind, &target));
        }
    }
    Ok(targets)
}

/// Returns an empty path if there is no such file.
fn real_path(realpath: &mut Command, deadline: Instant) -> io::Result<String> {
    let mut child = realpath.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    while child.try_wait()?.is_none() {
        if Instant::now() >= deadline {
            // It is not waited for, because a hung mount may keep even a killed process.
            child.kill()?;
            return Err(io::Error::other("its file server does not answer"));
        }
        thread::sleep(HOOK_POLL);
    }
    let target = child.stdout.map(io::read_to_string).transpose()?.unwrap_or_default();
    Ok(target.trim_end_matches('\0').into())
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
        assert_eq!(targets_promptly(&disks, &mounts), Ok(vec![disk("db-2.img")]));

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
}
