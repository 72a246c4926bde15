//! Redfish session: login, requests to the System, and a logout that also happens when the caller gives up.
//!
//! BMCs have as few as eight session slots, and keep a leaked one for half an hour. So the login and the logout after a
//! drop run as tasks of their own, each with a deadline.

use std::time::Duration;

use hyper::header::HeaderName;
use hyper::{Method, Uri};
use quorumfence_machine::{Doubt, Outcome, Power, Refusal, SystemUuid};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout, timeout_at};

use super::client::{Authorization, Call, Client, link};
use super::system::{System, listed_reset_types, reset_type_for_on};
use super::{Checks, ROOT, Redfish, account, chassis, choose_system};
use crate::fencing::{DeviceError, Notes};
use crate::order::{FenceSession, SendDeadline};

const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// How long a logout, or a login that the caller has given up on, is awaited.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Pauses before a logout is sent again to a BMC that was busy or away.
const LOGOUT_PAUSES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(8)];

/// How long `close` waits for the logout, which then goes on by itself.
const CLOSE_WAIT: Duration = Duration::from_secs(2);

/// A session with a Redfish service, or Basic authentication in its place.
#[derive(Debug)]
pub struct Session {
    client: Client,
    authorization: Authorization,
    /// The session's own resource, until it is deleted.
    resource: Option<String>,
    system_path: String,
    /// The System as it was read last.
    system: Option<System>,
    /// Whether the last call read the System for its identity, so that the power comes from the same answer.
    is_just_read: bool,
    checks: Checks,
    /// What the login said about the right to switch.
    may_switch: Option<bool>,
    notes: Notes,
}

impl Session {
    pub(super) fn basic(service: &Redfish) -> Self {
        Self {
            client: service.client.clone(),
            authorization: service.client.basic(),
            resource: None,
            system_path: service.system.clone().unwrap_or_default(),
            system: None,
            is_just_read: false,
            checks: service.checks,
            may_switch: None,
            notes: service.notes.clone(),
        }
    }

    pub(super) async fn log_in(service: &Redfish, sessions: &str, deadline: Duration) -> Result<Self, DeviceError> {
        let (mut session, sessions) = (Self::basic(service), sessions.to_owned());
        // If the handle is dropped, so is the session that the task returns, and that logs out.
        let login = tokio::spawn(async move {
            let body = Some(session.client.login_body());
            let call = Call { method: Method::POST, path: &sessions, authorization: None, body, permit: None };
            let answer = session.client.send(call, deadline + CLEANUP_TIMEOUT).await?;
            let mut token = answer.headers().get(TOKEN).cloned().ok_or_else(|| {
                DeviceError::unknown(Doubt::Garbled, "its login returned no X-Auth-Token. Something else may answer at this address; if not, try --option auth=basic")
            })?;
            token.set_sensitive(true);
            session.authorization = (TOKEN, token);
            // Some BMCs put their own host name into the location, so only its path is used.
            let location =
                answer.headers().get("location").and_then(|location| Uri::try_from(location.as_bytes()).ok());
            let body = serde_json::from_slice(answer.body()).unwrap_or_default();
            session.resource = location.map(|location| location.path().into()).or_else(|| link(&body));
            session.may_switch = account::of_login(&body).filter(|_| session.checks.role);
            session.notes.lock().may_switch = session.may_switch;
            Ok(session)
        });
        match timeout(deadline, login).await {
            Ok(Ok(session)) => session,
            Ok(Err(error)) => Err(DeviceError::unknown(Doubt::Internal, error.to_string())),
            Err(_) => Err(DeviceError::unknown(Doubt::Timeout, "no answer to the login in time")),
        }
    }

    pub(super) async fn get(&self, path: &str, deadline: Duration) -> Result<Value, DeviceError> {
        self.client.get(path, Some(&self.authorization), deadline).await
    }

    /// Reads the resource behind a link that need not exist.
    pub(super) async fn follow(&self, to: &Value, deadline: Duration) -> Option<Value> {
        self.get(&link(to)?, deadline).await.ok()
    }

    /// Returns whether the account may switch the power, if the service tells that in time.
    pub(super) async fn may_switch(&self, deadline: Duration) -> Option<bool> {
        if self.may_switch.is_some() || !self.checks.role {
            return self.may_switch;
        }
        timeout(deadline, account::look_up(self, self.client.user(), deadline)).await.ok()?
    }

    /// Finds a System that new firmware has moved. It must have a UUID, which the caller compares.
    async fn find_system(&mut self, deadline: Duration) -> Option<SystemUuid> {
        let root = self.get(ROOT, deadline).await.ok()?;
        let path = choose_system(&self.follow(&root["Systems"], deadline).await?, None).ok()?;
        let system = System(self.get(&path, deadline).await.ok()?);
        let identity = system.identity()?;
        self.system_path = path;
        self.system = Some(system);
        Some(identity)
    }

    pub(super) async fn read_system(&mut self, deadline: Duration) -> Result<&System, DeviceError> {
        let system = System(self.get(&self.system_path, deadline).await?);
        self.notes.lock().restore_policy = system.restore_policy();
        Ok(self.system.insert(system))
    }

    async fn reset(&mut self, power: Power, permit: &SendDeadline, deadline: Duration) -> Result<(), DeviceError> {
        self.is_just_read = false;
        let started = tokio::time::Instant::now();
        let system = match &self.system {
            Some(system) => system,
            None => self.read_system(deadline).await?,
        };
        let target = system.reset_target()?;
        let reset_type = match (power, system.inline_reset_types(), system.action_info()) {
            (Power::Off, _, _) => "ForceOff",
            (Power::On, None, Some(info)) => {
                // Nearly every System takes `On`, so a list that cannot be read does not stop the order.
                let info = self.get(&info, deadline.saturating_sub(started.elapsed()) / 2).await.unwrap_or_default();
                reset_type_for_on(&listed_reset_types(&info).unwrap_or_default())
            }
            (Power::On, inline, _) => reset_type_for_on(&inline.unwrap_or_default()),
        };
        let body = Some(json!({ "ResetType": reset_type }));
        let authorization = Some(&self.authorization);
        let call = Call { method: Method::POST, path: &target, authorization, body, permit: Some(permit) };
        self.client.send(call, deadline.saturating_sub(started.elapsed())).await.map(drop)
    }

    /// Starts the logout, unless there is nothing to delete.
    fn log_out(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let (path, client, authorization) = (self.resource.take()?, self.client.clone(), self.authorization.clone());
        Some(Handle::try_current().ok()?.spawn(async move {
            let call = || Call {
                method: Method::DELETE,
                path: &path,
                authorization: Some(&authorization),
                body: None,
                permit: None,
            };
            let mut answer = client.send(call(), CLEANUP_TIMEOUT).await;
            for pause in LOGOUT_PAUSES {
                let Err(DeviceError { outcome: Outcome::Unknown(Doubt::Busy | Doubt::Unreachable), .. }) = answer
                else {
                    break;
                };
                sleep(pause).await;
                answer = client.send(call(), CLEANUP_TIMEOUT).await;
            }
            if let Err(error) = answer {
                tracing::warn!(?client, %error, "redfish: a session was not closed, and takes a slot until it expires");
            }
        }))
    }
}

impl FenceSession for Session {
    async fn identity(&mut self, deadline: Duration) -> Outcome<Option<SystemUuid>> {
        let until = tokio::time::Instant::now() + deadline;
        let mut identity = self.read_system(deadline).await.map(System::identity);
        if identity.as_ref().is_err_and(DeviceError::is_unsupported)
            && let Ok(found @ Some(_)) = timeout_at(until, self.find_system(deadline)).await
        {
            identity = Ok(found);
        }
        self.is_just_read = identity.is_ok();
        self.notes.outcome(identity)
    }

    async fn power(&mut self, deadline: Duration) -> Outcome<Power> {
        let power = match (std::mem::take(&mut self.is_just_read), &self.system) {
            (true, Some(system)) => system.power(),
            _ => self.read_system(deadline).await.and_then(System::power),
        };
        self.notes.outcome(power)
    }

    async fn confirm_off(&mut self, deadline: Duration) -> Outcome<()> {
        let Some(path) = self.system.as_ref().and_then(System::chassis).filter(|_| self.checks.chassis) else {
            return Outcome::Observed(());
        };
        self.notes.outcome(match self.get(&path, deadline).await {
            Ok(chassis) => chassis::confirm_off(&chassis),
            // There is no second opinion to be had.
            Err(DeviceError { outcome: Outcome::Refused(Refusal::Unsupported | Refusal::Privilege), .. }) => Ok(()),
            Err(error) => {
                Err(DeviceError::unknown(Doubt::Ambiguous, format!("its Chassis does not confirm the Off: {error}")))
            }
        })
    }

    async fn inspect(&mut self, deadline: Duration) {
        let supplies = async { chassis::power_supplies(self, &self.system.as_ref()?.chassis()?, deadline).await };
        let model = async {
            let system = self.system.as_ref()?;
            let manager = self.follow(system.manager(), deadline).await.unwrap_or_default();
            Some(system.model(&manager))
        };
        let (may_switch, supplies, model) = tokio::join!(self.may_switch(deadline), timeout(deadline, supplies), model);
        let mut notes = self.notes.lock();
        notes.model = model;
        notes.may_switch = may_switch;
        notes.power_supplies = supplies.ok().flatten();
        notes.error = (may_switch == Some(false)).then(|| account::MAY_NOT_SWITCH.into());
    }

    async fn power_off(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        let answer = self.reset(Power::Off, permit, deadline).await;
        self.notes.outcome(answer)
    }

    async fn power_on(&mut self, permit: &SendDeadline, deadline: Duration) -> Outcome<()> {
        let answer = self.reset(Power::On, permit, deadline).await;
        self.notes.outcome(answer)
    }

    async fn close(mut self) {
        if let Some(logout) = self.log_out() {
            drop(timeout(CLOSE_WAIT, logout).await);
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.log_out();
    }
}
