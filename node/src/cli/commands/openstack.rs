//! `quorumfence openstack`: what a cloud has to know of controllers.

mod bootstrap_credential;

use super::super::{Failure, Globals};

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Make a credential for controllers, which Nova takes only on the paths that they call.
    BootstrapCredential(bootstrap_credential::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::BootstrapCredential(args) => bootstrap_credential::run(args, globals).await,
        }
    }
}
