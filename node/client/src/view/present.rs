//! The present as the command line shows it: which guests are down, why, and what to do.

use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

/// The state of all guests.
#[derive(Debug, Serialize, ToSchema)]
pub struct PresentView {
    /// It names the guests that are down.
    pub headline: String,
    pub running: u64,
    pub down: u64,
    /// Their host or its hypervisor does not report.
    pub unknown: u64,
    /// Worst first, and like ones as one.
    pub outages: Vec<OutageView>,
}

/// Why guests are down, or a host is.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OutageView {
    pub why: String,
    pub next_step: String,
    pub consequences: String,
    pub needs_person: bool,
    pub incident: Option<u64>,
}

impl From<pb::Present> for PresentView {
    fn from(pb::Present { headline, running, down, unknown, outages }: pb::Present) -> Self {
        Self { headline, running, down, unknown, outages: outages.into_iter().map(Into::into).collect() }
    }
}

impl From<pb::Outage> for OutageView {
    fn from(pb::Outage { why, next_step, consequences, needs_person, incident }: pb::Outage) -> Self {
        Self { why, next_step, consequences, needs_person, incident }
    }
}

impl OutageView {
    /// Returns its lines, indented below a headline.
    pub fn text(&self) -> String {
        let mut text = format!("  {}\n", self.why);
        for line in [&self.next_step, &self.consequences].into_iter().filter(|line| !line.is_empty()) {
            text += &format!("    {line}\n");
        }
        text
    }
}
