//! Console logins: one-time links, and the sessions that they open.
//!
//! Both are signed tickets, so they hold at every controller, across restarts and without a quorum. That a link was used
//! or a user has logged out goes into the log. Until it can, only the controller that saw it knows.

mod grant;
mod seal;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumfence_machine::{
    Actor, Change, EndedLogins, IntegrationChange, LogIndex, LoginEnd, Millis, Rejected, Version, WallMillis,
};
use quorumfence_node_client::client::secret;
use quorumfence_node_core::environment::{self, Environment};
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_proto::pb;
use quorumfence_raft::{Clock, ProposeError, SystemClock};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

pub(crate) use self::grant::Grant;
pub(crate) use self::seal::{Purpose, Seal};
use super::{Caller, Error, Node, User, snapshot};

pub(crate) const LINK_LIFE: Millis = Millis(10 * 60_000);

/// One shift.
const SESSION_LIFE: Millis = Millis(8 * 3_600_000);

/// The longest login of a screen on a wall.
const READ_ONLY_LIFE_MAX: Millis = Millis(90 * 86_400_000);

/// A login or a logout does not wait longer for a quorum.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

/// It waits this much longer for a quorum that answers but writes slowly. Then the console is needed more than the record.
const SLOW_RECORD_TIMEOUT: Duration = Duration::from_secs(20);

/// The logins of one console.
#[derive(Debug)]
pub struct Logins {
    /// Where browsers reach the console, without a slash at the end.
    pub(crate) url: String,
    pub(crate) seal: Seal,
    /// A random name of this console, until its process ends.
    instance: String,
    /// The ends that this console has seen, whether or not the log has them.
    ended: Mutex<BTreeMap<Actor, EndedLogins>>,
    /// What single sign-on grants now.
    grants: Mutex<BTreeSet<Grant>>,
}

/// What a login rests on, and ends with.
#[derive(Debug, Clone)]
pub(crate) enum Basis {
    /// A certificate that expires at this time.
    Certificate(WallMillis),
    /// Such a certificate, for a login that can change nothing and lasts this long.
    ReadOnly(WallMillis, Millis),
    /// The role of a group of single sign-on.
    Group(Grant),
}

/// The log, as far as logins need it.
pub trait LoginLog: Send + Sync {
    /// Returns the last entry that this controller has applied.
    fn applied(&self) -> LogIndex;

    /// Returns whether this controller's copy has an end.
    fn has(&self, end: &LoginEnd) -> bool;

    /// Commits an end.
    fn record(&self, end: LoginEnd) -> BoxFuture<'_, Recorded>;
}

/// What has become of the end of a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recorded {
    /// It has ended wherever it held.
    Now,
    /// It had ended before.
    Before,
    /// It has ended at this controller alone, for want of a quorum.
    NotYet,
}

/// Why a link or a session is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("it is incomplete, or was not made by this cluster")]
    Forged,
    #[error("it has expired")]
    Expired,
    #[error("it was used already, or its user has logged out")]
    Ended,
    #[error("it was made before cluster version 5, and holds only at its own controller until that restarts")]
    OtherController,
    #[error("this controller has not caught up with the log that holds the ends of logins")]
    Behind,
    #[error("the group by which its user logged in does not have that role any more")]
    RoleWithdrawn,
}

/// A link or a session. The keys are short, because a link is shown in a terminal.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Ticket {
    #[serde(rename = "i")]
    id: String,
    #[serde(rename = "u")]
    user: Actor,
    #[serde(rename = "a")]
    as_of: Option<LogIndex>,
    #[serde(rename = "e")]
    expires: WallMillis,
    /// When the certificate behind it expires, which a session does not outlive.
    #[serde(rename = "c")]
    limit: WallMillis,
    /// The one console at which it holds, if the log cannot record its end.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    only_at: Option<String>,
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    grant: Option<Grant>,
    /// How long the session lasts, if it can change nothing.
    #[serde(rename = "r", default, skip_serializing_if = "Option::is_none")]
    read_only_for: Option<Millis>,
}

/// Returns a one-time link for the holder of a certificate.
pub fn link<E: Environment>(node: &Node<E>, claims: &CertClaims) -> Result<pb::ConsoleLoginReply, Error> {
    Caller::Peer(claims.peer.clone()).authorize_read()?;
    link_with(node, claims, Basis::Certificate)
}

/// Returns a one-time link for a login that can change nothing, and may last for weeks.
pub(crate) fn read_only_link<E: Environment>(
    node: &Node<E>,
    claims: &CertClaims,
    request: &pb::ReadOnlyLoginRequest,
) -> Result<pb::ConsoleLoginReply, Error> {
    Caller::Peer(claims.peer.clone()).authorize_read()?;
    let lasts = Millis(request.lasts_ms);
    if lasts > READ_ONLY_LIFE_MAX {
        return Err(Error::InvalidArgument("a login lasts for at most 90 days".into()));
    }
    // A controller of an earlier release would give the login all of its user's rights.
    if node.controller.replica().version() < Version::LIMITS_LOGINS {
        return Err(Rejected::NeedsVersion(Version::LIMITS_LOGINS).into());
    }
    link_with(node, claims, |limit| Basis::ReadOnly(limit, lasts))
}

fn link_with<E: Environment>(
    node: &Node<E>,
    claims: &CertClaims,
    basis: impl Fn(WallMillis) -> Basis,
) -> Result<pb::ConsoleLoginReply, Error> {
    let logins = node.console.borrow().clone().ok_or_else(|| {
        Error::FailedPrecondition("it serves no console; set console_listen in its configuration, and reload it; its log says why a reload failed".into())
    })?;
    let user = User { peer: claims.peer.clone(), as_of: Some(claims.as_of) };
    let since_epoch = claims.validity.ends.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let limit = WallMillis(since_epoch.as_secs().saturating_mul(1000));
    let link = logins.issue(Purpose::Link, &user, basis(limit), is_shared(node), SystemClock.wall());
    Ok(pb::ConsoleLoginReply { url: format!("{}/login/{link}", logins.url), valid_ms: LINK_LIFE.0 })
}

/// Returns an id that nobody can guess, whatever the controller's environment draws its numbers from.
pub(crate) fn random_id() -> [u8; 16] {
    hex::FromHex::from_hex(&secret()[..32]).expect("a secret is hexadecimal")
}

fn is_shared<E: Environment>(node: &Node<E>) -> bool {
    node.controller.replica().version() >= Version::SHARES_LOGINS
}

/// Returns a controller's log, once the cluster version lets it hold logins.
pub(crate) fn log_of<E: Environment>(node: Arc<Node<E>>) -> Option<Arc<dyn LoginLog>> {
    if is_shared(&node) { Some(node) } else { None }
}

impl<E: Environment> LoginLog for Node<E> {
    fn applied(&self) -> LogIndex {
        self.controller.replica().read(|state| state.cluster().map(|cluster| cluster.applied).unwrap_or_default())
    }

    fn has(&self, end: &LoginEnd) -> bool {
        self.controller.replica().read(|state| state.has_login_ended(end))
    }

    fn record(&self, end: LoginEnd) -> BoxFuture<'_, Recorded> {
        let replica = self.controller.replica();
        let change = Change::Integration(IntegrationChange::LoginEnd(end));
        let proposal = replica.propose(Actor::Controller(replica.id()), Some(environment::request::<E>()), change);
        let answer = await_commit(proposal, snapshot::has_quorum(self)).map(|answer| match answer {
            Some(Ok(_)) => Recorded::Now,
            Some(Err(ProposeError::Rejected(Rejected::Conflict(_)))) => Recorded::Before,
            Some(Err(_)) | None => Recorded::NotYet,
        });
        answer.boxed()
    }
}

/// Gives up early only without a quorum: a slow one may be about to say that another controller has used the link.
async fn await_commit<T>(proposal: impl Future<Output = T>, has_quorum: impl Future<Output = bool>) -> Option<T> {
    let mut proposal = std::pin::pin!(proposal);
    match timeout(RECORD_TIMEOUT, &mut proposal).await {
        Ok(answer) => Some(answer),
        Err(_) if has_quorum.await => timeout(SLOW_RECORD_TIMEOUT, proposal).await.ok(),
        Err(_) => None,
    }
}

impl Ticket {
    fn user(&self) -> User {
        User { peer: self.user.clone().into(), as_of: self.as_of }
    }

    fn end(&self) -> Result<LoginEnd, Refusal> {
        let ticket = hex::FromHex::from_hex(&self.id).map_err(|_| Refusal::Forged)?;
        Ok(LoginEnd { user: self.user.clone(), ticket, expires: self.expires })
    }
}

impl Logins {
    pub(crate) fn new(url: String, seal: Seal) -> Self {
        Self { url, seal, instance: hex::encode(random_id()), ended: Mutex::default(), grants: Mutex::default() }
    }

    /// Replaces what single sign-on grants. A login whose grant is not among these is refused.
    pub(crate) fn set_grants(&self, grants: BTreeSet<Grant>) {
        *self.grants() = grants;
    }

    fn grants(&self) -> MutexGuard<'_, BTreeSet<Grant>> {
        self.grants.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ended(&self) -> MutexGuard<'_, BTreeMap<Actor, EndedLogins>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn issue(&self, purpose: Purpose, user: &User, basis: Basis, is_shared: bool, now: WallMillis) -> String {
        let (limit, grant, read_only_for) = match basis {
            Basis::Certificate(expires) => (expires, None, None),
            Basis::ReadOnly(expires, lasts) => (expires, None, Some(lasts)),
            Basis::Group(grant) => (WallMillis(u64::MAX), Some(grant), None),
        };
        let life = if matches!(purpose, Purpose::Link) { LINK_LIFE } else { read_only_for.unwrap_or(SESSION_LIFE) };
        let ticket = Ticket {
            id: hex::encode(random_id()),
            user: user.peer.clone().into(),
            as_of: user.as_of,
            expires: WallMillis(now.0.saturating_add(life.0)).min(limit),
            limit,
            only_at: (!is_shared).then(|| self.instance.clone()),
            grant,
            read_only_for,
        };
        self.seal.sign(purpose, &ticket)
    }

    fn check(
        &self,
        purpose: Purpose,
        text: &str,
        log: Option<&dyn LoginLog>,
        now: WallMillis,
    ) -> Result<Ticket, Refusal> {
        let ticket: Ticket = self.seal.open(purpose, text).ok_or(Refusal::Forged)?;
        if now >= ticket.expires {
            return Err(Refusal::Expired);
        }
        match &ticket.only_at {
            Some(instance) if *instance != self.instance => return Err(Refusal::OtherController),
            None if log.is_none() => return Err(Refusal::Behind),
            Some(_) | None => {}
        }
        if ticket.grant.as_ref().is_some_and(|grant| !self.grants().contains(grant)) {
            return Err(Refusal::RoleWithdrawn);
        }
        let end = ticket.end()?;
        let has_ended_here = self.ended().get(&end.user).is_some_and(|record| record.covers(&end));
        if has_ended_here || log.is_some_and(|log| log.has(&end)) { Err(Refusal::Ended) } else { Ok(ticket) }
    }

    /// Ends a ticket here, and then in the log.
    async fn end(&self, end: LoginEnd, log: Option<&dyn LoginLog>, now: WallMillis) -> Recorded {
        let was_valid = {
            let mut ended = self.ended();
            ended.retain(|_, record| !record.is_obsolete(now));
            ended.entry(end.user.clone()).or_insert_with(|| EndedLogins::new(end.user.clone())).add(&end, now)
        };
        match log {
            _ if !was_valid => Recorded::Before,
            Some(log) => log.record(end).await,
            None => Recorded::Now,
        }
    }

    /// Uses a one-time ticket up, and returns a new session. Of two controllers that do so at once, the log lets one.
    pub(crate) async fn begin(
        &self,
        user: &User,
        used: LoginEnd,
        basis: Basis,
        log: Option<&dyn LoginLog>,
        now: WallMillis,
    ) -> Result<String, Refusal> {
        if self.end(used, log, now).await == Recorded::Before {
            return Err(Refusal::Ended);
        }
        Ok(self.issue(Purpose::Session, user, basis, log.is_some(), now))
    }

    /// Uses a link up, and returns its user with a new session.
    pub(crate) async fn redeem(
        &self,
        link: &str,
        log: Option<&dyn LoginLog>,
        now: WallMillis,
    ) -> Result<(User, String), Refusal> {
        let ticket = self.check(Purpose::Link, link, log, now)?;
        let user = ticket.user();
        let basis = match ticket.read_only_for {
            Some(lasts) => Basis::ReadOnly(ticket.limit, lasts),
            None => Basis::Certificate(ticket.limit),
        };
        let session = self.begin(&user, ticket.end()?, basis, log, now).await?;
        Ok((user, session))
    }

    pub(crate) fn user(&self, session: &str, log: Option<&dyn LoginLog>, now: WallMillis) -> Result<User, Refusal> {
        self.check(Purpose::Session, session, log, now).map(|ticket| ticket.user())
    }

    /// Returns how long a session lasts, if it can change nothing whatever the role of its user.
    pub(crate) fn read_only_for(&self, session: &str) -> Option<Millis> {
        self.seal.open::<Ticket>(Purpose::Session, session)?.read_only_for
    }

    pub(crate) async fn log_out(&self, session: &str, log: Option<&dyn LoginLog>, now: WallMillis) -> Recorded {
        match self.check(Purpose::Session, session, log, now).and_then(|ticket| ticket.end()) {
            Ok(end) => self.end(end, log, now).await,
            Err(_) => Recorded::Before,
        }
    }

    /// Commits the ends that found no quorum, as far as there is one now.
    pub(crate) async fn record_missing(&self, log: &dyn LoginLog, now: WallMillis) {
        let mut ends = Vec::new();
        for record in self.ended().values() {
            let current = record.tickets.iter().filter(|(_, expires)| now < **expires);
            ends.extend(current.map(|(ticket, expires)| LoginEnd {
                user: record.user.clone(),
                ticket: *ticket,
                expires: *expires,
            }));
        }
        for end in ends {
            if !log.has(&end) && log.record(end).await == Recorded::NotYet {
                return;
            }
        }
    }
}
