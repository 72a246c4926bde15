//! Keeps the rows of protected transient guests across a reboot, which ends all that libvirt knows about them.
//!
//! A persistent guest's definition shows the log, when its host returns, that it has missed a snapshot (rule 77 in
//! `deploy/docs/safety.md`). For a transient guest, the row that is kept here does the same.
//!
//! Invariant: a row of an earlier boot is listed until the log has had it, and for as long as it names other disks than
//! the guest has on another host.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use quorumfence_machine::{BootId, GuardTable, InstanceState, Location};
use serde::{Deserialize, Serialize};

use super::lock;
use super::remembered::Remembered;
use crate::hypervisor::guard::GuardFiles;
use crate::order::Domain;

/// The log may ask for a definition's text some reports after it has decided where the guest belongs.
const HANDOVER: Duration = Duration::from_secs(60);

/// A guest as it last ran here.
#[derive(Debug, Serialize, Deserialize)]
struct Kept {
    boot: BootId,
    row: Domain,
    /// When the log was first found to have no more need of it.
    #[serde(skip)]
    unneeded_since: Option<Instant>,
}

/// The rows in the agent's directory.
#[derive(Debug)]
pub(super) struct TransientGuests {
    boot: BootId,
    kept: Mutex<Remembered<Kept>>,
}

impl TransientGuests {
    pub(super) fn open(files: GuardFiles, boot: BootId) -> Self {
        Self { boot, kept: Mutex::new(Remembered::open(files, "transient")) }
    }

    pub(super) fn sync(&self) -> Result<(), String> {
        lock(&self.kept).sync()
    }

    /// Keeps the transient guests of an inventory, and returns those of earlier boots that it lacks, as stopped guests.
    pub(super) fn update(&self, listed: &[Domain], table: &GuardTable, now: Instant) -> Vec<Domain> {
        let mut kept = lock(&self.kept);
        self.store(&mut kept, listed, table);
        kept.retain(|id, guest| match listed.iter().find(|row| row.instance == id) {
            Some(row) => row.details.transient && guest.boot == self.boot,
            None => self.is_needed(guest, table, now),
        });
        kept.values().filter(|guest| guest.boot != self.boot).map(|guest| guest.row.clone()).collect()
    }

    fn store(&self, kept: &mut Remembered<Kept>, listed: &[Domain], table: &GuardTable) {
        for row in listed.iter().filter(|row| row.details.transient && row.state == InstanceState::Running) {
            let is_protected = table.guests.get(&row.instance).is_some_and(|known| known.protected);
            if !is_protected || row.definition.is_empty() {
                continue;
            }
            let is_same = |earlier: &Kept| earlier.boot == self.boot && earlier.row.definition == row.definition;
            if kept.get(row.instance).is_some_and(is_same) {
                continue;
            }
            let mut stopped = Domain { state: InstanceState::Stopped, ..row.clone() };
            stopped.details.booted = false;
            stopped.details.notes.is_paused = false;
            kept.insert(row.instance, Kept { boot: self.boot, row: stopped, unneeded_since: None });
        }
    }

    /// Returns whether the log may still need the row of a guest that libvirt does not list.
    fn is_needed(&self, guest: &mut Kept, table: &GuardTable, now: Instant) -> bool {
        let known = table.ownership(&guest.row.instance, self.boot);
        if guest.boot == self.boot {
            // It may have ended while the agent was not heard.
            return known.is_some_and(|known| matches!(known.location, Location::Here | Location::Undecided));
        }
        let Some(known) = known.filter(|known| !*known.is_forgotten) else { return false };
        let has_other_disks = known.disks_digest.is_some() && known.disks_digest != guest.row.details.disks_digest;
        if known.location == Location::Undecided || has_other_disks {
            guest.unneeded_since = None;
            return true;
        }
        now - *guest.unneeded_since.get_or_insert(now) < HANDOVER
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Added, GuestDetails, InstanceId, Ownership};

    use super::*;

    const DB: InstanceId = InstanceId([1; 16]);
    const FIRST: BootId = BootId([1; 16]);
    const SECOND: BootId = BootId([2; 16]);

    fn row(state: InstanceState, disks: u64) -> Domain {
        Domain {
            instance: DB,
            name: "db".into(),
            state,
            definition: format!("<domain>{disks}</domain>"),
            ha_enabled: true,
            priority: 0,
            memory_mib: 64,
            autostart: false,
            details: GuestDetails { transient: true, disks_digest: Added(Some(disks)), ..GuestDetails::default() },
        }
    }

    fn table(boot: BootId, location: Location, disks: Option<u64>) -> GuardTable {
        let known = Ownership { protected: true, location, disks_digest: Added(disks), ..Ownership::default() };
        GuardTable { boot: Some(boot), guests: [(DB, known)].into(), ..GuardTable::default() }
    }

    #[test]
    fn the_last_disks_are_listed_after_a_reboot_until_the_log_has_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let open = |boot| TransientGuests::open(GuardFiles::new(folder.path()), boot);
        let (began, before) = (Instant::now(), table(FIRST, Location::Here, None));
        let guests = open(FIRST);
        for disks in [1, 2] {
            assert_eq!(guests.update(&[row(InstanceState::Running, disks)], &before, began), []);
        }
        assert_eq!(guests.update(&[], &before, began), [], "libvirt's list counts in the same boot");
        guests.sync().unwrap();

        let guests = open(SECOND);
        let elsewhere = |disks| table(SECOND, Location::Elsewhere("kvm2".parse().unwrap()), Some(disks));
        let last = [row(InstanceState::Stopped, 2)];
        for (table, handovers) in
            [(before.clone(), 0), (before, 2), (elsewhere(1), 4), (elsewhere(1), 6), (elsewhere(2), 8)]
        {
            assert_eq!(guests.update(&[], &table, began + HANDOVER * handovers), last);
        }
        assert_eq!(guests.update(&[], &elsewhere(2), began + HANDOVER * 9), []);
        guests.sync().unwrap();
        assert_eq!(open(SECOND).update(&[], &elsewhere(1), began), []);
    }
}
