//! Announces each incident when it begins, when it needs a person, and when it ends.
//!
//! The log knows what was announced, so a new leader repeats nothing. News waits for a moment, so that the hosts of a
//! rack share one message. An incident that is over by then gets only the message about its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorumfence_machine::health::named;
use quorumfence_machine::health::present::{Impact, Outage, Party, down_line, paragraphs, recovered_lines};
use quorumfence_machine::incident::{
    CRASH_LOOP_GAP, GuestOutcome, Incident, IncidentCause, IncidentNews, IncidentPhase,
};
use quorumfence_machine::protection::FindingChange;
use quorumfence_machine::{Change, Millis, State, Version, WallMillis};
use quorumfence_node_client::view::present::OutageView;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Clock;
use tokio::time::sleep;

use super::{commit, leads};
use crate::service::Node;
use crate::service::protection::Protection;
use crate::service::protection::observe::first_console_url;

const INTERVAL: Duration = Duration::from_millis(250);

/// News is sent once no more has come for this long. Hosts that die together are found lost up to a heartbeat apart.
const QUIET: Millis = Millis(1200);

/// The first message about an incident waits no longer.
const FIRST_DELAY_MAX: Millis = Millis(2500);

/// Later news waits this long for other incidents on which the cluster is still at work.
const WAITING_DELAY_MAX: Millis = Millis(15_000);
const END_DELAY_MAX: Millis = Millis(120_000);

/// A guest that fails again is announced only with its restart, unless that takes longer than this.
const REPEAT_DELAY_MAX: Millis = Millis(30_000);

/// Incidents in one message.
const INCIDENTS_MAX: usize = 200;

/// An incident with its present phase.
struct Status<'a> {
    incident: &'a Incident,
    phase: IncidentPhase,
    /// The patterns of the advice that a person is to follow.
    steps: BTreeSet<String>,
}

impl<'a> Status<'a> {
    fn of(incident: &'a Incident, outages: &[&Outage]) -> Self {
        if incident.ended.is_some() {
            return Self { incident, phase: IncidentPhase::Ended, steps: BTreeSet::new() };
        }
        let held_for = |party| outages.iter().filter(move |outage| outage.holds_incident_for(party));
        let mut steps = BTreeSet::from_iter(held_for(Party::Person).map(|outage| outage.reason.advice.pattern.into()));
        // Unprotected guests are news once, when the cluster has done its part.
        let is_at_work = held_for(Party::Cluster).next().is_some();
        if !is_at_work && held_for(Party::Owner).any(|outage| outage.reason.accepted.is_none()) {
            steps.insert("unprotected".into());
        }
        let phase = if steps.is_empty() { IncidentPhase::Working } else { IncidentPhase::Waiting };
        Self { incident, phase, steps }
    }

    fn is_news(&self) -> bool {
        self.incident.announced < Some(self.phase) || !self.steps.is_subset(&self.incident.announced_steps)
    }
}

/// Since when each incident has had news.
#[derive(Debug, Default)]
struct Batcher(BTreeMap<u64, Millis>);

impl Batcher {
    /// Returns the incidents to announce now, grouped by message.
    fn due<'s, 'a>(&mut self, all: &'s [Status<'a>], now: Millis) -> Vec<Vec<&'s Status<'a>>> {
        let before = std::mem::take(&mut self.0);
        // All incidents that were never announced share a message, whatever their phases are.
        let mut batches: BTreeMap<Option<IncidentPhase>, Vec<&Status<'_>>> = BTreeMap::new();
        for status in all.iter().filter(|status| status.is_news()) {
            let number = status.incident.number;
            self.0.insert(number, before.get(&number).copied().unwrap_or(now));
            let key = if status.incident.announced.is_none() { None } else { Some(status.phase) };
            batches.entry(key).or_default().push(status);
        }
        let is_at_work =
            all.iter().any(|status| status.phase == IncidentPhase::Working && status.incident.ended.is_none());
        batches.retain(|phase, batch| {
            let mut waits = batch.iter().map(|status| now - self.0[&status.incident.number]);
            let is_quiet = waits.clone().all(|waited| waited >= QUIET);
            let (is_complete, limit) = match phase {
                None => (is_quiet, FIRST_DELAY_MAX),
                Some(IncidentPhase::Working | IncidentPhase::Waiting) => (is_quiet && !is_at_work, WAITING_DELAY_MAX),
                Some(IncidentPhase::Ended) => (is_quiet && !is_at_work, END_DELAY_MAX),
            };
            is_complete || waits.any(|waited| waited >= limit)
        });
        batches.into_values().collect()
    }
}

fn statuses(protection: &Protection) -> Vec<Status<'_>> {
    let mut outages = protection.health.present.by_incident();
    let mut all = Vec::new();
    for incident in protection.state.unannounced_incidents() {
        let mut status = Status::of(incident, &outages.remove(&incident.number).unwrap_or_default());
        if may_crash_again(incident, protection.observations.wall) {
            status.phase = IncidentPhase::Working;
        }
        let is_restarting_again = status.phase == IncidentPhase::Working && restarts(&protection.state, incident) > 1;
        if !is_restarting_again || incident.elapsed(protection.observations.wall) >= REPEAT_DELAY_MAX {
            all.push(status);
        }
    }
    all
}

/// Returns whether an incident is a crash loop that has ended too recently to announce that. Its next crash is no news.
fn may_crash_again(incident: &Incident, now: WallMillis) -> bool {
    let runs = incident.guests.values().any(|guest| matches!(guest.end, Some((_, GuestOutcome::Runs(_)))));
    incident.is_crash_loop()
        && runs
        && incident.ended.is_some_and(|ended| Millis(now.0) - Millis(ended.0) < CRASH_LOOP_GAP)
}

/// Returns how often the failed guests of an incident have been restarted within the hour, at most.
fn restarts(state: &State, incident: &Incident) -> u32 {
    if incident.cause.is_host_failure() {
        return 0;
    }
    let guests = incident.guests.keys().filter_map(|id| state.instance(id));
    guests.map(|guest| guest.tracking.crashes.restarts).max().unwrap_or(0)
}

fn news(protection: &Protection, batch: &[&Status<'_>], console: Option<&str>) -> IncidentNews {
    let incidents = Vec::from_iter(batch.iter().map(|status| status.incident));
    let has = |phase: &IncidentPhase| batch.iter().any(|status| status.phase == *phase);
    let (text, link) = describe(protection, &incidents, console);
    IncidentNews {
        incidents: incidents.iter().map(|incident| incident.number).collect(),
        phase: [IncidentPhase::Waiting, IncidentPhase::Working].into_iter().find(has).unwrap_or(IncidentPhase::Ended),
        is_first: incidents.iter().any(|incident| incident.announced.is_none()),
        has_waited: incidents.iter().any(|incident| incident.announced == Some(IncidentPhase::Waiting)),
        steps: batch.iter().flat_map(|status| status.steps.iter().cloned()).collect(),
        text,
        link,
    }
}

/// Returns the lines of a message about incidents, and its link.
fn describe(protection: &Protection, incidents: &[&Incident], console: Option<&str>) -> (String, String) {
    let present = &protection.health.present;
    let outages = present.of_incidents(&incidents.iter().map(|incident| incident.number).collect());
    let mut lines = Vec::from_iter(down_line(&outages, present.total()));
    lines.extend(recovered_lines(incidents));
    let named_guests: usize = outages.iter().map(|outage| outage.guests.len()).sum();
    let other_guests = present.count(Impact::Down).saturating_sub(named_guests);

    let mut hosts: BTreeMap<IncidentCause, BTreeSet<String>> = BTreeMap::new();
    for incident in incidents {
        hosts.entry(incident.cause).or_default().insert(incident.host.to_string());
    }
    let causes = Vec::from_iter(hosts.into_iter().map(|(cause, hosts)| cause.describe(&named(&Vec::from_iter(hosts)))));
    if lines.is_empty() {
        lines.push(format!("{}; no guest was running there", causes.join(". ")));
    } else {
        lines.push(format!("  {}.", causes.join(". ")));
    }
    if let Some(count @ 2..) = incidents.iter().map(|incident| restarts(&protection.state, incident)).max() {
        lines.push(format!(
            "  It has needed {count} restarts within an hour; its log in /var/log/libvirt/qemu may say why."
        ));
    }
    for paragraph in paragraphs(&outages) {
        lines.push(OutageView::from(pb::Outage::from(paragraph)).text().trim_end().into());
    }

    if other_guests > 0 {
        lines.push(format!(
            "  Besides, {other_guests} guest(s) are down for other reasons; 'quorumfence status' names them."
        ));
    }

    let (path, command) = match incidents {
        [only] => (format!("/incidents/{}", only.number), format!("show {}", only.number)),
        _ => ("/incidents".into(), "list".into()),
    };
    if console.is_none() {
        lines.push(format!("  'quorumfence incident {command}' has the details."));
    }
    (lines.join("\n"), console.map(|url| format!("{url}{path}")).unwrap_or_default())
}

/// Returns the announced incidents that still need a person, oldest first.
pub(super) fn waiting(protection: &Protection) -> Vec<&Incident> {
    let held = protection.health.present.outages.iter().filter(|outage| outage.holds_incident_for(Party::Person));
    let numbers = BTreeSet::from_iter(held.filter_map(|outage| outage.incident));
    let incidents = numbers.into_iter().filter_map(|number| protection.state.incident(number));
    incidents.filter(|incident| incident.announced == Some(IncidentPhase::Waiting)).collect()
}

/// Returns a reminder of incidents that wait.
pub(super) fn reminder<E: Environment>(
    node: &Node<E>,
    protection: &Protection,
    incidents: &[&Incident],
) -> IncidentNews {
    let (text, link) = describe(protection, incidents, first_console_url(node).as_deref());
    IncidentNews {
        incidents: incidents.iter().map(|incident| incident.number).collect(),
        phase: IncidentPhase::Waiting,
        is_first: false,
        has_waited: true,
        steps: BTreeSet::new(),
        text: format!("Reminder: {text}"),
        link,
    }
}

/// Never returns.
pub(super) async fn run<E: Environment>(node: &Node<E>) {
    let replica = node.controller.replica();
    let mut batcher = Batcher::default();
    let is_wanted = |state: &State| {
        state.version() >= Version::RECORDS_INCIDENTS && state.notify_targets().any(|target| target.heartbeat.is_none())
    };
    loop {
        sleep(INTERVAL).await;
        if !leads(node) || !replica.read(is_wanted) {
            continue;
        }
        // The last verdict of a large fleet can be seconds old. It does for the timers, but not for the words.
        let latest = node.assessor.latest();
        let unjudged = replica.read(|state| {
            let new = state.unannounced_incidents().filter(|incident| latest.state.incident(incident.number).is_none());
            Vec::from_iter(new.cloned())
        });
        let mut known = statuses(&latest);
        known.extend(unjudged.iter().map(|incident| Status::of(incident, &[])));
        if batcher.due(&known, node.clock.now()).is_empty() {
            continue;
        }
        let Ok(protection) = Protection::current(node).await else { continue };
        let all = statuses(&protection);
        for batch in batcher.due(&all, node.clock.now()) {
            for part in batch.chunks(INCIDENTS_MAX) {
                let news = news(&protection, part, first_console_url(node).as_deref());
                commit(node, Change::Finding(FindingChange::Incidents(Box::new(news)))).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Plays incidents, each with the times at which it is lost and ends. Returns each message's time and size.
    fn messages(times: &[(u64, u64)]) -> Vec<(u64, usize)> {
        let new = |number| Incident::new(number, "a".parse().unwrap(), IncidentCause::PowerLoss, WallMillis(0));
        let mut incidents = Vec::from_iter((0..times.len() as u64).map(new));
        let mut batcher = Batcher::default();
        let mut sent = Vec::new();
        for now in (0..300_000).step_by(250) {
            let mut open = Vec::new();
            for (incident, (_, end)) in incidents.iter().zip(times).filter(|(_, (lost, _))| *lost <= now) {
                open.push(Incident { ended: (*end <= now).then_some(WallMillis(*end)), ..incident.clone() });
            }
            let all = Vec::from_iter(open.iter().map(|incident| Status::of(incident, &[])));
            for batch in batcher.due(&all, Millis(now)) {
                sent.push((now, batch.len()));
                for status in batch {
                    incidents[usize::try_from(status.incident.number).unwrap()].announced = Some(status.phase);
                }
            }
        }
        sent
    }

    #[test]
    fn a_rack_is_one_message_at_each_end() {
        let rack = Vec::from_iter((0..40).map(|host| (host * 50, 5000 + host * 2000)));
        assert_eq!(messages(&rack), [(2500, 40), (84_250, 40)]);
    }

    #[test]
    fn a_quick_recovery_is_one_message_and_a_slow_one_delays_another_for_two_minutes_at_most() {
        assert_eq!(messages(&[(0, 700)]), [(1250, 1)]);
        assert_eq!(messages(&[(0, 5000), (0, u64::MAX)]), [(1250, 2), (125_000, 1)]);
    }
}
