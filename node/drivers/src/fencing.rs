//! Fencing: devices that cut a host's power, and the one sequence that proves it off.
//!
//! A driver handles single requests ([`FenceDevice`]), [`sequence`] combines them into a proof, and each driver must
//! pass [`conformance`]. To add a driver, implement [`Driver`] in a file beside `ipmi.rs` and list it in [`DRIVERS`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorumfence_machine::{Budget, Doubt, Outcome, Power, Refusal, SystemUuid};

pub use self::config::{ConfigError, DeviceConfig, with_port};
pub use self::erased::{Device, Session};
use crate::order::{DeviceNotes, FenceDevice};

pub mod agent;
mod config;
pub mod conformance;
mod erased;
pub mod identity;
pub mod ipmi;
pub mod redfish;
pub mod sequence;

/// The drivers that `--driver` names.
pub const DRIVERS: &[Registration] =
    &[Registration::of::<ipmi::Bmc>(), Registration::of::<redfish::Redfish>(), Registration::of::<agent::Agent>()];

/// A kind of fencing device.
pub trait Driver: FenceDevice + fmt::Debug + Sized {
    /// Its name in commands and in the log.
    const NAME: &'static str;

    /// The timeouts that a new device gets where the usual ones do not suit this driver.
    const BUDGET: Budget = Budget { login: None, answer: None, off: None };

    /// Returns the address as it is stored: with the default port, for example.
    fn address(given: &str) -> Result<String, ConfigError>;

    /// Validates a configuration. MUST NOT touch the network.
    fn build(config: &DeviceConfig, local: &LocalSettings) -> Result<Self, ConfigError>;

    /// Logs in for the first time, reads the device, and finds out what later sessions need. Switches nothing.
    fn discover(
        &self,
        login: Duration,
        answer: Duration,
    ) -> impl Future<Output = Result<Discovery, DeviceError>> + Send;
}

/// A driver's entry in [`DRIVERS`].
#[derive(Debug, Clone, Copy)]
pub struct Registration {
    /// See [`Driver::NAME`].
    pub name: &'static str,
    /// See [`Driver::BUDGET`].
    pub budget: Budget,
    /// See [`Driver::address`].
    pub address: fn(&str) -> Result<String, ConfigError>,
    /// See [`Driver::build`].
    pub build: fn(&DeviceConfig, &LocalSettings) -> Result<Device, ConfigError>,
}

impl Registration {
    const fn of<D: Driver>() -> Self {
        Self {
            name: D::NAME,
            budget: D::BUDGET,
            address: D::address,
            build: |config, local| {
                config.check()?;
                D::build(config, local).map(Device::new)
            },
        }
    }

    /// Returns the driver of that name.
    pub fn find(name: &str) -> Result<Self, ConfigError> {
        DRIVERS.iter().find(|driver| driver.name == name).copied().ok_or_else(|| {
            let known: Vec<&str> = DRIVERS.iter().map(|driver| driver.name).collect();
            ConfigError(format!("there is no driver {name:?}; the drivers are {}", known.join(", ")))
        })
    }
}

/// What drivers take from a controller's own configuration, and never from the log.
#[derive(Debug, Clone, Default)]
pub struct LocalSettings {
    /// The fence agents that may be run: names, or absolute paths.
    pub fence_agents: Vec<String>,
}

/// What the first login shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discovery {
    /// What the device switches, where its address alone does not say.
    pub target: String,
    /// Options to store with the given ones, such as a certificate's fingerprint.
    pub options: BTreeMap<String, String>,
    /// The machine behind the device, to be compared with what its firmware says.
    pub identity: Option<SystemUuid>,
    /// Whether that machine is on.
    pub power: Power,
}

/// A request that failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DeviceError {
    /// `Refused` or `Unknown`.
    pub outcome: Outcome<()>,
    /// The cause and what to do. It MUST NOT hold a secret.
    pub message: String,
}

impl DeviceError {
    fn refused(refusal: Refusal, message: impl Into<String>) -> Self {
        Self { outcome: Outcome::Refused(refusal), message: message.into() }
    }

    fn unknown(doubt: Doubt, message: impl Into<String>) -> Self {
        Self { outcome: Outcome::Unknown(doubt), message: message.into() }
    }

    fn is_unsupported(&self) -> bool {
        self.outcome == Outcome::Refused(Refusal::Unsupported)
    }
}

/// The notes of one device value, shared with its sessions.
#[derive(Debug, Clone, Default)]
struct Notes(Arc<Mutex<DeviceNotes>>);

impl Notes {
    fn lock(&self) -> MutexGuard<'_, DeviceNotes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Maps a result to an outcome, and keeps the cause of a failure.
    fn outcome<T>(&self, result: Result<T, impl Into<DeviceError>>) -> Outcome<T> {
        let DeviceError { outcome, message } = match result {
            Ok(seen) => {
                self.lock().error = None;
                return Outcome::Observed(seen);
            }
            Err(error) => error.into(),
        };
        self.lock().error = Some(message);
        match outcome {
            Outcome::Refused(refusal) => Outcome::Refused(refusal),
            Outcome::Unknown(doubt) => Outcome::Unknown(doubt),
            Outcome::Observed(()) => Outcome::Unknown(Doubt::Internal),
        }
    }
}

/// Returns the start of a device's own words, on one line and without its secrets.
fn quoted<'a>(text: &str, secrets: impl IntoIterator<Item = &'a [u8]>) -> String {
    /// Enough for an error message, and little enough for a table cell.
    const CHARS_MAX: usize = 300;

    let mut secrets: Vec<_> = secrets.into_iter().map(String::from_utf8_lossy).collect();
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let secrets = secrets.iter().map(|secret| secret.trim()).filter(|secret| !secret.is_empty());
    let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    let words: Vec<&str> =
        text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()).collect();
    let line = words.join(" ");
    match line.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}
