//! The incidents of cluster versions before 6, made from the kept events. Those have neither the time of the last
//! heartbeat nor the unprotected guests.

use std::collections::BTreeMap;

use super::{guests, host_failure};
use crate::event::{Event, EventRecord};
use crate::id::{HostId, InstanceId};
use crate::incident::{AffectedGuest, GuestOutcome, Incident, IncidentCause};
use crate::state::State;
use crate::time::WallMillis;

#[derive(Default)]
struct Replay {
    incidents: Vec<Incident>,
    /// The position of the incident of each absent host.
    of_host: BTreeMap<HostId, usize>,
    /// The position of each guest's last incident.
    of_guest: BTreeMap<InstanceId, usize>,
    now: WallMillis,
}

/// Returns the incidents, oldest first.
pub(super) fn from_events(state: &State) -> Vec<Incident> {
    let mut replay = Replay::default();
    for record in state.events_from(0) {
        replay.take(record);
    }
    for incident in &mut replay.incidents {
        // A guest's downtime can have ended without an event. The return of its host is the best guess of the time.
        let guess = incident.host_back.unwrap_or(replay.now);
        if incident.host_back.is_none()
            && let Some(host) = state.host(&incident.host)
        {
            let unmentioned = guests::of_host(state, host);
            incident.guests = unmentioned.into_iter().chain(std::mem::take(&mut incident.guests)).collect();
        }
        guests::update(state, incident, guess, None);
        let ends = incident.guests.values().filter_map(|guest| Some(guest.end.as_ref()?.0));
        incident.end_if_over(ends.max().or(incident.proven).unwrap_or(guess));
    }
    replay.incidents
}

impl Replay {
    fn take(&mut self, record: &EventRecord) {
        // The events of a membership entry have no time.
        if record.wall.0 > 0 {
            self.now = record.wall;
        }
        let event = &record.event;
        // A reboot may have been planned. One that was not is followed by a fence.
        if let Some((host, cause @ IncidentCause::Silence)) = host_failure(event)
            && !self.of_host.contains_key(host)
        {
            self.of_host.insert(host.clone(), self.incidents.len());
            self.incidents.push(Incident::new(record.sequence, host.clone(), cause, self.now));
        }
        if let Some((host, _)) = event.subject()
            && let Some(&position) = self.of_host.get(host)
        {
            if let Event::RecoveryPlanned { instance, .. } | Event::EvacuationBegun { instance, .. } = event {
                self.add_guest(position, *instance, record);
            }
            self.incidents[position].note(event, self.now);
            if self.incidents[position].host_back.is_some() {
                self.of_host.remove(host);
            }
        }
        if let Some(&position) = event.guest().and_then(|id| self.of_guest.get(&id)) {
            self.incidents[position].note(event, self.now);
        }
    }

    fn add_guest(&mut self, position: usize, id: InstanceId, record: &EventRecord) {
        if let Some(before) = self.of_guest.insert(id, position)
            && before != position
        {
            let earlier = &mut self.incidents[before];
            earlier.end_downtime(id, earlier.host_back.unwrap_or(self.now), GuestOutcome::LeftStopped);
        }
        let name = record.instance_name.clone().into_set().unwrap_or_else(|| id.to_string());
        self.incidents[position].guests.entry(id).or_insert(AffectedGuest { name, is_protected: true, end: None });
    }
}
