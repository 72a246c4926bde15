//! `quorumfence fence`: testing and drilling devices, and listing or cancelling fences.

mod cancel;
mod drill;
mod status;
mod test;
mod vouch;

use quorumfence_node_client::Failure;

use crate::cli::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Log in to a host's fencing devices and read the power. Switches nothing.
    Test(test::Args),
    /// Switch an empty host in maintenance off and on through each level, and check that it was this host.
    Drill(drill::Args),
    /// Give your word, in place of a drill, that a level cuts all of a host's power.
    Vouch(vouch::Args),
    /// Show the fences that are decided or proven.
    Status(status::Args),
    /// Stop a fence or a drill that is due or under way.
    Cancel(cancel::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Test(args) => test::run(args, globals).await,
            Self::Drill(args) => drill::run(args, globals).await,
            Self::Vouch(args) => vouch::run(args, globals).await,
            Self::Cancel(args) => cancel::run(args, globals).await,
            Self::Status(args) => status::run(args, globals).await,
        }
    }
}
