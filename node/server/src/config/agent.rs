//! Agent configuration: keys, defaults and validation.

use std::path::{Path, PathBuf};

use quorumfence_machine::HostId;
use quorumfence_node_pki::directory::ControllerAddress;
use serde::{Deserialize, Serialize};

use super::{Error, File, check_address, load};

/// URI prefix of a simulated hypervisor.
const LABORATORY_SCHEME: &str = "laboratory:";

/// The kernel's boot id file.
pub const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

/// An agent's configuration file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Agent {
    /// Directory for the agent's identity, key and refusal journal.
    pub data_dir: PathBuf,
    /// Name of this host. It must match the agent's certificate.
    pub host: HostId,
    /// The libvirt connection URI, or `laboratory:<socket path>` for a simulated hypervisor.
    #[serde(default = "default_hypervisor")]
    pub hypervisor: String,
    /// Enables failpoints and allows a simulated hypervisor. For tests only.
    #[serde(default)]
    pub laboratory: bool,
    /// File with the boot id, by which controllers recognise a reboot.
    #[serde(default = "default_boot_id_file")]
    pub boot_id_file: PathBuf,
    /// File with the machine's SMBIOS UUID. If it is missing, the UUID is reported as unknown.
    #[serde(default = "default_system_uuid_file")]
    pub system_uuid_file: PathBuf,
    /// Total memory in MiB to assume when placing instances. Default: the machine's memory.
    #[serde(default)]
    pub memory_mib: Option<u64>,
    /// Memory in MiB withheld from instances. Default: a sixteenth and at least 512, or 0 if `memory_mib` is set.
    #[serde(default)]
    pub reserved_memory_mib: Option<u64>,
    /// The `address:port` that serves health checks and metrics over plain HTTP. Off by default.
    #[serde(default)]
    pub metrics_listen: Option<String>,
    /// Controllers to contact at startup. Default: the list saved in `data_dir`.
    #[serde(default)]
    pub controllers: Vec<ControllerAddress>,
}

fn default_hypervisor() -> String {
    "qemu:///system".into()
}

fn default_boot_id_file() -> PathBuf {
    BOOT_ID_FILE.into()
}

fn default_system_uuid_file() -> PathBuf {
    "/sys/class/dmi/id/product_uuid".into()
}

impl Agent {
    /// Returns a configuration with default values.
    pub fn new(data_dir: PathBuf, host: HostId) -> Self {
        Self {
            data_dir,
            host,
            hypervisor: default_hypervisor(),
            laboratory: false,
            boot_id_file: default_boot_id_file(),
            system_uuid_file: default_system_uuid_file(),
            memory_mib: None,
            reserved_memory_mib: None,
            metrics_listen: None,
            controllers: Vec::new(),
        }
    }

    /// Reads and checks an agent's configuration.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let config: Self = load(path)?;
        let invalid = |message: String| Error::Invalid { path: path.into(), message };
        for controller in &config.controllers {
            check_address("controllers.address", &controller.address).map_err(invalid)?;
        }
        if let Some(address) = &config.metrics_listen {
            check_address("metrics_listen", address).map_err(invalid)?;
        }
        if config.laboratory_hypervisor().is_some() && !config.laboratory {
            return Err(invalid(format!(
                "hypervisor is '{}', a simulated one; name a real one, or add 'laboratory = true' where nothing real runs",
                config.hypervisor
            )));
        }
        Ok(config)
    }

    /// Returns the hypervisor's socket if it is simulated.
    pub fn laboratory_hypervisor(&self) -> Option<&Path> {
        self.hypervisor.strip_prefix(LABORATORY_SCHEME).map(Path::new)
    }
}

impl File for Agent {
    const KEYS: &'static [&'static str] = &[
        "data_dir",
        "host",
        "hypervisor",
        "laboratory",
        "boot_id_file",
        "system_uuid_file",
        "memory_mib",
        "reserved_memory_mib",
        "metrics_listen",
        "controllers",
    ];
}
