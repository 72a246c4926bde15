//! Disks that two guests write, although their definitions do not mark them shareable.
//!
//! The cluster does not start the second writer of such an *exclusive* disk. If both run already, `health` reports them.

use crate::guest::{GuestFile, StateKind};
use crate::id::{HostId, InstanceId, SegmentId};
use crate::outcome::InstanceState;
use crate::state::{Instance, Presence, State};
use crate::token::Token;

/// The hosts on which a path names the same disk: one host for a local disk, and a whole segment for a shared one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope<'a> {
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
    pub(crate) fn exclusive_disks(&self) -> impl Iterator<Item = &GuestFile> {
        self.details.iter().flat_map(|details| details.exclusive_disks.iter())
    }

    /// Returns the claim of a guest that a recovery or a request is about to start.
    fn start_claim(&self) -> Option<Claim> {
        let token = match self.assignment() {
            Some(order) => order.token,
            None => self.request_to_run()?.token,
        };
        Some(Claim::Starts(token, self.id))
    }
}

impl Instance {
    /// Returns the files that no other guest may write: its own disks, and the images that it reads.
    pub(crate) fn guarded_files(&self) -> impl Iterator<Item = &GuestFile> {
        let files = self.details.iter().flat_map(|details| &details.files);
        self.exclusive_disks().chain(files.filter(|file| file.kind == StateKind::Media))
    }

    /// Returns whether somebody has deleted it, so that another guest may have its disks.
    pub(crate) fn is_deleted(&self, state: &State) -> bool {
        let is_at_rest = self.state == InstanceState::Stopped && self.recovery.is_none();
        self.tracking.undefined && is_at_rest && !state.awaits_start(self) && !self.is_requested_to_run()
    }
}

impl State {
    pub(crate) fn disk_scope<'a>(&'a self, guest: &'a Instance, disk: &GuestFile) -> Scope<'a> {
        match self.segment_of(&guest.owner) {
            Some(segment) if segment.placement.is_shared(disk) => Scope::Segment(&segment.id),
            Some(_) | None => Scope::Host(&guest.owner),
        }
    }

    /// Returns the first exclusive disk of `guest` that `other` writes too, or reads, as it does a backing file.
    fn common_disk<'a>(&self, guest: &'a Instance, other: &Instance) -> Option<&'a GuestFile> {
        let is_read =
            |disk| other.guarded_files().any(|file| self.is_same_disk((&guest.owner, disk), (&other.owner, file)));
        guest
            .exclusive_disks()
            .find(|disk| self.has_disk_too(other, guest, disk) || (self.guards_disks() && is_read(disk)))
    }

    /// Returns whether a guest would write a disk of another protected one, whether or not that runs. A playbook that
    /// defines a guest again on its former host leaves such a duplicate, which the cluster must not start by itself.
    pub(crate) fn is_duplicate(&self, guest: &Instance) -> bool {
        self.guards_disks()
            && guest.exclusive_disks().next().is_some()
            && self.instances().any(|other| self.disk_taken_from(guest, other).is_some())
    }

    /// Returns the disk that makes `guest` a duplicate of `other`.
    pub(crate) fn disk_taken_from<'a>(&self, guest: &'a Instance, other: &Instance) -> Option<&'a GuestFile> {
        let counts = other.id != guest.id && other.ha_enabled;
        counts.then(|| self.common_disk(guest, other))?.filter(|_| !other.is_deleted(self))
    }

    pub(crate) fn has_disk_too(&self, other: &Instance, guest: &Instance, disk: &GuestFile) -> bool {
        let mut namesakes = other.exclusive_disks().filter(|theirs| theirs.path == disk.path);
        namesakes.any(|theirs| self.disk_scope(guest, disk) == self.disk_scope(other, theirs))
            || (self.guards_disks()
                && other
                    .exclusive_disks()
                    .any(|theirs| self.is_same_disk((&guest.owner, disk), (&other.owner, theirs))))
    }

    /// Returns the addresses by which other hosts know a disk of this host.
    pub(crate) fn disk_addresses(&self, host: &HostId, disk: &GuestFile) -> Vec<String> {
        disk.addresses(self.segment_of(host).map(|segment| (&segment.id, &*segment.placement)))
    }

    /// Returns whether two hosts mean the same disk on storage that they share.
    pub(crate) fn is_same_disk(&self, one: (&HostId, &GuestFile), other: (&HostId, &GuestFile)) -> bool {
        if one.1.image_name() != other.1.image_name() {
            return false;
        }
        let theirs = self.disk_addresses(other.0, other.1);
        self.disk_addresses(one.0, one.1).iter().any(|address| theirs.contains(address))
    }

    /// Returns whether a guest may be writing to its disks. That includes a guest whose host is silent.
    pub(crate) fn may_write(&self, guest: &Instance) -> bool {
        let has_process = matches!(guest.state, InstanceState::Running | InstanceState::Migrated);
        has_process && guest.recovery.is_none() && !guest.tracking.undefined && self.presence(guest) != Presence::Down
    }

    /// Returns why no host may start a guest now, because that would damage its disks or another guest's.
    pub(in crate::state) fn start_conflict(&self, guest: &Instance) -> Option<String> {
        // An agent may lift the last of these, so that one must not hide another.
        self.why_order_is_stale(guest)
            .or_else(|| self.disk_conflict(guest))
            .or_else(|| self.newer_disks_elsewhere(guest))
    }

    /// Returns why a guest must not be started: another one writes one of its disks, or is about to.
    fn disk_conflict(&self, guest: &Instance) -> Option<String> {
        let own_claim = guest.start_claim()?;
        // A guest without exclusive disks needs no search through all guests.
        guest.exclusive_disks().next()?;
        for other in self.instances().filter(|other| other.id != guest.id) {
            let Some(disk) = self.common_disk(guest, other) else { continue };
            let other_claim = if self.may_write(other) { Some(Claim::Runs) } else { other.start_claim() };
            if let Some(other_claim) = other_claim
                && other_claim < own_claim
            {
                let writer = name_on_host(other);
                if self.guards_disks() {
                    let advice =
                        "undefine the one that is a duplicate, or mark the disk shareable if both may write it";
                    return Some(format!("{writer} writes its {disk} too, or reads it; {advice}"));
                }
                return Some(format!("{writer} writes its {disk} too; stop that guest, or mark the disk shareable"));
            }
        }
        None
    }
}

/// Two guests that write one disk often have the same name, so the UUID is given too.
pub(crate) fn name_on_host(guest: &Instance) -> String {
    format!("{} ({}) on {}", guest.name, guest.id, guest.owner)
}
