//! Enables and starts the package's systemd units, for `--enable`.

use std::path::Path;
use std::process::{Command, Stdio};

use quorumfence_node_client::{Exit, Failure};

pub(super) const CONTROLLER: &str = "quorumfence-controller.service";
pub(super) const AGENT: &str = "quorumfence-agent.service";

/// The `--enable` option. The units know only the default paths.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct EnableArgs {
    /// Also enable and start the package's systemd unit.
    #[arg(long = "enable", id = "enable", conflicts_with_all = ["data_dir", "config"])]
    pub(super) is_wanted: bool,
}

impl EnableArgs {
    /// For an option that implies this one.
    pub(super) const WANTED: Self = Self { is_wanted: true };

    /// Checks that the unit is there, before anything is written or a join token is spent.
    pub(super) fn check(self, unit: &str) -> Result<(), Failure> {
        if self.is_wanted { require(unit, "--enable") } else { Ok(()) }
    }

    /// Returns once the node has told systemd that it is ready.
    pub(super) fn start(self, unit: &str) -> Result<(), Failure> {
        if !self.is_wanted {
            return Ok(());
        }
        systemctl(&["enable", "--now", unit]).map_err(|why| {
            let message =
                format!("this machine is set up, but its service did not start; see 'journalctl -u {unit}', then run 'systemctl enable --now {unit}'");
            Failure { causes: vec![why], ..Failure::new(Exit::Failed, message) }
        })
    }
}

/// Stops a unit, if it runs.
pub(super) fn stop(unit: &str) -> Result<(), Failure> {
    systemctl(&["stop", unit])
        .map_err(|why| Failure { causes: vec![why], ..Failure::new(Exit::Failed, format!("{unit} cannot be stopped")) })
}

/// Refuses an option that needs a unit, unless systemd runs and has it.
pub(super) fn require(unit: &str, option: &str) -> Result<(), Failure> {
    if Path::new("/run/systemd/system").is_dir() && systemctl(&["cat", unit]).is_ok() {
        return Ok(());
    }
    let message = format!(
        "{option} needs a running systemd with {unit}, so nothing was done; install the package, or leave it out"
    );
    Err(Failure::new(Exit::Usage, message))
}

/// systemd bounds a start by the unit's own timeout.
pub(super) fn systemctl(arguments: &[&str]) -> Result<(), String> {
    let ran =
        Command::new("systemctl").args(arguments).stdin(Stdio::null()).output().map_err(|error| error.to_string())?;
    if ran.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&ran.stderr).trim().into()) }
}
