//! `quorumfence leader`: who leads the controllers.

mod transfer;

use quorumfence_node_client::Failure;

use super::super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Let another controller lead, such as before this one's machine is serviced.
    Transfer(transfer::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Transfer(args) => transfer::run(args, globals).await,
        }
    }
}
