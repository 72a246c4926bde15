//! The cluster key as the command line shows it.

use quorumfence_machine::{ControllerId, KeyStage};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use crate::output::Printed;
use crate::{Exit, Failure, output};

/// The key that encrypts the cluster's secrets, and its last rotation.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterKeyView {
    /// The key's fingerprint.
    pub key: String,
    /// none, distributing, encrypting or finished.
    pub rotation: &'static str,
    /// The controllers that have yet to do their part.
    pub waits_for: Vec<String>,
}

impl Printed for ClusterKeyView {
    const KIND: &'static str = "ClusterKey";
}

impl ClusterKeyView {
    /// Converts a controller's reply.
    pub fn of(reply: pb::ClusterKeyShowReply) -> Result<Self, Failure> {
        let unreadable = |error: convert::Error| Failure::of(Exit::Failed, &error);
        let stage = reply.stage.map(|stage| convert::number::<pb::KeyStage, _>(stage, "stage"));
        Ok(Self {
            key: convert::key_id(reply.key, "key").map_err(unreadable)?.to_string(),
            rotation: stage.transpose().map_err(unreadable)?.map_or("none", stage_name),
            waits_for: reply.unready.into_iter().map(|id| ControllerId(id).to_string()).collect(),
        })
    }
}

fn stage_name(stage: KeyStage) -> &'static str {
    match stage {
        KeyStage::Distributing => "distributing",
        KeyStage::Resealing => "encrypting",
        KeyStage::Finished => "finished",
    }
}

/// Returns the key's state for people.
pub fn facts(view: &ClusterKeyView) -> String {
    let mut lines = vec![("key", view.key.clone()), ("rotation", view.rotation.into())];
    if !view.waits_for.is_empty() {
        lines.push(("waits for", view.waits_for.join(", ")));
    }
    output::facts(&lines)
}
