//! Requests about an unprotected guest of a fenced host (rule 69 in deploy/docs/safety.md).
//!
//! A start protects the guest and then recovers it like any other. It must be protected, because only then does the
//! start guard refuse the definition that is left on its old host.
//!
//! That host's own table still has it as unprotected until its agent reaches a quorum. libvirt's autostart comes
//! earlier than that, so a guest that has it is not moved.

use crate::definitions::Departure;
use crate::guest::{GuestAction, TagChange};
use crate::reply::Rejected;
use crate::state::{Host, Instance, State, pinned, vote};
use crate::version::Version;

/// Decides about a request. For a start, it returns the change of the tag that must go with it.
pub(super) fn check(state: &State, guest: &Instance, action: &GuestAction) -> Result<Option<TagChange>, Rejected> {
    let Instance { name, owner, .. } = guest;
    if state.version() < Version::STARTS_UNPROTECTED {
        return Err(Rejected::Conflict(format!(
            "{name} is not protected and {owner} is fenced; bring {owner} back first"
        )));
    }
    if action.tag_change().is_some_and(|change| change.enabled == Some(true)) {
        let why =
            format!("{owner} is fenced; 'quorumfence instance start {}' protects {name} and recovers it", guest.id);
        return Err(Rejected::Conflict(why));
    }
    if !action.wants_running() {
        return Ok(None);
    }
    let host = state.host(owner).ok_or_else(|| Rejected::UnknownHost(owner.clone()))?;
    if let Some(why) = state.why_unprotected_guest_stays(guest, host) {
        return Err(Rejected::Conflict(format!("{name} cannot start on another host: {why}")));
    }
    Ok(Some(TagChange { enabled: Some(true), ..TagChange::default() }))
}

impl State {
    /// Returns why an unprotected guest of a fenced host cannot be started elsewhere.
    pub(crate) fn why_unprotected_guest_stays(&self, guest: &Instance, host: &Host) -> Option<String> {
        let Instance { id, owner, .. } = guest;
        if vote::is_back(self, owner) {
            return Some(format!("{owner} has booted again; start it there in a moment, when {owner} is admitted"));
        }
        // Once the host is removed, the cluster neither powers it on nor advises anybody to.
        let by_hand = format!(
            "If {owner} stays away for good, save the output of 'quorumfence instance export {id}', run 'quorumfence host \
             remove {owner}', and define the guest on another host. From then on {owner} must not boot with access to its \
             disks"
        );
        if !host.runs_start_guard() || self.cluster().is_none_or(|cluster| !cluster.was_armed()) {
            return Some(format!("{owner} had no start guard in force, so it could start a second copy. {by_hand}"));
        }
        if guest.details.as_ref().is_none_or(|details| details.disks_digest.is_none()) {
            return Some(format!(
                "it was stopped or its agent is old, so the cluster does not know its disks. {by_hand}"
            ));
        }
        if guest.has_libvirt_autostart() {
            return Some(format!("libvirt starts it when {owner} boots, so it would then run twice. {by_hand}"));
        }
        let Some(segment) = self.segment_of(owner) else { return Some(format!("{owner} is in no segment")) };
        Some(pinned(guest, &segment.placement)?.to_string())
    }
}

impl Instance {
    pub(crate) fn has_libvirt_autostart(&self) -> bool {
        self.details.as_ref().is_some_and(|details| *details.notes.has_libvirt_autostart)
    }

    /// Returns whether a host's start guard watches this guest, and whether a second copy there is stopped.
    pub(crate) fn is_guarded_on(&self, state: &State, host: &Host) -> bool {
        // Its new host may not have written the tag yet, or an operator may have switched it off again.
        let was_recovered_from_there = self.tracking.home.as_ref() == Some(&host.id) && host.fence().is_some();
        let was_left_there = self.owner != host.id
            && state.departure(&host.id, self.id).is_some_and(|left| left.order != Departure::NO_ORDER);
        self.ha_enabled
            || was_left_there
            || (was_recovered_from_there && state.version() >= Version::STARTS_UNPROTECTED)
    }
}
