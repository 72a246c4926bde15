//! `quorumfence authority`: who signs the certificates of all members.

mod retire;
mod rotate;
mod show;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Show which authority signs, and who has not renewed under it.
    Show(show::Args),
    /// Let another authority sign. The old one stays trusted, and members renew while they run.
    Rotate(rotate::Args),
    /// Trust the old authority no more. Refused while a member has neither renewed nor been revoked.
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
