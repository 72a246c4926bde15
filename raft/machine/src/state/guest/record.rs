//! Which text is a guest's record, with which the cluster starts it.
//!
//! | the guest | its record |
//! | --- | --- |
//! | runs | Its definition as it runs. |
//! | crashed, left, or ended with its host | That one stays, unless its owner edits the persistent definition. |
//! | may run on another host | That one stays, if its owner lists only disks that the guest had left. |
//! | was stopped, or its host announced its shutdown | Its persistent definition. |
//! | is down, and its owner cannot be asked | An operator may correct it. |
//!
//! Invariant: the details in the log describe the text that would be started (rule 66 in deploy/docs/safety.md).

use std::sync::Arc;

use crate::command::InstanceReport;
use crate::guest::{Correction, GuestAction, GuestDetails, RecordFacts, RecordOrigin, Resource};
use crate::id::HostId;
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::state::{Instance, State, may_run_on};
use crate::token::LogIndex;
use crate::version::Version;

/// What decides whether a listing replaces a guest's record, besides the guest and the listing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordRules {
    pub(super) version: Version,
    awaits_start: bool,
    /// A host other than its owner lists a process of it.
    may_run_elsewhere: bool,
}

impl Instance {
    /// Returns the facts about its record, if its agent reports them.
    pub fn record(&self) -> Option<&RecordFacts> {
        self.details.as_ref()?.record()
    }

    /// Returns the state to store when its owner lists it. A start that the guard refuses looks like a crash to libvirt, and
    /// must not bring back a guest that has migrated away.
    pub(crate) fn state_by(
        &self,
        listing: &InstanceReport,
        as_of: Option<LogIndex>,
        rules: RecordRules,
    ) -> InstanceState {
        let is_away = rules.version >= Version::GUARDS_DISKS && self.state == InstanceState::Migrated;
        if is_away && listing.state == InstanceState::Crashed && !self.is_requested_to_run() {
            return InstanceState::Migrated;
        }
        self.state_after(listing.state, as_of)
    }

    /// Returns whether the record from the guest's last run stays in force, although its owner lists it without a process.
    pub(crate) fn keeps_record(&self, listing: &InstanceReport, rules: RecordRules) -> bool {
        let Some(stored) = self.record() else { return false };
        // A migration back to the owner has failed, and left the definition from the guest's earlier stay there.
        if rules.may_run_elsewhere && !listing.state.is_here() && has_dormant_disk(listing, stored) {
            return true;
        }
        let Some(listed) = listing.details.as_deref().and_then(GuestDetails::record) else { return false };
        // If the text of that run never arrived, there is nothing to keep.
        if stored.origin != RecordOrigin::Running || self.tracking.definition_outdated || !self.ha_enabled {
            return false;
        }
        // An edit may be the cure for the crash, or a snapshot that must not be undone.
        if listed.persistent_digest != stored.persistent_digest || listed.metadata_digest != stored.metadata_digest {
            return false;
        }
        match listing.state {
            InstanceState::Running | InstanceState::Moving => false,
            InstanceState::Crashed | InstanceState::Migrated => true,
            // libvirt also lists a guest as stopped after a reboot, and in the middle of a reset.
            InstanceState::Stopped => {
                self.request_to_run().map_or(rules.awaits_start, |start| start.action != GuestAction::Start)
            }
        }
    }

    /// Returns the details to store if the record stays: those of the record, with the listing's news about the process.
    pub(super) fn details_with_kept_record(
        &self,
        listing: &InstanceReport,
        rules: RecordRules,
    ) -> Option<GuestDetails> {
        if !self.keeps_record(listing, rules) {
            return None;
        }
        let listed = listing.details.as_deref()?;
        let mut kept = self.details.as_deref()?.clone();
        kept.booted = listed.booted;
        kept.start_deferred = listed.start_deferred;
        kept.answers = listed.answers;
        kept.notes.is_paused = listed.notes.is_paused;
        kept.stall.clone_from(&listed.stall);
        kept.copied_state.clone_from(&listed.copied_state);
        Some(kept)
    }

    /// Replaces the record. The caller has made sure that the guest is down.
    pub(super) fn correct(&mut self, at: LogIndex, correction: &Correction) -> Result<(), Rejected> {
        let details = match self.details.as_mut() {
            Some(details) if details.digest == correction.replaces => Arc::make_mut(details),
            Some(_) | None => {
                let why = format!("the definition of {} has changed meanwhile; export it again", self.name);
                return Err(Rejected::Conflict(why));
            }
        };
        details.files.retain(|file| !correction.removed.contains(&file.path));
        details.exclusive_disks.retain(|file| !correction.removed.contains(&file.path));
        // Only the owner could read the other needs anew, and the targets check the new text anyway.
        details.needs.retain(|need| need.resource == Resource::Pool);
        details.digest = at.0;
        let uplinks = details.notes.record.take().unwrap_or_default().uplinks;
        let facts = RecordFacts { origin: RecordOrigin::Corrected, fingerprint: at.0, uplinks, ..Default::default() };
        *details.notes.record = Some(Box::new(facts));
        self.definition = correction.definition.as_str().into();
        self.tracking.refusals.clear();
        Ok(())
    }
}

/// Returns whether a listing has a disk that the guest does not write by its record.
fn has_dormant_disk(listing: &InstanceReport, record: &RecordFacts) -> bool {
    let Some(listed) = listing.details.as_deref() else { return false };
    listed.exclusive_disks.iter().any(|disk| record.dormant_disks.contains(disk))
}

impl State {
    pub(crate) fn record_rules(&self, guest: &Instance) -> RecordRules {
        let may_run_elsewhere = self.guards_disks() && may_run_on(self, guest.id).any(|host| host.id != guest.owner);
        RecordRules { version: self.version(), awaits_start: self.awaits_start(guest), may_run_elsewhere }
    }

    /// Returns whether the next start of a guest is to announce its addresses. That taints the domain, so a guest that
    /// stays on its host is left alone.
    pub(super) fn announces(&self, guest: &Instance) -> bool {
        let Some(segment) = self.segment_of(&guest.owner) else { return false };
        self.version() >= Version::ASKS_TARGETS && segment.policy.announce.is_on && guest.tracking.ordered_elsewhere
    }
}

/// Lets the persistent definitions count again on a host that has shut its guests down before a planned reboot.
pub(in crate::state) fn end_with_clean_shutdown(state: &mut State, host: &HostId) {
    let guests = state.instances_of(host).filter(|guest| guest.recovery.is_none() && guest.record().is_some());
    for id in Vec::from_iter(guests.map(|guest| guest.id)) {
        if let Some(guest) = state.instances.get_mut(&id)
            && let Some(details) = guest.details.as_mut().map(Arc::make_mut)
            && let Some(record) = details.notes.record.as_mut()
        {
            record.origin = RecordOrigin::Persistent;
            // The start may come before the host's next report, and must not make a second writer either.
            details.exclusive_disks.append(&mut record.dormant_disks);
        }
    }
}
