//! Notification messages: which events are sent, and in what words.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::incident::{IncidentNews, IncidentPhase};
use quorumfence_machine::protection::{Code, FindingEvent, Scope};
use quorumfence_machine::{
    Destination, Event, EventRecord, Finding, GuestEvent, HostEvent, HostId, InstanceId, MonitorEvent, NotifyTarget,
    PolicyEvent, Proof, RestartEnding, State, Stay, TargetKind, Version, WallMillis,
};
use serde::Serialize;

use super::steps::Steps;
use crate::service::view::event_filter::{EventTopic, hosts_of, instance_of, topic_of};
use crate::service::view::incident::AffectedGuestView;

const INCIDENT_BEGAN: &str = "incident.began";
const INCIDENT_ENDED: &str = "incident.ended";
const HOST_DOWN: &str = "host.down";
const HOST_FENCED: &str = "host.fenced";
const HOST_UP: &str = "host.up";
const EVACUATED: &str = "instance.evacuated";
const RESTARTED: &str = "instance.restarted";
const PARKED: &str = "instance.parked";
const DOUBLE_RUN: &str = "instance.double_run";
pub(super) const PERSON_NEEDED: &str = "person.needed";
const RESOLVED: &str = "person.resolved";
const DISARMED: &str = "cluster.disarmed";
const ARMED: &str = "cluster.armed";
const HA_OFF: &str = "ha.off";
const HA_ON: &str = "ha.on";
const QUORUM_REGAINED: &str = "quorum.regained";

/// What a target can subscribe to, most urgent first.
pub(crate) const TOPICS: [&str; 16] = [
    DOUBLE_RUN,
    PERSON_NEEDED,
    INCIDENT_BEGAN,
    PARKED,
    INCIDENT_ENDED,
    HOST_DOWN,
    HOST_FENCED,
    QUORUM_REGAINED,
    DISARMED,
    HA_OFF,
    RESTARTED,
    EVACUATED,
    HOST_UP,
    RESOLVED,
    ARMED,
    HA_ON,
];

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
    /// The last event that it covers; `None` if it is about none.
    #[serde(skip)]
    pub(super) sequence: Option<u64>,
    #[serde(rename = "message")]
    pub(super) text: String,
    pub(super) host: Option<String>,
    pub(super) instance: Option<String>,
    pub(super) instance_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finding: Option<About>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incidents: Option<Vec<AboutIncident>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) link: Option<String>,
    /// The text for chats and mail, where that differs.
    #[serde(skip)]
    pub(super) plain_text: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct AboutIncident {
    number: u64,
    host: String,
    cause: &'static str,
    guests: Vec<AffectedGuestView>,
}

/// The findings that have begun or ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct About {
    code: String,
    subjects: Vec<String>,
    runbook: Option<String>,
}

impl Message {
    pub(crate) fn new(topic: &'static str, id: String, time: WallMillis, text: String) -> Self {
        Self {
            topic,
            id,
            time,
            sequence: None,
            text,
            host: None,
            instance: None,
            instance_name: None,
            finding: None,
            incidents: None,
            link: None,
            plain_text: None,
        }
    }

    /// Makes this a message about incidents. Their guests are shown as they were at its time.
    pub(super) fn with_news(self, state: &State, news: &IncidentNews) -> Self {
        let mut incidents = Vec::new();
        for mut incident in news.incidents.iter().filter_map(|number| state.incident(*number)).cloned() {
            for guest in incident.guests.values_mut() {
                guest.end.take_if(|(at, _)| *at > self.time && news.phase != IncidentPhase::Ended);
            }
            let guests = AffectedGuestView::all(&incident, self.time);
            incidents.push(AboutIncident {
                number: incident.number,
                host: incident.host.into(),
                cause: incident.cause.name(),
                guests,
            });
        }
        let link = if news.link.is_empty() { None } else { Some(news.link.clone()) };
        let host = incidents.first().map(|first| first.host.clone());
        Self { text: news.text.clone(), host, incidents: Some(incidents), link, ..self }
    }

    pub(super) fn is_about_incidents(&self) -> bool {
        self.incidents.is_some()
    }

    /// Returns an announcement that is not in the log.
    pub(super) fn unlogged(event: &FindingEvent, number: u64, time: WallMillis) -> Option<Self> {
        Some(
            Self::new(finding_topic(event)?, format!("finding-{}-{number}", time.0), time, event.to_string())
                .about(event),
        )
    }

    fn about(mut self, event: &FindingEvent) -> Self {
        let (FindingEvent::Began { code, subjects, .. } | FindingEvent::Ended { code, subjects }) = event else {
            return self;
        };
        let known = Code::named(code);
        match (known.map(Code::scope), subjects.first_key_value()) {
            (Some(Scope::Host), Some((host, _))) => self.host = Some(host.clone()),
            (Some(Scope::Guest), Some((id, name))) => {
                (self.instance, self.instance_name) = (Some(id.clone()), Some(name.clone()))
            }
            _ => {}
        }
        let subjects = subjects.keys().filter(|subject| !subject.is_empty()).cloned().collect();
        Self { finding: Some(About { code: code.clone(), subjects, runbook: known.map(Code::runbook) }), ..self }
    }

    fn of(state: &State, topic: &'static str, record: &EventRecord) -> Self {
        let host = hosts_of(&record.event).into_iter().flatten().next().map(ToString::to_string);
        let advice = match (topic, &host) {
            (PERSON_NEEDED | DOUBLE_RUN | PARKED, Some(host)) => format!(". See 'quorumfence explain host {host}'."),
            _ => String::new(),
        };
        // The log index is there because a restored cluster uses event numbers again.
        let id = format!("{}-{}", record.at.0, record.sequence);
        let message = Self {
            sequence: Some(record.sequence),
            instance: instance_of(&record.event).map(|id| id.to_string()),
            instance_name: record.instance_name.clone().into_set(),
            host,
            plain_text: Some(record.plain_message() + &advice),
            ..Self::new(topic, id, record.wall, record.message() + &advice)
        };
        let Event::FindingChanged(event) = &record.event else { return message };
        if let FindingEvent::Incidents(news) = event { message.with_news(state, news) } else { message.about(event) }
    }
}

/// Whoever hears that a person is needed also hears when that has ended.
pub(super) fn is_wanted(target: &NotifyTarget, topic: &str) -> bool {
    let is_chosen = target.topics.contains(topic) || (topic == RESOLVED && target.topics.contains(PERSON_NEEDED));
    target.heartbeat.is_none() && (target.topics.is_empty() || is_chosen)
}

/// Returns whether a Nova server that stays on a dead host should have moved.
fn is_unwanted(why: Stay) -> bool {
    !matches!(why, Stay::OptedOut | Stay::NotOptedIn | Stay::Deleted | Stay::HostIsBack)
}

/// Returns at most `most` messages that follow a cursor, and the last event that they cover.
pub(crate) fn pending(state: &State, target: &NotifyTarget, cursor: u64, most: usize) -> (Vec<Message>, u64) {
    let (mut messages, mut through) = (Vec::new(), cursor);
    let kept = || state.events_from(0).map(|record| (record.sequence, &record.event));
    let changes = LazyCell::new(|| BTreeMap::from_iter(outages(kept()).into_iter().chain(switches(kept()))));
    let skips_steps = target.kind != TargetKind::Webhook && target.topics.is_empty();
    let steps = LazyCell::new(|| Steps::after(state, cursor));
    for record in state.events_from(cursor + 1) {
        if messages.len() >= most {
            break;
        }
        if record.sequence > through + 1 && target.heartbeat.is_none() {
            let (first, last) = (through + 1, record.sequence - 1);
            let text =
                format!("events {first} to {last} were pruned before they could be sent; see 'quorumfence status'");
            messages.push(Message {
                sequence: Some(last),
                ..Message::new(PERSON_NEEDED, format!("pruned-{first}"), record.wall, text)
            });
        }
        let usual = topic(state, &record.event, || changes.get(&record.sequence).copied());
        let topic = usual.into_iter().chain(other_topics(&record.event)).find(|topic| is_wanted(target, topic));
        if let Some(topic) = topic
            && !(skips_steps && steps.contains(record))
        {
            messages.push(Message::of(state, topic, record));
        }
        through = record.sequence;
    }
    (messages, through)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most events are not sent")]
fn topic(state: &State, event: &Event, by_history: impl Fn() -> Option<&'static str>) -> Option<&'static str> {
    match topic_of(event) {
        Some(EventTopic::HostUp | EventTopic::HostDown | EventTopic::HostFenced) => return by_history(),
        Some(EventTopic::InstanceEvacuated) => return Some(EVACUATED),
        None => {}
    }
    Some(match event {
        Event::SegmentChanged { .. } | Event::PolicyChanged(_) => by_history()?,
        Event::Disarmed { .. } => DISARMED,
        Event::Armed { .. } | Event::Rearmed => ARMED,
        Event::FindingChanged(event) => finding_topic(event)?,
        Event::HostChanged { what: HostEvent::Monitor(MonitorEvent::IoErrors { .. }), .. } => PERSON_NEEDED,
        Event::InstanceChanged { what: GuestEvent::Done(action), .. } if action.is_remedy() => RESTARTED,
        Event::RecoveryPlanned { to: Destination::Parked(_), .. } => by_history()?,
        Event::InstanceChanged { what: GuestEvent::KeepsCrashing(_) | GuestEvent::EvacuationFailed(_), .. } => PARKED,
        Event::InstanceStays { why, .. } if is_unwanted(*why) => PARKED,
        Event::NotificationSettled { finding: Finding::Instance { instance, ending }, .. }
            if state.instance(instance).is_none() =>
        {
            nova_topic(*ending)?
        }
        Event::InstanceStray { .. } if state.version() < Version::NAMES_SECOND_STARTS => DOUBLE_RUN,
        Event::InstanceChanged {
            what: GuestEvent::StartedTwice | GuestEvent::CopyStopped { was_only: false }, ..
        } => DOUBLE_RUN,
        Event::InstanceChanged { what: GuestEvent::ProtectionLost, .. }
        | Event::EvacuationUnknown { .. }
        | Event::HostChanged { what: HostEvent::FencedBootHeard | HostEvent::PowerFailed { .. }, .. } => PERSON_NEEDED,
        _ => return None,
    })
}

/// Returns the topics under which an event goes to a target that has not chosen its usual one.
fn other_topics(event: &Event) -> Vec<&'static str> {
    let mut topics = Vec::new();
    // A second copy that looked like a live migration has only its finding.
    if matches!(event, Event::FindingChanged(FindingEvent::Began { code, .. }) if code == Code::RunsTwice.name()) {
        topics.push(DOUBLE_RUN);
    }
    if let Event::FindingChanged(FindingEvent::Incidents(news)) = event {
        if news.is_first {
            topics.push(INCIDENT_BEGAN);
        }
        if news.has_waited && news.phase == IncidentPhase::Ended {
            topics.push(RESOLVED);
        }
    }
    topics
}

fn finding_topic(event: &FindingEvent) -> Option<&'static str> {
    match event {
        FindingEvent::Began { .. } => Some(PERSON_NEEDED),
        FindingEvent::Ended { .. } => Some(RESOLVED),
        FindingEvent::Incidents(news) => Some(match news.phase {
            IncidentPhase::Working => INCIDENT_BEGAN,
            IncidentPhase::Waiting => PERSON_NEEDED,
            IncidentPhase::Ended => INCIDENT_ENDED,
        }),
        FindingEvent::QuorumRegained { .. } => Some(QUORUM_REGAINED),
        FindingEvent::Accepted { .. } | FindingEvent::Reopened { .. } => None,
    }
}

/// Returns the topics of the events that switch HA or evacuation off or on, by event number. Both are on until an event
/// says otherwise.
#[expect(clippy::wildcard_enum_match_arm, reason = "most events switch nothing")]
fn switches<'a>(events: impl Iterator<Item = (u64, &'a Event)>) -> BTreeMap<u64, &'static str> {
    let (mut segments, mut locations) = (BTreeMap::new(), BTreeMap::new());
    let mut topics = BTreeMap::new();
    for (number, event) in events {
        let (switches, next) = match event {
            Event::PolicyChanged(PolicyEvent::Segment(segment)) => (
                segments.entry(&segment.id).or_insert([true; 2]),
                [Some(segment.policy.enabled), Some(segment.evacuation_enabled)],
            ),
            Event::SegmentChanged { segment, evacuation_enabled } => {
                (segments.entry(segment).or_insert([true; 2]), [None, Some(*evacuation_enabled)])
            }
            Event::PolicyChanged(PolicyEvent::Location(location)) => (
                locations.entry(&location.id).or_insert([true; 2]),
                [Some(location.enabled), Some(location.evacuation_enabled)],
            ),
            _ => continue,
        };
        let was_on = *switches == [true; 2];
        *switches = [0, 1].map(|place| next[place].unwrap_or(switches[place]));
        if was_on != (*switches == [true; 2]) {
            topics.insert(number, if was_on { HA_OFF } else { HA_ON });
        }
    }
    topics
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
    let mut parked: BTreeMap<&InstanceId, &HostId> = BTreeMap::new();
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
            // A reboot in maintenance.
            Event::HostFenced { host, proof: Proof::NewBootId { .. }, .. } if planned.contains(host) => {}
            Event::HostFenced { host, .. } => {
                down.insert(host);
                parked.retain(|_, from| *from != host);
                topics.insert(number, HOST_FENCED);
            }
            // A parked guest is tried again and again, and only the first failure is news.
            Event::RecoveryPlanned { instance, from, to: Destination::Parked(_), .. }
                if !parked.contains_key(instance) =>
            {
                parked.insert(instance, from);
                topics.insert(number, PARKED);
            }
            Event::InstanceStarted { instance, .. } => drop(parked.remove(instance)),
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
    use quorumfence_machine::{LogIndex, Parking, Token};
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

    #[test]
    fn a_second_start_is_a_double_run_and_the_target_of_a_migration_is_not() {
        let state = Log::of(&["a"]).state;
        let instance = InstanceId(boot(1).0);
        let events = [
            Event::InstanceChanged { instance, host: host("b"), what: GuestEvent::StartedTwice },
            Event::InstanceStray { instance, host: host("b"), owner: host("a") },
        ];
        assert_eq!(events.map(|event| topic(&state, &event, || None)), [Some(DOUBLE_RUN), None]);
    }

    #[test]
    fn a_reboot_in_maintenance_sends_nothing_and_a_parked_guest_is_sent_once_in_each_outage() {
        let token = Token(LogIndex(1));
        let start = Event::MaintenanceStarted { host: host("a"), reason: "firmware".into() };
        let lost = Event::HostLost { host: host("a"), votes: 2, voters: 3 };
        let fenced = Event::HostFenced { host: host("a"), token, proof: Proof::NewBootId { boot: boot(2) } };
        let admitted = Event::HostAdmitted { host: host("a"), boot: boot(2) };
        assert_eq!(outages((0..).zip([&start, &lost, &fenced, &admitted])), BTreeMap::new());

        let to = Destination::Parked(Parking::NoRoom);
        let parked = Event::RecoveryPlanned { instance: InstanceId([1; 16]), from: host("a"), to, token };
        let sent = Vec::from_iter(outages((0..).zip([&fenced, &parked, &parked, &fenced, &parked])));
        assert_eq!(sent, [(0, HOST_FENCED), (1, PARKED), (3, HOST_FENCED), (4, PARKED)]);
    }
}
