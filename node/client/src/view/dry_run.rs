//! Dry runs as the command line shows them.

use quorumfence_machine::Event;
use quorumfence_machine::text::one_line;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use crate::output::{Format, Printed};
use crate::{Exit, Failure, output};

/// What a change would do.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DryRunReport {
    /// What it would change.
    pub events: Vec<String>,
    /// What the leader would decide as a result.
    pub next: Vec<String>,
}

impl Printed for DryRunReport {
    const KIND: &'static str = "DryRun";
}

impl DryRunReport {
    /// Converts the leader's reply. Also returns what arming would set off.
    pub fn of(reply: pb::ForeseeReply) -> Result<(Self, Vec<pb::ArmEffect>), Failure> {
        let odd = |error: convert::Error| Failure::of(Exit::Failed, &error);
        let events: Vec<Event> = convert::list(reply.events, "events").map_err(odd)?;
        let next: Vec<Event> = convert::list(reply.next, "next").map_err(odd)?;
        let describe = |events: Vec<Event>| events.into_iter().map(|event| event.to_string());
        let events = reply.steps.into_iter().chain(describe(events)).collect();
        Ok((DryRunReport { events, next: describe(next).collect() }, reply.arm_effects))
    }

    /// Prints it.
    pub fn print(self, format: Format) -> Result<(), Failure> {
        output::print(format, &[self], |report| report.iter().map(text).collect())
    }
}

/// Returns a report for people.
pub fn text(report: &DryRunReport) -> String {
    let lines = |lines: &[String]| lines.iter().map(|line| format!("  {}\n", one_line(line))).collect::<String>();
    let DryRunReport { events, next } = report;
    if events.is_empty() {
        return "Nothing was changed, and nothing would be: the cluster is already in that state.\n".into();
    }
    let next = if next.is_empty() { String::new() } else { format!("Then the leader would go on:\n{}", lines(next)) };
    format!("Nothing was changed. It would do this:\n{}{next}", lines(events))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_of_two_lines_stays_on_the_line_of_its_event() {
        let report = DryRunReport { events: vec!["disarmed: one\ntwo".into()], next: Vec::new() };
        assert_eq!(text(&report), "Nothing was changed. It would do this:\n  disarmed: one two\n");
    }
}
