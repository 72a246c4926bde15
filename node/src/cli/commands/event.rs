//! `quorumfence event`: the history.

mod list;

use quorumfence_node_client::Failure;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List past events, or follow new ones.
    List(list::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::List(args) => list::run(args, globals).await,
        }
    }
}
