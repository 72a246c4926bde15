//! Settings that a guest loses when its definition is replaced on its host, by a tool or by reverting a snapshot.
//!
//! | the new definition | effect |
//! | --- | --- |
//! | opts out | Protection ends, and an event says so. |
//! | has no tag | The agent is asked to write the last tag again. |
//! | has a tag that cannot be followed | Protection ends, and a finding says so until somebody decides. |
//! | lacks the note that the cluster has taken its autostart over | The agent is asked to restore the autostart. |
//!
//! Invariant: from cluster version 6 on, a guest whose protection nobody has switched off is protected, or is marked.

use crate::added::Added;
use crate::command::InstanceReport;
use crate::event::Event;
use crate::guest::{GuestAction, GuestEvent, TagChange};
use crate::state::{Cluster, Instance, State};
use crate::token::LogIndex;

/// Reports or repairs a loss of protection or of autostart, unless an open request explains the change.
///
/// It compares the listing with the stored guest, so it must run before the listing is stored.
pub(in crate::state) fn report_and_repair(state: &mut State, at: LogIndex, listing: &InstanceReport) -> Vec<Event> {
    let Some(listed) = listing.details.as_ref() else { return Vec::new() };
    if !state.records_guests() {
        return Vec::new();
    }
    // Before it is first armed, the cluster changes nothing on a host by itself (S11 in deploy/docs/safety.md).
    let may_repair = state.cluster().is_some_and(Cluster::was_armed);
    let Some(guest) = state.instances.get_mut(&listing.id) else { return Vec::new() };
    if !listed.notes.is_undecided {
        *guest.tracking.lost_protection = false;
    }
    // An unprotected guest has nothing to lose: its agent gives autostart back to libvirt when it opts out.
    if !guest.ha_enabled {
        return Vec::new();
    }

    let open_change = guest.tracking.requests.iter().find_map(|request| request.action.tag_change());
    let requested = open_change.cloned().unwrap_or_default();
    let mut events = Vec::new();
    let mut repair = TagChange::default();
    if !listing.ha_enabled && requested.enabled.is_none() {
        *guest.tracking.lost_protection = listed.notes.is_undecided;
        if listed.notes.is_undecided && listed.problem.is_empty() && may_repair {
            repair = requested.clone().after(stored_tag(guest));
        } else {
            events.push(guest.event(GuestEvent::ProtectionLost));
        }
    }
    let had_autostart = guest.details.as_ref().is_some_and(|stored| stored.autostart);
    if had_autostart && !listed.autostart && !listed.transient && requested.autostart.is_none() && may_repair {
        repair.autostart = Some(true);
    }
    if repair != TagChange::default() {
        events.push(guest.open_request(at, GuestAction::Tag(repair)));
    }
    events
}

/// Returns the change that gives an untagged guest the tag which the log has for it.
fn stored_tag(guest: &Instance) -> TagChange {
    let mut tag = TagChange { enabled: Some(true), priority: Some(guest.priority), ..TagChange::default() };
    if let Some(details) = guest.details.as_ref() {
        tag.may_lose = Some(details.may_lose.clone());
        tag.max_restarts = details.max_restarts;
        tag.heartbeat = Some(details.heartbeat);
        tag.copy_state = Added(Some(!*details.refuses_copies));
    }
    tag
}
