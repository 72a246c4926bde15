//! Settings that a guest loses when its definition is replaced on its host, for example by reverting a snapshot.
//!
//! Protection is the user's choice, so the cluster only reports its loss. Autostart is different: the cluster has
//! switched it off in libvirt and noted it in the definition, so the cluster restores that note.

use crate::state::{Cluster, State};
use crate::{Event, GuestAction, GuestEvent, InstanceReport, LogIndex, TagChange};

/// Reports a loss of protection and repairs a loss of autostart, unless an open request explains the change.
///
/// It compares the listing with the stored guest, so it must run before the listing is stored.
pub(in crate::state) fn report_and_repair(state: &mut State, at: LogIndex, listing: &InstanceReport) -> Vec<Event> {
    let Some(guest) = state.instance(&listing.id) else { return Vec::new() };
    let Some(listed) = listing.details.as_ref() else { return Vec::new() };
    // An unprotected guest has nothing to lose: its agent gives autostart back to libvirt when it opts out.
    if !state.records_guests() || !guest.ha_enabled {
        return Vec::new();
    }

    let open_change = guest.tracking.requests.iter().find_map(|request| request.action.tag_change());
    let requested = open_change.cloned().unwrap_or_default();
    let lost_protection = !listing.ha_enabled && requested.enabled.is_none();
    let had_autostart = guest.details.as_ref().is_some_and(|stored| stored.autostart);
    let lost_autostart = had_autostart && !listed.autostart && !listed.transient && requested.autostart.is_none();
    // Before it is first armed, the cluster changes nothing on a host by itself (S11 in deploy/docs/safety.md).
    let restores_autostart = lost_autostart && state.cluster().is_some_and(Cluster::was_armed);
    if !lost_protection && !restores_autostart {
        return Vec::new();
    }

    let Some(guest) = state.instances.get_mut(&listing.id) else { return Vec::new() };
    let mut events = Vec::new();
    if lost_protection {
        events.push(guest.event(GuestEvent::ProtectionLost));
    }
    if restores_autostart {
        let change = TagChange { autostart: Some(true), ..TagChange::default() };
        events.push(guest.open_request(at, GuestAction::Tag(change)));
    }
    events
}
