//! `quorumfence segment`: groups of hosts.

mod create;
mod delete;
mod recovery;
mod set;
mod values;

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::segment::SegmentView;

use crate::cli::{Globals, ListArgs};
pub(super) use recovery::Selection;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a segment.
    Create(create::Args),
    /// List the segments.
    List(ListArgs),
    /// Change a segment's policy, or switch its HA off or on.
    Set(set::Args),
    /// Show or change which instances of a segment are recovered, and where.
    Recovery(recovery::Args),
    /// Delete a segment that has no host.
    Delete(delete::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => create::run(args, globals).await,
            Self::Recovery(args) => recovery::run(args, globals).await,
            Self::List(args) => args.print::<SegmentView>(globals).await,
            Self::Set(args) => set::run(args, globals).await,
            Self::Delete(args) => delete::run(args, globals).await,
        }
    }
}
