//! The part of `whatif` that is about a host which answers and does not serve.

use quorumfence_machine::{Millis, PartialFailure, span};
use quorumfence_proto::pb::partial_outlook::Kind;
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

/// What would follow one partial failure.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartialOutlookView {
    /// uplink, storage or frozen.
    pub failure: &'static str,
    /// Whether the segment recovers from it.
    pub opted_in: bool,
    /// After about this time the protected guests would be back; null if they would not.
    pub after_ms: Option<u64>,
    /// Why they would not, although the segment has opted in.
    pub why: Option<String>,
    #[serde(skip)]
    kind: PartialFailure,
}

impl PartialOutlookView {
    /// Returns `None` for a failure that only a later release knows.
    pub(super) fn of(message: pb::PartialOutlook) -> Option<Self> {
        let kind: PartialFailure = convert::number::<pb::PartialFailure, _>(message.failure, "failure").ok()?;
        let mut view = Self { failure: kind.name(), opted_in: message.kind.is_some(), after_ms: None, why: None, kind };
        match message.kind {
            Some(Kind::AfterMs(time)) => view.after_ms = Some(time),
            Some(Kind::Blocked(why)) => view.why = Some(why),
            None => {}
        }
        Some(view)
    }

    fn condition(&self) -> &'static str {
        match self.kind {
            PartialFailure::Uplink => "lost its guests' uplink",
            PartialFailure::Storage => "alone lost its storage",
            PartialFailure::Frozen => "froze while its kernel answers",
        }
    }
}

/// Returns a line for each failure that the segment recovers from, and one for all others.
pub(super) fn lines(outlooks: &[PartialOutlookView], is_nova: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let mut left_out = Vec::new();
    for outlook in outlooks {
        let condition = outlook.condition();
        if let Some(time) = outlook.after_ms {
            let time = span(Millis(time.next_multiple_of(1000)));
            lines.push(format!("If it {condition}: its guests are back after about {time}."));
        } else if let Some(why) = &outlook.why {
            lines.push(format!("If it {condition}: NOT recovered: {why}."));
        } else if !is_nova || outlook.kind == PartialFailure::Frozen {
            left_out.push(condition);
        }
    }
    if !left_out.is_empty() {
        lines.push(format!("If it {}: alarm only; see 'segment set --recover-from'.", left_out.join(", or ")));
    }
    lines
}
