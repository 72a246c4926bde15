//! Disks that two guests write, although their definitions do not mark them shareable.

use std::collections::BTreeMap;

use crate::state::{Instance, State};
use crate::{GuestFile, HostId, InstanceId, InstanceState, Presence, SegmentId, Token};

/// Where a path means one disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope<'a> {
    Host(&'a HostId),
    Segment(&'a SegmentId),
}

/// A guest's right to its disks, strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Runs,
    /// Of two starts, the one that was decided first goes ahead.
    Starts(Token, InstanceId),
}

impl Instance {
    fn exclusive_disks(&self) -> impl Iterator<Item = &GuestFile> {
        self.details.iter().flat_map(|details| details.exclusive_disks.iter())
    }

    fn start_claim(&self) -> Option<Claim> {
        let requested = self.tracking.requests.iter().find(|open| open.action.power() == Some(true));
        let token = self.assignment().map(|order| order.token).or(requested.map(|open| open.token))?;
        Some(Claim::Starts(token, self.id))
    }
}

impl State {
    fn scope<'a>(&'a self, guest: &'a Instance, disk: &GuestFile) -> Scope<'a> {
        let shared = self.segment_of(&guest.owner).filter(|segment| segment.placement.is_shared(disk));
        shared.map_or(Scope::Host(&guest.owner), |segment| Scope::Segment(&segment.id))
    }

    /// A guest on a silent host may still be writing.
    fn may_write(&self, guest: &Instance) -> bool {
        let has_process = matches!(guest.state, InstanceState::Running | InstanceState::Migrated);
        has_process && guest.recovery.is_none() && !guest.tracking.undefined && self.presence(guest) != Presence::Down
    }

    /// Returns why a guest must not be started: another one writes one of its disks, or is about to.
    pub(super) fn disk_conflict(&self, guest: &Instance) -> Option<String> {
        let own_claim = guest.start_claim()?;
        guest.exclusive_disks().next()?;
        self.instances().filter(|other| other.id != guest.id).find_map(|other| {
            let is_same = |disk: &&GuestFile| {
                let mut same_path = other.exclusive_disks().filter(|theirs| theirs.path == disk.path);
                same_path.any(|theirs| self.scope(other, theirs) == self.scope(guest, disk))
            };
            let disk = guest.exclusive_disks().find(is_same)?;
            let claim = if self.may_write(other) { Claim::Runs } else { other.start_claim()? };
            (claim < own_claim).then(|| {
                format!("{} writes its {disk} too; stop that guest, or mark the disk shareable", name_on_host(other))
            })
        })
    }

    /// Returns what is wrong with each running guest that writes a disk of another running guest.
    pub(super) fn shared_disks(&self) -> BTreeMap<InstanceId, String> {
        let mut writers: BTreeMap<(Scope<'_>, &str), &Instance> = BTreeMap::new();
        let mut problems = BTreeMap::new();
        let runs =
            |guest: &&Instance| guest.state == InstanceState::Running && self.presence(guest) == Presence::AsReported;
        for guest in self.instances().filter(runs) {
            for disk in guest.exclusive_disks() {
                let first = *writers.entry((self.scope(guest, disk), &disk.path)).or_insert(guest);
                for (one, other) in [(guest, first), (first, guest)].into_iter().filter(|_| first.id != guest.id) {
                    let text = format!("on {} writes the {disk}, and so does {}", one.owner, name_on_host(other));
                    problems.insert(one.id, text);
                }
            }
        }
        problems
    }
}

/// Two such guests often have one name, so the UUID is given too.
fn name_on_host(guest: &Instance) -> String {
    format!("{} ({}) on {}", guest.name, guest.id, guest.owner)
}
