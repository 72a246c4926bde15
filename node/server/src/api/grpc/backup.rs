//! Backups, as the bytes of their file.

use std::pin::Pin;

use futures_util::{Stream, stream};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{SNAPSHOT_CHUNK_BYTES, pb};
use tonic::Status;

use super::super::Node;
use super::refusal;

pub(super) type BackupStream = Pin<Box<dyn Stream<Item = Result<pb::BackupPart, Status>> + Send>>;

/// Takes a backup of everything that was acknowledged before this call; any controller can.
pub(super) async fn take<E: Environment>(node: &Node<E>) -> Result<BackupStream, Status> {
    let bytes = node.controller.replica().backup().await.map_err(refusal::of_backup)?;
    let parts = (0..bytes.len()).step_by(SNAPSHOT_CHUNK_BYTES).map(move |from| {
        let to = bytes.len().min(from + SNAPSHOT_CHUNK_BYTES);
        Ok(pb::BackupPart { data: bytes[from..to].to_vec() })
    });
    Ok(Box::pin(stream::iter(parts)))
}
