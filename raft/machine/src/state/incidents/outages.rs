//! What desired states add to incidents, from cluster version 7 on: every outage is one, and a failure that goes on or
//! comes back stays in its incident (rule 73 in deploy/docs/safety.md).

use super::{Group, guests, insert};
use crate::desired::OutageCause;
use crate::id::{HostId, InstanceId};
use crate::incident::{AffectedGuest, CRASH_LOOP_GAP, Incident, IncidentCause, IncidentPhase};
use crate::reply::{Rejected, Reply};
use crate::state::State;
use crate::state::apply::Effect;
use crate::time::{Millis, WallMillis};

/// Outages of one kind that the reconciler reports within this time share an incident.
const SAME_FAILURE: Millis = Millis(30_000);

fn incident_cause(cause: OutageCause) -> IncidentCause {
    match cause {
        OutageCause::Crash | OutageCause::NotRestarted | OutageCause::KeepsCrashing => IncidentCause::GuestCrash,
        OutageCause::Hang | OutageCause::Stall => IncidentCause::GuestHang,
        OutageCause::HostBoot | OutageCause::Autostart | OutageCause::Restart | OutageCause::Recovery => {
            IncidentCause::FailedStart
        }
        OutageCause::IoError => IncidentCause::IoError,
        OutageCause::LostStorage => IncidentCause::GuestStall,
        OutageCause::LostUplink => IncidentCause::LostUplink,
        OutageCause::NotRecovered
        | OutageCause::SavedOnLostHost
        | OutageCause::Unexplained
        | OutageCause::MigratedAway
        | OutageCause::LostInMigration
        | OutageCause::LostDefinition
        | OutageCause::Unconfirmed => IncidentCause::GuestDown,
    }
}

/// Puts a guest or a server whose outage the reconciler has reported into an incident. `number` is that of the event.
pub(super) fn open(state: &mut State, number: u64, host: &HostId, id: InstanceId, now: WallMillis) {
    let Some(outage) = state.outage_of(id) else { return };
    let cause = incident_cause(outage.cause);
    let began = if outage.began == WallMillis(0) { now } else { outage.began.min(now) };
    if reopen(state, host, id, cause, now) {
        return;
    }

    // All guests of an incident count their downtime from its beginning, so only those that failed together share one.
    let shared = state.incidents.group(&Group::OpenOn(host.clone())).find(|other| {
        other.cause == cause && other.began.0.abs_diff(began.0) < SAME_FAILURE.0 && !other.guests.contains_key(&id)
    });
    let mut incident = shared.cloned().unwrap_or_else(|| Incident::new(number, host.clone(), cause, now));
    incident.began = incident.began.min(began);
    incident.guests.insert(id, affected(state, host, id));
    insert(state, incident);
}

fn affected(state: &State, host: &HostId, id: InstanceId) -> AffectedGuest {
    if let Some(guest) = state.instance(&id) {
        return guests::affected(guest);
    }
    let down = state.host(host).and_then(|host| host.service.servers.down.get(&id));
    let name = down.map_or_else(|| id.to_string(), |down| down.printable_name(id));
    AffectedGuest { name, is_protected: true, end: None }
}

/// Opens the incident of a guest's last crash or hang again, if that was a short time ago. Returns whether it did.
pub(super) fn reopen(state: &mut State, host: &HostId, id: InstanceId, cause: IncidentCause, now: WallMillis) -> bool {
    let is_failure = |cause| matches!(cause, IncidentCause::GuestCrash | IncidentCause::GuestHang);
    if !is_failure(cause) || state.desired_state(&id).is_none() {
        return false;
    }
    let Some(last) = state.incidents.values().rfind(|incident| incident.guests.contains_key(&id)) else { return false };
    let Some((ran_since, _)) = last.guests.get(&id).and_then(|guest| guest.end.as_ref()) else { return false };
    let run = Millis(now.0.saturating_sub(ran_since.0));
    // The downtime of an incident's other guests must stay as it is.
    if run >= CRASH_LOOP_GAP || last.guests.len() > 1 {
        return false;
    }
    // A guest that was evicted goes on crashing on another host.
    if !is_failure(last.cause) || (last.host != *host && !last.is_crash_loop()) {
        return false;
    }

    let mut incident = last.clone();
    incident.ended = None;
    incident.guests.entry(id).and_modify(|guest| guest.end = None);
    incident.note_run_before_failure(run);
    if incident.announced == Some(IncidentPhase::Ended) {
        incident.announced = None;
    }
    state.incidents.insert(incident.number, incident);
    true
}

/// Returns the open incident of a host's stalled guests. It goes on as the host's own when the host is fenced for them.
pub(super) fn of_stalled_guests<'a>(state: &'a State, host: &HostId) -> Option<&'a Incident> {
    let mut open = state.incidents.group(&Group::OpenOn(host.clone()));
    open.find(|incident| {
        incident.cause == IncidentCause::GuestStall
            && incident.down_guests().any(|(id, _)| state.outage_of(*id).is_some())
    })
}

impl Incident {
    /// Returns whether a heartbeat of its host's failed boot, which arrived at this time, says better when it began.
    pub fn is_dated_better_by(&self, heard: WallMillis) -> bool {
        let is_sudden = matches!(self.cause, IncidentCause::PowerLoss | IncidentCause::Silence | IncidentCause::Reboot);
        // The two times are equal if no voter had missed the host, as after a power cut of the whole site.
        is_sudden && heard < self.opened && (self.began == self.opened || heard > self.began)
    }
}

/// Lets incidents begin at the last heartbeats of their hosts. The latest that any controller knows of counts.
pub(in crate::state) fn date_by_last_heartbeats(state: &mut State, heartbeats: &[(u64, WallMillis)]) -> Effect {
    let mut is_news = false;
    for (number, heard) in heartbeats {
        if state.incident(*number).is_some_and(|incident| incident.is_dated_better_by(*heard))
            && let Some(incident) = state.incidents.get_mut(number)
        {
            incident.began = *heard;
            is_news = true;
        }
    }
    if is_news {
        Ok((Reply::Done, Vec::new()))
    } else {
        Err(Rejected::Conflict("these incidents are dated already".into()))
    }
}
