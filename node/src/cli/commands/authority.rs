//! `quorumfence authority`: the cluster's certificate authority (CA).

mod retire;
mod rotate;
mod show;

use quorumfence_node_client::Failure;

use crate::cli::{Globals, WatchArgs};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show the current CA, and the members that still have a certificate from the old one.
    Show(WatchArgs),
    /// Switch to a new CA. The old one stays trusted, and members renew their certificates without a restart.
    Rotate(rotate::Args),
    /// Stop trusting the old CA. Refused until every member has renewed or been revoked.
    Retire(retire::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Show(args) => show::run(args, globals).await,
            Self::Rotate(args) => rotate::run(args, globals).await,
            Self::Retire(args) => retire::run(args, globals).await,
        }
    }
}
