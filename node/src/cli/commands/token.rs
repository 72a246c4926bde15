//! `quorumfence token`: who may join.

mod create;
mod list;
mod revoke;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a join token and print it once.
    Create(create::Args),
    /// List the join tokens that are kept, without their secrets.
    List(list::Args),
    /// End a join token before its time. Who joined with it stays.
    Revoke(revoke::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => create::run(args, globals).await,
            Self::List(args) => list::run(args, globals).await,
            Self::Revoke(args) => revoke::run(args, globals).await,
        }
    }
}
