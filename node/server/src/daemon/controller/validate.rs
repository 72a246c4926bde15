//! `config validate`: reads the files of a configuration with the code that a controller starts with.

use quorumfence_node_pki::directory::{self, ControllerDirectory};

use super::{Error, ports};
use crate::config;

/// Reads every file that a controller would read at its start, except its store. It binds no port.
pub fn check_files(config: &config::Controller) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    check_directory(config)?;
    ports::check_files(config)?;
    if let Some(openstack) = &config.openstack {
        openstack.check()?;
    }
    Ok(())
}

fn check_directory(config: &config::Controller) -> Result<(), Error> {
    // A configuration may be checked before its controller has joined, or on another machine.
    let Ok(directory) = ControllerDirectory::open(&config.data_dir) else { return Ok(()) };
    directory.authority()?;
    directory.identity()?;
    match directory.cluster_key() {
        // Only the service gets a key that systemd keeps as a credential.
        Ok(_) | Err(directory::Error::NoClusterKey { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
