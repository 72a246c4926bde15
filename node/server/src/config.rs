//! Node configuration: paths and addresses. Policy is in the replicated settings instead.
//!
//! Unknown keys are errors, because a misspelt setting would otherwise be ignored silently. [`layers`] reads the files.

pub mod layers;
mod masakari;
pub mod openstack;
pub mod reload;

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::Uri;
use axum::http::uri::Scheme;
use quorumfence_machine::HostId;
use quorumfence_node_pki::directory::ControllerAddress;
use quorumfence_raft::{Options, SNAPSHOTS_KEPT_MIN};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::openstack::OpenStack;

/// Size limit of one configuration file.
pub const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Why a configuration was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read the configuration {}; name another with --config, or check its permissions", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The file exceeds the size limit.
    #[error("{} is larger than {FILE_BYTES_MAX} bytes, so it is no configuration; name another with --config", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// A key is unknown.
    #[error("{place}: unknown key '{key}'{}; the known keys are {}", suggestion(*near), known.join(", "))]
    UnknownKey {
        /// Its location.
        place: Place,
        /// The key.
        key: String,
        /// The known key that was probably meant.
        near: Option<&'static str>,
        /// All known keys.
        known: Vec<&'static str>,
    },
    /// The text is not TOML, or a value does not fit its key.
    #[error("{place}: {message}; correct it and start again")]
    Value {
        /// Its location.
        place: Place,
        /// What is wrong.
        message: String,
    },
    /// Two keys contradict each other, or a value cannot work.
    #[error("{}: {message}", path.display())]
    Relation {
        /// The file.
        path: PathBuf,
        /// What is wrong and what to do.
        message: String,
    },
}

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The file.
    pub path: PathBuf,
    /// The line, from 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.path.display(), self.line)
    }
}

fn suggestion(near: Option<&'static str>) -> String {
    near.map_or_else(String::new, |near| format!(", did you mean '{near}'?"))
}

/// Preset of Raft timeouts and of a new cluster's initial settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// Longer timeouts, for networks and disks that are sometimes slow.
    #[default]
    Default,
    /// Shorter timeouts for quick detection; needs a quiet network and fast disks.
    Fast,
}

impl Profile {
    /// Returns the Raft options.
    pub fn raft(self) -> Options {
        match self {
            Self::Default => Options::default(),
            Self::Fast => Options::fast(),
        }
    }

    /// Returns a new cluster's settings.
    pub fn settings(self) -> quorumfence_machine::Settings {
        match self {
            Self::Default => quorumfence_machine::Settings::default(),
            Self::Fast => quorumfence_machine::Settings::fast(),
        }
    }
}

/// A controller's configuration file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Controller {
    /// Directory for the controller's identity, keys and database.
    pub data_dir: PathBuf,
    /// The `address:port` to listen on for controllers, agents and the CLI.
    pub listen: String,
    /// The `host:port` at which controllers, agents and the CLI reach this controller.
    pub advertise: String,
    /// The `address:port` that serves health checks and metrics over plain HTTP. Off by default.
    #[serde(default)]
    pub metrics_listen: Option<String>,
    /// OTLP/HTTP collector that receives traces of fences, such as `http://127.0.0.1:4318`. Off by default.
    #[serde(default)]
    pub otlp_endpoint: Option<String>,
    /// The `address:port` that serves the Masakari API, usually port 15868. Off by default.
    #[serde(default)]
    pub masakari_listen: Option<String>,
    /// File of API tokens for Masakari clients. Without any authentication the API must listen on loopback.
    #[serde(default)]
    pub masakari_tokens: Option<PathBuf>,
    /// Certificate chain (PEM) for serving the Masakari API over HTTPS. The default is plain HTTP.
    #[serde(default)]
    pub masakari_certificate: Option<PathBuf>,
    /// Private key (PEM) of `masakari_certificate`. Both files are reloaded when they change.
    #[serde(default)]
    pub masakari_key: Option<PathBuf>,
    /// CA certificates (PEM). A Masakari client with a certificate from one of them needs no token. Off by default.
    #[serde(default)]
    pub masakari_client_ca: Option<PathBuf>,
    /// Accepts Keystone tokens of administrators of the `[openstack]` cloud on the Masakari API.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub masakari_keystone: bool,
    /// Preset of Raft timeouts: `default` or `fast`. On the first controller it also picks the initial settings.
    #[serde(default)]
    pub raft_profile: Profile,
    /// Log entries between snapshots. A lower value keeps the log smaller but writes the state more often.
    #[serde(default = "default_snapshot_after")]
    pub snapshot_after: u64,
    /// Log entries retained before a snapshot, so that a briefly absent controller can catch up without one.
    #[serde(default = "default_log_kept")]
    pub log_kept: u64,
    /// Number of snapshots kept on disk.
    #[serde(default = "default_snapshots_kept")]
    pub snapshots_kept: usize,
    /// Lifetime of the certificates that this controller signs. Default: 90 days for nodes, a year for people.
    #[serde(default)]
    pub certificate_life_seconds: Option<u64>,
    /// Enables failpoints and accepts agents of simulated hosts. For tests only.
    #[serde(default)]
    pub laboratory: bool,
    /// Unix socket to which every applied entry is reported, for tests. If set, it must be listening at startup.
    #[serde(default)]
    pub laboratory_socket: Option<PathBuf>,
    /// The OpenStack cloud whose instances are evacuated. Without it Nova is never called.
    #[serde(default)]
    pub openstack: Option<OpenStack>,
}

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

/// A renewal is tried once a second at most, and may have to wait for an election.
pub const CERTIFICATE_LIFE_SECONDS_MIN: u64 = 10;

/// URI prefix of a simulated hypervisor.
const LABORATORY_SCHEME: &str = "laboratory:";

fn default_snapshot_after() -> u64 {
    Options::default().snapshot_after
}

fn default_log_kept() -> u64 {
    Options::default().log_kept
}

fn default_snapshots_kept() -> usize {
    Options::default().snapshots_kept
}

fn default_hypervisor() -> String {
    "qemu:///system".into()
}

/// The kernel's boot id file.
pub const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

fn default_boot_id_file() -> PathBuf {
    BOOT_ID_FILE.into()
}

fn default_system_uuid_file() -> PathBuf {
    "/sys/class/dmi/id/product_uuid".into()
}

impl Controller {
    /// Returns a configuration with default values.
    pub fn new(data_dir: PathBuf, listen: String, advertise: String) -> Self {
        Self {
            data_dir,
            listen,
            advertise,
            metrics_listen: None,
            otlp_endpoint: None,
            masakari_listen: None,
            masakari_tokens: None,
            masakari_certificate: None,
            masakari_key: None,
            masakari_client_ca: None,
            masakari_keystone: false,
            raft_profile: Profile::default(),
            snapshot_after: default_snapshot_after(),
            log_kept: default_log_kept(),
            snapshots_kept: default_snapshots_kept(),
            certificate_life_seconds: None,
            laboratory: false,
            laboratory_socket: None,
            openstack: None,
        }
    }

    /// Returns the Raft timing and retention options.
    pub fn raft(&self) -> Options {
        Options {
            snapshot_after: self.snapshot_after,
            log_kept: self.log_kept,
            snapshots_kept: self.snapshots_kept,
            ..self.raft_profile.raft()
        }
    }

    /// Returns the configured certificate lifetime.
    pub fn certificate_life(&self) -> Option<Duration> {
        self.certificate_life_seconds.map(Duration::from_secs)
    }

    /// Reads and checks a controller's configuration.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let config: Self = load(path)?;
        let relation = |message: String| Error::Relation { path: path.into(), message };
        check_address("listen", &config.listen).map_err(relation)?;
        check_address("advertise", &config.advertise).map_err(relation)?;
        if let Some(address) = &config.metrics_listen {
            check_address("metrics_listen", address).map_err(relation)?;
        }
        if let Some(endpoint) = &config.otlp_endpoint {
            check_collector(endpoint).map_err(relation)?;
        }
        masakari::check(&config).map_err(relation)?;
        if is_unspecified(&config.advertise) {
            return Err(relation(format!(
                "advertise is {}, which nobody can reach; write the address that peers and agents use",
                config.advertise
            )));
        }
        if config.snapshot_after == 0 {
            return Err(relation(
                "snapshot_after is 0, so every entry would wait for a snapshot; write 1 or more, or take it out for 20000"
                    .into(),
            ));
        }
        if config.snapshots_kept < SNAPSHOTS_KEPT_MIN {
            return Err(relation(format!(
                "snapshots_kept is below {SNAPSHOTS_KEPT_MIN}, so none would be left when the disk damages the newest; write \
                 more, or take it out"
            )));
        }
        if config.certificate_life_seconds.is_some_and(|life| life < CERTIFICATE_LIFE_SECONDS_MIN) {
            return Err(relation(format!(
                "certificate_life_seconds is below {CERTIFICATE_LIFE_SECONDS_MIN}, so certificates could end before they are \
                 renewed; write more, or take it out for 90 days"
            )));
        }
        if config.laboratory_socket.is_some() && !config.laboratory {
            let message = "laboratory_socket is set, and this is no laboratory; take it out, or add 'laboratory = true' \
                           where nothing real is fenced";
            return Err(relation(message.into()));
        }
        Ok(config)
    }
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
        let relation = |message: String| Error::Relation { path: path.into(), message };
        for controller in &config.controllers {
            check_address("controllers.address", &controller.address).map_err(relation)?;
        }
        if let Some(address) = &config.metrics_listen {
            check_address("metrics_listen", address).map_err(relation)?;
        }
        if config.laboratory_hypervisor().is_some() && !config.laboratory {
            return Err(relation(format!(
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

/// Checks that `address` is `host:port`.
pub fn check_address(key: &str, address: &str) -> Result<(), String> {
    let host_and_port = address.rsplit_once(':');
    let port = host_and_port.and_then(|(_, port)| port.parse::<u16>().ok());
    if host_and_port.is_some_and(|(host, _)| !host.is_empty()) && port.is_some_and(|port| port > 0) {
        return Ok(());
    }
    Err(format!("{key} is '{address}'; write host:port with a port from 1 to 65535, such as 192.0.2.1:7420"))
}

/// Checks that `endpoint` is a plain HTTP URL.
fn check_collector(endpoint: &str) -> Result<(), String> {
    if endpoint.contains('@') {
        return Err(
            "otlp_endpoint holds a user name or a password, which no collector is sent; write the URL without".into()
        );
    }
    let url = endpoint.parse::<Uri>().ok();
    if url.is_some_and(|url| url.scheme() == Some(&Scheme::HTTP) && url.host().is_some() && url.query().is_none()) {
        return Ok(());
    }
    Err(format!(
        "otlp_endpoint is '{endpoint}'; write the URL of a collector that takes OTLP over plain HTTP, such as \
         http://127.0.0.1:4318"
    ))
}

/// Returns whether this is a wildcard address, to which peers cannot connect.
pub fn is_unspecified(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

/// The schema of a configuration file.
pub trait File: DeserializeOwned {
    /// Its keys.
    const KEYS: &'static [&'static str];
}

impl File for Controller {
    const KEYS: &'static [&'static str] = &[
        "data_dir",
        "listen",
        "advertise",
        "metrics_listen",
        "otlp_endpoint",
        "masakari_listen",
        "masakari_tokens",
        "masakari_certificate",
        "masakari_key",
        "masakari_client_ca",
        "masakari_keystone",
        "raft_profile",
        "snapshot_after",
        "log_kept",
        "snapshots_kept",
        "certificate_life_seconds",
        "laboratory",
        "laboratory_socket",
        "openstack",
    ];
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

fn load<T: File>(path: &Path) -> Result<T, Error> {
    Ok(layers::read(path)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal<T: File + fmt::Debug>(text: &str) -> String {
        layers::parse::<T>(&[("c.toml".into(), text.into())]).expect_err("it is refused").to_string()
    }

    fn keys_of<T: Serialize>(config: &T) -> Vec<String> {
        let text = toml::to_string(config).expect("it has texts and lists");
        text.parse::<toml::Table>().expect("it was just written").keys().cloned().collect()
    }

    fn sorted(keys: &[&str]) -> Vec<String> {
        let mut keys: Vec<String> = keys.iter().map(|key| (*key).to_string()).collect();
        keys.sort();
        keys
    }

    #[test]
    fn the_known_keys_are_those_that_are_written() {
        let metrics_listen = Some("m:1".into());
        let controller = Controller {
            metrics_listen: metrics_listen.clone(),
            otlp_endpoint: Some("http://c:1".into()),
            masakari_listen: Some("m:2".into()),
            masakari_tokens: Some("/t".into()),
            masakari_certificate: Some("/c".into()),
            masakari_key: Some("/k".into()),
            masakari_client_ca: Some("/a".into()),
            masakari_keystone: true,
            certificate_life_seconds: Some(60),
            laboratory_socket: Some("/s".into()),
            openstack: Some(OpenStack { clouds: "/c".into(), cloud: "north".into(), shared_disks: true }),
            ..Controller::new("/d".into(), "l:1".into(), "a:1".into())
        };
        assert_eq!(keys_of(&controller), sorted(Controller::KEYS));
        let agent = Agent {
            metrics_listen,
            memory_mib: Some(1024),
            reserved_memory_mib: Some(1),
            ..Agent::new("/d".into(), "h1".parse().expect("a name"))
        };
        assert_eq!(keys_of(&agent), sorted(Agent::KEYS));
    }

    #[test]
    fn a_misspelt_key_is_refused_with_its_line_and_the_key_that_was_meant() {
        assert_eq!(
            refusal::<Controller>("data_dir = \"/d\"\nlisen = \"127.0.0.1:1\"\n"),
            "c.toml:2: unknown key 'lisen', did you mean 'listen'?; the known keys are data_dir, listen, advertise, \
             metrics_listen, otlp_endpoint, masakari_listen, masakari_tokens, masakari_certificate, masakari_key, \
             masakari_client_ca, masakari_keystone, raft_profile, snapshot_after, log_kept, snapshots_kept, certificate_life_seconds, laboratory, laboratory_socket, openstack"
        );
        assert_eq!(
            refusal::<Agent>("fence_timeout = 3\n"),
            "c.toml:1: unknown key 'fence_timeout'; the known keys are data_dir, host, hypervisor, laboratory, \
             boot_id_file, system_uuid_file, memory_mib, reserved_memory_mib, metrics_listen, controllers"
        );
    }

    #[test]
    fn a_value_of_the_wrong_kind_is_refused_with_its_line() {
        let text = "data_dir = \"/d\"\nlisten = \"l:1\"\nadvertise = \"a:1\"\nlaboratory = 3\n";
        assert_eq!(
            refusal::<Controller>(text),
            "c.toml:4: invalid type: integer `3`, expected a boolean; correct it and start again"
        );
        assert_eq!(
            refusal::<Agent>("data_dir = \"/d\"\nhost = \"Host 1\"\n"),
            "c.toml:2: 'Host 1' holds 'H'; a name has lower-case letters, digits, '-', '_' and '.', and starts with a \
             letter or digit; correct it and start again"
        );
    }

    #[test]
    fn a_collector_is_asked_over_plain_http() {
        for good in ["http://127.0.0.1:4318", "http://collector.example/otlp/"] {
            assert_eq!(check_collector(good), Ok(()), "{good}");
        }
        for bad in ["", "127.0.0.1:4318", "https://127.0.0.1:4318", "http://", "http://a b", "http://a/?b=c"] {
            assert!(check_collector(bad).is_err(), "{bad}");
        }
        let why = check_collector("http://ada:s3cret@collector.example:4318").unwrap_err();
        assert!(why.contains("user name or a password") && !why.contains("s3cret"), "{why}");
    }

    #[test]
    fn an_address_needs_a_host_and_a_port() {
        for good in ["127.0.0.1:7420", "ctl1.example:1", "[::1]:65535"] {
            assert_eq!(check_address("listen", good), Ok(()), "{good}");
        }
        for bad in ["", "7420", ":7420", "host:", "host:0", "host:65536", "host:http"] {
            assert!(check_address("listen", bad).is_err(), "{bad}");
        }
    }
}
