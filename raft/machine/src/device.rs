//! Fencing devices: how to reach one, how long it may take, and whether its readings count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::added::Added;
use crate::command::Enrolment;
use crate::id::SystemUuid;
use crate::outcome::Power;
use crate::reply::Rejected;
use crate::state::Settings;
use crate::time::{Millis, WallMillis};
use crate::token::LogIndex;
use crate::version::Version;

/// A host has at most this many fencing levels, and a level at most this many devices.
pub const LEVELS_MAX: usize = 8;

/// Default time for a login. Loaded BMCs take seconds to check an account.
const LOGIN_TIMEOUT: Millis = Millis(10_000);

/// Default time for an answer, as far as the permit has room for it.
const ANSWER_TIMEOUT: Millis = Millis(3000);

/// Default time for Off to show after the order. OpenStack Ironic allows the same.
const OFF_TIMEOUT: Millis = Millis(60_000);

/// Bounds of each timeout that an operator sets.
const TIMEOUT_MIN: Millis = Millis(100);
const TIMEOUT_MAX: Millis = Millis(600_000);

/// One fencing level: a set of devices that together cut all power of a host. A fence tries the levels in order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Level {
    /// Its devices; all must be off.
    pub devices: Vec<Device>,
}

/// One fencing device.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Device {
    /// Which driver speaks to it.
    pub driver: Driver,
    /// Its address, `host:port`. A fence agent may need no port, or no address.
    pub address: String,
    /// The account.
    pub user: String,
    /// The password, sealed with the cluster key, which is not in the log.
    pub sealed_password: Vec<u8>,
    /// The RMCP+ cipher suite that worked at enrolment.
    pub suite: Option<u8>,
    /// The machine behind it, as the device said at enrolment; `None` when it offers none.
    pub identity: Option<SystemUuid>,
    /// Options, time budget and trust.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub details: Added<DeviceDetails>,
}

/// Which driver speaks to a fencing device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Driver {
    /// IPMI 2.0 over RMCP+.
    Ipmi,
    /// The laboratory's simulated BMC; refused unless the node says `laboratory = true`.
    Laboratory,
    /// The one that [`DeviceDetails::driver_name`] names.
    Named,
}

/// The part of a device's record that cluster version 4 added.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeviceDetails {
    /// The driver of a [`Driver::Named`] device.
    pub driver_name: String,
    /// What it switches, where one address serves several machines: `plug=3`, for example.
    pub target: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// Options that are secret, sealed like the password.
    pub sealed_secrets: BTreeMap<String, Vec<u8>>,
    /// The timeouts that differ from the defaults.
    pub budget: Budget,
    /// The UUID that the device reports, where an operator confirmed that it belongs to the host's machine.
    pub bound: Option<SystemUuid>,
    /// What the cluster has found out about it.
    pub status: DeviceStatus,
}

/// A device's own timeouts (rule 6 in deploy/docs/safety.md); `None` is the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Budget {
    /// See [`Timeouts::login`].
    pub login: Option<Millis>,
    /// See [`Timeouts::answer`].
    pub answer: Option<Millis>,
    /// See [`Timeouts::off`].
    pub off: Option<Millis>,
}

/// The timeouts in force for a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// For opening a session.
    pub login: Millis,
    /// For each request in a session.
    pub answer: Millis,
    /// From an order until the device reads the new state.
    pub off: Millis,
}

/// What the cluster has found out about a device.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeviceStatus {
    /// Whether its readings count.
    pub trust: Trust,
    /// The last drill that it passed.
    pub drill: Option<DrillRecord>,
    /// The log entry as of which this holds. An enrolment that carries an older status does not replace it.
    pub as_of: LogIndex,
    /// The wiring of its level, which each of the level's devices stores. An enrolment can only make it `Unconfirmed`.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub wiring: Added<Wiring>,
}

/// The evidence that a level stops its host, if it names no machine (rule 50 in deploy/docs/safety.md).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Wiring {
    /// There is none, but the level was stored before cluster version 5, so fences still use it.
    #[default]
    Assumed,
    /// There is none, and no fence uses the level.
    Unconfirmed,
    /// An operator has vouched for the level.
    Vouched,
    /// The level has passed a fence drill.
    Drilled,
}

/// Whether a device's readings count (rule 12 in deploy/docs/safety.md).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Trust {
    /// It read On while its host sent heartbeats, or it was enrolled before cluster version 4.
    #[default]
    Trusted,
    /// It was enrolled while its host was silent. Its Off counts only right after it read On and got the order.
    Unverified,
    /// It read Off while its host was running. No fence uses it until an operator has it checked again.
    Distrusted,
}

/// A drill that a device passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DrillRecord {
    /// When it ended.
    pub at: WallMillis,
    /// From the start of the power-off until Off was read twice.
    pub off_took: Millis,
    /// From the power-on until the host was admitted.
    pub boot_took: Millis,
}

impl Device {
    /// Returns the name of its driver.
    pub fn driver_name(&self) -> &str {
        match self.driver {
            Driver::Ipmi => "ipmi",
            Driver::Laboratory => "laboratory",
            Driver::Named => &self.details.driver_name,
        }
    }

    /// Returns its address and target, which no two hosts may share.
    pub fn name(&self) -> String {
        format!("{} {}", self.address, self.details.target).trim().into()
    }

    /// Returns whether both switch the same thing.
    pub fn is_same(&self, other: &Self) -> bool {
        self.address == other.address && self.details.target == other.details.target
    }

    /// Returns whether its readings count.
    pub fn trust(&self) -> Trust {
        self.details.status.trust
    }

    /// Returns the timeouts in force.
    pub fn timeouts(&self, settings: &Settings, version: Version) -> Timeouts {
        let Budget { login, answer, off } = self.details.budget;
        // The login, the identity and the power come before the order, which must leave within the permit.
        let before_order = settings.permit_life - settings.device_deadline;
        // Earlier versions repeat the attempt at a level whose host stays on, so each attempt waits less.
        let (usual_answer, usual_off) = if version >= Version::GENERAL_DEVICES {
            (ANSWER_TIMEOUT.min(Millis(before_order.0 / 3)), OFF_TIMEOUT)
        } else {
            (Millis::ZERO, Millis::ZERO)
        };
        let answer = answer.unwrap_or(usual_answer.max(settings.device_deadline));
        // The login gets at most what those two answers leave of the permit, but never less than one answer.
        let room_for_login = before_order - answer.times(2);
        let wanted_login = LOGIN_TIMEOUT.max(answer.times(3));
        let usual_login = wanted_login.min(room_for_login).max(answer);
        Timeouts { login: login.unwrap_or(usual_login), answer, off: off.unwrap_or(usual_off.max(answer.times(4))) }
    }

    /// Returns the timeouts for an attempt, counted from 1, at a device whose slowest answer took `measured`.
    ///
    /// Unless an operator has set it, the time for an answer doubles, for as long as an order can still follow it.
    pub fn grown_timeouts(&self, settings: &Settings, version: Version, attempt: u32, measured: Millis) -> Timeouts {
        let usual = self.timeouts(settings, version);
        if self.details.budget.answer.is_some() || version < Version::GENERAL_DEVICES {
            return usual;
        }
        let longest = Millis((settings.permit_life - settings.device_deadline).0 / 2);
        let at_first_attempt = usual.answer.max(measured.times(2));
        let doublings = attempt.saturating_sub(1).min(10);
        let wanted = at_first_attempt.times(1 << doublings);
        let answer = wanted.min(longest).max(usual.answer);
        Timeouts { answer, login: self.details.budget.login.unwrap_or(usual.login.max(answer)), ..usual }
    }

    /// Returns the timeouts that a fence reaches once they have stopped doubling.
    pub fn longest_timeouts(&self, settings: &Settings, version: Version) -> Timeouts {
        self.grown_timeouts(settings, version, u32::MAX, Millis::ZERO)
    }

    /// Checks that its own timeouts are in range, and leave time to send an order within a permit.
    pub fn check_budget(&self, settings: &Settings) -> Result<(), Rejected> {
        let Budget { login, answer, off } = self.details.budget;
        if [login, answer, off].into_iter().flatten().any(|time| !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&time)) {
            return Err(Rejected::Invalid(format!("a timeout of device {} is not from 100 ms to 10 min", self.name())));
        }
        let Timeouts { login, answer, .. } = self.timeouts(settings, Version::GENERAL_DEVICES);
        let needed = login + answer.times(2) + settings.device_deadline;
        if needed <= settings.permit_life {
            return Ok(());
        }
        Err(Rejected::Invalid(format!(
            "device {} may take {needed} until its power-off is answered, and permit_life is {}; shorten its timeouts, or \
             raise the limit with 'quorumfence settings set --permit-life {}s'",
            self.name(),
            settings.permit_life,
            needed.0.div_ceil(1000)
        )))
    }
}

impl Level {
    /// Returns whether each of its devices says which machine it switches.
    pub fn names_its_machine(&self) -> bool {
        self.devices.iter().all(|device| device.identity.is_some())
    }

    /// Returns the evidence that it stops its host; `None` if it names its machine.
    pub fn wiring(&self) -> Option<Wiring> {
        if self.names_its_machine() {
            return None;
        }
        // Every device of a level stores the same wiring.
        self.devices.first().map(|device| *device.details.status.wiring)
    }

    /// Returns whether it lacks a drill or an operator's word.
    pub fn needs_confirmation(&self) -> bool {
        matches!(self.wiring(), Some(Wiring::Assumed | Wiring::Unconfirmed))
    }

    /// Returns whether one of its devices is distrusted.
    pub fn is_distrusted(&self) -> bool {
        self.devices.iter().any(|device| device.trust() == Trust::Distrusted)
    }

    /// Returns whether a fence may use it. Any other level may switch another machine, or miss a power feed.
    pub fn is_usable(&self) -> bool {
        self.wiring() != Some(Wiring::Unconfirmed) && !self.is_distrusted()
    }

    /// Returns the names of its devices. Unlike its number, they do not change when another level is removed.
    pub fn names(&self) -> BTreeSet<String> {
        self.devices.iter().map(Device::name).collect()
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.devices.iter().map(Device::name)).join(" and "))
    }
}

impl Enrolment {
    /// Returns the devices of all levels, in order.
    pub fn devices(&self) -> impl Iterator<Item = &Device> {
        self.levels.iter().flat_map(|level| &level.devices)
    }
}

impl Timeouts {
    /// Returns the time for one reading in a new session.
    pub fn reading(self) -> Millis {
        self.login + self.answer.times(2)
    }
}

impl Trust {
    /// Returns whether a reading without an order is evidence.
    pub fn believes(self, power: Power) -> bool {
        match self {
            Self::Trusted => true,
            Self::Unverified => power == Power::On,
            Self::Distrusted => false,
        }
    }

    /// Returns whether two readings of Off are a proof; `ordered` says that the device read On and got the order first.
    pub fn proves_off(self, ordered: bool) -> bool {
        match self {
            Self::Trusted => true,
            Self::Unverified => ordered,
            Self::Distrusted => false,
        }
    }
}
