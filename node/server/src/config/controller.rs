//! Controller configuration: keys, defaults and validation.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_drivers::fencing::{LocalSettings, agent};
use quorumfence_raft::{Options, SNAPSHOTS_KEPT_MIN};
use serde::{Deserialize, Serialize};

use super::address::{check_address, check_collector, is_unspecified};
use super::{Error, File, OpenStack, Sso, load, masakari};

/// A renewal is tried once a second at most, and may have to wait for an election.
pub const CERTIFICATE_LIFE_SECONDS_MIN: u64 = 10;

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
    /// The `address:port` that serves the web console and the REST API, usually port 7422. Off by default.
    #[serde(default)]
    pub console_listen: Option<String>,
    /// Certificate chain (PEM) of the console. Without it, the cluster's CA signs one, except on loopback.
    #[serde(default)]
    pub console_certificate: Option<PathBuf>,
    /// Private key (PEM) of `console_certificate`. Both files are reloaded when they change.
    #[serde(default)]
    pub console_key: Option<PathBuf>,
    /// The URL at which browsers reach this controller's console, if it is not the one that it listens on. It may have a path.
    #[serde(default)]
    pub console_url: Option<String>,
    /// Addresses or networks of the reverse proxies whose `X-Forwarded-For` header is believed. None by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub console_proxies: Vec<String>,
    /// The UDP `address:port` that receives messages of `fence_kdump_send`, usually port 7410. Off by default.
    #[serde(default)]
    pub kdump_listen: Option<String>,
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
    /// ClusterLabs fence agents that devices may use: names in `/usr/sbin`, or absolute paths. None by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fence_agents: Vec<String>,
    /// Enables failpoints and accepts agents of simulated hosts. For tests only.
    #[serde(default)]
    pub laboratory: bool,
    /// Unix socket to which every applied entry is reported, for tests. If set, it must be listening at startup.
    #[serde(default)]
    pub laboratory_socket: Option<PathBuf>,
    /// The OpenStack cloud whose instances are evacuated. Without it Nova is never called.
    #[serde(default)]
    pub openstack: Option<OpenStack>,
    /// Single sign-on to the console. Off by default.
    #[serde(default)]
    pub console_sso: Option<Sso>,
}

fn default_snapshot_after() -> u64 {
    Options::default().snapshot_after
}

fn default_log_kept() -> u64 {
    Options::default().log_kept
}

fn default_snapshots_kept() -> usize {
    Options::default().snapshots_kept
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
            console_listen: None,
            console_certificate: None,
            console_key: None,
            console_url: None,
            console_proxies: Vec::new(),
            kdump_listen: None,
            raft_profile: Profile::default(),
            snapshot_after: default_snapshot_after(),
            log_kept: default_log_kept(),
            snapshots_kept: default_snapshots_kept(),
            certificate_life_seconds: None,
            fence_agents: Vec::new(),
            laboratory: false,
            laboratory_socket: None,
            openstack: None,
            console_sso: None,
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

    /// Returns what fencing drivers take from this configuration.
    pub fn driver_settings(&self) -> LocalSettings {
        LocalSettings { fence_agents: self.fence_agents.clone() }
    }

    /// Reads and checks a controller's configuration.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let config: Self = load(path)?;
        let invalid = |message: String| Error::Invalid { path: path.into(), message };
        check_address("listen", &config.listen).map_err(invalid)?;
        check_address("advertise", &config.advertise).map_err(invalid)?;
        if let Some(address) = &config.metrics_listen {
            check_address("metrics_listen", address).map_err(invalid)?;
        }
        if let Some(address) = &config.kdump_listen {
            check_address("kdump_listen", address).map_err(invalid)?;
        }
        if let Some(endpoint) = &config.otlp_endpoint {
            check_collector(endpoint).map_err(invalid)?;
        }
        masakari::check(&config).map_err(invalid)?;
        super::console::check(&config).map_err(invalid)?;
        super::address::check_distinct(&[
            ("listen", Some(&config.listen)),
            ("metrics_listen", config.metrics_listen.as_ref()),
            ("masakari_listen", config.masakari_listen.as_ref()),
            ("console_listen", config.console_listen.as_ref()),
        ])
        .map_err(invalid)?;
        for entry in &config.fence_agents {
            agent::allowed_program(entry).map_err(|error| invalid(format!("fence_agents: {error}")))?;
        }
        if is_unspecified(&config.advertise) {
            return Err(invalid(format!(
                "advertise is {}, a wildcard address; write the address that peers and agents use",
                config.advertise
            )));
        }
        if config.snapshot_after == 0 {
            return Err(invalid(
                "snapshot_after is 0, so every entry would wait for a snapshot; write 1 or more, or take it out for 20000"
                    .into(),
            ));
        }
        if config.snapshots_kept < SNAPSHOTS_KEPT_MIN {
            return Err(invalid(format!(
                "snapshots_kept is below {SNAPSHOTS_KEPT_MIN}, so none would be left when the disk damages the newest; write \
                 more, or take it out"
            )));
        }
        if config.certificate_life_seconds.is_some_and(|life| life < CERTIFICATE_LIFE_SECONDS_MIN) {
            return Err(invalid(format!(
                "certificate_life_seconds is below {CERTIFICATE_LIFE_SECONDS_MIN}, so certificates could expire before they are \
                 renewed; write more, or take it out for 90 days"
            )));
        }
        if config.laboratory_socket.is_some() && !config.laboratory {
            let message = "laboratory_socket is only for tests; remove it, or add 'laboratory = true' \
                           where nothing real is fenced";
            return Err(invalid(message.into()));
        }
        Ok(config)
    }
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
        "console_listen",
        "console_certificate",
        "console_key",
        "console_url",
        "console_proxies",
        "kdump_listen",
        "raft_profile",
        "snapshot_after",
        "log_kept",
        "snapshots_kept",
        "certificate_life_seconds",
        "fence_agents",
        "laboratory",
        "laboratory_socket",
        "openstack",
        "console_sso",
    ];
}
