//! OpenStack Nova driver: has Nova evacuate the instances of a fenced host.
//!
//! Nova carries out every call to evacuate, also two for one instance, and then both fail. Nothing here calls twice:
//! [`Evacuator::poll`] reads back what became of a call whose answer was lost.

mod attachments;
mod bindings;
pub mod capacity;
pub mod catalog;
pub mod clouds;
pub mod credential;
mod cut_off;
mod departures;
mod dependencies;
mod details;
pub mod diagnostics;
pub mod drain;
mod evacuate;
pub mod inventory;
mod locate;
pub mod masakari;
mod messages;
pub mod names;
mod needs;
pub mod obstacles;
mod orders;
mod pages;
mod questions;
mod reading;
mod restart;
mod restore;
mod retarget;
mod service;
mod session;
mod tags;
mod tls;
pub mod traffic;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use hyper::Method;
use quorumfence_machine::{
    Aggregate, CutOffMove, Doubt, Ending, EvacuateWork, HostId, NovaInstance, NovaState, Outcome, Restore, Rules,
    SurveyWork, WallMillis,
};
use tokio::time::timeout;

use self::departures::EvacuationLists;
use self::details::RootDisks;
use self::evacuate::Choice;
use self::messages::{ComputeHost, MarkDown, Migration, Migrations, OneServer, Server, Servers, Services, TokenInfo};
use self::orders::OrderChecks;
use self::pages::{PAGE, PAGES_MAX};
use self::reading::{accepted, instance, judge, lacked_a_host, never_left, plain, state, state_of_broken};
pub use self::session::Source;
use self::session::{Error, Session};
use crate::order::{CallOutcome, EvacuationStatus, Evacuator, SendDeadline};

#[doc(hidden)]
pub use self::diagnostics as examination;

/// Prefix of the `disabled_reason` that we set on a service.
const REASON_PREFIX: &str = "quorumfence: ";

/// One cloud's Nova.
pub struct Nova {
    session: Session,
    departures: EvacuationLists,
    root_disks: RootDisks,
    order_checks: OrderChecks,
}

/// A Keystone user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// Its name and its domain's, as `name@domain`.
    pub name: String,
    /// Whether it has the role `admin` where it logged in.
    pub is_admin: bool,
    /// When its token expires, by Keystone's clock; `None` if that was not given in ISO 8601.
    pub expires: Option<WallMillis>,
}

impl From<TokenInfo> for User {
    fn from(found: TokenInfo) -> Self {
        Self {
            name: match found.user.domain {
                Some(domain) => format!("{}@{}", found.user.name, domain.name),
                None => found.user.name,
            },
            is_admin: found.roles.iter().any(|role| role.name == "admin"),
            expires: found.expires_at.as_deref().and_then(crate::calendar::parse_time),
        }
    }
}

impl fmt::Debug for Nova {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nova").finish_non_exhaustive()
    }
}

impl Evacuator for Nova {
    async fn take_down(&self, work: &SurveyWork, send_deadline: &SendDeadline, deadline: Duration) -> Outcome<()> {
        to_outcome(
            "take down",
            &work.host,
            timeout(deadline, self.try_take_down(work, &send_deadline.under(work.token))).await,
        )
    }

    async fn survey(&self, work: &SurveyWork, deadline: Duration) -> Outcome<Vec<NovaInstance>> {
        to_outcome("survey", &work.host, timeout(deadline, self.try_survey(work)).await)
    }

    async fn poll(&self, work: &EvacuateWork, deadline: Duration) -> Outcome<EvacuationStatus> {
        to_outcome("look", &work.host, timeout(deadline, self.try_poll(work)).await)
    }

    async fn evacuate(
        &self,
        work: &EvacuateWork,
        to: Option<&HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        self.evacuate_to(work, to.map_or(Choice::Scheduler, Choice::Host), send_deadline, deadline).await
    }

    async fn evacuate_among(
        &self,
        work: &EvacuateWork,
        hosts: &BTreeSet<HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        self.evacuate_to(work, Choice::Among(hosts), send_deadline, deadline).await
    }

    async fn restore(&self, work: &EvacuateWork, deadline: Duration) -> Outcome<bool> {
        to_outcome("restore a state", &work.host, timeout(deadline, self.try_restore(work)).await)
    }

    async fn cut_off(&self, work: &EvacuateWork, rules: &Rules, deadline: Duration) -> Outcome<Option<CutOffMove>> {
        to_outcome("look", &work.host, timeout(deadline, self.try_cut_off(work, rules)).await)
    }

    async fn aggregates(&self, host: &HostId, deadline: Duration) -> Outcome<Vec<Aggregate>> {
        to_outcome("list aggregates", host, timeout(deadline, self.ask_aggregates()).await)
    }

    fn slack(&self) -> Duration {
        self.session.meter.slack()
    }

    async fn fault(&self, work: &EvacuateWork, deadline: Duration) -> Outcome<Option<String>> {
        let fault = async {
            let OneServer { server } = self.session.get(&format!("/servers/{}", work.instance)).await?;
            Ok(server.fault.map(|fault| fault.message))
        };
        to_outcome("read a fault", &work.host, timeout(deadline, fault).await)
    }

    async fn last_heartbeat(&self, host: &HostId, deadline: Duration) -> Outcome<String> {
        let service = async { self.compute_host(host).await?.updated_at.ok_or(Error::CellDown) };
        to_outcome("ask for", host, timeout(deadline, service).await)
    }
}

impl Nova {
    /// Returns a driver that reloads the cloud's configuration at each login. The first order logs in.
    pub fn new(source: Source) -> Self {
        Self {
            session: Session::new(source),
            departures: EvacuationLists::default(),
            root_disks: RootDisks::default(),
            order_checks: OrderChecks::default(),
        }
    }

    /// Returns the same driver for periodic readings, which carry a user agent of their own.
    #[must_use]
    pub fn for_background(mut self) -> Self {
        self.session.is_background = true;
        self
    }

    /// Returns statistics of the requests to Nova and Keystone.
    pub fn traffic(&self) -> traffic::Traffic {
        self.session.meter.read()
    }

    /// Validates a Keystone token and returns its user; `None` for an unknown token.
    pub async fn validate_token(&self, token: &str, deadline: Duration) -> Outcome<Option<User>> {
        let found = match timeout(deadline, self.session.validate_token(token)).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::warn!(%error, cause, "Keystone could not validate a client's token");
                return error.outcome();
            }
            Err(_) => {
                tracing::warn!(?deadline, "Keystone timed out validating a client's token");
                return Outcome::Unknown(Doubt::Timeout);
            }
        };
        Outcome::Observed(found.map(User::from))
    }

    /// A service that operators have disabled keeps their reason.
    async fn try_take_down(&self, work: &SurveyWork, send_deadline: &SendDeadline) -> Result<(), Error> {
        let service = self.compute_host(&work.host).await?;
        let is_others = service.status == "disabled"
            && !service.disabled_reason.is_some_and(|reason| reason.starts_with(REASON_PREFIX));
        let mark = MarkDown {
            status: (!is_others).then_some("disabled"),
            disabled_reason: (!is_others)
                .then(|| format!("{REASON_PREFIX}{} is fenced, token {}", work.host, work.token)),
            forced_down: true,
        };
        let id = service.id.ok_or(Error::CellDown)?;
        self.session.change((&Method::PUT, &format!("/os-services/{id}")), None, &mark, send_deadline).await
    }

    async fn try_survey(&self, work: &SurveyWork) -> Result<Vec<NovaInstance>, Error> {
        let service = self.compute_host(&work.host).await?;
        service.id.ok_or(Error::CellDown)?;
        // Nova silently omits the servers of a cell whose database is unreachable. So list twice, and check the cell
        // before and after.
        let mut servers = self.servers_on(&service.host).await?;
        let migrations = self.evacuations_from(&service.host).await?;
        let again = self.servers_on(&service.host).await?;
        if !servers.iter().map(|server| &server.id).eq(again.iter().map(|server| &server.id)) {
            return Err(Error::Unsteady);
        }
        self.compute_host(&work.host).await?.id.ok_or(Error::CellDown)?;
        let groups = self.groups_of(&servers).await;
        self.read_root_disks(&mut servers).await?;
        self.read_inherited_tags(&mut servers, &work.rules).await;
        let mut instances = Vec::new();
        for server in &servers {
            let of_it = migrations.iter().filter(|migration| migration.instance_uuid == server.id);
            let Some(instance) = instance(server, &work.rules, groups.get(&server.id), of_it) else { continue };
            let priority = tags::priority_among(server, &servers, &work.rules).value;
            instances
                .push(self.with_migration_history(NovaInstance { priority, ..instance }, server, &work.rules).await?);
        }
        for arriving in self.arriving(&service.host).await? {
            // Nova lists it on the source host, and assigns it to this one when the source gives up.
            let is_known = |server: &Server| server.id == arriving.id;
            let found =
                instance(&arriving, &work.rules, None, std::iter::empty()).filter(|_| !servers.iter().any(is_known));
            instances.extend(found.map(|instance| NovaInstance { state: NovaState::Moving, ..instance }));
        }
        Ok(instances)
    }

    async fn servers_on(&self, host: &str) -> Result<Vec<Server>, Error> {
        self.list::<Servers>(&format!("/servers/detail?all_tenants=1&host={host}")).await
    }

    async fn evacuations_from(&self, host: &str) -> Result<Vec<Migration>, Error> {
        self.list::<Migrations>(&format!("/os-migrations?migration_type=evacuation&source_compute={host}")).await
    }

    async fn migrations_of(&self, server: &str) -> Result<Vec<Migration>, Error> {
        self.list::<Migrations>(&format!("/os-migrations?instance_uuid={server}")).await
    }

    /// Returns the servers that a live migration was bringing to a host.
    async fn arriving(&self, host: &str) -> Result<Vec<Server>, Error> {
        let running = format!("/os-migrations?migration_type=live-migration&status=running&host={host}");
        let mut arriving = Vec::new();
        for migration in self.list::<Migrations>(&running).await? {
            if migration.dest_compute.as_deref() != Some(host) {
                continue;
            }
            match self.session.get::<OneServer>(&format!("/servers/{}", migration.instance_uuid)).await {
                Ok(OneServer { server }) if server.is_migrating() || server.is_broken() => arriving.push(server),
                // The record of a migration whose source has died stays `running` for good.
                Ok(_) => {}
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(arriving)
    }

    /// Returns whether Nova has accepted a live migration of the server and has not chosen its target.
    async fn is_migration_pending(&self, server: &Server) -> Result<bool, Error> {
        Ok(server.task_state.as_deref() == Some("migrating") && never_left(&self.migrations_of(&server.id).await?))
    }

    /// Returns an instance's state, using its migration history if it is in ERROR or was about to be migrated.
    async fn with_migration_history(
        &self,
        instance: NovaInstance,
        server: &Server,
        rules: &Rules,
    ) -> Result<NovaInstance, Error> {
        if self.is_migration_pending(server).await? {
            let idle = Server { task_state: None, ..server.clone() };
            let Some(idle) = self::instance(&idle, rules, None, std::iter::empty()) else { return Ok(instance) };
            return Ok(NovaInstance { state: idle.state, restore: idle.restore, ..instance });
        }
        // A server on a host whose name is not a valid host id is never moved.
        let Some(host) = server.host_id().filter(|_| state(server) == NovaState::Broken) else {
            return Ok(instance);
        };
        let migrations = self.migrations_of(&server.id).await?;
        let state = state_of_broken(server, &host, &migrations, rules);
        let restores = rules.restore_states && state == NovaState::Running && !lacked_a_host(&host, &migrations);
        let restore = restores.then(|| if server.ran() { Restore::Error } else { Restore::ErrorStopped });
        let counts = state == NovaState::Moving || (instance.state == NovaState::Broken && (server.ran() || restores));
        Ok(if counts { NovaInstance { state, restore, ..instance } } else { instance })
    }

    /// Returns the compute service of a host. Nova preserves the case of host names, whereas ours are lower case.
    async fn compute_host(&self, host: &HostId) -> Result<ComputeHost, Error> {
        let Services { services } = self.session.get("/os-services?binary=nova-compute").await?;
        let mut found: Vec<ComputeHost> =
            services.into_iter().filter(|row| row.host.eq_ignore_ascii_case(host.as_str())).collect();
        match found.pop() {
            Some(service) if found.is_empty() => Ok(service),
            Some(_) => Err(Error::NoSuchHost(found.len() + 1)),
            None => Err(Error::NoSuchHost(0)),
        }
    }

    async fn try_poll(&self, work: &EvacuateWork) -> Result<EvacuationStatus, Error> {
        // Read migrations first: one that ends between the two requests then appears in progress, and is polled again.
        let migrations = self.evacuations_of(work).await?;
        if let Some(observed) = plain(work, &migrations) {
            return Ok(observed);
        }
        let mut server = match self.session.get::<OneServer>(&format!("/servers/{}", work.instance)).await {
            Ok(OneServer { server }) => server,
            Err(error) if error.is_not_found() => return Ok(EvacuationStatus::Ended(Ending::Deleted)),
            Err(error) => return Err(error),
        };
        if server.host.is_none() || server.vm_state.is_none() {
            return Err(Error::CellDown);
        }
        if !work.takes_disk {
            self.read_root_disks(std::slice::from_mut(&mut server)).await?;
        }
        let status = judge(work, &server, &migrations);
        if let EvacuationStatus::Untouched(disks) = status
            && self.is_migration_pending(&server).await?
        {
            return Ok(EvacuationStatus::MigrationPending(disks));
        }
        let open = accepted(work, &migrations);
        let is_on_source = server.host_id().as_ref() == Some(&work.host);
        if is_on_source && !open.is_empty() && self.order_checks.is_due(work.instance) {
            match self.status_of_orders(&server, &open).await {
                Ok(status) => return Ok(status),
                // An older credential may not read actions. The order then counts as queued.
                Err(error) => {
                    tracing::warn!(server = server.id, error = error.with_causes(), "cannot read its actions")
                }
            }
        }
        Ok(status)
    }
}

/// Maps the result of an order to an [`Outcome`], and logs a failure.
fn to_outcome<T>(
    order: &'static str,
    host: &HostId,
    answer: Result<Result<T, Error>, tokio::time::error::Elapsed>,
) -> Outcome<T> {
    match answer {
        Ok(Ok(seen)) => Outcome::Observed(seen),
        Ok(Err(error)) => {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            tracing::warn!(order, %host, %error, cause, "a request to Nova failed");
            error.outcome()
        }
        Err(_) => Outcome::Unknown(Doubt::Timeout),
    }
}

/// The same for an order that must not be given twice.
fn called(
    order: &'static str,
    host: &HostId,
    answer: Result<Result<(), Error>, tokio::time::error::Elapsed>,
) -> CallOutcome {
    let was_sent = !matches!(&answer, Ok(Err(error)) if !error.was_sent());
    match to_outcome(order, host, answer) {
        Outcome::Observed(()) => CallOutcome::Taken,
        Outcome::Refused(refusal) => CallOutcome::Refused(refusal),
        Outcome::Unknown(_) if was_sent => CallOutcome::Unknown,
        Outcome::Unknown(_) => CallOutcome::NotSent,
    }
}

#[cfg(test)]
mod tests;
