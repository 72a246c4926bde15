//! Segments that protect all their guests.
//!
//! The protection of a guest is always its tag. In such a segment the cluster asks the owner's agent to tag each guest
//! that has no tag yet, as `instance set` would. So an opt-out holds, and a guest stays protected when it leaves the
//! segment or the option is switched off.

use crate::command::Change;
use crate::event::Event;
use crate::guest::{GuestAction, TagChange};
use crate::id::{HostId, InstanceId};
use crate::location::PolicyChange;
use crate::state::{Instance, State};
use crate::token::LogIndex;

impl State {
    /// Returns whether a guest's segment protects all guests, and this one is neither protected nor opted out.
    pub(crate) fn lacks_default_protection(&self, guest: &Instance) -> bool {
        if guest.ha_enabled || guest.tracking.undefined {
            return false;
        }
        let Some(segment) = self.segment_of(&guest.owner) else { return false };
        let Some(details) = guest.details.as_ref() else { return false };
        // Installers and the tools of libguestfs run transient guests that nobody wants back.
        *segment.policy.protect_all && details.notes.is_undecided && !details.transient
    }
}

/// Requests the tag for those guests of a host that lack it.
pub(in crate::state) fn tag_guests_of(state: &mut State, at: LogIndex, host: &HostId) -> Vec<Event> {
    let guests = state.instances_of(host).filter(|guest| state.lacks_default_protection(guest) && may_tag(guest));
    let guests: Vec<InstanceId> = guests.map(|guest| guest.id).collect();
    let mut events = Vec::new();
    for id in guests {
        if let Some(guest) = state.instances.get_mut(&id) {
            let change = TagChange { enabled: Some(true), ..TagChange::default() };
            events.push(guest.open_request(at, GuestAction::Tag(change)));
        }
    }
    events
}

fn may_tag(guest: &Instance) -> bool {
    // A tag that cannot be read may be a misspelt opt-out.
    let has_bad_tag = guest.details.as_ref().is_some_and(|details| !details.problem.is_empty());
    // A request that has failed would fail with every report. A finding asks for a person instead.
    let has_failed = !guest.tracking.failure.is_empty();
    let is_being_tagged = guest.tracking.requests.iter().any(|request| request.action.is_tag());
    !has_bad_tag && !has_failed && !is_being_tagged && guest.recovery.is_none()
}

/// Requests the tag for the guests that a change, which has just been applied, has put under the option.
#[expect(clippy::wildcard_enum_match_arm, reason = "most changes touch neither the option nor a host's segment")]
pub(in crate::state) fn follow(state: &mut State, at: LogIndex, change: &Change) -> Vec<Event> {
    let hosts: Vec<HostId> = match change {
        Change::HostEnrol { host, .. } | Change::HostPlace { host, .. } => vec![host.clone()],
        Change::Policy(PolicyChange::Segment { segment, patch }) if *patch.protect_all == Some(true) => {
            state.hosts().filter(|host| host.segment() == Some(segment)).map(|host| host.id.clone()).collect()
        }
        _ => Vec::new(),
    };
    hosts.iter().flat_map(|host| tag_guests_of(state, at, host)).collect()
}
