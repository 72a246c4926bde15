//! Maps state files to their guests, according to the definitions that libvirt has written on this host.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorumfence_machine::{InstanceId, StateFileId};

use super::Place;
use super::files::stamp;
use crate::hypervisor::definition::{self, child};

/// The status files of running guests.
const LIVE: &str = "run/libvirt/qemu";

/// The persistent definitions.
const PERSISTENT: &str = "etc/libvirt/qemu";

/// The definitions of a host. A file is parsed again only when it has changed.
#[derive(Debug, Default)]
pub(super) struct Definitions {
    files: BTreeMap<PathBuf, (u64, Option<Guest>)>,
    /// A running guest's live definition hides its persistent one.
    guests: BTreeMap<InstanceId, Guest>,
}

#[derive(Debug, Clone)]
struct Guest {
    instance: InstanceId,
    name: String,
    is_running: bool,
    places: Vec<Place>,
}

impl Definitions {
    /// Reads what has changed.
    pub(super) fn refresh(&mut self, root: &Path) {
        let mut earlier = std::mem::take(&mut self.files);
        self.guests.clear();
        let entries = [PERSISTENT, LIVE].into_iter().flat_map(|directory| fs::read_dir(root.join(directory)));
        for path in entries.flatten().flatten().map(|entry| entry.path()) {
            let status = rustix::fs::stat(&path).ok().filter(|_| path.extension().is_some_and(|end| end == "xml"));
            let Some(now) = status.as_ref().map(stamp) else { continue };
            let unchanged = earlier.remove(&path).filter(|(then, _)| *then == now);
            let guest = unchanged.map_or_else(|| read(&path), |(_, guest)| guest);
            self.guests.extend(guest.clone().map(|guest| (guest.instance, guest)));
            self.files.insert(path, (now, guest));
        }
    }

    /// Returns the place of a state file; `None` if the guest is not defined, or keeps no such state in libvirt's
    /// directories.
    pub(super) fn place(&self, (instance, kind): StateFileId) -> Option<&Place> {
        self.guests.get(&instance)?.places.iter().find(|place| place.kind() == kind)
    }

    pub(super) fn is_running(&self, instance: InstanceId) -> bool {
        self.guests.get(&instance).is_some_and(|guest| guest.is_running)
    }

    /// Refuses UEFI variables that may be another guest's. A renamed guest keeps its file, so the name alone cannot decide.
    pub(super) fn check_owner(&self, instance: InstanceId, place: &Place) -> Result<(), String> {
        let Place::Nvram(file) = place else { return Ok(()) };
        let has_own_name = |guest: &Guest| file.rsplit_once("_VARS.").is_some_and(|(name, _)| name == guest.name);
        if self.guests.get(&instance).is_some_and(has_own_name) {
            return Ok(());
        }
        let mut guests = self.files.values().filter_map(|(_, guest)| guest.as_ref());
        match guests.find(|guest| guest.instance != instance && guest.places.contains(place)) {
            Some(other) => Err(format!("the definition of {} names the file {file} too", other.name)),
            None => Ok(()),
        }
    }
}

fn read(path: &Path) -> Option<Guest> {
    let text = fs::read_to_string(path).ok()?;
    let document = roxmltree::Document::parse(&text).ok()?;
    let root = document.root_element();
    let is_running = root.has_tag_name("domstatus");
    let domain = if is_running { child(root, "domain")? } else { root };
    let guest = definition::read(domain).ok()?;
    Some(Guest { places: Place::all(domain, &guest), instance: guest.instance, name: guest.name, is_running })
}
