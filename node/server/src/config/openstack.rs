//! The cloud whose instances are moved when their host is fenced, as its operators describe it to every other client.

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::clouds::{self, Cloud};
use quorumfence_machine::Platform;
use quorumfence_node_pki::file;
use serde::{Deserialize, Serialize};

/// Where a cloud is described.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenStack {
    /// The `clouds.yaml`.
    pub clouds: PathBuf,
    /// The cloud's name in it.
    pub cloud: String,
    /// Whether every host reaches every disk, in the segments that clients of the Masakari API make.
    #[serde(default)]
    pub shared_disks: bool,
}

/// Why a cloud cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read, or others can read it.
    #[error("openstack.clouds cannot be read")]
    File(#[from] file::Error),
    /// It does not describe the cloud.
    #[error("openstack.clouds is {}, which does not describe the cloud", path.display())]
    Cloud {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        #[source]
        source: clouds::Error,
    },
    /// Nobody could be trusted.
    #[error("the authorities of cloud '{cloud}' (cacert) cannot be read")]
    Authorities {
        /// The cloud.
        cloud: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
}

impl OpenStack {
    /// Returns whose the instances are in the segments that clients of the Masakari API make.
    pub fn platform(&self) -> Platform {
        if self.shared_disks { Platform::NovaSharedDisks } else { Platform::Nova }
    }

    /// Reads how to reach the cloud.
    pub fn read(&self) -> Result<Cloud, Error> {
        let text = file::read_private(&self.clouds)?;
        Cloud::parse(&text, &self.cloud).map_err(|source| Error::Cloud { path: self.clouds.clone(), source })
    }

    /// Reads everything that a login needs.
    pub fn check(&self) -> Result<(), Error> {
        let authorities = self.read()?.check_authorities();
        authorities.map_err(|source| Error::Authorities { cloud: self.cloud.clone(), source })
    }

    /// Returns the cloud's Nova, which reads the file at each login.
    pub fn nova(&self) -> Nova {
        let openstack = self.clone();
        Nova::new(Box::new(move || Ok(openstack.read()?)))
    }
}
