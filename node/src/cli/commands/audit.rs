//! `quorumfence audit`: the hash-chained audit trail.

mod export;
mod verify;
mod view;

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::from_proto;
use quorumfence_node_client::view::required_field;
use quorumfence_proto::pb;
use quorumfence_raft::{Audited, Link};
use tonic::Streaming;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Write the audit trail as JSON lines.
    ///
    /// The controllers keep the last 10,000 events. To keep all events, export to the same FILE before that many new
    /// ones occur. Each export checks the file's last event against the controllers, then appends. Existing lines are
    /// never changed.
    Export(export::Args),
    /// Compare the controllers' audit trails with each other, and with an exported file.
    ///
    /// Every voter is asked, and the majority's trail is trusted. After a restore, the trail differs from earlier
    /// exports from the backup's last event on; look for the event "restored from a backup".
    Verify(verify::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Export(args) => export::run(args, globals).await,
            Self::Verify(args) => verify::run(args, globals).await,
        }
    }
}

/// Returns the next event of a controller's stream.
async fn next(rows: &mut Streaming<pb::AuditedEvent>) -> Result<Option<Audited>, Failure> {
    let Some(pb::AuditedEvent { record, previous }) = rows.message().await? else { return Ok(None) };
    let previous = required_field(previous.try_into().ok().map(Link))?;
    Ok(Some(Audited { previous, record: from_proto(required_field(record)?)? }))
}
