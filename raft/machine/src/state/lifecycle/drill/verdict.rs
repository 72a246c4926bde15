//! The verdict of a fence drill: the hosts that a level stopped while it was off.
//!
//! | the drilled host | another host | verdict |
//! | --- | --- | --- |
//! | fell silent | runs on | The drill goes on. |
//! | fell silent | fell silent | The level is distrusted, unless it names its machine by UUID, as a BMC does. |
//! | announced a stop | | The drill fails, since it has shown nothing. |
//! | runs on | runs on | The level is distrusted. |
//! | runs on | fell silent | The level and the other host's outlets are distrusted. |
//!
//! A drill that distrusts its level fails. Other hosts count only from cluster version 5 on.

use super::has_rebooted;
use crate::device::Trust;
use crate::drill::{Drill, DrillFailure};
use crate::event::Event;
use crate::id::HostId;
use crate::lifecycle::HostEvent;
use crate::state::fence::access::VoteCount;
use crate::state::lifecycle::wiring;
use crate::state::silence::silence_min;
use crate::state::{Host, State};
use crate::token::LogIndex;
use crate::version::Version;

/// Finds out which hosts the power-off has stopped, before the power returns. The caller stores `host` and `drill`.
pub(super) fn judge(state: &mut State, at: LogIndex, host: &mut Host, drill: &mut Drill) -> Vec<Event> {
    let survived = has_survived(state, host, drill);
    if survived {
        drill.failure = Some(DrillFailure::StillRuns);
        refute(state, at, host, drill.level);
    }
    if host.announced_stop().is_some() && state.version() >= Version::TIMES_DRILLS {
        // A host that loses its power announces nothing, so this silence has another cause.
        drill.failure.get_or_insert(DrillFailure::PowerOff);
    }
    if !state.confirms_levels() {
        return Vec::new();
    }
    let Some(level) = host.levels().get(usize::from(drill.level)) else { return Vec::new() };
    // A BMC that names this host and has stopped it switches no other.
    if level.names_its_machine() && !survived {
        return Vec::new();
    }
    let silenced = silenced_others(state, host, drill);
    if !silenced.is_empty() {
        drill.failure.get_or_insert(DrillFailure::PowerOff);
        // If the level were only unconfirmed, the next apply of a site file would vouch for it again.
        refute(state, at, host, drill.level);
    }
    let mut events = Vec::new();
    for other in silenced {
        if survived {
            // This level feeds the other host, so the outlets enrolled for that host cannot be right either. Their
            // events are dropped, since those would say that they read Off. The drill's event gives the reason.
            wiring::distrust(state, at, &other, |level| !level.names_its_machine());
        }
        events.push(host.event(HostEvent::DrillSilenced { other }));
    }
    events
}

/// Returns whether the host runs although the level is off.
fn has_survived(state: &State, host: &Host, drill: &Drill) -> bool {
    let votes = VoteCount::of(state, host, state.clock());
    if !has_rebooted(host, drill) {
        return votes.missed_since(host).is_none();
    }
    // The host is in a new boot. That is harmless if an earlier permit may have restored the power.
    if !state.confirms_levels() || drill.permit.is_some() {
        return false;
    }
    // A person may start a host that its BMC has switched off, but no host boots without its outlets.
    let is_of_outlets = host.levels().get(usize::from(drill.level)).is_some_and(|level| !level.names_its_machine());
    is_of_outlets && votes.is_heard()
}

/// Returns the other hosts whose heartbeats ended without notice while the level was being switched off.
fn silenced_others(state: &State, host: &Host, drill: &Drill) -> Vec<HostId> {
    let slack = silence_min(&state.settings());
    // The drill is in the phase `On`, which began with the result of the power-off.
    let off_ended = drill.since;
    let mut silenced = Vec::new();
    for other in state.hosts() {
        if other.id == host.id || other.announced_stop().is_some() {
            continue;
        }
        let Some(last_heard) = VoteCount::of(state, other, state.clock()).missed_since(other) else { continue };
        let was_silent_before = off_ended.since(last_heard) > drill.off_took + slack;
        let was_heard_afterwards = last_heard.since(off_ended) > slack;
        if !was_silent_before && !was_heard_afterwards {
            silenced.push(other.id.clone());
        }
    }
    silenced
}

/// Distrusts a level that did not stop its host, or may have stopped another.
pub(super) fn refute(state: &State, at: LogIndex, host: &mut Host, level: u8) {
    let Some(level) = host.levels_mut().get_mut(usize::from(level)) else { return };
    for device in &mut level.devices {
        device.details.status.trust = Trust::Distrusted;
        device.details.status.as_of = at;
    }
    if state.confirms_levels() {
        level.void();
    }
}
