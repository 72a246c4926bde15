//! The single steps of incidents. People who have chosen no topics get the incidents' own messages in their place.

use std::collections::BTreeMap;

use quorumfence_machine::incident::Incident;
use quorumfence_machine::protection::{Code, FindingEvent};
use quorumfence_machine::{Event, EventRecord, GuestEvent, State, Version, WallMillis};

/// A finding is announced up to this many milliseconds after its cause has ended.
const FINDING_LAG_MS: u64 = 90_000;

/// Its end comes later, and a change of leader begins that wait anew.
const END_LAG_MS: u64 = 600_000;

/// The incidents of each host and guest, by the subject of its findings.
#[derive(Default)]
pub(super) struct Steps<'a>(BTreeMap<String, Vec<&'a Incident>>);

fn is_current(incident: &Incident, at: WallMillis, lag: u64) -> bool {
    incident.ended.is_none_or(|ended| at.0 <= ended.0.saturating_add(lag))
}

impl<'a> Steps<'a> {
    /// Collects the incidents that the events after a cursor may belong to.
    pub(super) fn after(state: &'a State, cursor: u64) -> Self {
        let mut steps = Self::default();
        let Some(first) = state.events_from(cursor + 1).next() else { return steps };
        if state.version() < Version::RECORDS_INCIDENTS {
            return steps;
        }
        for incident in state.recorded_incidents().filter(|incident| is_current(incident, first.wall, END_LAG_MS)) {
            if incident.cause.is_host_failure() {
                steps.0.entry(incident.host.to_string()).or_default().push(incident);
            }
            for guest in incident.guests.keys() {
                steps.0.entry(guest.to_string()).or_default().push(incident);
            }
        }
        steps
    }

    /// Returns whether an incident's messages say what an event says.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other events are sent as they are")]
    pub(super) fn contains(&self, record: &EventRecord) -> bool {
        let is_end = matches!(record.event, Event::FindingChanged(FindingEvent::Ended { .. }));
        let lag = if is_end { END_LAG_MS } else { FINDING_LAG_MS };
        let covers = |subject: &String| {
            let mut incidents = self.0.get(subject).into_iter().flatten();
            incidents.any(|incident| incident.number <= record.sequence && is_current(incident, record.wall, lag))
        };
        match &record.event {
            Event::HostLost { host, .. } | Event::HostFenced { host, .. } | Event::HostRegained { host } => {
                covers(&host.to_string())
            }
            // "In service" would read as an all-clear while the host's guests are still down.
            Event::HostAdmitted { host, .. } => {
                let mut incidents = self.0.get(host.as_str()).into_iter().flatten();
                incidents.any(|incident| incident.proven.is_none() && is_current(incident, record.wall, 0))
            }
            Event::RecoveryPlanned { instance, .. }
            | Event::InstanceStarted { instance, .. }
            | Event::InstanceEvacuated { instance, .. }
            | Event::InstanceStays { instance, .. }
            | Event::InstanceChanged { instance, what: GuestEvent::Done(_) | GuestEvent::KeepsCrashing(_), .. } => {
                covers(&instance.to_string())
            }
            // The topic host.up says so.
            Event::FindingChanged(FindingEvent::Ended { code, .. }) if code == Code::Fenced.name() => true,
            Event::FindingChanged(
                FindingEvent::Began { code, subjects, .. } | FindingEvent::Ended { code, subjects },
            ) => {
                match Code::named(code) {
                    Some(Code::Fenced) => subjects.keys().all(covers),
                    // These may be about a new failure that has no incident, so only an open one covers their beginning.
                    Some(Code::Silent | Code::Off | Code::Down) => {
                        subjects.keys().all(|subject| covers(subject) && (is_end || self.is_open(subject, record.wall)))
                    }
                    _ => false,
                }
            }
            _ => false,
        }
    }

    fn is_open(&self, subject: &String, at: WallMillis) -> bool {
        self.0.get(subject).into_iter().flatten().any(|incident| {
            let end = match subject.parse().ok().and_then(|id| incident.guests.get(&id)) {
                Some(guest) => guest.end.as_ref().map(|(end, _)| *end),
                None => incident.host_back,
            };
            end.is_none_or(|end| at <= end)
        })
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::incident::IncidentCause;
    use quorumfence_machine::{Actor, ClusterTime, LogIndex};
    use quorumfence_node_core::sample::{boot, host};

    use super::*;

    #[test]
    fn a_host_that_is_back_sends_no_all_clear_while_its_guests_are_down() {
        let admitted = EventRecord {
            sequence: 2,
            at: LogIndex(2),
            wall: WallMillis(5000),
            clock: ClusterTime(5000),
            by: Actor::Operator("ada".into()),
            event: Event::HostAdmitted { host: host("a"), boot: boot(2) },
            instance_name: Default::default(),
        };
        let is_held_back = |ended| {
            let incident = Incident { ended, ..Incident::new(1, host("a"), IncidentCause::Reboot, WallMillis(0)) };
            Steps([("a".into(), vec![&incident])].into()).contains(&admitted)
        };
        assert_eq!([None, Some(WallMillis(4000))].map(is_held_back), [true, false]);
    }
}
