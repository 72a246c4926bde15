//! Backups, streamed in the format of the backup file.

use futures_util::stream;
use futures_util::stream::BoxStream;
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{SNAPSHOT_CHUNK_BYTES, pb};

use super::protection::digests;
use super::{Caller, Error, Node};

/// Takes a backup of everything that was acknowledged before this call; any controller can, unless its state is wrong.
pub async fn take<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    _: pb::BackupRequest,
) -> Result<BoxStream<'static, pb::BackupPart>, Error> {
    let by = caller.authorize_change()?;
    if digests::is_outvoted(node) {
        // The client then asks the next controller.
        return Err(Error::Unavailable(format!(
            "the state of {} differs from that of the other controllers, so it takes no backup; ask another one",
            node.controller.replica().id()
        )));
    }
    tracing::info!(%by, "asked for a backup");
    let bytes = node.controller.replica().backup().await?;
    let parts = (0..bytes.len()).step_by(SNAPSHOT_CHUNK_BYTES).map(move |from| {
        let to = bytes.len().min(from + SNAPSHOT_CHUNK_BYTES);
        pb::BackupPart { data: bytes[from..to].to_vec() }
    });
    Ok(Box::pin(stream::iter(parts)))
}
