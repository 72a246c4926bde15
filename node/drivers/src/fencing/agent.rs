//! The `agent` driver: a ClusterLabs fence agent, run once for each request.
//!
//! The log names the agent, and each controller's allow-list says which program that is. Options go by standard input,
//! with an explicit action: without one an agent reboots its machine.

mod metadata;
mod options;
mod process;
mod table;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_machine::{Budget, Device, Doubt, Millis, Outcome, Power, Refusal, Settings, SystemUuid};

use self::metadata::Metadata;
use self::options::Options;
pub use self::options::{check_option_name, is_secret_option, target};
use self::process::Ended;
pub use self::table::{is_outlet, off_can_mean_unknown};
use super::{ConfigError, DeviceConfig, DeviceError, Discovery, Driver, LocalSettings, Notes, with_port};
use crate::order::{DeviceNotes, FenceDevice, FenceSession, SendDeadline};

/// The option that names the agent.
pub const AGENT_OPTION: &str = "agent";

/// Where distributions install fence agents.
const DIRECTORY: &str = "/usr/sbin";

/// The exit code of `status` for a machine that is off.
const STATUS_OFF: i32 = 2;

/// What ClusterLabs' library prints with that exit code.
const SAYS_OFF: &str = "Status: OFF";

/// Agents end most errors with this advice, which does not apply here.
const USAGE_HINT: &str = "'-h' for usage";

/// Requests in a fence until an agent's order is answered: our reading, the agent's own reading, and the order.
const REQUESTS_FOR_AN_ORDER: u64 = 3;

/// A fence agent with the options of one device. It has no sessions, so it is its own.
#[derive(Debug, Clone)]
pub struct Agent {
    name: String,
    program: PathBuf,
    options: Options,
    notes: Notes,
}

/// Returns the name and the program of an entry in the allow-list: a name in `/usr/sbin`, or an absolute path.
pub fn allowed_program(entry: &str) -> Result<(&str, PathBuf), ConfigError> {
    let name = entry.rsplit('/').next().unwrap_or(entry);
    if is_name(name) && (name == entry || entry.starts_with('/')) {
        return Ok((name, Path::new(DIRECTORY).join(entry)));
    }
    Err(ConfigError(format!(
        "{entry:?} is neither the name of a fence agent, such as fence_apc_snmp, nor its absolute path"
    )))
}

/// Says why a fence agent whose reading takes this long cannot switch within a permit; `None` for any other device.
pub fn too_slow(device: &Device, reading: Millis, settings: &Settings) -> Option<String> {
    let needed = reading.times(REQUESTS_FOR_AN_ORDER) + settings.device_deadline;
    (device.details.options.contains_key(AGENT_OPTION) && needed > settings.permit_life).then(|| {
        format!(
            "a reading takes {reading}, so a power-off needs {needed}, and permit_life is {}; raise it with \
             'quorumfence settings set --permit-life {}s'",
            settings.permit_life,
            (needed + reading).0.div_ceil(1000)
        )
    })
}

fn is_name(name: &str) -> bool {
    name.strip_prefix("fence_").is_some_and(|rest| rest.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)))
}

impl Driver for Agent {
    const NAME: &'static str = "agent";

    /// Each call starts an interpreter and logs in, which takes seconds over SSH or telnet.
    const BUDGET: Budget = Budget { login: Some(Millis(1000)), answer: Some(Millis(8000)), off: None };

    fn address(given: &str) -> Result<String, ConfigError> {
        if given.is_empty() { Ok(String::new()) } else { with_port(given, None) }
    }

    fn build(config: &DeviceConfig, local: &LocalSettings) -> Result<Self, ConfigError> {
        let name = config.options.get(AGENT_OPTION).filter(|name| is_name(name)).ok_or_else(|| {
            ConfigError(
                "the agent driver needs the name of an agent, not a path: --agent fence_apc_snmp, for example".into(),
            )
        })?;
        if let Some(row) = table::find(name).filter(|row| !row.switches_power) {
            return Err(ConfigError(format!("{name} {}, so the guests may keep running; use a power switch", row.why)));
        }
        let mut allowed = local.fence_agents.iter().filter_map(|entry| allowed_program(entry).ok());
        let (_, program) = allowed.find(|(allowed, _)| allowed == name).ok_or_else(|| {
            ConfigError(format!(
                "{name} is not allowed on this controller; add it to fence_agents in every controller's configuration, and \
                 restart them"
            ))
        })?;
        Ok(Self { name: name.clone(), program, options: Options::of(config)?, notes: Notes::default() })
    }

    async fn discover(&self, _: Duration, answer: Duration) -> Result<Discovery, DeviceError> {
        let ended = self.run(b"action=metadata\n", None, answer).await?;
        let metadata = Metadata::parse(&ended.output).ok_or_else(|| {
            DeviceError::unknown(
                Doubt::Garbled,
                format!("{} printed no valid metadata: {}", self.name, self.last_words(&ended)),
            )
        })?;
        let refused = |why| DeviceError::refused(Refusal::Unsupported, format!("{} {why}", self.name));
        metadata.check_actions().and_then(|()| self.options.check_against(&metadata, &self.name)).map_err(refused)?;
        let advised = |error: DeviceError| DeviceError {
            message: format!(
                "{}. Check the address, the credentials and the plug",
                error.message.trim_end_matches('.')
            ),
            ..error
        };
        let power = self.status(answer).await.map_err(advised)?;
        Ok(Discovery { target: self.options.target(), options: [].into(), identity: None, power })
    }
}

impl Agent {
    async fn run(&self, input: &[u8], permit: Option<&SendDeadline>, deadline: Duration) -> Result<Ended, DeviceError> {
        let named = |error: DeviceError| DeviceError { message: format!("{} {}", self.name, error.message), ..error };
        process::run(&self.program, input, permit, deadline).await.map_err(named)
    }

    async fn status(&self, deadline: Duration) -> Result<Power, DeviceError> {
        let ended = self.run(&self.options.input("status"), None, deadline).await?;
        match ended.code {
            Some(0) => Ok(Power::On),
            Some(STATUS_OFF) if self.means_off(&ended) => Ok(Power::Off),
            Some(_) | None => Err(self.failure("status", &ended)),
        }
    }

    /// Python and the shell also exit with 2, for a script that they cannot open or parse. The agents in the table say
    /// Off in words too. The Off of any other is in doubt anyway.
    fn means_off(&self, ended: &Ended) -> bool {
        table::find(&self.name).is_none() || String::from_utf8_lossy(&ended.output).lines().any(|line| line == SAYS_OFF)
    }

    async fn switch(&self, action: &str, permit: &SendDeadline, deadline: Duration) -> Result<(), DeviceError> {
        let ended = self.run(&self.options.input(action), Some(permit), deadline).await?;
        if ended.code == Some(0) { Ok(()) } else { Err(self.failure(action, &ended)) }
    }

    /// Agents exit with 1 for every error, a wrong password included, so the sequence does not try again at once.
    fn failure(&self, action: &str, ended: &Ended) -> DeviceError {
        let how = ended.code.map_or_else(|| "was killed".into(), |code| format!("failed with exit code {code}"));
        DeviceError::unknown(Doubt::Unreachable, format!("{} {action} {how}: {}", self.name, self.last_words(ended)))
    }

    fn last_words(&self, ended: &Ended) -> String {
        let text =
            String::from_utf8_lossy(if ended.errors.trim_ascii().is_empty() { &ended.output } else { &ended.errors });
        let lines: Vec<&str> =
            text.lines().filter(|line| !line.trim().is_empty() && !line.contains(USAGE_HINT)).collect();
        let words = self.options.quoted(&lines[lines.len().saturating_sub(2)..].join(" "));
        if words.is_empty() { "it printed nothing".into() } else { words }
    }
}

impl FenceDevice for Agent {
    type Session = Self;

    async fn open(&self, deadline: Duration) -> Outcome<Self> {
        Outcome::Observed(Self { options: self.options.resolved(deadline / 2).await, ..self.clone() })
    }

    fn notes(&self) -> DeviceNotes {
        self.notes.lock().clone()
    }

    fn off_can_mean_unknown(&self) -> bool {
        off_can_mean_unknown(&self.name)
    }
}

impl FenceSession for Agent {
    async fn identity(&mut self, _: Duration) -> Outcome<Option<SystemUuid>> {
        Outcome::Observed(None)
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        self.notes.outcome(self.status(deadline).await)
    }

    async fn power_off(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.notes.outcome(self.switch("off", permit, deadline).await)
    }

    async fn power_on(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        self.notes.outcome(self.switch("on", permit, deadline).await)
    }

    async fn close(self) {}

    /// An agent reads the power before its order, and waits for the effect.
    fn has_long_orders(&self) -> bool {
        true
    }
}
