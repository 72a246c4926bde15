//! Recovery forecasts for Nova servers as the command line shows them.

use quorumfence_machine::{HostId, SegmentId};
use serde::Serialize;

use crate::output::Printed;

/// What would become of a server.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryForecast {
    pub name: String,
    pub host: HostId,
    pub segment: SegmentId,
    pub method: &'static str,
    /// Null where it would be moved.
    pub stays: Option<String>,
    /// Whether its owner accepts the loss of its local disks in an evacuation.
    pub gives_up_disks: bool,
    /// The tag or rule that decides whether it is protected.
    pub decided_by: String,
    pub priority: u16,
    pub priority_by: String,
}

impl Printed for RecoveryForecast {
    const KIND: &'static str = "ServerFate";
}
