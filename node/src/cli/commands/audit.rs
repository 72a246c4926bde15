//! `quorumfence audit`: who did what, in a chain that shows every change made to it later.

mod export;
mod verify;
mod view;

use quorumfence_node_client::Failure;
use quorumfence_node_client::client::understood;
use quorumfence_node_client::view::carried;
use quorumfence_proto::pb;
use quorumfence_raft::{Audited, Link};
use tonic::Streaming;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Write the audit trail as JSON lines.
    ///
    /// The controllers keep the last 10,000 events. A FILE that is exported again and again, more often than so much happens,
    /// keeps them all: it goes on where it ended, once the controllers have shown that they know its end. What stands in it is
    /// never changed.
    Export(export::Args),
    /// Compare what the controllers tell of the past, and hold an exported file against it.
    ///
    /// Every voter is asked, and what most of them tell is believed. A cluster that was restored from a backup tells its past
    /// otherwise from that backup on; its event "restored from a backup" says when that was.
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

/// Returns the next event that a controller tells.
async fn next(rows: &mut Streaming<pb::AuditedEvent>) -> Result<Option<Audited>, Failure> {
    let Some(pb::AuditedEvent { record, previous }) = rows.message().await? else { return Ok(None) };
    let previous = carried(previous.try_into().ok().map(Link))?;
    Ok(Some(Audited { previous, record: understood(carried(record)?)? }))
}
