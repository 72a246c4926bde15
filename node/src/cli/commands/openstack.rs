//! `quorumfence openstack`: the controllers' access to a cloud.

mod bootstrap_credential;

use std::path::Path;

use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::{Controller, OpenStack};

use super::super::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create an application credential that is limited to the Nova calls that controllers make.
    BootstrapCredential(bootstrap_credential::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::BootstrapCredential(args) => bootstrap_credential::run(args, globals).await,
        }
    }
}

/// Returns the cloud that a controller's configuration names.
pub(super) fn cloud_of(path: &Path) -> Result<OpenStack, Failure> {
    let config = Controller::load(path).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let Some(openstack) = config.openstack else {
        let message = format!(
            "{} names no cloud; add [openstack] with 'clouds' and 'cloud', or name another file with --config",
            path.display()
        );
        return Err(Failure::new(Exit::Usage, message));
    };
    Ok(openstack)
}
