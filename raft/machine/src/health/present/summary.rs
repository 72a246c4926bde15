//! The words about the present, which `status`, the console and notifications share. Their length does not depend on
//! the size of the fleet.

use crate::text::one_line;
use std::collections::{BTreeMap, BTreeSet};

use super::{Impact, Outage, Party};
use crate::health::protection::Code;
use crate::health::{Advice, AdvicePart, Health};
use crate::incident::{GuestOutcome, Incident};
use crate::names::named;
use crate::time::{Millis, span};

/// Guests that a headline names.
const GUESTS_NAMED: usize = 20;

/// Up to this many like outages that wait for a person are explained one by one, each with its own command.
const EXPLAINED_MAX: usize = 3;

/// The explanation of one outage, or of like ones.
#[derive(Debug, Clone)]
pub struct Paragraph {
    /// The reason, as a sentence.
    pub why: String,
    /// What happens next, or what to do.
    pub next_step: Advice,
    /// What else follows, as a sentence; empty if nothing does.
    pub consequences: String,
    /// Who takes the next step.
    pub waits_for: Party,
    /// The incident of its first outage.
    pub incident: Option<u64>,
}

impl Health {
    /// Returns the first line of every view.
    pub fn headline(&self) -> String {
        if let Some(line) = down_line(&Vec::from_iter(&self.present.outages), self.present.total()) {
            return line;
        }
        let running = self.present.running;
        if !self.present.crashed.is_empty() {
            let names = guest_list(self.present.crashed.clone());
            return format!("No protected guest is down ({running} running); CRASHED without protection: {names}");
        }
        let recovered = self.assessment.tally(None).recovered as usize;
        let first = match (running, self.present.stopped) {
            (0, _) => return "No guest runs".into(),
            (1, 0) => "The only guest runs".into(),
            (_, 0) => format!("All {running} guests run"),
            (_, stopped) => format!("No guest is down ({running} running, {stopped} stopped or busy)"),
        };
        if recovered == 0 {
            format!("{first}, but none would be recovered")
        } else if recovered < running {
            format!("{first}, but only {recovered} would be recovered")
        } else {
            format!("{first}, and {recovered} would be recovered")
        }
    }
}

/// Names the guests of some outages, such as "2 of 14 guests are DOWN for 3 min: db, web". Returns `None` if they have none.
pub fn down_line(outages: &[&Outage], total: usize) -> Option<String> {
    let mut parts = Vec::new();
    for (impact, one, several) in [
        (Impact::RunsTwice, "RUNS TWICE", "RUN TWICE"),
        (Impact::Down, "is DOWN", "are DOWN"),
        (Impact::Unknown, "may be down", "may be down"),
    ] {
        let alike = outages.iter().filter(|outage| outage.impact == impact && !outage.guests.is_empty());
        let names = Vec::from_iter(alike.clone().flat_map(|outage| outage.guests.values().cloned()));
        if names.is_empty() {
            continue;
        }
        let verb = if names.len() == 1 { one } else { several };
        let lasted = duration(alike.filter_map(|outage| outage.lasted));
        parts.push(format!("{} of {total} guests {verb}{lasted}: {}", names.len(), guest_list(names)));
    }
    if parts.is_empty() { None } else { Some(parts.join("; ")) }
}

/// Returns words such as " for 40 s", or none if no duration is known.
fn duration(all: impl Iterator<Item = Millis>) -> String {
    let seconds = BTreeSet::from_iter(all.map(|lasted| (lasted.0 / 1000).max(1)));
    let Some(longest) = seconds.last() else { return String::new() };
    format!(" for {}{}", if seconds.len() > 1 { "up to " } else { "" }, span(Millis(1000).times(*longest)))
}

fn guest_list(mut names: Vec<String>) -> String {
    names.sort_unstable();
    let more = names.len().saturating_sub(GUESTS_NAMED);
    names.truncate(GUESTS_NAMED);
    let list = one_line(&names.join(", "));
    if more == 0 { list } else { format!("{list} and {more} more") }
}

/// Explains outages, in their order.
pub fn paragraphs(outages: &[&Outage]) -> Vec<Paragraph> {
    let mut groups: Vec<Vec<&Outage>> = Vec::new();
    let kind = |outage: &Outage| (outage.reason.code, outage.reason.advice.pattern, outage.waits_for);
    for outage in outages {
        match groups.iter_mut().find(|group| kind(group[0]) == kind(outage)) {
            Some(group) => group.push(outage),
            None => groups.push(vec![outage]),
        }
    }
    let mut all = Vec::new();
    let mut told = BTreeSet::new();
    for group in groups {
        let is_split = group.len() <= EXPLAINED_MAX && group[0].waits_for != Party::Cluster;
        for alike in group.chunks(if is_split { 1 } else { group.len() }) {
            all.push(paragraph(alike, &mut told));
        }
    }
    all
}

/// `told` holds the consequences that earlier paragraphs have named.
fn paragraph<'a>(alike: &[&'a Outage], told: &mut BTreeSet<&'a str>) -> Paragraph {
    let Outage { reason, waits_for, incident, host, .. } = alike[0];
    let mut why =
        if reason.code == Code::Fenced { format!("{host} is fenced and out of service") } else { reason.text.clone() };
    let mut next_step = reason.advice.clone();
    if alike.len() > 1 {
        if !next_step.parts.is_empty() {
            next_step.parts.insert(0, AdvicePart::Words(format!("For example, {}. ", one_line(&why))));
        }
        let names = Vec::from_iter(alike.iter().map(|outage| outage.reason.subject.name()));
        why = format!("{} {}: {}", alike.len(), reason.plural, named(&names));
    }
    let mut news = Vec::new();
    for consequence in alike.iter().flat_map(|outage| &outage.consequences) {
        if told.insert(consequence) {
            news.push(consequence.as_str());
        }
    }
    // In the reverse of the alphabet, the missing controllers come before "another failure".
    news.sort_unstable_by(|one, other| other.cmp(one));
    let consequences = if news.is_empty() { String::new() } else { format!("Meanwhile {}.", news.join("; ")) };
    Paragraph { why: one_line(&why) + ".", next_step, consequences, waits_for: *waits_for, incident: *incident }
}

/// Says what has become of the guests of some incidents that are no longer down.
pub fn recovered_lines(incidents: &[&Incident]) -> Vec<String> {
    let mut by_outcome: BTreeMap<_, Vec<(String, Millis)>> = BTreeMap::new();
    for incident in incidents {
        for guest in incident.guests.values() {
            let Some((at, outcome)) = &guest.end else { continue };
            let (verbs, name) = match outcome {
                GuestOutcome::Runs(host) => (
                    ["runs again, after being down", "run again, after being down"],
                    format!("{} (on {host})", guest.name),
                ),
                GuestOutcome::KeptRunning => (["kept running, out of sight"; 2], guest.name.clone()),
                GuestOutcome::LeftStopped => {
                    (["stays stopped, after being down", "stay stopped, after being down"], guest.name.clone())
                }
            };
            by_outcome.entry(verbs).or_default().push((name, incident.downtime_until(*at)));
        }
    }
    let mut lines = Vec::new();
    for ([one, several], guests) in by_outcome {
        let (names, times): (Vec<_>, Vec<_>) = guests.into_iter().unzip();
        let subject =
            if names.len() == 1 { format!("1 guest {one}") } else { format!("{} guests {several}", names.len()) };
        lines.push(format!("{subject}{}: {}", duration(times.into_iter()), guest_list(names)));
    }
    lines
}
