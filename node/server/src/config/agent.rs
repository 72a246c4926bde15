//! Agent configuration: keys, defaults and validation.

use std::path::{Path, PathBuf};

use quorumfence_drivers::monitor::services::{self, SERVICES_MAX};
use quorumfence_machine::HostId;
use quorumfence_node_pki::directory::ControllerAddress;
use serde::{Deserialize, Serialize};

use super::{Error, File, check_address, load};

/// URI prefix of a simulated hypervisor.
const LABORATORY_SCHEME: &str = "laboratory:";

/// The kernel's boot id file.
pub const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

/// Where the package's unit writes the address of the host's BMC.
pub const BMC_ADDRESS_FILE: &str = "/run/quorumfence-bmc/address";

/// Most storage heartbeat directories.
const DIRECTORIES_MAX: usize = 8;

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
    /// File with the IP address of the machine's BMC, which is reported for site files. Default: [`BMC_ADDRESS_FILE`].
    #[serde(default)]
    pub bmc_address_file: Option<PathBuf>,
    /// Total memory in MiB to assume when placing instances. Default: the machine's memory.
    #[serde(default)]
    pub memory_mib: Option<u64>,
    /// Memory in MiB withheld from instances. Default: a sixteenth and at least 512, or 0 if `memory_mib` is set.
    #[serde(default)]
    pub reserved_memory_mib: Option<u64>,
    /// The `address:port` that serves health checks and metrics over plain HTTP. Off by default.
    #[serde(default)]
    pub metrics_listen: Option<String>,
    /// Seconds between checks of a guest through its QEMU guest agent. Default: 30.
    #[serde(default)]
    pub instance_check_interval: Option<u32>,
    /// Intervals without an answer and without I/O after which a guest counts as hung. Default: 3.
    #[serde(default)]
    pub instance_check_threshold: Option<u32>,
    /// Checks every guest that has a guest agent, and not only those whose tag asks for it. For Nova hosts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub check_all_instances: bool,
    /// systemd units to watch, or the presets `libvirt`, `nova-compute` and `kolla`. None by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// Masakari's `process_list.yaml`, whose units are watched as well.
    #[serde(default)]
    pub process_list: Option<PathBuf>,
    /// Directories on shared storage for storage heartbeats, with the same paths on all hosts. None by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_heartbeat_dirs: Vec<String>,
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
            bmc_address_file: None,
            memory_mib: None,
            reserved_memory_mib: None,
            metrics_listen: None,
            instance_check_interval: None,
            instance_check_threshold: None,
            check_all_instances: false,
            services: Vec::new(),
            process_list: None,
            storage_heartbeat_dirs: Vec::new(),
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
        config.check_monitors().map_err(invalid)?;
        Ok(config)
    }

    fn check_monitors(&self) -> Result<(), String> {
        for (key, value) in [
            ("instance_check_interval", self.instance_check_interval),
            ("instance_check_threshold", self.instance_check_threshold),
        ] {
            if value == Some(0) {
                return Err(format!("{key} is 0; write 1 or more, or take it out"));
            }
        }
        for (key, length, most) in [
            ("services", self.services.len(), SERVICES_MAX),
            ("storage_heartbeat_dirs", self.storage_heartbeat_dirs.len(), DIRECTORIES_MAX),
        ] {
            if length > most {
                return Err(format!("{key} has {length} entries; write {most} at most"));
            }
        }
        if let Some(path) =
            self.storage_heartbeat_dirs.iter().find(|path| !path.starts_with('/') || path.contains(char::is_control))
        {
            return Err(format!("storage_heartbeat_dirs has {path:?}; write an absolute path"));
        }
        self.services
            .iter()
            .try_for_each(|name| services::group(name).map(drop).map_err(|error| format!("services: {error}")))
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
        "bmc_address_file",
        "memory_mib",
        "reserved_memory_mib",
        "metrics_listen",
        "instance_check_interval",
        "instance_check_threshold",
        "check_all_instances",
        "services",
        "process_list",
        "storage_heartbeat_dirs",
        "controllers",
    ];
}
