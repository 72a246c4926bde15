//! The `ipmi` driver: a BMC over IPMI 2.0 (RMCP+, UDP).
//!
//! ```text
//! Bmc::open ─▶ handshake, rakp (keys) ─▶ Session ─▶ commands (ipmi-rs) ─▶ message ─▶ packet ─▶ wire (UDP)
//! ```
//!
//! Messages and commands are those of `ipmi-rs` (`Message`, `Request`, `Response`, `IpmiCommand`). The transport under
//! them is ours: the crate's own takes any datagram for an answer, so one that arrived late reported *off* for a machine
//! that was on. Its `IpmiConnection` trait blocks a thread, so [`Session`] carries the same `Request` and `Response`
//! over an asynchronous socket in its place.
//!
//! This driver never uses IPMI 1.5 or cipher suite 0, accepts weaker algorithms than it proposed, retries a refused
//! password, orders anything but hard off and on, or matches a response to the wrong request.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Power, Refusal, SystemUuid};
use tokio::time::Instant;

pub use self::commands::Privilege;
use self::commands::{ChassisControl, ChassisStatus, DeviceId, SystemGuid};
pub use self::error::AccessError;
use self::error::{Error, ErrorClass, Stage};
use self::handshake::Login;
pub use self::session::Session;
pub use self::suite::Suite;
use super::config::split_address;
use super::{ConfigError, DeviceConfig, DeviceError, Discovery, Driver, LocalSettings, Notes, identity, with_port};
use crate::names::NAMES;
use crate::order::{DeviceAccess, DeviceNotes, FenceDevice, FenceSession, SendDeadline, TimerReading};

mod commands;
mod error;
mod handshake;
mod message;
mod packet;
mod rakp;
mod session;
mod suite;
pub(crate) mod timer;
mod wire;

/// The option that names the cipher suite. Without it a login probes 17, then 3.
pub const SUITE_OPTION: &str = "cipher_suite";

/// The option that is `no` for a BMC whose Get System GUID fails.
const GUID_OPTION: &str = "read_guid";

/// The port of IPMI over LAN.
const PORT: u16 = 623;

/// Longest user name (IPMI 2.0, section 22.28).
const USER_BYTES_MAX: usize = 16;

/// Longest password and longest Kg of IPMI 2.0 (sections 22.30 and 22.25).
const KEY_BYTES_MAX: usize = 20;

/// Addresses of one host name that are tried.
const ADDRESSES_MAX: u32 = 4;

/// A BMC and how to log in to it.
#[derive(Debug, Clone)]
pub struct Bmc {
    access: DeviceAccess,
    suite: Option<Suite>,
    privilege: Privilege,
    reads_guid: bool,
    notes: Notes,
}

impl Bmc {
    /// Validates the access parameters against IPMI's limits.
    pub fn new(access: DeviceAccess) -> Result<Self, AccessError> {
        let suite = match access.suite {
            Some(number) => Some(Suite::from_number(number).ok_or(AccessError::Suite { number })?),
            None => None,
        };
        let kg_bytes = access.kg.as_ref().map_or(0, |kg| kg.expose().len());
        if access.user.len() > USER_BYTES_MAX {
            return Err(AccessError::UserLength { bytes: access.user.len() });
        }
        if access.password.expose().len() > KEY_BYTES_MAX || kg_bytes > KEY_BYTES_MAX {
            return Err(AccessError::KeyLength);
        }
        Ok(Self { access, suite, privilege: Privilege::Operator, reads_guid: true, notes: Notes::default() })
    }

    /// Tries each address of the BMC's name until one answers. They share the time for a first answer.
    async fn log_in(&self, until: Instant) -> Result<Session, Error> {
        let (host, port) = split_address(&self.access.address).map_err(|why| Error::Network(io::Error::other(why)))?;
        let resolved = NAMES.resolve(host, port.unwrap_or(PORT), until - Instant::now()).await;
        let mut peers = resolved.map_err(Error::Network)?;
        peers.truncate(ADDRESSES_MAX as usize);
        let mut left = u32::try_from(peers.len()).unwrap_or(ADDRESSES_MAX);
        let mut session = Err(Error::Network(io::Error::other("its name has no address")));
        for peer in peers {
            session = self.log_in_at(peer, share(until, left), until).await;
            left -= 1;
            if !matches!(session, Err(Error::Network(_) | Error::Timeout)) {
                break;
            }
        }
        session
    }

    /// Without a stored suite it tries the strong one, then the one that every BMC has. BMCs refuse a suite that they
    /// lack with all kinds of status, or do not answer.
    async fn log_in_at(&self, peer: SocketAddr, first_answer_by: Instant, until: Instant) -> Result<Session, Error> {
        let with = |suite, first_answer_by| Login { bmc: self, peer, suite, first_answer_by, until }.negotiate();
        let link = match self.suite {
            Some(suite) => with(suite, first_answer_by).await?,
            None => match with(Suite::Seventeen, share(first_answer_by, 2)).await {
                Err(first) if may_lack_the_suite(&first) => {
                    with(Suite::Three, first_answer_by).await.map_err(|second| {
                        let is_busy = first.classify() == ErrorClass::Unknown(Doubt::Busy);
                        if is_busy && matches!(second, Error::SuiteRefused { .. }) { first } else { second }
                    })?
                }
                negotiated => negotiated?,
            },
        };
        Session::open(self, link, until).await
    }
}

/// Returns the end of the first of `parts` equal parts of the time that is left.
fn share(until: Instant, parts: u32) -> Instant {
    Instant::now() + until.saturating_duration_since(Instant::now()) / parts
}

fn may_lack_the_suite(error: &Error) -> bool {
    matches!(
        error,
        Error::SuiteRefused { .. }
            | Error::Downgraded { .. }
            | Error::Timeout
            | Error::Setup { stage: Stage::OpenSession, .. }
    ) || matches!(error, Error::Setup { stage: Stage::Rakp2, status } if error::is_about_the_suite(*status))
}

impl Driver for Bmc {
    const NAME: &'static str = "ipmi";

    fn address(given: &str) -> Result<String, ConfigError> {
        with_port(given, Some(PORT))
    }

    fn build(config: &DeviceConfig, _: &LocalSettings) -> Result<Self, ConfigError> {
        config.allow_only(&[SUITE_OPTION, "privilege", GUID_OPTION], &["kg"])?;
        let privileges = [("operator", Privilege::Operator), ("administrator", Privilege::Administrator)];
        let access = DeviceAccess {
            address: config.address.clone(),
            user: config.user.clone(),
            password: config.password.clone(),
            kg: config.secrets.get("kg").map(|kg| {
                // As ipmitool's -y takes it, for keys that are not text.
                let hexadecimal = kg.expose().strip_prefix(b"0x").and_then(|digits| hex::decode(digits).ok());
                hexadecimal.map_or_else(|| kg.clone(), crate::secret::Secret::new)
            }),
            suite: config.choice(SUITE_OPTION, &[("17", 17), ("3", 3)])?,
        };
        Ok(Self {
            privilege: config.choice("privilege", &privileges)?.unwrap_or(Privilege::Operator),
            reads_guid: config.choice(GUID_OPTION, &[("yes", true), ("no", false)])?.unwrap_or(true),
            ..Self::new(access).map_err(|error| ConfigError(error.to_string()))?
        })
    }

    async fn discover(&self, login: Duration, answer: Duration) -> Result<Discovery, DeviceError> {
        let mut session = self.log_in(Instant::now() + login).await?;
        let mut options = BTreeMap::from([(SUITE_OPTION.into(), session.suite().number().to_string())]);
        let read = async {
            let power = read_power(&mut session, answer).await?;
            let identity = match read_identity(&mut session, answer).await {
                Err(error) if error.classify() != ErrorClass::Unknown(Doubt::Busy) => {
                    options.insert(GUID_OPTION.into(), "no".into());
                    None
                }
                identity => identity?,
            };
            Ok::<_, Error>((power, identity))
        };
        let read = read.await;
        session.close().await;
        let (power, identity) = read?;
        Ok(Discovery { target: String::new(), options, identity, power })
    }
}

async fn read_power(session: &mut Session, deadline: Duration) -> Result<Power, Error> {
    let (power, policy) = session.command(ChassisStatus, Instant::now() + deadline).await?;
    session.notes.lock().restore_policy = policy;
    Ok(power)
}

/// A BMC that does not know Get System GUID, or was never given one, offers no identity; that is an answer.
async fn read_identity(session: &mut Session, deadline: Duration) -> Result<Option<SystemUuid>, Error> {
    if !session.reads_guid {
        return Ok(None);
    }
    match session.command(SystemGuid, Instant::now() + deadline).await {
        Ok(guid) => Ok(identity::known(guid)),
        Err(Error::Completion { code }) if error::is_unknown_command(code) => Ok(None),
        Err(error) => Err(error),
    }
}

impl FenceDevice for Bmc {
    type Session = Session;

    async fn open(&self, deadline: Duration) -> Outcome<Session> {
        self.notes.outcome(self.log_in(Instant::now() + deadline).await)
    }

    fn notes(&self) -> DeviceNotes {
        self.notes.lock().clone()
    }
}

impl FenceSession for Session {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        let answer = read_identity(self, deadline).await;
        self.notes.outcome(answer)
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        let answer = read_power(self, deadline).await;
        self.notes.outcome(answer)
    }

    async fn power_off(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        let answer = self.order(ChassisControl::PowerDown, permit, Instant::now() + deadline).await;
        self.notes.outcome(answer)
    }

    async fn power_on(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        let answer = self.order(ChassisControl::PowerUp, permit, Instant::now() + deadline).await;
        self.notes.outcome(answer)
    }

    async fn inspect(&mut self, deadline: Duration) {
        let model = self.command(DeviceId, Instant::now() + deadline).await.ok();
        self.notes.lock().model = model;
    }

    async fn read_timer(&mut self, deadline: Duration) {
        let reading = match self.command(timer::GetTimer, Instant::now() + deadline).await {
            Ok(answer) => timer::Timer::parse(&answer).map_or_else(TimerReading::Unusable, timer::Timer::reading),
            Err(error @ Error::Completion { .. }) => {
                TimerReading::Unusable(format!("its BMC refuses Get Watchdog Timer: {error}"))
            }
            Err(_) => TimerReading::NoAnswer,
        };
        self.notes.lock().timer = Some(reading);
    }

    async fn close(self) {
        self.end().await;
    }
}

impl From<Error> for DeviceError {
    fn from(error: Error) -> Self {
        match error.classify() {
            ErrorClass::Refused(Refusal::Privilege) if matches!(error, Error::Completion { .. }) => Self::refused(
                Refusal::Privilege,
                format!("{error}, insufficient privilege; some BMCs need --option privilege=administrator"),
            ),
            ErrorClass::Refused(refusal) => Self::refused(refusal, error.to_string()),
            ErrorClass::Unknown(doubt) => Self::unknown(doubt, error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests;
