//! Fences as the command line shows them.

use quorumfence_machine::{BootId, Fence, HostId, Proof, Stage};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::super::output::Printed;
use crate::output::columns::{Column, Listed};

const NEEDS_HUMAN: &str = "needs human";

/// One fence.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FenceView {
    pub token: u64,
    #[schema(value_type = String)]
    pub host: HostId,
    #[schema(value_type = Option<String>)]
    pub boot: Option<BootId>,
    pub lost_at: u64,
    pub stage: &'static str,
    /// Why no power-off is sent, while the fence is paused.
    pub paused: Option<String>,
    /// The host read Off, so the fence only confirms that.
    pub read_only: bool,
    /// The fenced boot showed signs of life after the proof.
    pub heard_again: bool,
    pub level: u8,
    pub attempt: u32,
    pub refused_levels: Vec<u8>,
    pub proof: Option<ProofView>,
    pub permits: Vec<PermitView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProofView {
    pub class: &'static str,
    pub log_index: u64,
    pub message: String,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PermitView {
    pub log_index: u64,
    pub executor: u64,
    pub level: u8,
    pub ended: bool,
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
        Proof::StorageBlocked { .. } => "storage blocked",
        Proof::LeaseExpired { .. } => "lease expired",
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
