//! What a guest loses when its definition is replaced behind the cluster's back, as by reverting a snapshot.
//!
//! Its tag is its owner's input and stays as it is. Its autostart was given to the cluster, which gives it back.

use crate::state::{Cluster, State};
use crate::{Event, GuestAction, GuestEvent, InstanceReport, LogIndex, TagChange};

/// Compares the row that is about to be stored with the log's record.
pub(in crate::state) fn compare(state: &mut State, at: LogIndex, row: &InstanceReport) -> Vec<Event> {
    let was_armed = state.cluster().is_some_and(Cluster::was_armed);
    let Some((known, listed)) = state.instance(&row.id).zip(row.details.as_ref()) else { return Vec::new() };
    let requested = known.tracking.requests.iter().find_map(|open| open.action.tag_change()).cloned();
    let requested = requested.unwrap_or_default();
    let lost_protection = known.ha_enabled && !row.ha_enabled && requested.enabled.is_none();
    let had_autostart = known.details.as_ref().is_some_and(|details| details.autostart);
    let lost_autostart = had_autostart && !listed.autostart && !listed.transient && requested.autostart.is_none();
    // The agent itself gives the autostart back to a guest that has opted out.
    let gives_back = lost_autostart && known.ha_enabled && was_armed;
    if !state.records_guests() || !(lost_protection || gives_back) {
        return Vec::new();
    }
    let Some(guest) = state.instances.get_mut(&row.id) else { return Vec::new() };
    let mut events = Vec::from_iter(lost_protection.then(|| guest.event(GuestEvent::ProtectionLost)));
    if gives_back {
        events.push(
            guest.open_request(at, GuestAction::Tag(TagChange { autostart: Some(true), ..TagChange::default() })),
        );
    }
    events
}
