//! Fences as the command line shows them.

use quorumfence_machine::{BootId, Fence, HostId, Proof, Stage};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::output::Printed;
use crate::output::columns::{Column, Listed};

const NEEDS_HUMAN: &str = "needs human";

/// One fence.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FenceView {
    pub token: u64,
    pub host: HostId,
    boot: Option<BootId>,
    lost_at: u64,
    stage: &'static str,
    /// Why no power-off is sent, while the fence is paused.
    paused: Option<String>,
    /// The host read Off, so the fence only confirms that.
    read_only: bool,
    /// The fenced boot showed signs of life after the proof.
    heard_again: bool,
    level: u8,
    attempt: u32,
    refused_levels: Vec<u8>,
    proof: Option<ProofView>,
    permits: Vec<PermitView>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ProofView {
    class: &'static str,
    log_index: u64,
    message: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct PermitView {
    log_index: u64,
    executor: u64,
    level: u8,
    ended: bool,
}

impl Printed for FenceView {
    const KIND: &'static str = "Fence";
}

impl From<Fence> for FenceView {
    fn from(fence: Fence) -> Self {
        let (stage, proof) = match fence.stage {
            Stage::Working => ("working", None),
            Stage::NeedsHuman => (NEEDS_HUMAN, None),
            Stage::Proven { at, proof } => {
                let view = ProofView { class: class(&proof), log_index: at.0, message: proof.to_string() };
                ("proven", Some(view))
            }
        };
        let permits = fence.permits.iter();
        let permits = permits.map(|permit| PermitView {
            log_index: permit.at.0,
            executor: permit.executor.0,
            level: permit.level.saturating_add(1),
            ended: permit.ended,
        });
        Self {
            token: fence.token.0.0,
            host: fence.host,
            boot: fence.boot,
            lost_at: fence.lost_at.0,
            stage,
            paused: None,
            read_only: fence.control.read_only,
            heard_again: fence.control.heard_again.is_some(),
            level: fence.level.saturating_add(1),
            attempt: fence.attempt,
            refused_levels: fence.refused.iter().map(|level| level.saturating_add(1)).collect(),
            proof,
            permits: permits.collect(),
        }
    }
}

impl FenceView {
    /// Returns the view of a fence that may be among the paused ones.
    pub fn of(fence: Fence, paused: &[pb::PausedFence]) -> Self {
        let paused = paused.iter().find(|row| row.token == fence.token.0.0).map(|row| row.why.clone());
        Self { paused, ..fence.into() }
    }

    fn stage_cell(&self) -> String {
        match &self.paused {
            Some(_) => "paused".into(),
            None if self.heard_again => format!("{}, but HEARD AGAIN", self.stage),
            None => self.stage.into(),
        }
    }

    /// Returns the proof, or what stands in its way.
    fn proof_cell(&self) -> String {
        let host = &self.host;
        match (&self.proof, &self.paused) {
            (Some(proof), _) if self.heard_again => {
                format!("refuted, see 'quorumfence host show {host}': {}", proof.message)
            }
            (Some(proof), _) => proof.message.clone(),
            (None, Some(why)) => format!("none; to be withdrawn: {why}"),
            (None, None) if self.stage == NEEDS_HUMAN => {
                format!("none; power it off by hand, then 'quorumfence host confirm-dead {host} --reason TEXT'")
            }
            (None, None) => "-".into(),
        }
    }
}

fn class(proof: &Proof) -> &'static str {
    match proof {
        Proof::PowerOffVerified { .. } => "power off verified",
        Proof::NewBootId { .. } => "new boot id",
        Proof::Human { .. } => "human",
    }
}

impl Listed for FenceView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("TOKEN", |fence| format!("#{}", fence.token)),
        Column::new("HOST", |fence| fence.host.to_string()),
        Column::new("STAGE", Self::stage_cell),
        Column::new("LEVEL", |fence| fence.level.to_string()),
        Column::wide("ATTEMPT", |fence| fence.attempt.to_string()),
        Column::new("PERMITS", |fence| fence.permits.len().to_string()),
        Column::wide("LOST", |fence| format!("#{}", fence.lost_at)),
        Column::new("PROOF", Self::proof_cell),
    ];
    const NONE: &'static str = "No fence is kept: nothing was fenced.";
}
