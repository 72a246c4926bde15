//! Running copies of guests on a host that returns from a fence (rule 35 in deploy/docs/safety.md).
//!
//! A copy is a *stray* if the log does not let that host run the guest. Admission waits until strays are resolved:
//!
//! | the guest | its stray copy |
//! | --- | --- |
//! | is not protected | is left alone |
//! | runs or is being started elsewhere | is a *second copy*, and is stopped |
//! | is cut off from its disks on this host | is stopped like a second copy |
//! | runs nowhere else | is *adopted*: the guest stays on this host |
//!
//! Invariant: from cluster version 4 on, the only working copy of a guest is never ordered to stop (S10).

use crate::event::Event;
use crate::guest::GuestEvent;
use crate::id::{BootId, HostId, InstanceId};
use crate::outcome::InstanceState;
use crate::state::{Host, Instance, State, may_run_on, recovery};

/// Returns whether the copy of a guest on a returning host must be stopped.
pub(in crate::state) fn is_second_copy(state: &State, guest: &Instance, host: &Host) -> bool {
    if !guest.is_stray_on(host) {
        return false;
    }
    if !state.guards_guests() {
        // Older cluster versions stop every stray.
        return true;
    }
    if !guest.is_guarded_on(state, host) {
        return false;
    }
    if is_running_or_starting(guest) {
        return true;
    }
    let rank = CopyRank::of(guest, host);
    if may_run_on(state, guest.id).any(|other| CopyRank::of(guest, other) < rank) {
        return true;
    }
    // A copy that Ceph has cut off never writes again, so it only keeps the guest from its recovery.
    state.is_cut_off(guest, host)
}

/// Of several copies, the one with the lowest rank survives: one on a host that is not in a fence, then the owner's,
/// and then the first by the name of its host.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CopyRank<'a> {
    is_in_fence: bool,
    is_away_from_owner: bool,
    host: &'a HostId,
}

impl<'a> CopyRank<'a> {
    fn of(guest: &Instance, host: &'a Host) -> Self {
        Self { is_in_fence: host.fence().is_some(), is_away_from_owner: host.id != guest.owner, host: &host.id }
    }
}

/// Returns whether the log has a guest as running on its owner, or as being started by a recovery.
fn is_running_or_starting(guest: &Instance) -> bool {
    let runs_on_owner = guest.recovery.is_none() && guest.state == InstanceState::Running;
    runs_on_owner || guest.assignment().is_some()
}

/// Returns whether a returning host lists another host's guest as paused on its way in. libvirt shows a start that
/// hangs like a live migration, so admission waits until it is known which of the two it is.
pub(in crate::state) fn may_become_second_copy(guest: &Instance, host: &Host) -> bool {
    let Some(agent) = &host.agent else { return false };
    let is_arriving = agent.details.is_some() && agent.moving.contains(&guest.id);
    is_arriving && guest.ha_enabled && guest.owner != host.id
}

/// Returns whether a guest in recovery runs on a returning host, and stays there once that host is admitted.
pub(in crate::state) fn is_adopted(state: &State, guest: &Instance) -> bool {
    if !state.guards_guests() {
        return false;
    }
    may_run_on(state, guest.id).any(|host| host.fence().is_some() && !is_second_copy(state, guest, host))
}

/// Returns the copies that a boot of a host is being ordered to stop.
pub(in crate::state) fn second_copies(state: &State, name: &HostId, boot: BootId) -> Vec<InstanceId> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let Some(agent) = &host.agent else { return Vec::new() };
    if !state.guards_guests() || host.fence().is_none() || agent.boot != boot {
        return Vec::new();
    }
    // The guests of the fenced boot end with it, unless that boot has turned out to be alive.
    if state.is_fenced_boot(name, boot) && state.fenced_but_alive(host).is_none() {
        return Vec::new();
    }
    let running = agent.running.iter().filter_map(|id| state.instance(id));
    running.filter(|guest| is_second_copy(state, guest, host)).map(|guest| guest.id).collect()
}

/// Returns an event for each second copy that a host no longer runs. `copies` is what [`second_copies`] returned before
/// the host's new report was stored.
pub(in crate::state) fn stopped_copies(state: &State, name: &HostId, copies: &[InstanceId]) -> Vec<Event> {
    let Some(host) = state.host(name) else { return Vec::new() };
    let mut events = Vec::new();
    for guest in copies.iter().filter_map(|id| state.instance(id)) {
        if recovery::may_run(state, host, guest.id) {
            continue;
        }
        let was_only = !is_running_or_starting(guest) && may_run_on(state, guest.id).next().is_none();
        let what = GuestEvent::CopyStopped { was_only };
        events.push(Event::InstanceChanged { instance: guest.id, host: name.clone(), what });
    }
    events
}
