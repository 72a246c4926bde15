//! Reports about incidents: their records, with the verdict's next steps and with their events.

use futures_util::stream::{self, BoxStream};
use quorumfence_machine::health::present::{Outage, Party, paragraphs};
use quorumfence_machine::incident::Incident;
use quorumfence_machine::text::one_line;
use quorumfence_machine::{Event, EventRecord, State};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;

use super::protection::{self, Protection};
use super::{Caller, Error, Node};

/// Lists the incidents, newest first, or returns one with its events.
pub(crate) async fn list<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::IncidentRequest,
) -> Result<BoxStream<'static, pb::IncidentReport>, Error> {
    let protection = protection::read(node, caller, request.local).await?;
    let mut reports = Vec::new();
    if let Some(number) = request.number {
        let unknown =
            || Error::NotFound(format!("there is no incident {number}; 'quorumfence incident list' shows all"));
        reports.push(whole_report(&protection, number).ok_or_else(unknown)?);
    } else {
        let mut outages = protection.health.present.by_incident();
        for incident in protection.state.incidents().iter().rev() {
            reports.push(report(&protection, incident, &outages.remove(&incident.number).unwrap_or_default()));
        }
    }
    Ok(Box::pin(stream::iter(reports)))
}

pub(crate) fn needs_person(outages: &[&Outage]) -> bool {
    outages.iter().any(|outage| outage.holds_incident_for(Party::Person))
}

fn report(protection: &Protection, incident: &Incident, outages: &[&Outage]) -> pb::IncidentReport {
    pb::IncidentReport {
        incident: Some(incident.clone().into()),
        now_ms: protection.observations.wall.0,
        needs_person: needs_person(outages),
        outages: paragraphs(outages).into_iter().map(Into::into).collect(),
        events: Vec::new(),
    }
}

/// Returns one incident with its events.
pub(crate) fn whole_report(protection: &Protection, number: u64) -> Option<pb::IncidentReport> {
    let incident = protection.state.incidents().into_iter().find(|incident| incident.number == number)?;
    let outages = protection.health.present.of_incidents(&[number].into());
    let events = events(&protection.state, &incident).into_iter().map(Into::into).collect();
    Some(pb::IncidentReport { events, ..report(protection, &incident, &outages) })
}

/// Returns the kept events about an incident's host until it was back, and about each guest while it was down.
fn events(state: &State, incident: &Incident) -> Vec<EventRecord> {
    let mut events = Vec::new();
    for record in state.events_from(0).filter(|record| record.wall >= incident.began) {
        if let Some(guest) = record.event.guest().and_then(|id| incident.guests.get(&id)) {
            if guest.end.as_ref().is_none_or(|(end, _)| record.wall <= *end) {
                // The events of Nova's servers have no names.
                let mut named = record.clone();
                *named.instance_name = one_line(&guest.name);
                events.push(named);
            }
        } else if is_about_absent_host(incident, record) {
            events.push(record.clone());
        }
    }
    events
}

fn is_about_absent_host(incident: &Incident, record: &EventRecord) -> bool {
    let Some((host, _)) = record.event.subject() else { return false };
    // Each attempt has a result, which says more.
    let is_attempt = matches!(record.event, Event::PermitGranted { .. });
    let was_absent = incident.cause.is_host_failure() && incident.host_back.is_none_or(|back| record.wall <= back);
    *host == incident.host && was_absent && !is_attempt
}
