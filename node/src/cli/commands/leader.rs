//! `quorumfence leader`: Raft leadership.

mod transfer;

use quorumfence_node_client::Failure;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Make another controller the leader, for example before servicing the current one.
    Transfer(transfer::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Transfer(args) => transfer::run(args, globals).await,
        }
    }
}
