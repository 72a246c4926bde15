//! Follows symbolic links on file servers, so that the start guard knows a disk by the file that it leads to.
//!
//! A call into a file server that is down never returns. So the agent asks on a thread that it can leave behind, and the
//! hook, which has to end, asks in another process.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use futures_util::future::join_all;
use quorumfence_machine::GuestFile;

use super::mounts::Mounts;
use crate::order::Domain;
use crate::single_flight::{SingleFlight, lock};

/// How long the hook waits for one disk. QEMU is about to open the same path.
const HOOK_WAIT: Duration = Duration::from_millis(200);
const HOOK_POLL: Duration = Duration::from_micros(500);

/// Returns whether [`Mounts::locate`] has stopped following links on the way to a disk.
fn may_be_link(disk: &GuestFile, mounts: &Mounts) -> bool {
    let path = Path::new(&disk.path);
    path.is_absolute() && !disk.mount.is_empty() && mounts.file_system(path).is_some_and(|mount| !mount.is_local())
}

/// Returns the files to which some of these disks lead. It gives up at the first that does not answer in time.
pub(super) fn targets_promptly(disks: &[GuestFile], mounts: &Mounts) -> Vec<GuestFile> {
    let mut targets = Vec::new();
    for disk in disks.iter().filter(|disk| may_be_link(disk, mounts)) {
        let Some(target) = real_path(&disk.path) else { break };
        if !target.is_empty() && target != disk.path {
            targets.push(mounts.locate(disk.kind, &target));
        }
    }
    targets
}

/// Returns an empty path if there is no such file, and `None` if there is no answer.
fn real_path(path: &str) -> Option<String> {
    let mut realpath = Command::new("realpath");
    realpath.args(["-ez", "--", path]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = realpath.spawn().ok()?;
    let began = Instant::now();
    while child.try_wait().ok()?.is_none() {
        if began.elapsed() >= HOOK_WAIT {
            // It is not waited for, because a hung mount may keep even a killed process.
            child.kill().ok()?;
            return None;
        }
        thread::sleep(HOOK_POLL);
    }
    let mut target = String::new();
    child.stdout?.read_to_string(&mut target).ok()?;
    Some(target.trim_end_matches('\0').into())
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
        assert_eq!(targets_promptly(&disks, &mounts), [disk("db-2.img")]);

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
}
