//! Incidents: the events of one host failure, from its last heartbeat until its guests run again.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    Destination, Event, EventRecord, GuestEvent, HostEvent, HostId, InstanceId, LogIndex, Millis, Power, State, Token,
    Verdict,
};
use quorumfence_node_core::controller::{TimelineEvent, TimelineKind};

use super::view::event_filter::instance_of;
use super::view::instant;

/// One failure of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Incident<'a> {
    /// The event that opened it. Its number names the incident.
    pub(crate) first: &'a EventRecord,
    pub(crate) host: &'a HostId,
    /// Oldest first, beginning with the votes that led to it.
    pub(crate) events: Vec<&'a EventRecord>,
}

/// How far an incident has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Lost,
    Fencing,
    NeedsPerson,
    Recovering,
    Recovered,
    GuestsDown,
    CameBack,
    /// The proof was wrong, and no guest was started meanwhile.
    Survived,
    RanTwice,
}

/// One bar of a timeline, in milliseconds since the incident's beginning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) phase: Phase,
    pub(crate) label: String,
    pub(crate) from: u64,
    /// `None` while it lasts.
    pub(crate) to: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Detection,
    Vote,
    Fence,
    Start,
    Down,
}

/// An incident with its times.
#[derive(Debug)]
pub(crate) struct Timeline {
    /// Whether time 0 is the last heartbeat. If not, it is the first event.
    pub(crate) knows_heartbeat: bool,
    pub(crate) spans: Vec<Span>,
    /// The time of each of the incident's events.
    pub(crate) times: Vec<u64>,
}

/// Returns how long each lost host had been silent when the entry that says so was applied.
pub(super) fn silences(timeline: &[TimelineEvent]) -> BTreeMap<(LogIndex, HostId), Millis> {
    let (mut heard, mut silences) = (BTreeMap::new(), BTreeMap::new());
    for moment in timeline {
        if moment.kind == TimelineKind::LastHeartbeat {
            heard.insert(&moment.host, moment.at);
        } else if let TimelineKind::Committed { at, event: Event::HostLost { .. } } = &moment.kind {
            silences.extend(heard.remove(&moment.host).map(|last| ((*at, moment.host.clone()), moment.at - last)));
        }
    }
    silences
}

/// Returns the incidents in the kept events, oldest first.
pub(crate) fn all(state: &State) -> Vec<Incident<'_>> {
    collect(state.events_from(0))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most events belong to no incident")]
fn collect<'a>(records: impl Iterator<Item = &'a EventRecord>) -> Vec<Incident<'a>> {
    let mut incidents: Vec<Incident<'a>> = Vec::new();
    let mut votes: BTreeMap<&HostId, Vec<&EventRecord>> = BTreeMap::new();
    let mut by_host: BTreeMap<&HostId, usize> = BTreeMap::new();
    let mut by_fence: BTreeMap<Token, usize> = BTreeMap::new();
    let mut by_guest: BTreeMap<InstanceId, usize> = BTreeMap::new();
    // The last fence of each host, and the guests that leave a host for their own crashes instead.
    let (mut recovering, mut crashed) = (BTreeMap::new(), BTreeSet::new());
    for record in records {
        if let Event::InstanceChanged { instance, what: GuestEvent::ProvenStopped, .. } = &record.event {
            crashed.insert(instance);
        }
        let Some((host, token)) = record.event.subject() else { continue };
        let opens = matches!(record.event, Event::FenceDecided { .. } | Event::HostFenced { .. });
        if matches!(record.event, Event::HostLost { .. }) || (opens && !by_host.contains_key(host)) {
            by_host.insert(host, incidents.len());
            incidents.push(Incident { first: record, host, events: votes.remove(host).unwrap_or_default() });
        }
        let open = by_host.get(host).copied();
        let place = match &record.event {
            Event::VoteCast { controller, verdict, .. } => {
                let cast = votes.entry(host).or_default();
                cast.retain(
                    |earlier| !matches!(earlier.event, Event::VoteCast { controller: by, .. } if by == *controller),
                );
                let is_dead = matches!(verdict, Verdict::Unreachable | Verdict::PoweredOff);
                cast.extend((is_dead && open.is_none()).then_some(record));
                open.filter(|_| is_dead)
            }
            Event::HostRegained { .. } | Event::HostAdmitted { .. } | Event::HostReleased { .. } => {
                by_host.remove(host)
            }
            Event::FenceDecided { token, .. } | Event::HostFenced { token, .. } => {
                by_fence.extend(open.map(|place| (*token, place)));
                recovering.extend(open.map(|place| (host, place)));
                open
            }
            // Its token is the start's, not the fence's.
            Event::RecoveryPlanned { instance, .. } => {
                let place = recovering.get(host).copied().filter(|_| !crashed.contains(instance));
                by_guest.remove(instance);
                by_guest.extend(place.map(|place| (*instance, place)));
                place
            }
            Event::StartRefused { instance, .. } => by_guest.get(instance).copied(),
            Event::InstanceStarted { instance, .. } => {
                crashed.remove(instance);
                by_guest.remove(instance)
            }
            Event::InstanceRegistered { .. } | Event::InstanceMoved { .. } => None,
            _ => token.map_or(open, |token| by_fence.get(&token).copied()),
        };
        place.into_iter().for_each(|place| incidents[place].events.push(record));
    }
    incidents
}

impl Outcome {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Lost => "lost, not fenced",
            Self::Fencing => "fencing",
            Self::NeedsPerson => "needs a person",
            Self::Recovering => "fenced, recovering",
            Self::Recovered => "recovered",
            Self::GuestsDown => "fenced, guests are down",
            Self::Survived => "survived its fence",
            Self::RanTwice => "guests ran twice",
            Self::CameBack => "came back, nothing moved",
        }
    }
}

impl Incident<'_> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most events do not change the outcome")]
    pub(crate) fn outcome(&self) -> Outcome {
        if let Some(guests) = self.double_runs() {
            return if guests.is_empty() { Outcome::Survived } else { Outcome::RanTwice };
        }
        let reached = self.events.iter().fold(Outcome::Lost, |before, record| match record.event {
            Event::FenceDecided { .. } => Outcome::Fencing,
            Event::FenceNeedsHuman { .. } => Outcome::NeedsPerson,
            Event::HostChanged { what: HostEvent::FenceWithdrawn { .. }, .. } => Outcome::Lost,
            Event::HostFenced { .. } => Outcome::Recovering,
            Event::RecoveryFinished { .. } => Outcome::Recovered,
            Event::HostRegained { .. } => Outcome::CameBack,
            Event::HostAdmitted { .. } if before == Outcome::Lost => Outcome::CameBack,
            _ => before,
        });
        let guests = self.guests(&vec![0; self.events.len()]);
        if guests.iter().any(|span| span.phase == Phase::Down) { Outcome::GuestsDown } else { reached }
    }

    /// Returns the guests that were started while the host still ran; `None` if its proof stands.
    fn double_runs(&self) -> Option<BTreeSet<String>> {
        let is =
            |record: &EventRecord, wanted| matches!(&record.event, Event::HostChanged { what, .. } if *what == wanted);
        let heard = self.events.iter().rposition(|record| is(record, HostEvent::FencedBootHeard))?;
        let until_off =
            self.events[heard..].iter().take_while(|record| !is(record, HostEvent::PowerChanged(Power::Off)));
        let starts = self.events[..heard]
            .iter()
            .chain(until_off)
            .filter(|record| matches!(record.event, Event::InstanceStarted { .. } | Event::InstanceEvacuated { .. }));
        Some(starts.filter_map(|record| Some(guest_name(record, instance_of(&record.event)?))).collect())
    }

    /// Names the guests that ran twice, if any did.
    pub(crate) fn damage(&self) -> Option<String> {
        let guests = Vec::from_iter(self.double_runs()?).join(", ");
        (!guests.is_empty()).then(|| format!("These guests ran twice, so check their disks: {guests}"))
    }

    /// Lays the incident out. `silence` is the time from the last heartbeat to the opening event.
    pub(crate) fn timeline(&self, silence: Option<Millis>) -> Timeline {
        let oldest = self.events.first().map_or(self.first.clock, |record| record.clock);
        let lead = self.first.clock.since(oldest).max(silence.unwrap_or_default()).0;
        let time = |record: &&EventRecord| (record.clock.0 + lead).saturating_sub(self.first.clock.0);
        let times = Vec::from_iter(self.events.iter().map(time));
        let timed = || self.events.iter().map(|record| &record.event).zip(times.iter().copied());
        let when = |wanted: fn(&Event) -> bool| timed().find(|(event, _)| wanted(event)).map(|(_, time)| time);
        let span = |phase, label: &str, from, to| Span { phase, label: label.into(), from, to };
        let decided = when(|event| matches!(event, Event::FenceDecided { .. }));
        let proven = when(|event| matches!(event, Event::HostFenced { .. }));
        let back = when(|event| matches!(event, Event::HostRegained { .. } | Event::HostAdmitted { .. }));
        let label = if silence.is_some() { "Last heartbeat to quorum" } else { "First vote to quorum" };
        let mut spans = vec![span(Phase::Detection, label, 0, Some(lead))];
        for (event, time) in timed().filter(|(_, time)| proven.is_none_or(|proven| *time <= proven)) {
            if let Event::VoteCast { controller, verdict, .. } = event {
                spans.push(span(Phase::Vote, &format!("{controller} votes {verdict}"), time, Some(time)));
            }
        }
        spans.push(span(Phase::Fence, "Decision", lead, decided.or(proven).or(back)));
        spans.extend(decided.map(|decided| span(Phase::Fence, "Power-off and proof", decided, proven.or(back))));
        spans.extend(self.guests(&times));
        Timeline { knows_heartbeat: silence.is_some(), spans, times }
    }

    /// Returns one bar for each guest, from its first order to its last result.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events are about no guest's recovery")]
    fn guests(&self, times: &[u64]) -> Vec<Span> {
        let (mut spans, mut places): (Vec<Span>, _) = (Vec::new(), BTreeMap::new());
        for (record, time) in self.events.iter().zip(times.iter().copied()) {
            let (phase, what, to) = match &record.event {
                Event::RecoveryPlanned { to: Destination::Host { host, .. }, .. } => {
                    (Phase::Start, format!("starts on {host}"), None)
                }
                Event::EvacuationBegun { .. } => (Phase::Start, "is evacuated".into(), None),
                Event::InstanceStarted { host, .. } | Event::InstanceEvacuated { to: host, .. } => {
                    (Phase::Start, format!("runs on {host}"), Some(time))
                }
                Event::RecoveryPlanned { to: Destination::Parked(_), .. } => {
                    (Phase::Down, "is parked".into(), Some(time))
                }
                Event::InstanceStays { why, .. } if crate::notify::message::is_unwanted(*why) => {
                    (Phase::Down, "stays down".into(), Some(time))
                }
                _ => continue,
            };
            let Some(id) = instance_of(&record.event) else { continue };
            let name = guest_name(record, id);
            let span = Span { phase, label: format!("{name} {what}"), from: time, to };
            match places.get(&id).and_then(|place| spans.get_mut::<usize>(*place)) {
                Some(known) => *known = Span { from: known.from, ..span },
                None => {
                    places.insert(id, spans.len());
                    spans.push(span);
                }
            }
        }
        spans
    }

    /// Returns a report for a post-mortem.
    pub(crate) fn markdown(&self, cluster: &str, silence: Option<Millis>) -> String {
        let Timeline { knows_heartbeat, spans, times } = self.timeline(silence);
        let origin = if knows_heartbeat { "the host's last heartbeat" } else { "the first event" };
        let mut lines = vec![
            format!("# Incident {}: {}\n", self.first.sequence, plain(self.host.as_str())),
            format!("- Cluster: {}\n- Opened: {}", plain(cluster), instant(self.first.wall)),
            format!("- Outcome: {}\n- Times count from {origin}.\n", self.outcome().text()),
        ];
        lines.extend(self.damage().map(|damage| plain(&damage) + "\n"));
        lines.push("## Phases\n\n| phase | from | took |\n| --- | ---: | ---: |".into());
        lines.extend(
            spans.iter().map(|span| format!("| {} | {} | {} |", plain(&span.label), Millis(span.from), span.took())),
        );
        lines.push("\n## Events\n\n| time | UTC | by | event |\n| ---: | --- | --- | --- |".into());
        lines.extend(self.events.iter().zip(times).map(|(record, time)| {
            let (by, message) = (plain(&record.by.to_string()), plain(&record.message()));
            format!("| {} | {} | {by} | {message} |", Millis(time), instant(record.wall))
        }));
        lines.join("\n") + "\n"
    }
}

impl Span {
    pub(crate) fn took(&self) -> String {
        match (self.phase, self.to) {
            (Phase::Vote | Phase::Down, _) => "-".into(),
            (Phase::Detection | Phase::Fence | Phase::Start, to) => {
                to.map_or_else(|| "not finished".into(), |to| Millis(to.saturating_sub(self.from)).to_string())
            }
        }
    }
}

fn guest_name(record: &EventRecord, id: InstanceId) -> String {
    if record.instance_name.is_empty() { id.to_string() } else { record.instance_name.0.clone() }
}

/// Escapes text so that Markdown shows it as it is, on one line.
fn plain(text: &str) -> String {
    let escaped = |letter: char| match letter {
        '<' => "&lt;".into(),
        '>' => "&gt;".into(),
        '&' => "&amp;".into(),
        '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '$' | '@' => format!("\\{letter}"),
        _ if letter.is_control() => " ".into(),
        _ => letter.to_string(),
    };
    text.chars().map(escaped).collect::<String>().replace("://", "\\://")
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Actor, Added, BootId, ClusterTime, ControllerId, Parking, Proof, WallMillis};

    use super::*;

    fn records(events: Vec<(u64, Event)>) -> Vec<EventRecord> {
        let record = |((clock, event), sequence)| EventRecord {
            sequence,
            at: LogIndex(sequence),
            wall: WallMillis(clock),
            clock: ClusterTime(clock),
            by: Actor::Controller(ControllerId(1)),
            event,
            instance_name: Added("<b>|vm".into()),
        };
        events.into_iter().zip(1..).map(record).collect()
    }

    #[test]
    fn an_incident_runs_from_the_last_heartbeat_to_each_guest_and_keeps_names_as_text() {
        let [dead, other]: [HostId; 2] = ["host2", "host1"].map(|name| name.parse().unwrap());
        let (token, boot, guests) = (Token(LogIndex(5)), BootId([1; 16]), [InstanceId([1; 16]), InstanceId([2; 16])]);
        let vote = |by, verdict| Event::VoteCast { controller: ControllerId(by), host: dead.clone(), verdict };
        let plan =
            |instance, to| Event::RecoveryPlanned { instance, from: dead.clone(), to, token: Token(LogIndex(9)) };
        let records = records(vec![
            (100, vote(3, Verdict::Unreachable)),
            (200, vote(3, Verdict::Alive { boot })),
            (9000, vote(1, Verdict::PoweredOff)),
            (9100, Event::HostLost { host: dead.clone(), votes: 2, voters: 3 }),
            (9150, Event::FenceDecided { host: dead.clone(), token }),
            (9200, Event::HostLost { host: other.clone(), votes: 2, voters: 3 }),
            (9300, Event::HostRegained { host: other.clone() }),
            (9400, Event::HostFenced { host: dead.clone(), token, proof: Proof::NewBootId { boot } }),
            (9500, plan(guests[0], Destination::Host { host: other.clone(), boot })),
            (9500, plan(guests[1], Destination::Parked(Parking::NoRoom))),
            (9900, Event::InstanceStarted { instance: guests[0], host: other, token: Token(LogIndex(9)) }),
        ]);
        let incidents = collect(records.iter());
        assert_eq!(Vec::from_iter(incidents.iter().map(Incident::outcome)), [Outcome::GuestsDown, Outcome::CameBack]);
        let spans = incidents[0].timeline(Some(Millis(2500))).spans;
        let times = Vec::from_iter(spans.iter().map(|span| (span.from, span.to.unwrap())));
        assert_eq!(times, [(0, 2500), (2400, 2400), (2500, 2550), (2550, 2800), (2900, 3300), (2900, 2900)]);
        let report = incidents[0].markdown("site", None);
        assert!(
            report.contains("| &lt;b&gt;\\|vm runs on host1 | 0.500 s | 0.400 s |") && !report.contains('<'),
            "{report}"
        );
    }

    #[test]
    fn an_incident_with_a_wrong_proof_names_the_guests_that_ran_twice() {
        let [host, other]: [HostId; 2] = ["host2", "host1"].map(|name| name.parse().unwrap());
        let token = Token(LogIndex(5));
        let instance = InstanceId([1; 16]);
        let to = Destination::Host { host: other.clone(), boot: BootId([1; 16]) };
        let proof = Proof::PowerOffVerified { level: 1, ordered: true };
        let records = records(vec![
            (1, Event::HostFenced { host: host.clone(), token, proof }),
            (2, Event::RecoveryPlanned { instance, from: host.clone(), to, token }),
            (3, Event::InstanceStarted { instance, host: other, token }),
            (4, Event::HostChanged { host, what: HostEvent::FencedBootHeard }),
        ]);
        let report = collect(records.iter())[0].markdown("lab", None);
        assert!(report.contains("Outcome: guests ran twice") && report.contains("disks: &lt;b&gt;\\|vm"), "{report}");
        assert_eq!(collect([&records[0], &records[3]].into_iter())[0].outcome(), Outcome::Survived);
    }
}
