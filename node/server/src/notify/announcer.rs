//! Announces each finding that needs a person when it begins and when it ends, and removes lapsed acceptances.
//!
//! The log knows what was announced, so a new leader repeats nothing. Both ends are delayed, so that nothing flaps.
//! A finding that follows from another alarm is a part of that one's message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorumfence_machine::protection::{Code, FindingChange, FindingEvent};
use quorumfence_machine::{Change, Millis, State, Version};
use quorumfence_node_client::view::finding::FindingGroupView;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use quorumfence_raft::Clock;
use tokio::time::sleep;

use super::message::Message;
use super::{Unlogged, commit, leads};
use crate::service::Node;
use crate::service::protection::Protection;

const INTERVAL: Duration = Duration::from_secs(1);

/// A finding has ended once it has been absent this long.
const END_DELAY: Millis = Millis(60_000);

/// An acceptance of one subject is removed once its finding has been absent this long, so that it hides no later one.
const UNUSED_FOR: Millis = Millis(3_600_000);

/// Subjects in one entry.
const SUBJECTS_MAX: usize = 200;

/// Announcements that are kept before cluster version 5.
const UNLOGGED_MAX: usize = 1000;

/// A code's name and a subject.
type Key = (String, String);

/// Returns how long a finding must have needed a person before it is announced.
fn delay(code: &str) -> Millis {
    match Code::named(code) {
        // These have waited already, or cannot pass by themselves.
        Some(
            Code::RunsTwice
            | Code::Silent
            | Code::Off
            | Code::Degraded
            | Code::StormLimit
            | Code::StorageLost
            | Code::FencedButAlive
            | Code::VoterMissing
            | Code::DevicesUnread,
        ) => Millis::ZERO,
        // A recovery or a restart is usually under way.
        Some(Code::Down) => Millis(60_000),
        // The next check of the devices, or the next step of an installation, may end these.
        Some(Code::Unfenceable | Code::OutletsFailing | Code::NotEnrolled | Code::NotAdmitted) => Millis(90_000),
        _ => Millis(30_000),
    }
}

/// Since when each of a set of keys has been in it.
#[derive(Debug, Default)]
struct Timers(BTreeMap<Key, Millis>);

impl Timers {
    /// Makes these keys the set, and returns those that have been in it for their time.
    fn due(&mut self, keys: impl Iterator<Item = Key>, time: impl Fn(&Key) -> Millis, now: Millis) -> BTreeSet<Key> {
        let timers = keys.map(|key| (self.0.get(&key).copied().unwrap_or(now), key));
        self.0 = timers.map(|(since, key)| (key, since)).collect();
        self.0.iter().filter(|(key, since)| now - **since >= time(key)).map(|(key, _)| key.clone()).collect()
    }
}

#[derive(Debug, Default)]
struct Announcer {
    beginning: Timers,
    ending: Timers,
}

fn key(finding: &pb::ProtectionFinding) -> Key {
    (finding.code.clone(), finding.subject.clone())
}

fn cause(finding: &pb::ProtectionFinding) -> Option<Key> {
    finding.cause.clone().map(|cause| (cause.code, cause.subject))
}

/// Returns the message about some like findings, with those of `consequences` that follow from them.
fn text(findings: &[&pb::ProtectionFinding], consequences: &[&pb::ProtectionFinding]) -> String {
    let view = FindingGroupView::of(findings);
    let keys = BTreeSet::from_iter(findings.iter().copied().map(key));
    let own = consequences.iter().copied().filter(|finding| cause(finding).is_some_and(|cause| keys.contains(&cause)));
    let effects =
        Vec::from_iter(FindingGroupView::members(own).iter().map(|group| FindingGroupView::of(group).message));
    if effects.is_empty() {
        return format!("{}. {}", view.message, view.advice);
    }
    format!("{}. {} Because of this: {}.", view.message, view.advice, effects.join("; "))
}

impl Announcer {
    /// Returns what is to be announced now, given the findings and what was announced, each with its subject's name.
    fn changes(
        &mut self,
        findings: &[pb::ProtectionFinding],
        announced: &BTreeMap<Key, String>,
        now: Millis,
    ) -> Vec<FindingChange> {
        let urgent = Vec::from_iter(findings.iter().filter(|finding| finding.needs_person));
        let present = BTreeSet::from_iter(urgent.iter().copied().map(key));
        let (consequences, urgent): (Vec<_>, Vec<_>) =
            urgent.into_iter().partition(|finding| cause(finding).is_some_and(|cause| present.contains(&cause)));
        let new = urgent.iter().copied().map(key).filter(|key| !announced.contains_key(key));
        let begun = self.beginning.due(new, |(code, _)| delay(code), now);
        let ended = self.ending.due(announced.keys().filter(|key| !present.contains(key)).cloned(), |_| END_DELAY, now);
        let mut changes = Vec::new();
        for group in FindingGroupView::members(urgent.into_iter().filter(|finding| begun.contains(&key(finding)))) {
            for part in group.chunks(SUBJECTS_MAX) {
                changes.push(FindingChange::Began {
                    code: part[0].code.clone(),
                    subjects: part.iter().map(|finding| (finding.subject.clone(), finding.name.clone())).collect(),
                    text: text(part, &consequences),
                });
            }
        }
        for group in Vec::from_iter(ended).chunk_by(|left, right| left.0 == right.0) {
            changes.extend(group.chunks(SUBJECTS_MAX).map(|part| FindingChange::Ended {
                code: part[0].0.clone(),
                subjects: part.iter().map(|(_, subject)| subject.clone()).collect(),
            }));
        }
        changes
    }
}

fn logged(state: &State) -> BTreeMap<Key, String> {
    let all = state.finding_records().flat_map(|record| {
        record.announced.iter().map(|(subject, name)| ((record.code.clone(), subject.clone()), name.clone()))
    });
    all.collect()
}

/// Does to `announced` what the log would do, and returns the event.
fn record(announced: &mut BTreeMap<Key, String>, change: FindingChange) -> Option<FindingEvent> {
    match change {
        FindingChange::Began { code, subjects, text } => {
            announced.extend(subjects.iter().map(|(subject, name)| ((code.clone(), subject.clone()), name.clone())));
            Some(FindingEvent::Began { code, subjects, text })
        }
        FindingChange::Ended { code, subjects } => {
            let named = subjects
                .into_iter()
                .filter_map(|subject| Some((subject.clone(), announced.remove(&(code.clone(), subject))?)));
            Some(FindingEvent::Ended { subjects: named.collect(), code })
        }
        FindingChange::Accept { .. }
        | FindingChange::Reopen { .. }
        | FindingChange::QuorumRegained { .. }
        | FindingChange::Incidents(_) => None,
    }
}

/// Returns the removals of the acceptances that have ended, or whose finding is gone.
fn lapsed(protection: &Protection, unused: &mut Timers, now: Millis) -> Vec<FindingChange> {
    let mut times = BTreeMap::new();
    for (code, subject, acceptance) in protection.unused_acceptances() {
        let has_ended = acceptance.until.is_some_and(|until| until <= protection.observations.wall);
        let is_for_all = subject.is_empty() && code.scope() != quorumfence_machine::protection::Scope::Cluster;
        if has_ended || !is_for_all {
            times.insert((code.name().to_string(), subject.clone()), if has_ended { Millis::ZERO } else { UNUSED_FOR });
        }
    }
    let due = unused.due(times.keys().cloned(), |key| times[key], now);
    due.into_iter().map(|(code, subject)| FindingChange::Reopen { code, subject }).collect()
}

/// Never returns.
pub(super) async fn run<E: Environment>(node: &Node<E>, unlogged: &Unlogged) {
    loop {
        sleep(INTERVAL).await;
        while_leading(node, unlogged).await;
        unlogged.send_replace(Vec::new());
    }
}

async fn while_leading<E: Environment>(node: &Node<E>, unlogged: &Unlogged) {
    let (mut announcer, mut unused, mut in_memory) = (Announcer::default(), Timers::default(), BTreeMap::new());
    let replica = node.controller.replica();
    while leads(node) {
        let (protection, now) = (node.assessor.latest(), node.clock.now());
        let is_own = protection.observations.leader == Some(replica.id());
        let has_targets = protection.state.notify_targets().any(|target| target.heartbeat.is_none());
        // Without a target nothing is announced, so that the first one hears of what is the matter already.
        let findings = if has_targets { &protection.findings[..] } else { &[] };
        if is_own && replica.version() >= Version::RECORDS_FINDINGS {
            let mut changes = announcer.changes(findings, &replica.read(logged), now);
            let is_current = replica.read(|state| state.finding_records().eq(protection.state.finding_records()));
            changes.extend(lapsed(&protection, &mut unused, now).into_iter().filter(|_| is_current));
            for change in changes {
                commit(node, Change::Finding(change)).await;
            }
        } else if is_own {
            for event in announcer
                .changes(findings, &in_memory, now)
                .into_iter()
                .filter_map(|change| record(&mut in_memory, change))
            {
                unlogged.send_modify(|messages| {
                    let number = messages.last().map_or(1, |(last, _)| last + 1);
                    messages.drain(..messages.len().saturating_sub(UNLOGGED_MAX));
                    messages
                        .extend(Message::unlogged(&event, number, node.clock.wall()).map(|message| (number, message)));
                });
            }
        }
        sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when something is announced, if a finding about one voter is present in the seconds that `is_present` picks.
    fn announcements(is_present: impl Fn(u64) -> bool) -> Vec<(u64, &'static str)> {
        let finding = pb::ProtectionFinding {
            code: "secrets_unreadable".into(),
            subject: "2".into(),
            needs_person: true,
            ..Default::default()
        };
        let (mut announcer, mut announced, mut all) = (Announcer::default(), BTreeMap::new(), Vec::new());
        for second in 0..600 {
            let findings = Vec::from_iter(is_present(second).then(|| finding.clone()));
            for change in announcer.changes(&findings, &announced, Millis(second * 1000)) {
                all.push((second, if matches!(change, FindingChange::Began { .. }) { "began" } else { "ended" }));
                record(&mut announced, change);
            }
        }
        all
    }

    #[test]
    fn a_finding_is_announced_once_at_each_end_however_it_flaps() {
        assert_eq!(announcements(|second| second < 100), [(30, "began"), (160, "ended")]);
        assert_eq!(announcements(|second| second < 20), []);
        assert_eq!(announcements(|second| second < 400 && second % 80 < 40), [(30, "began"), (420, "ended")]);
    }

    #[test]
    fn a_consequence_is_sent_with_its_cause_unless_that_is_no_alarm() {
        let texts = |is_cause_an_alarm| {
            let finding = |code: &str, subject: &str| pb::ProtectionFinding {
                code: code.into(),
                subject: subject.into(),
                text: format!("{subject} is {code}"),
                advice: "Look.".into(),
                needs_person: true,
                ..Default::default()
            };
            let cause = Some(pb::FindingCause { code: "silent".into(), subject: "a".into() });
            let findings = [
                pb::ProtectionFinding { needs_person: is_cause_an_alarm, ..finding("silent", "a") },
                pb::ProtectionFinding { cause, ..finding("down", "web") },
            ];
            let (mut announcer, mut announced, mut texts) = (Announcer::default(), BTreeMap::new(), Vec::new());
            for second in 0..300 {
                for change in announcer.changes(&findings, &announced, Millis(second * 1000)) {
                    texts.push(record(&mut announced, change).unwrap().to_string());
                }
            }
            texts
        };
        assert_eq!(texts(true), ["a is silent. Look. Because of this: web is down."]);
        assert_eq!(texts(false), ["web is down. Look."]);
    }

    #[test]
    fn a_thousand_hosts_with_one_finding_are_a_few_announcements() {
        let finding = |number| pb::ProtectionFinding {
            code: "silent".into(),
            subject: format!("h{number}"),
            name: format!("h{number}"),
            plural: "hosts are silent".into(),
            needs_person: true,
            ..Default::default()
        };
        let changes =
            Announcer::default().changes(&Vec::from_iter((0..1000).map(finding)), &BTreeMap::new(), Millis(1));
        assert_eq!(changes.len(), 1000 / SUBJECTS_MAX);
    }
}
