//! Findings as the command line shows them.

use std::collections::BTreeMap;

use quorumfence_machine::health::{NAMES_SHOWN, named_of};
use quorumfence_machine::protection::{Code, Scope};
use quorumfence_machine::text::one_line;
use quorumfence_machine::{Actor, WallMillis};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::problem::span;
use super::{dash, instant};
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// Findings about this many guests are shown one by one, because each has its own cause.
const GUESTS_SHOWN: usize = 5;

/// Something that an operator should know.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FindingView {
    /// A stable name. Later releases may add names.
    pub code: String,
    /// A name, or a guest's UUID. Empty for the cluster.
    pub subject: String,
    /// What people call the subject.
    pub name: String,
    /// needs_person, accepted or note.
    pub state: &'static str,
    pub message: String,
    pub meaning: String,
    pub advice: String,
    pub runbook: String,
    pub for_ms: Option<u64>,
    pub accepted: Option<AcceptanceView>,
    /// It needs a person if it lasts this much longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<CauseView>,
}

/// The finding that another follows from.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct CauseView {
    pub code: String,
    pub subject: String,
}

impl From<pb::FindingCause> for CauseView {
    fn from(pb::FindingCause { code, subject }: pb::FindingCause) -> Self {
        Self { code, subject }
    }
}

/// An operator's word that a finding needs nobody.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AcceptanceView {
    pub by: String,
    pub reason: String,
    /// Null if it has no end.
    pub until: Option<String>,
    /// It covers every finding of its code.
    pub all_subjects: bool,
}

/// Like findings. The advice and the duration are those of the first.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FindingGroupView {
    pub code: String,
    /// needs_person, accepted or note.
    pub state: &'static str,
    pub count: usize,
    /// Of the first few subjects.
    pub names: Vec<String>,
    pub message: String,
    pub advice: String,
    pub runbook: String,
    pub accepted: Option<AcceptanceView>,
    /// It needs a person if it lasts this much longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<CauseView>,
    /// The subject of the first.
    #[serde(skip)]
    pub subject: String,
}

/// Returns a finding's state in a word.
pub fn state(finding: &pb::ProtectionFinding) -> &'static str {
    match (finding.needs_person, &finding.accepted) {
        (true, _) => "needs_person",
        (false, Some(_)) => "accepted",
        (false, None) => "note",
    }
}

fn scope(finding: &pb::ProtectionFinding) -> Option<Scope> {
    Code::named(&finding.code).map(Code::scope)
}

impl AcceptanceView {
    fn of(finding: &pb::ProtectionFinding) -> Option<Self> {
        let pb::Acceptance { subject, by, reason, until_ms } = finding.accepted.clone()?;
        Some(Self {
            by: dash(by.and_then(|by| Actor::try_from(by).ok())),
            reason,
            until: until_ms.map(|until| instant(WallMillis(until))),
            all_subjects: subject.is_empty() && scope(finding) != Some(Scope::Cluster),
        })
    }

    /// Returns a sentence.
    pub fn description(&self) -> String {
        let until = self.until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default();
        format!("Accepted by {}{until}: {}", self.by, one_line(&self.reason))
    }
}

impl From<pb::ProtectionFinding> for FindingView {
    fn from(finding: pb::ProtectionFinding) -> Self {
        Self {
            state: state(&finding),
            accepted: AcceptanceView::of(&finding),
            code: finding.code,
            subject: finding.subject,
            name: finding.name,
            message: finding.text,
            meaning: finding.meaning,
            advice: finding.advice,
            runbook: finding.runbook,
            for_ms: finding.lasted_ms,
            deadline_ms: finding.deadline_ms,
            cause: finding.cause.map(Into::into),
        }
    }
}

impl Printed for FindingView {
    const KIND: &'static str = "Finding";
}

impl Listed for FindingView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("CODE", |finding| finding.code.clone()),
        Column::new("SUBJECT", |finding| dash(Some(&finding.name).filter(|name| !name.is_empty()))),
        Column::new("STATE", |finding| finding.state.replace("needs_person", "needs a person")),
        Column::new("FINDING", |finding| finding.message.clone()),
        Column::wide("ADVICE", |finding| finding.advice.clone()),
        Column::wide("ACCEPTED", |finding| dash(finding.accepted.as_ref().map(AcceptanceView::description))),
    ];
    const NONE: &'static str = "There is no finding.";
}

/// Groups findings, so that an answer does not grow with the fleet.
pub fn grouped(findings: &[pb::ProtectionFinding]) -> Vec<pb::FindingGroup> {
    FindingGroupView::members(findings.iter()).iter().map(|members| group(members)).collect()
}

fn group(members: &[&pb::ProtectionFinding]) -> pb::FindingGroup {
    pb::FindingGroup {
        first: members.first().copied().cloned(),
        count: u32::try_from(members.len()).unwrap_or(u32::MAX),
        names: members.iter().take(NAMES_SHOWN).map(|finding| finding.name.clone()).collect(),
    }
}

impl FindingGroupView {
    /// Sorts findings into groups, each in the place of its first.
    pub fn members<'a>(
        findings: impl Iterator<Item = &'a pb::ProtectionFinding>,
    ) -> Vec<Vec<&'a pb::ProtectionFinding>> {
        let (mut places, mut groups) = (BTreeMap::new(), Vec::<Vec<_>>::new());
        for finding in findings {
            // What to do about a host that is down depends on how far its fence is.
            let is_down = matches!(Code::named(&finding.code), Some(Code::Silent | Code::Off | Code::Fenced));
            let advice = is_down.then(|| finding.advice.replace(&finding.name, ""));
            let cause = finding.cause.as_ref().map(|cause| &cause.code);
            let key = (&finding.code, &finding.plural, state(finding), advice, cause);
            let place =
                if finding.plural.is_empty() { groups.len() } else { *places.entry(key).or_insert(groups.len()) };
            groups.resize_with(groups.len().max(place + 1), Vec::new);
            groups[place].push(finding);
        }
        let split = groups.into_iter().flat_map(|members| {
            let is_few = scope(members[0]) == Some(Scope::Guest) && members.len() <= GUESTS_SHOWN;
            Vec::from_iter(members.chunks(if is_few { 1 } else { members.len() }).map(<[_]>::to_vec))
        });
        split.collect()
    }

    /// Returns the view of one of those groups.
    pub fn of(members: &[&pb::ProtectionFinding]) -> Self {
        group(members).into()
    }

    pub fn needs_person(&self) -> bool {
        self.state == "needs_person"
    }

    /// Returns whether its message names every subject.
    pub fn names_all(&self) -> bool {
        self.count <= self.names.len()
    }
}

/// Returns the words before the advice of a group's first finding.
pub fn lead_in(first: &pb::ProtectionFinding, count: usize) -> String {
    match count {
        1 => String::new(),
        _ if scope(first) == Some(Scope::Host) && first.code != Code::Unfenceable.name() => "For each: ".into(),
        _ => format!("For example, {}. ", first.text),
    }
}

impl From<pb::FindingGroup> for FindingGroupView {
    fn from(pb::FindingGroup { first, count, names }: pb::FindingGroup) -> Self {
        let (first, count) = (first.unwrap_or_default(), count as usize);
        let subjects = named_of(&names, count);
        let message = match first.lasted_ms.zip(first.plural.strip_prefix("hosts are ")) {
            _ if count == 1 => first.text.clone(),
            Some((millis, what)) => format!("{count} hosts have been {what} for up to {}: {subjects}", span(millis)),
            None => format!("{count} {}: {subjects}", first.plural),
        };
        Self {
            state: state(&first),
            accepted: AcceptanceView::of(&first),
            advice: lead_in(&first, count) + &first.advice,
            code: first.code,
            runbook: first.runbook,
            subject: first.subject,
            deadline_ms: first.deadline_ms,
            cause: first.cause.map(Into::into),
            count,
            names,
            message,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(code: Code, plural: &str, count: usize) -> Vec<String> {
        let finding = |number| pb::ProtectionFinding {
            code: code.name().into(),
            name: format!("n{number}"),
            text: format!("n{number} has it"),
            plural: plural.into(),
            lasted_ms: Some(40_000),
            ..Default::default()
        };
        grouped(&Vec::from_iter((0..count).map(finding)))
            .into_iter()
            .map(|group| FindingGroupView::from(group).message)
            .collect()
    }

    #[test]
    fn like_findings_are_one_sentence_but_a_few_guests_have_their_own() {
        assert_eq!(
            messages(Code::Silent, "hosts are silent", 200),
            ["200 hosts have been silent for up to 40 s: n0, n1, n2, n3, n4 and 195 more"]
        );
        assert_eq!(messages(Code::Down, "guests are down", 2), ["n0 has it", "n1 has it"]);
        assert_eq!(messages(Code::Down, "guests are down", 6), ["6 guests are down: n0, n1, n2, n3, n4 and 1 more"]);
        assert_eq!(messages(Code::VoterMissing, "", 2).len(), 2);
    }
}
