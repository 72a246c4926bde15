//! `quorumfence openstack`: the controllers' access to a cloud.

mod bootstrap_credential;
mod import;
mod register;

use std::path::Path;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::diagnostics::LookupError;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config::{Controller, OpenStack};

use crate::cli::Globals;

/// Time for one series of requests to OpenStack.
const REQUEST_TIME: Duration = Duration::from_secs(300);

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Create an application credential that is limited to the calls that controllers make.
    BootstrapCredential(bootstrap_credential::Args),
    /// Copy segments, hosts and rules from a running Masakari, with their UUIDs.
    ImportMasakari(import::Args),
    /// Point the instance-ha entry of Keystone's catalog at this cluster's Masakari API.
    Register(register::Args),
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::BootstrapCredential(args) => bootstrap_credential::run(args, globals).await,
            Self::ImportMasakari(args) => import::run(args, globals).await,
            Self::Register(args) => register::run(args, globals).await,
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

/// Awaits requests to OpenStack; `failed` says what their failure means.
async fn within_time<T>(failed: &str, requests: impl Future<Output = Result<T, LookupError>>) -> Result<T, Failure> {
    let late =
        |_| Failure::new(Exit::TimedOut, format!("{failed}: no answer came within {} s", REQUEST_TIME.as_secs()));
    let answer = tokio::time::timeout(REQUEST_TIME, requests).await.map_err(late)?;
    answer.map_err(|error| Failure::new(Exit::Failed, failed).because(Some(&error)))
}
