//! `quorumfence fence`: testing devices, and listing or cancelling fences.

mod cancel;
mod status;
mod test;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Log in to a host's fencing devices and read the power. Switches nothing.
    Test(test::Args),
    /// Show the fences that are decided or proven.
    Status(status::Args),
    /// Stop a fence that is due or under way.
    Cancel(cancel::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Test(args) => test::run(args, globals).await,
            Self::Cancel(args) => cancel::run(args, globals).await,
            Self::Status(args) => status::run(args, globals).await,
        }
    }
}
