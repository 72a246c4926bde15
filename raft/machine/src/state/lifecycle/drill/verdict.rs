//! The verdict of a fence drill: the hosts that a level stopped while it was off.

use super::has_rebooted;
use crate::policy::access::VoteCount;
use crate::policy::silence_min;
use crate::state::lifecycle::wiring;
use crate::state::{Host, State};
use crate::{ClusterTime, Drill, DrillFailure, Event, HostEvent, HostId, LogIndex, Trust};

/// Finds out whom the power-off has stopped, before the power returns.
pub(super) fn judge(state: &mut State, at: LogIndex, host: &mut Host, drill: &mut Drill) -> Vec<Event> {
    let survived = has_survived(state, host, drill);
    if survived {
        drill.failure = Some(DrillFailure::StillRuns);
        refute(state, at, host, drill.level);
    }
    let mut silenced = silenced_others(state, host, drill);
    let level = host.levels().get(usize::from(drill.level));
    let Some(level) = level.filter(|_| state.confirms_levels()) else { return Vec::new() };
    // A BMC that names this host and has stopped it switches no other.
    silenced.retain(|_| survived || !level.names_its_machine());
    if !silenced.is_empty() {
        drill.failure.get_or_insert(DrillFailure::PowerOff);
        // Were it only unconfirmed, the next apply of a site file would vouch for it again.
        refute(state, at, host, drill.level);
    }
    let mut events = Vec::new();
    for other in silenced {
        if survived {
            // Its own outlets cannot be right either. The drill's event says why; they have not read Off.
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
    // An earlier permit may have restored the power, and a person may start a host that its BMC has switched off. But no
    // host boots without its outlets.
    let needs_drill = host.levels().get(usize::from(drill.level)).is_some_and(|level| !level.names_its_machine());
    state.confirms_levels() && drill.permit.is_none() && needs_drill && votes.is_heard()
}

/// Returns the other hosts whose heartbeats ended without notice while the level was being switched off.
fn silenced_others(state: &State, host: &Host, drill: &Drill) -> Vec<HostId> {
    let slack = silence_min(&state.settings());
    let is_meanwhile =
        |last: ClusterTime| drill.since.since(last) <= drill.off_took + slack && last.since(drill.since) <= slack;
    let fell_silent =
        |other: &&Host| VoteCount::of(state, other, state.clock()).missed_since(other).is_some_and(is_meanwhile);
    let others = state.hosts().filter(|other| other.id != host.id && other.announced_stop().is_none());
    others.filter(fell_silent).map(|other| other.id.clone()).collect()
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
