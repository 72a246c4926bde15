//! OpenStack configuration: selects a cloud from a standard `clouds.yaml`.

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::clouds::{self, Cloud};
use quorumfence_machine::Platform;
use quorumfence_node_pki::file;
use serde::{Deserialize, Serialize};

/// The `[openstack]` table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenStack {
    /// Path of the `clouds.yaml` with the credentials. Only its owner may have access.
    pub clouds: PathBuf,
    /// Name of the entry to use in that file.
    pub cloud: String,
    /// Declares that instance disks are on shared storage in segments created through the Masakari API.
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
    /// The cloud's CA certificates cannot be read.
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
    /// Returns the platform of segments created through the Masakari API.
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
