//! Timeline of a run, merged from the records of controllers, chassis and guests.
//!
//! Everything runs on one machine, so their wall clocks are one clock.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    ControllerId, Destination, Event, GuestEvent, HostEvent, HostId, InstanceId, Millis, Outcome, Power, WallMillis,
};
use quorumfence_node_client::Failure;
use quorumfence_node_core::controller::{TimelineEvent, TimelineKind};
use serde::Serialize;

use super::hosts::GuestRun;
use super::lessons::{Demo, LessonRecord};
use super::remote::Committed;
use super::testbed::{Guest, Testbed, wall_at};

/// Heartbeats before the fault belong to the timeline when they are this young.
const BEFORE: u64 = 3000;

/// An action up to this long before a permit's entry belongs to that permit; earlier permits are much older.
const ACTS_WITHIN: u64 = 20;

/// What an entry is about, in the order in which the parts of a recovery follow each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    LastHeartbeat,
    Fault,
    Demo,
    BmcRead,
    Vote,
    HostLost,
    Withdrawn,
    Decision,
    LeaderKilled,
    Permit,
    OffSent,
    OffAccepted,
    ChassisOff,
    OffRead,
    OffConfirmed,
    AttemptFailed,
    NeedsHuman,
    Fenced,
    GuestFault,
    StartPlanned,
    StartOrdered,
    QemuStarted,
    StartConfirmed,
    FirstLine,
    FirstWrite,
    Finished,
}

/// One line of the timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) wall_ms: u64,
    /// Milliseconds since the fault; negative before it.
    pub(super) since_fault_ms: i64,
    pub(super) step: Step,
    pub(super) who: String,
    pub(super) what: String,
    /// The entry of the replicated log that says so.
    pub(super) log_index: Option<u64>,
    pub(super) guest: Option<String>,
}

impl Entry {
    /// Creates an entry about what the demo itself did.
    pub(super) fn note(at: WallMillis, step: Step, what: &str) -> Self {
        Self {
            wall_ms: at.0,
            since_fault_ms: 0,
            step,
            who: "demo".into(),
            what: what.into(),
            log_index: None,
            guest: None,
        }
    }

    /// Returns the entry as a line for people, with the time since the fault and since the line before.
    fn line(&self, before_ms: u64) -> String {
        let index = self.log_index.map(|index| format!("  log #{index}")).unwrap_or_default();
        let step = format!("+{}", self.wall_ms.saturating_sub(before_ms));
        format!("  {:>9} s  {step:>6} ms  {:<13} {}{index}", seconds(self.since_fault_ms), self.who, self.what)
    }
}

/// Returns the timeline as lines for people.
pub(super) fn lines(entries: &[Entry]) -> String {
    let before = entries.first().into_iter().chain(entries).map(|entry| entry.wall_ms);
    let lines: Vec<String> = entries.iter().zip(before).map(|(entry, before)| entry.line(before)).collect();
    lines.join("\n")
}

/// Returns milliseconds as seconds with their sign.
pub(super) fn seconds(millis: i64) -> String {
    let sign = if millis < 0 { '-' } else { '+' };
    format!("{sign}{}.{:03}", millis.abs() / 1000, millis.abs() % 1000)
}

/// Returns the timeline of a lesson, from the last heartbeats to the end of the recovery.
pub(super) fn of<S: Testbed>(demo: &Demo<S>, record: &LessonRecord) -> Result<Vec<Entry>, Failure> {
    let names = Names {
        victim: &demo.victim,
        guests: demo.testbed.guests().iter().map(|guest| (guest.instance, guest)).collect(),
    };
    let since = WallMillis(record.fault.0.saturating_sub(BEFORE));
    let timeline = demo.remote.timeline(since);
    let mut entries = record.notes.clone();
    entries.extend(last_heartbeat(&timeline, &names, record.fault));
    entries.extend(timeline.iter().filter_map(|(id, event)| names.local_entry(*id, event)));
    entries.extend(
        demo.remote
            .committed(record.fault)
            .iter()
            .chain(&record.guest_events)
            .filter_map(|entry| names.committed_entry(entry)),
    );
    if let Some(off) = demo.testbed.off_at(&demo.victim)? {
        // Two clocks are rounded to milliseconds: the chassis may seem to go off right before the fault.
        let off = off.max(record.fault);
        let what = format!("{} is off: every process on it is gone", demo.victim);
        entries.push(Entry { who: "chassis".into(), ..Entry::note(off, Step::ChassisOff, &what) });
    }
    for (instance, runs) in demo.testbed.runs() {
        // The first run is the one that failed.
        let restarts = runs.iter().skip(1).filter(|run| run.host != demo.victim || record.guest.is_some());
        entries.extend(restarts.flat_map(|run| names.run_entries(instance, run, &demo.testbed)));
    }
    causes_come_first(&mut entries);
    for entry in &mut entries {
        let (at, fault) = (entry.wall_ms.cast_signed(), record.fault.0.cast_signed());
        entry.since_fault_ms = at - fault;
    }
    entries.retain(|entry| entry.since_fault_ms >= 0 || entry.step == Step::LastHeartbeat);
    sort(&mut entries);
    Ok(entries)
}

/// Within a millisecond, the parts of a recovery stand in the order in which they follow each other.
fn sort(entries: &mut [Entry]) {
    entries.sort_by_key(|entry| (entry.wall_ms, entry.step, entry.log_index));
}

/// A log entry is timestamped when first observed, which may be just after it was acted on. Moves it back, so that it
/// precedes later entries and its own effects.
fn causes_come_first(entries: &mut [Entry]) {
    for at in 0..entries.len() {
        let entry = &entries[at];
        let Some(index) = entry.log_index else { continue };
        let rests_on = |later: &&Entry| {
            let is_its_start = entry.step == Step::StartPlanned && later.step == Step::StartOrdered;
            let is_its_act = entry.step == Step::Permit && matches!(later.step, Step::OffSent | Step::OffRead);
            is_its_start && later.guest == entry.guest
                || is_its_act && later.wall_ms + ACTS_WITHIN > entry.wall_ms
                || later.log_index.is_some_and(|later| later > index)
        };
        let first = entries.iter().filter(rests_on).map(|later| later.wall_ms).min();
        entries[at].wall_ms = entry.wall_ms.min(first.unwrap_or(u64::MAX));
    }
}

fn last_heartbeat(timeline: &[(ControllerId, TimelineEvent)], names: &Names<'_>, fault: WallMillis) -> Option<Entry> {
    let heard: Vec<&(ControllerId, TimelineEvent)> = timeline
        .iter()
        .filter(|(_, event)| event.host == *names.victim && event.kind == TimelineKind::LastHeartbeat)
        .collect();
    let by: BTreeSet<ControllerId> = heard.iter().map(|(id, _)| *id).collect();
    let last = heard.iter().map(|(_, event)| event.wall).max()?;
    let what = format!("last heartbeat of {}, heard by {} controllers", names.victim, by.len());
    // One that was under way when the fault began is the last one before it.
    let at = last.min(WallMillis(fault.0.max(last.0)));
    Some(Entry { who: "controllers".into(), ..Entry::note(at, Step::LastHeartbeat, &what) })
}

/// Display names.
struct Names<'a> {
    victim: &'a HostId,
    guests: BTreeMap<InstanceId, &'a Guest>,
}

impl Names<'_> {
    fn guest(&self, instance: &InstanceId) -> String {
        self.guests.get(instance).map_or_else(|| instance.to_string(), |guest| guest.name.clone())
    }

    /// Returns the entry for one controller's local event; committed entries come from the log.
    fn local_entry(&self, id: ControllerId, event: &TimelineEvent) -> Option<Entry> {
        if event.host != *self.victim {
            return None;
        }
        let entry = |step, what: String| Some(Entry { who: id.to_string(), ..Entry::note(event.wall, step, &what) });
        match &event.kind {
            TimelineKind::BmcRead(outcome) => {
                let description = match outcome {
                    Outcome::Observed(Power::Off) => "off, in two sessions".to_string(),
                    Outcome::Observed(Power::On) => "on".to_string(),
                    Outcome::Refused(refusal) => format!("nothing, it refused: {refusal}"),
                    Outcome::Unknown(doubt) => format!("nothing: {doubt}"),
                };
                entry(Step::BmcRead, format!("reads at the BMC: {description}"))
            }
            TimelineKind::OffSent { device, .. } => entry(Step::OffSent, format!("sends off to {device}")),
            TimelineKind::OffAccepted { .. } => {
                entry(Step::OffAccepted, "the device accepts the order, which proves nothing".into())
            }
            TimelineKind::OffRead { .. } => entry(Step::OffRead, "reads off, first session".into()),
            TimelineKind::OffConfirmed { .. } => entry(Step::OffConfirmed, "reads off, second session".into()),
            TimelineKind::StartOrdered { instance, to, .. } => {
                let guest = self.guest(instance);
                let what = format!("orders {to} to start {guest}");
                entry(Step::StartOrdered, what).map(|entry| Entry { guest: Some(guest), ..entry })
            }
            TimelineKind::LastHeartbeat
            | TimelineKind::BmcAsked
            | TimelineKind::Voted(_)
            | TimelineKind::Committed { .. }
            | TimelineKind::StartAnswered { .. } => None,
        }
    }

    /// Returns the entry of a committed event, if it belongs to this recovery.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a recovery has only these steps")]
    fn committed_entry(&self, committed: &Committed) -> Option<Entry> {
        let event = &committed.event;
        let (about, step) = match event {
            Event::VoteCast { host, verdict, .. } if verdict.is_dead() => (host, Step::Vote),
            Event::HostLost { host, .. } => (host, Step::HostLost),
            Event::FenceDecided { host, .. } => (host, Step::Decision),
            Event::HostChanged { host, what: HostEvent::FenceWithdrawn { .. } } => (host, Step::Withdrawn),
            Event::PermitGranted { host, .. } => (host, Step::Permit),
            Event::FenceAttemptFailed { host, .. } => (host, Step::AttemptFailed),
            Event::FenceNeedsHuman { host, .. } => (host, Step::NeedsHuman),
            Event::HostFenced { host, .. } => (host, Step::Fenced),
            Event::RecoveryPlanned { from, .. } => (from, Step::StartPlanned),
            Event::InstanceStarted { instance, .. } => (&self.guests.get(instance)?.home, Step::StartConfirmed),
            Event::InstanceChanged { host, what: GuestEvent::Fault(_), .. } => (host, Step::GuestFault),
            Event::InstanceChanged { host, what: GuestEvent::Requested(action), .. } if action.is_remedy() => {
                (host, Step::StartPlanned)
            }
            Event::InstanceChanged { host, what: GuestEvent::Done(action), .. } if action.is_remedy() => {
                (host, Step::StartConfirmed)
            }
            Event::RecoveryFinished { host, .. } => (host, Step::Finished),
            _ => return None,
        };
        if about != self.victim {
            return None;
        }
        let (who, what, guest) = self.description(event);
        let log_index = Some(committed.at.0);
        Some(Entry { who, log_index, guest, ..Entry::note(committed.wall, step, &what) })
    }

    /// Returns an event's source, text and guest.
    fn description(&self, event: &Event) -> (String, String, Option<String>) {
        if let Event::VoteCast { controller, host, verdict } = event {
            return (controller.to_string(), format!("votes: {host} {verdict}"), None);
        }
        let log = "log".to_string();
        if let Event::RecoveryPlanned { instance, to, .. } = event {
            let guest = self.guest(instance);
            let what = match to {
                Destination::Host { host, .. } => format!("{guest} is assigned to {host}"),
                Destination::Parked(why) => format!("{guest} is parked: {why}"),
            };
            return (log, what, Some(guest));
        }
        if let Event::InstanceStarted { instance, host, .. } = event {
            let guest = self.guest(instance);
            return (log, format!("{guest} runs on {host}, says its agent"), Some(guest));
        }
        if let Event::InstanceChanged { instance, what, .. } = event {
            let guest = self.guest(instance);
            return (log, format!("{guest}: {what}"), Some(guest));
        }
        (log, event.to_string(), None)
    }

    fn run_entries(&self, instance: InstanceId, run: &GuestRun, testbed: &impl Testbed) -> Vec<Entry> {
        let Some(guest) = self.guests.get(&instance).filter(|guest| guest.home == *self.victim) else {
            return Vec::new();
        };
        let entry = |at, step, what: String| Entry {
            who: run.host.to_string(),
            guest: Some(guest.name.clone()),
            ..Entry::note(wall_at(at), step, &what)
        };
        let name = &guest.name;
        let mut entries = Vec::new();
        if let Some(at) = run.qemu_at {
            entries.push(entry(at, Step::QemuStarted, format!("the machine of {name} starts")));
        }
        entries.push(entry(run.first_at, Step::FirstLine, format!("{} {name}", testbed.first_line())));
        if let Some(at) = testbed.first_write(instance, run) {
            entries.push(entry(at, Step::FirstWrite, format!("first write of {name} to its disk")));
        }
        entries
    }
}

/// Figures of one run, in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Figures {
    /// From the fault to the start of the last guest's machine elsewhere.
    pub(super) fault_to_start_ms: Option<i64>,
    /// From the fault to the last guest's first console line.
    pub(super) fault_to_first_line_ms: Option<i64>,
    /// From the fault to the last guest's first write to its disk.
    pub(super) fault_to_first_write_ms: Option<i64>,
    /// From the deciding vote to off on the wire; absent where the host was found off or off was ordered after a wait.
    pub(super) vote_to_order_ms: Option<u64>,
    /// From the deciding vote to the permit.
    pub(super) vote_to_permit_ms: Option<u64>,
    /// From the proof to the last start order.
    pub(super) proof_to_start_ms: Option<u64>,
    /// What the product adds in all.
    pub(super) added_ms: Option<u64>,
    /// From the leader's death to the next commit.
    pub(super) leader_death_to_commit_ms: Option<u64>,
}

impl Figures {
    /// Measures a run.
    pub(super) fn of<S: Testbed>(demo: &Demo<S>, record: &LessonRecord, entries: &[Entry]) -> Self {
        let last = |step| entries.iter().filter(|entry| entry.step == step).map(|entry| entry.since_fault_ms).max();
        let first = |step| entries.iter().find(|entry| entry.step == step).map(|entry| entry.wall_ms);
        let timeline = demo.remote.timeline(record.fault);
        let mut vote_to_order: Option<Millis> = None;
        // A follower repeats the order of a slow start, which adds no delay.
        let mut first_orders: BTreeMap<InstanceId, Millis> = BTreeMap::new();
        for (_, event) in timeline.iter().filter(|(_, event)| event.host == demo.victim) {
            if let TimelineKind::OffSent { since_lost, .. } = &event.kind {
                vote_to_order = vote_to_order.or(*since_lost);
            } else if let TimelineKind::StartOrdered { instance, since_proof: Some(time), .. } = &event.kind {
                let first = first_orders.entry(*instance).or_insert(*time);
                *first = (*first).min(*time);
            }
        }
        let proof_to_start = first_orders.into_values().max();
        let vote_to_permit = match (first(Step::HostLost), first(Step::Permit)) {
            (Some(lost), Some(permit)) => permit.checked_sub(lost),
            (None, _) | (_, None) => None,
        };
        let vote_to_order = vote_to_order.map(|time| time.0);
        let proof_to_start = proof_to_start.map(|time| time.0);
        // A dead leader or a dead BMC is waited for between the vote and the order: that is not the product's time.
        let is_disturbed = record.next_commit_ms.is_some() || record.released.is_some();
        let killed = first(Step::LeaderKilled).unwrap_or(u64::MAX);
        let vote_to_permit = vote_to_permit.filter(|_| first(Step::Permit).is_some_and(|permit| permit <= killed));
        let before = if is_disturbed { vote_to_permit } else { vote_to_order.or(vote_to_permit) };
        Self {
            fault_to_start_ms: last(Step::QemuStarted),
            fault_to_first_line_ms: last(Step::FirstLine),
            fault_to_first_write_ms: last(Step::FirstWrite),
            vote_to_order_ms: if is_disturbed { None } else { vote_to_order },
            vote_to_permit_ms: vote_to_permit,
            proof_to_start_ms: proof_to_start,
            added_ms: before.zip(proof_to_start).map(|(before, after)| before + after),
            leader_death_to_commit_ms: record.next_commit_ms,
        }
    }

    /// Returns the figures of a guest's restart as lines for people.
    pub(super) fn restart_lines(&self) -> Vec<String> {
        let figures = [
            ("fault -> the guest's machine starts again", self.fault_to_start_ms),
            ("fault -> the guest runs again, by its console", self.fault_to_first_line_ms),
            ("fault -> the guest's first write to its disk", self.fault_to_first_write_ms),
        ];
        figures.into_iter().filter_map(|(name, time)| Some(format!("  {name:<52} {:>7} ms", time?))).collect()
    }

    /// Returns the figures as lines for people.
    pub(super) fn lines(&self) -> Vec<String> {
        let ms = |time: Option<String>| time.map_or_else(|| "-".into(), |time| format!("{time} ms"));
        let mut lines = Vec::new();
        if let Some(time) = self.fault_to_start_ms {
            lines.push(("fault -> last guest's machine starts elsewhere", format!("{time} ms")));
        }
        let first_line = self.fault_to_first_line_ms.map(|time| time.to_string());
        lines.push(("fault -> last guest runs elsewhere, by its console", ms(first_line)));
        if let Some(time) = self.fault_to_first_write_ms {
            lines.push(("fault -> last guest's first write to its disk", format!("{time} ms")));
        }
        match self.vote_to_order_ms {
            Some(time) => lines.push(("added: deciding vote -> off on the wire", format!("{time} ms"))),
            None => lines.push((
                "added: deciding vote -> permit (no order to time)",
                ms(self.vote_to_permit_ms.map(|time| time.to_string())),
            )),
        }
        lines.push(("added: proof -> last start order", ms(self.proof_to_start_ms.map(|time| time.to_string()))));
        lines.push(("added in all (goal: at most 300 ms)", ms(self.added_ms.map(|time| time.to_string()))));
        if let Some(time) = self.leader_death_to_commit_ms {
            lines.push(("leader's death -> next commit", format!("{time} ms")));
        }
        lines.into_iter().map(|(name, value)| format!("  {name:<52} {value:>10}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(wall_ms: u64, step: Step, log_index: Option<u64>) -> Entry {
        Entry { log_index, ..Entry::note(WallMillis(wall_ms), step, "something") }
    }

    #[test]
    fn an_entry_of_the_log_is_not_later_than_what_rests_on_it() {
        let of = |guest: &str, entry: Entry| Entry { guest: Some(guest.into()), ..entry };
        let mut entries = vec![
            entry(100, Step::Decision, Some(1)),
            entry(107, Step::Permit, Some(2)),
            entry(105, Step::OffSent, None),
            entry(120, Step::Fenced, Some(3)),
            of("a", entry(125, Step::StartPlanned, Some(4))),
            of("b", entry(125, Step::StartPlanned, Some(4))),
            of("a", entry(122, Step::StartOrdered, None)),
            of("b", entry(130, Step::StartOrdered, None)),
        ];
        causes_come_first(&mut entries);
        let walls: Vec<u64> = entries.iter().map(|entry| entry.wall_ms).collect();
        assert_eq!(walls, [100, 105, 105, 120, 122, 125, 122, 130]);
    }

    #[test]
    fn the_decision_stands_before_the_kill_that_waited_for_it() {
        let mut entries = [entry(742, Step::LeaderKilled, None), entry(742, Step::Decision, Some(41))];
        sort(&mut entries);
        assert_eq!(entries.map(|entry| entry.step), [Step::Decision, Step::LeaderKilled]);
    }

    #[test]
    fn lines_tell_the_time_since_the_fault_and_since_the_line_before() {
        let at = |since_fault_ms, entry: Entry| Entry { since_fault_ms, ..entry };
        let entries = [at(-87, entry(1000, Step::LastHeartbeat, None)), at(1204, entry(2291, Step::Decision, Some(7)))];
        assert_eq!(
            lines(&entries),
            "     -0.087 s      +0 ms  demo          something\n     +1.204 s   +1291 ms  demo          something  log #7"
        );
    }
}
