//! Check of a block device: its WWID or UUID and the state of its paths, as sysfs has them. The device is not opened.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use quorumfence_machine::{StoreReading, StoreStatus};

use super::{failed, folder, hidden, of_error};
use crate::hypervisor::mounts::Mounts;

/// Where each kind of device has its identity: multipath and LVM, NVMe, SCSI, software RAID, virtio.
const IDENTITIES: [(&str, &str); 5] =
    [("dm/uuid", "UUID"), ("wwid", "WWID"), ("device/wwid", "WWID"), ("md/uuid", "UUID"), ("serial", "serial")];

/// The states in which a SCSI or NVMe path carries no I/O.
const DOWN_STATES: [&str; 5] = ["offline", "transport-offline", "blocked", "connecting", "dead"];

/// Devices are followed down through this many layers, such as LVM on a partition on multipath.
const LAYERS_MAX: u8 = 8;

pub(super) fn check(path: &Path) -> StoreReading {
    let metadata = match fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(_) if Mounts::read().is_ok_and(|mounts| mounts.is_hidden(path)) => return hidden(),
        Err(error) => return of_error(&error),
    };
    if metadata.file_type().is_block_device() { read(&sysfs(metadata.rdev())) } else { anonymous() }
}

/// Returns the identity of the device with this number.
pub(super) fn identity(number: u64) -> Option<String> {
    identity_at(&sysfs(number))
}

fn sysfs(number: u64) -> PathBuf {
    format!("/sys/dev/block/{}:{}", rustix::fs::major(number), rustix::fs::minor(number)).into()
}

fn anonymous() -> StoreReading {
    StoreReading::with_problem(StoreStatus::Reached, "it has no WWID or UUID")
}

fn read(device: &Path) -> StoreReading {
    if is_down(device, LAYERS_MAX) {
        return failed("all paths to it are down");
    }
    let reading = identity_at(device).map_or_else(anonymous, StoreReading::identified);
    if attribute(device, "ro").as_deref() == Some("1") {
        return StoreReading { status: StoreStatus::ReadOnly, problem: "it is read-only".into(), ..reading };
    }
    reading
}

fn identity_at(device: &Path) -> Option<String> {
    let own = IDENTITIES.iter().find_map(|(file, kind)| Some(format!("{kind} {}", attribute(device, file)?)));
    if own.is_some() {
        return own;
    }
    if let Some(number) = attribute(device, "partition") {
        return Some(format!("partition {number} of {}", identity_at(&device.join(".."))?));
    }
    let file = PathBuf::from(attribute(device, "loop/backing_file")?);
    Mounts::read().ok()?.file_system(&file).filter(|mount| mount.is_local())?;
    Some(format!("loop on {}", folder::local_identity(&fs::metadata(file).ok()?)))
}

fn is_down(device: &Path, layers: u8) -> bool {
    let Some(layers) = layers.checked_sub(1) else { return false };
    let Ok(entries) = fs::read_dir(device.join("slaves")) else {
        return device.join("partition").exists() && is_down(&device.join(".."), layers);
    };
    let lower = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
    if !lower.is_empty() {
        return lower.iter().all(|path| is_down(path, layers));
    }
    match attribute(device, "device/state") {
        Some(state) => DOWN_STATES.contains(&state.as_str()),
        // Multipath drops a path that stays down.
        None => attribute(device, "dm/uuid").is_some_and(|uuid| uuid.starts_with("mpath-")),
    }
}

fn attribute(device: &Path, name: &str) -> Option<String> {
    let text = fs::read_to_string(device.join(name)).ok()?;
    Some(text.trim().to_string()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_multipath_device_works_while_one_path_does() {
        let device = tempfile::tempdir().unwrap();
        let set = |name: &str, text: &str| {
            let path = device.path().join(name);
            fs::create_dir_all(path.parent().unwrap().with_file_name("slaves")).unwrap();
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            read(device.path())
        };
        let down = failed("all paths to it are down");
        assert_eq!(set("dm/uuid", "mpath-36001\n"), down);
        assert_eq!(set("slaves/sda/device/state", "transport-offline\n"), down);
        assert_eq!(set("slaves/sdb/device/state", "running\n"), StoreReading::identified("UUID mpath-36001".into()));
    }
}
