//! `quorumfence token`: join tokens.

mod create;
mod revoke;

use quorumfence_node_client::Failure;
use quorumfence_node_client::view::join_token::JoinTokenView;

use crate::cli::{Globals, ListArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create a join token and print it once.
    Create(create::Args),
    /// List the join tokens, without their secrets.
    List(ListArgs),
    /// Revoke a join token. Members that already joined with it are not affected.
    Revoke(revoke::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Create(args) => create::run(args, globals).await,
            Self::List(args) => args.print::<JoinTokenView>(globals).await,
            Self::Revoke(args) => revoke::run(args, globals).await,
        }
    }
}
