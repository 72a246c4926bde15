//! Notification messages: which events are sent, and in what words.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Destination, Event, EventRecord, Finding, GuestEvent, HostEvent, MonitorEvent, NotifyTarget, RestartEnding, State,
    Stay, WallMillis,
};
use serde::Serialize;

use crate::service::view::event_filter::{hosts_of, instance_of};

const HOST_DOWN: &str = "host.down";
const HOST_FENCED: &str = "host.fenced";
const HOST_UP: &str = "host.up";
const EVACUATED: &str = "instance.evacuated";
const RESTARTED: &str = "instance.restarted";
const PARKED: &str = "instance.parked";
const DOUBLE_RUN: &str = "instance.double_run";
pub(super) const PERSON_NEEDED: &str = "person.needed";

/// What a target can subscribe to, most urgent first.
pub(crate) const TOPICS: [&str; 8] =
    [DOUBLE_RUN, PERSON_NEEDED, PARKED, HOST_DOWN, HOST_FENCED, RESTARTED, EVACUATED, HOST_UP];

/// One notification. The serialized fields are a CloudEvent's `data`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Message {
    #[serde(skip)]
    pub(super) topic: &'static str,
    /// The same for each delivery of one event.
    #[serde(skip)]
    pub(super) id: String,
    #[serde(skip)]
    pub(super) time: WallMillis,
    #[serde(rename = "message")]
    pub(super) text: String,
    pub(super) host: Option<String>,
    pub(super) instance: Option<String>,
    pub(super) instance_name: Option<String>,
}

impl Message {
    pub(crate) fn new(topic: &'static str, id: String, time: WallMillis, text: String) -> Self {
        Self { topic, id, time, text, host: None, instance: None, instance_name: None }
    }

    fn of(topic: &'static str, record: &EventRecord) -> Self {
        let host = hosts_of(&record.event).into_iter().flatten().next().map(ToString::to_string);
        let advice = match (topic, &host) {
            (PERSON_NEEDED | DOUBLE_RUN | PARKED, Some(host)) => format!(". See 'quorumfence explain host {host}'."),
            _ => String::new(),
        };
        // The log index is there because a restored cluster uses event numbers again.
        let id = format!("{}-{}", record.at.0, record.sequence);
        Self {
            instance: instance_of(&record.event).map(|id| id.to_string()),
            instance_name: record.instance_name.clone().into_set(),
            host,
            ..Self::new(topic, id, record.wall, record.message() + &advice)
        }
    }
}

pub(super) fn is_wanted(target: &NotifyTarget, topic: &str) -> bool {
    target.topics.is_empty() || target.topics.contains(topic)
}

/// Returns whether a Nova server that stays on a dead host should have moved.
pub(crate) fn is_unwanted(why: Stay) -> bool {
    !matches!(why, Stay::OptedOut | Stay::NotOptedIn | Stay::Deleted | Stay::HostIsBack)
}

/// Returns at most `most` messages that follow a target's cursor, and the last event that they cover.
pub(crate) fn pending(state: &State, target: &NotifyTarget, most: usize) -> (Vec<Message>, u64) {
    let (mut messages, mut through) = (Vec::new(), target.cursor);
    let outages = LazyCell::new(|| outages(state.events_from(0).map(|record| (record.sequence, &record.event))));
    for record in state.events_from(target.cursor + 1) {
        if messages.len() >= most {
            break;
        }
        if record.sequence > through + 1 {
            let (first, last) = (through + 1, record.sequence - 1);
            let text =
                format!("events {first} to {last} were pruned before they could be sent; see 'quorumfence status'");
            messages.push(Message::new(PERSON_NEEDED, format!("pruned-{first}"), record.wall, text));
        }
        let topic = topic(state, &record.event, || outages.get(&record.sequence).copied())
            .filter(|topic| is_wanted(target, topic));
        messages.extend(topic.map(|topic| Message::of(topic, record)));
        through = record.sequence;
    }
    (messages, through)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most events are not sent")]
fn topic(state: &State, event: &Event, of_outage: impl Fn() -> Option<&'static str>) -> Option<&'static str> {
    Some(match event {
        Event::HostLost { .. } | Event::HostRegained { .. } | Event::HostAdmitted { .. } => of_outage()?,
        Event::HostFenced { .. } => HOST_FENCED,
        Event::HostChanged { what: HostEvent::Monitor(MonitorEvent::IoErrors { .. }), .. } => PERSON_NEEDED,
        Event::InstanceStarted { .. } | Event::InstanceEvacuated { .. } => EVACUATED,
        Event::InstanceChanged { what: GuestEvent::Done(action), .. } if action.is_remedy() => RESTARTED,
        Event::RecoveryPlanned { to: Destination::Parked(_), .. }
        | Event::InstanceChanged { what: GuestEvent::KeepsCrashing(_) | GuestEvent::EvacuationFailed(_), .. } => PARKED,
        Event::InstanceStays { why, .. } if is_unwanted(*why) => PARKED,
        Event::NotificationSettled { finding: Finding::Instance { instance, ending }, .. }
            if state.instance(instance).is_none() =>
        {
            nova_topic(*ending)?
        }
        Event::InstanceStray { .. }
        | Event::InstanceChanged { what: GuestEvent::CopyStopped { was_only: false }, .. } => DOUBLE_RUN,
        Event::FenceNeedsHuman { .. }
        | Event::InstanceChanged { what: GuestEvent::ProtectionLost, .. }
        | Event::StormBrakeClosed { .. }
        | Event::EvacuationUnknown { .. }
        | Event::HostChanged { what: HostEvent::FencedBootHeard | HostEvent::PowerFailed { .. }, .. } => PERSON_NEEDED,
        _ => return None,
    })
}

/// A libvirt guest has events of its own for the same.
fn nova_topic(ending: RestartEnding) -> Option<&'static str> {
    match ending {
        RestartEnding::Restarted => Some(RESTARTED),
        RestartEnding::Moved => Some(EVACUATED),
        RestartEnding::NotMoved
        | RestartEnding::Failed
        | RestartEnding::Refused
        | RestartEnding::KeepsCrashing
        | RestartEnding::TooMany
        | RestartEnding::Expired
        | RestartEnding::TooOld => Some(PARKED),
        RestartEnding::NotOptedIn
        | RestartEnding::Gone
        | RestartEnding::LeftAlone
        | RestartEnding::Held
        | RestartEnding::HostFailed => None,
    }
}

/// Returns the topics of the events that begin and end outages, by event number.
///
/// The first admission of a new host ends none, and a host that goes down in maintenance, as in a drill, begins none.
#[expect(clippy::wildcard_enum_match_arm, reason = "most events are no part of an outage")]
fn outages<'a>(events: impl Iterator<Item = (u64, &'a Event)>) -> BTreeMap<u64, &'static str> {
    let (mut in_maintenance, mut down, mut planned) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut topics = BTreeMap::new();
    for (number, event) in events {
        match event {
            Event::MaintenanceStarted { host, .. } => drop(in_maintenance.insert(host)),
            Event::MaintenanceEnded { host } | Event::HostReleased { host } => drop(in_maintenance.remove(host)),
            Event::HostLost { host, .. } if in_maintenance.contains(host) => drop(planned.insert(host)),
            Event::HostLost { host, .. } => {
                down.insert(host);
                topics.insert(number, HOST_DOWN);
            }
            Event::HostFenced { host, .. } => drop(down.insert(host)),
            Event::HostRegained { host } | Event::HostAdmitted { host, .. } => {
                // The loss of a regained host may have been pruned.
                let was_unplanned = !planned.remove(host) && matches!(event, Event::HostRegained { .. });
                topics.extend((down.remove(host) || was_unplanned).then_some((number, HOST_UP)));
            }
            _ => {}
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::InstanceId;
    use quorumfence_node_core::sample::{Log, boot, host};

    use super::*;

    #[test]
    fn a_host_that_goes_down_in_maintenance_is_no_outage() {
        let lost = Event::HostLost { host: host("a"), votes: 2, voters: 3 };
        let (back, admitted) =
            (Event::HostRegained { host: host("a") }, Event::HostAdmitted { host: host("a"), boot: boot(1) });
        let start = Event::MaintenanceStarted { host: host("a"), reason: "drill".into() };
        let end = Event::MaintenanceEnded { host: host("a") };
        let events = [&admitted, &start, &lost, &back, &lost, &admitted, &end, &lost, &admitted, &lost, &start, &back];
        let sent = Vec::from_iter(outages((0..).zip(events)));
        assert_eq!(sent, [(7, HOST_DOWN), (8, HOST_UP), (9, HOST_DOWN), (11, HOST_UP)]);
    }

    #[test]
    fn a_second_copy_that_was_stopped_is_a_double_run() {
        let state = Log::of(&["a"]).state;
        let of = |was_only| {
            let (instance, what) = (InstanceId(boot(1).0), GuestEvent::CopyStopped { was_only });
            topic(&state, &Event::InstanceChanged { instance, host: host("a"), what }, || None)
        };
        assert_eq!([of(false), of(true)], [Some(DOUBLE_RUN), None]);
    }
}
