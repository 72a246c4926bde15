//! The `redfish` driver: a BMC over Redfish (HTTPS and JSON).
//!
//! ```text
//! enrolment   service root ─▶ Systems ─▶ the System (UUID, PowerState, reset types)     stores system, sessions, fingerprint
//! later       login ─▶ the System ─▶ POST ComputerSystem.Reset ─▶ the System ─▶ logout
//! ```
//!
//! Credentials go only to a server with the trusted certificate, at the enrolled address.

mod account;
mod chassis;
mod client;
mod session;
mod system;
mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Power, Refusal};
use serde_json::Value;
use tokio::time::Instant;

use self::client::{Client, Credentials, link, links};
pub use self::session::Session;
use self::tls::Trust;
use super::{ConfigError, DeviceConfig, DeviceError, Discovery, Driver, LocalSettings, Notes, with_port};
use crate::order::{DeviceNotes, FenceDevice, FenceSession};

const ROOT: &str = "/redfish/v1/";

/// Where the specification puts the sessions. It is used for a device that was not discovered.
const SESSIONS: &str = "/redfish/v1/SessionService/Sessions";

/// Systems that an error lists.
const SYSTEMS_NAMED: usize = 8;

/// How requests are authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Auth {
    Session,
    Basic,
}

/// The checks that an operator can switch off for a BMC that misreports.
#[derive(Debug, Clone, Copy)]
struct Checks {
    chassis: bool,
    role: bool,
}

/// A Redfish service and the System that it switches.
#[derive(Debug, Clone)]
pub struct Redfish {
    client: Client,
    trust: Trust,
    /// The System's path; before discovery it may be its id, or missing.
    system: Option<String>,
    auth: Option<Auth>,
    sessions: Option<String>,
    checks: Checks,
    /// Whether to try a session although Basic authentication is stored.
    varies_login: Arc<AtomicBool>,
    /// Basic authentication is not tried twice in place of a session, because a refusal may count towards a lock-out.
    basic_failed: Arc<AtomicBool>,
    notes: Notes,
}

impl Driver for Redfish {
    const NAME: &'static str = "redfish";

    fn address(given: &str) -> Result<String, ConfigError> {
        if given.starts_with("http://") {
            return Err(ConfigError(
                "Redfish over plain HTTP would send the password in clear; use the HTTPS port".into(),
            ));
        }
        let bare = given.strip_prefix("https://").unwrap_or(given).trim_end_matches('/');
        if bare.contains('/') && !bare.ends_with("/redfish/v1") {
            return Err(ConfigError(
                "the address has a path; give HOST or HOST:PORT, and a System as --option system=ID".into(),
            ));
        }
        with_port(bare.trim_end_matches("/redfish/v1"), Some(443))
    }

    fn build(config: &DeviceConfig, _: &LocalSettings) -> Result<Self, ConfigError> {
        config.allow_only(&["system", "auth", "sessions", "fingerprint", "ca", "check_chassis", "check_role"], &[])?;
        let is_on = |name| config.choice(name, &[("yes", true), ("no", false)]).map(|given| given.unwrap_or(true));
        if config.user.is_empty() || config.password.expose().is_empty() {
            return Err(ConfigError("the redfish driver needs --user and --password-file".into()));
        }
        let trust = Trust::of(config.options.get("fingerprint"), config.options.get("ca"))?;
        let credentials = Credentials { user: config.user.clone(), password: config.password.clone() };
        Ok(Self {
            client: Client::new(&config.address, credentials, &trust)?,
            trust,
            system: config.options.get("system").cloned(),
            auth: config.choice("auth", &[("session", Auth::Session), ("basic", Auth::Basic)])?,
            sessions: config.options.get("sessions").cloned(),
            checks: Checks { chassis: is_on("check_chassis")?, role: is_on("check_role")? },
            varies_login: Arc::default(),
            basic_failed: Arc::default(),
            notes: Notes::default(),
        })
    }

    async fn discover(&self, login: Duration, answer: Duration) -> Result<Discovery, DeviceError> {
        let mut options = BTreeMap::new();
        // The service root needs no login, so the certificate is known before any credential is sent.
        let root = match self.client.get(ROOT, None, login).await {
            Err(error) if error.outcome == Outcome::Refused(Refusal::Credentials) => None,
            root => Some(root?),
        };
        if self.trust == Trust::FirstSeen {
            options.extend(self.client.fingerprint().map(|seen| ("fingerprint".into(), seen)));
        }
        let sessions = self.sessions.clone().or_else(|| link(&root.as_ref()?["Links"]["Sessions"]));
        let wants_session = self.auth.map_or(sessions.is_some(), |auth| auth == Auth::Session);
        let path = sessions.as_deref().unwrap_or(SESSIONS);
        let logged_in = if wants_session { Some(Session::log_in(self, path, login).await) } else { None };
        let (session, auth) = match logged_in {
            Some(Err(error)) if self.auth.is_none() && error.is_unsupported() => (Session::basic(self), "basic"),
            Some(session) => (session?, "session"),
            None => (Session::basic(self), "basic"),
        };
        options.insert("auth".into(), auth.into());
        options.extend((auth == "session" && path != SESSIONS).then(|| ("sessions".into(), path.into())));
        let (found, may_switch) = tokio::join!(self.examine(&session, root, answer), session.may_switch(answer));
        session.close().await;
        let (path, system, power) = found?;
        if may_switch == Some(false) {
            return Err(DeviceError::refused(Refusal::Privilege, account::MAY_NOT_SWITCH));
        }
        let target = format!("system={}", system_id(&path));
        options.insert("system".into(), path);
        Ok(Discovery { target, options, identity: system.identity(), power })
    }
}

impl Redfish {
    /// Opens a session, or else uses Basic authentication. A refused password is not sent again.
    async fn log_in(&self, until: Instant) -> Result<Session, DeviceError> {
        let error = match self.open_session(until).await {
            Ok(session) => return Ok(session),
            Err(error) => error,
        };
        let is_about_sessions = matches!(
            error.outcome,
            Outcome::Unknown(Doubt::Busy | Doubt::Garbled)
                | Outcome::Refused(Refusal::Unsupported | Refusal::Privilege)
        );
        if !is_about_sessions || self.basic_failed.load(Ordering::Relaxed) {
            return Err(error);
        }
        let mut basic = Session::basic(self);
        let Err(second) = basic.read_system(until - Instant::now()).await else { return Ok(basic) };
        let is_refused = second.outcome == Outcome::Refused(Refusal::Credentials);
        self.basic_failed.store(is_refused, Ordering::Relaxed);
        // Beside working sessions, the refusal may only mean that Basic authentication is switched off.
        Err(if is_refused && error.is_unsupported() { second } else { error })
    }

    /// New firmware may have moved the sessions.
    async fn open_session(&self, until: Instant) -> Result<Session, DeviceError> {
        let stored = self.sessions.as_deref().unwrap_or(SESSIONS);
        let error = match Session::log_in(self, stored, until - Instant::now()).await {
            Err(error) if error.is_unsupported() => error,
            other => return other,
        };
        let root = self.client.get(ROOT, None, until - Instant::now()).await.unwrap_or_default();
        let moved = link(&root["Links"]["Sessions"]).filter(|path| path != stored).ok_or(error)?;
        Session::log_in(self, &moved, until - Instant::now()).await
    }

    /// Finds the System, and checks that it can be switched off.
    async fn examine(
        &self,
        session: &Session,
        root: Option<Value>,
        answer: Duration,
    ) -> Result<(String, system::System, Power), DeviceError> {
        let unsupported = |message: String| DeviceError::refused(Refusal::Unsupported, message);
        let root = match root {
            Some(root) => root,
            None => session.get(ROOT, answer).await?,
        };
        let systems = link(&root["Systems"]).ok_or_else(|| unsupported("its Redfish service has no Systems".into()))?;
        let path = choose_system(&session.get(&systems, answer).await?, self.system.as_deref()).map_err(unsupported)?;
        let system = system::System(session.get(&path, answer).await?);
        let power = system.power()?;
        system.reset_target()?;
        let allowed = match (system.inline_reset_types(), system.action_info()) {
            // Some BMCs link a list that they do not have.
            (None, Some(info)) => system::listed_reset_types(&session.get(&info, answer).await.unwrap_or_default()),
            (inline, _) => inline,
        };
        // Some BMCs list only what the present state allows.
        if let Some(allowed) =
            allowed.filter(|allowed| power == Power::On && !allowed.iter().any(|kind| kind == "ForceOff"))
        {
            let allowed = self.client.quoted(&allowed.join(", "));
            return Err(unsupported(format!("the System does not offer ForceOff, only {allowed}")));
        }
        Ok((path, system, power))
    }
}

/// Returns the wanted member of the Systems collection, or the only one.
fn choose_system(collection: &Value, wanted: Option<&str>) -> Result<String, String> {
    let members = links(&collection["Members"]);
    let has_more = collection.get("Members@odata.nextLink").is_some_and(Value::is_string);
    let is_wanted = |path: &&String| match wanted {
        Some(wanted) => [path.trim_end_matches('/'), system_id(path)].contains(&wanted.trim_end_matches('/')),
        None => members.len() == 1 && !has_more,
    };
    let ids: Vec<&str> = members.iter().take(SYSTEMS_NAMED).map(|path| system_id(path)).collect();
    let ids = ids.join(", ") + if has_more || members.len() > SYSTEMS_NAMED { ", ..." } else { "" };
    match (members.iter().find(is_wanted), wanted) {
        (Some(path), _) => Ok(path.clone()),
        (None, Some(path)) if has_more && path.starts_with('/') => Ok(path.into()),
        (None, _) if members.is_empty() => Err("its Redfish service lists no System".into()),
        (None, Some(wanted)) => Err(format!("it has no System {wanted:?}; it has {ids}")),
        (None, None) => Err(format!("it has several Systems ({ids}); name the host's with --option system=ID")),
    }
}

fn system_id(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

impl FenceDevice for Redfish {
    type Session = Session;

    async fn open(&self, deadline: Duration) -> Outcome<Session> {
        let is_discovered =
            self.trust != Trust::FirstSeen && self.system.as_ref().is_some_and(|path| path.starts_with('/'));
        self.notes.outcome(match self.auth {
            _ if !is_discovered => {
                Err(DeviceError::unknown(Doubt::Internal, "its System or its certificate is not stored"))
            }
            Some(Auth::Session) => self.log_in(Instant::now() + deadline).await,
            _ if self.varies_login.load(Ordering::Relaxed) => self.log_in(Instant::now() + deadline).await,
            Some(Auth::Basic) | None => Ok(Session::basic(self)),
        })
    }

    fn notes(&self) -> DeviceNotes {
        self.notes.lock().clone()
    }

    fn vary_login(&self) {
        self.varies_login.store(true, Ordering::Relaxed);
    }
}
