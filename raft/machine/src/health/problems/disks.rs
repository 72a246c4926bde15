//! Disks that two running guests write.

use std::collections::BTreeMap;

use crate::guest::GuestFile;
use crate::id::InstanceId;
use crate::outcome::InstanceState;
use crate::state::guest::disks::{Scope, name_on_host};
use crate::state::{Instance, Presence, State};

impl State {
    /// Says which running guest writes a disk that only this guest's persistent definition names.
    pub(super) fn dormant_disk_conflict(&self, guest: &Instance) -> Option<String> {
        for disk in &guest.record()?.dormant_disks {
            let mut writers = self.instances().filter(|other| other.id != guest.id && self.may_write(other));
            if let Some(writer) = writers.find(|other| self.has_disk_too(other, guest, disk)) {
                return Some(format!("{} writes the {disk} of that definition", name_on_host(writer)));
            }
        }
        None
    }

    /// Returns what is wrong with each guest or server whose RBD image another machine writes, as Ceph's locks show.
    pub(super) fn second_ceph_writers(&self) -> BTreeMap<InstanceId, String> {
        let mut problems = BTreeMap::new();
        for host in self.hosts().filter(|host| host.up_boot().is_some()) {
            for (id, clients) in host.ceph_usage().into_iter().flat_map(|usage| &usage.guests) {
                let Some(address) = clients.second_writers.first() else { continue };
                let writer = match self.hosts().find(|other| other.has_used_ceph_address(address)) {
                    Some(other) => format!("{} at {address}", other.id),
                    None => format!("a machine at {address}"),
                };
                problems.insert(*id, format!("runs on {}, and {writer} writes its RBD image too", host.id));
            }
        }
        problems
    }

    /// Returns what is wrong with each running guest that writes a disk of another running guest.
    pub(super) fn double_writers(&self) -> BTreeMap<InstanceId, String> {
        let mut first_writers: BTreeMap<(Scope<'_>, &str), &Instance> = BTreeMap::new();
        let mut problems = BTreeMap::new();
        for guest in self.instances() {
            if guest.state != InstanceState::Running || self.presence(guest) != Presence::AsReported {
                continue;
            }
            for disk in guest.exclusive_disks() {
                let first = *first_writers.entry((self.disk_scope(guest, disk), &disk.path)).or_insert(guest);
                if first.id != guest.id {
                    problems.insert(guest.id, describe_double_write(guest, first, disk));
                    problems.insert(first.id, describe_double_write(first, guest, disk));
                }
            }
        }
        problems
    }
}

fn describe_double_write(guest: &Instance, other: &Instance, disk: &GuestFile) -> String {
    format!("on {} writes the {disk}, and so does {}", guest.owner, name_on_host(other))
}
