//! A host's last recovery drill as the command line shows it.

use quorumfence_machine::RecoveryDrill;
use serde::Serialize;
use utoipa::ToSchema;

use super::instant;

/// A recovery drill. Its times count from its start.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryDrillView {
    pub date: String,
    /// running, passed or failed.
    pub result: &'static str,
    pub guest: String,
    /// Where the guest was recovered.
    pub target: Option<String>,
    pub fenced_after_ms: Option<u64>,
    pub started_after_ms: Option<u64>,
    pub wrote_after_ms: Option<u64>,
    /// Until the host was admitted again.
    pub back_after_ms: Option<u64>,
    /// The rest of a sentence that begins with the host's name.
    pub message: String,
}

impl From<&RecoveryDrill> for RecoveryDrillView {
    fn from(drill: &RecoveryDrill) -> Self {
        Self {
            date: instant(drill.date),
            result: match (drill.is_open(), &drill.failure) {
                (true, _) => "running",
                (false, None) => "passed",
                (false, Some(_)) => "failed",
            },
            guest: drill.name.clone(),
            target: drill.target.as_ref().map(ToString::to_string),
            fenced_after_ms: drill.fenced_after.map(|time| time.0),
            started_after_ms: drill.started_after.map(|time| time.0),
            wrote_after_ms: drill.wrote_after.map(|time| time.0),
            back_after_ms: drill.back_after.map(|time| time.0),
            message: drill.to_string(),
        }
    }
}

impl RecoveryDrillView {
    /// Returns its date and its result.
    pub fn description(&self) -> String {
        format!("{}: it {}", self.date, self.message)
    }
}
