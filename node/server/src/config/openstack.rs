//! OpenStack configuration: selects a cloud from a standard `clouds.yaml`.

use std::path::{Path, PathBuf};

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::clouds::{self, Cloud, Files};
use quorumfence_machine::Platform;
use quorumfence_node_pki::file;
use serde::{Deserialize, Serialize};

/// The `[openstack]` table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenStack {
    /// Path of the `clouds.yaml` or openrc file. Only its owner may have access to a file that holds a password.
    pub clouds: PathBuf,
    /// Name of the entry to use in that file; needed only if it has several.
    #[serde(default)]
    pub cloud: String,
    /// Declares that instance disks are on shared storage in segments created through the Masakari API.
    #[serde(default)]
    pub shared_disks: bool,
}

/// Why a cloud cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read, or others can read it.
    #[error("the cloud's configuration cannot be read")]
    File(#[from] file::Error),
    /// It does not describe the cloud.
    #[error("{} does not describe the cloud", path.display())]
    Cloud {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        #[source]
        source: clouds::Error,
    },
    /// The cloud's CA file or client certificate cannot be used.
    #[error("the TLS files of cloud '{cloud}' cannot be used")]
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
        let beside = |stem: &str| {
            let mut paths =
                ["yaml", "yml", "json"].into_iter().map(|end| self.clouds.with_file_name(format!("{stem}.{end}")));
            paths.find(|path| path.exists() && *path != self.clouds).map_or(Ok(String::new()), |path| read_file(&path))
        };
        let (clouds, secure, public) = (read_file(&self.clouds)?, beside("secure")?, beside("clouds-public")?);
        let cloud = Cloud::read(Files { clouds: &clouds, secure: &secure, public: &public }, &self.cloud);
        cloud.map_err(|source| Error::Cloud { path: self.clouds.clone(), source })
    }

    /// Reads everything that a login needs.
    pub fn check(&self) -> Result<(), Error> {
        let authorities = self.read()?.check_tls();
        authorities.map_err(|source| Error::Authorities { cloud: self.cloud.clone(), source })
    }

    /// Returns the cloud's Nova, which reads the file at each login.
    pub fn nova(&self) -> Nova {
        let openstack = self.clone();
        Nova::new(Box::new(move || Ok(openstack.read()?)))
    }
}

fn read_file(path: &Path) -> Result<String, file::Error> {
    file::read_private(path).or_else(|error| {
        let is_open = matches!(error, file::Error::NotPrivate { .. });
        is_open.then(|| file::read(path).ok()).flatten().filter(|text| !clouds::holds_secret(text)).ok_or(error)
    })
}
