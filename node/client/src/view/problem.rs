//! Host problems as the command line shows them.

pub use quorumfence_machine::health::named;
use quorumfence_machine::health::{NAMES_SHOWN, named_of};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

/// One problem of a host.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct HostProblemView {
    pub problem: String,
    pub for_ms: Option<u64>,
    pub needs_person: bool,
    /// The rest of a sentence that begins with "The host is".
    pub message: String,
    pub advice: String,
}

impl From<pb::HostProblem> for HostProblemView {
    fn from(pb::HostProblem { kind, for_ms, needs_person, text, advice }: pb::HostProblem) -> Self {
        Self { problem: kind, for_ms, needs_person, message: text, advice }
    }
}

impl HostProblemView {
    /// Returns a table cell, such as "silent 40 s".
    pub fn cell(&self) -> String {
        let lasted = self.for_ms.map_or_else(String::new, |millis| format!(" {}", span(millis)));
        self.problem.replace('_', " ") + &lasted
    }

    /// Returns a sentence, such as "host2 has been silent for 40 s".
    pub fn sentence(&self, host: &str) -> String {
        match self.for_ms {
            Some(millis) => format!("{host} has been {} for {}", self.message, span(millis)),
            None => format!("{host} is {}", self.message),
        }
    }

    /// Returns the word that its line begins with.
    pub fn label(&self) -> &'static str {
        if self.needs_person { "attention" } else { "note" }
    }
}

/// The hosts that have the same problem. The duration and the advice are the first host's.
#[derive(Debug, Serialize, ToSchema)]
pub struct HostProblemGroupView {
    #[serde(flatten)]
    pub first: HostProblemView,
    pub count: usize,
    /// The first few, those that have had it longest first.
    pub hosts: Vec<String>,
}

impl From<pb::HostProblemGroup> for HostProblemGroupView {
    fn from(group: pb::HostProblemGroup) -> Self {
        Self { first: group.problem.unwrap_or_default().into(), count: group.count as usize, hosts: group.hosts }
    }
}

impl HostProblemGroupView {
    pub fn sentence(&self) -> String {
        let (count, message, hosts) = (self.count, &self.first.message, named_of(&self.hosts, self.count));
        match self.first.for_ms {
            _ if count == 1 => self.first.sentence(&hosts),
            Some(millis) => format!("{count} hosts have been {message} for up to {}: {hosts}", span(millis)),
            None => format!("{count} hosts are {message}: {hosts}"),
        }
    }

    pub fn advice(&self) -> String {
        format!("{}{}", if self.count == 1 { "" } else { "For each: " }, self.first.advice)
    }

    pub fn names_all(&self) -> bool {
        self.count <= self.hosts.len().min(NAMES_SHOWN)
    }
}

/// Returns a duration in its largest units, rounded down.
pub fn span(millis: u64) -> String {
    quorumfence_machine::span(quorumfence_machine::Millis(millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_given_in_its_largest_units() {
        let spans = [999, 90_000, 125_000, 900_000, 3_660_000, 90_000_000].map(span);
        assert_eq!(spans, ["0 s", "90 s", "2 min 5 s", "15 min", "1 h 1 min", "1 d 1 h"]);
    }

    #[test]
    fn a_group_is_one_sentence_however_many_hosts_it_has() {
        let sentence = |count, hosts: &[&str]| {
            let problem = Some(pb::HostProblem { text: "silent".into(), for_ms: Some(40_000), ..Default::default() });
            let hosts = hosts.iter().map(ToString::to_string).collect();
            HostProblemGroupView::from(pb::HostProblemGroup { problem, count, hosts }).sentence()
        };
        assert_eq!(sentence(1, &["a"]), "a has been silent for 40 s");
        assert_eq!(sentence(200, &["a", "b"]), "200 hosts have been silent for up to 40 s: a, b and 198 more");
    }
}
