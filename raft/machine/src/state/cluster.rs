//! The cluster's own record, its controllers and its join tokens.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::apply::Effect;
use super::{Settings, State, certificates};
use crate::{
    Actor, Added, ClusterId, ClusterTime, ControllerId, Event, HostId, JoinTokenId, Joiner, LogIndex, Millis, Rejected,
    Reply, RequestId, Role, Version,
};

/// The `armed_reason` of a cluster that was never armed or disarmed.
pub const NEVER_ARMED: &str = "a new cluster observes until it is armed";

/// The `armed_reason` of a cluster that armed itself again.
pub(crate) const REARMED: &str = "the time for which it was disarmed is over";

/// Answered requests that are kept, so that a client's retry gets its first answer.
pub const REQUESTS_MAX: usize = 4096;

/// Join tokens that may exist at once.
const JOIN_TOKENS_MAX: usize = 1024;

/// The cluster's own record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cluster {
    /// Its identity.
    pub id: ClusterId,
    /// What operators call it.
    pub name: String,
    /// Whether it may fence.
    pub armed: bool,
    /// Why it is armed or not, in the last operator's words.
    pub armed_reason: String,
    /// The entry that tripped the storm limit; only `arm` resets it.
    pub storm: Option<LogIndex>,
    /// When fences were decided, oldest first; those that left the longest storm window that there may be go at the
    /// next decision.
    pub decided: Vec<ClusterTime>,
    /// The settings.
    pub settings: Settings,
    /// The cluster's clock: the highest that stands in the log.
    pub clock: ClusterTime,
    /// The voters, as the last committed membership says.
    pub voters: BTreeSet<ControllerId>,
    /// The highest controller id ever given out.
    pub last_controller: ControllerId,
    /// The last applied entry that changed this state.
    pub applied: LogIndex,
    /// The cluster version in force.
    pub version: Version,
    /// When it arms itself again.
    #[serde(default)]
    pub rearm: Rearm,
    /// It was never armed, although a `disarm` has replaced [`NEVER_ARMED`] as the reason.
    #[serde(default, skip_serializing_if = "Added::is_unset")]
    pub disarmed_unarmed: Added<bool>,
}

/// When a disarmed cluster arms itself again; never without a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rearm(pub Option<ClusterTime>);

impl Rearm {
    /// Returns whether it is time.
    pub fn is_due(self, clock: ClusterTime) -> bool {
        self.0.is_some_and(|at| at <= clock)
    }
}

/// `None` is not hashed, so that older releases compute the same digest.
impl Hash for Rearm {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if let Some(at) = self.0 {
            at.hash(state);
        }
    }
}

/// A controller that joined.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Controller {
    /// Its Raft node id.
    pub id: ControllerId,
    /// Where its peers reach it, `host:port`.
    pub address: String,
    /// The entry that allocated its id.
    pub joined_at: LogIndex,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JoinToken {
    /// Its public half.
    pub id: JoinTokenId,
    /// SHA-256 of the secret.
    pub secret_hash: [u8; 32],
    /// What it admits.
    pub role: Role,
    /// When it ends.
    pub ends: ClusterTime,
    /// How often it can still be used.
    pub uses_left: u32,
    /// Whether an operator ended it.
    pub revoked: bool,
}

/// Whether a join token can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum JoinTokenState {
    /// It can.
    Valid,
    /// An operator ended it.
    Revoked,
    /// It was used as often as it could be.
    UsedUp,
    /// Its time is over.
    Expired,
}

impl JoinToken {
    /// Returns whether it can be used at this time.
    pub fn state(&self, clock: ClusterTime) -> JoinTokenState {
        if self.revoked {
            JoinTokenState::Revoked
        } else if self.uses_left == 0 {
            JoinTokenState::UsedUp
        } else if self.ends <= clock {
            JoinTokenState::Expired
        } else {
            JoinTokenState::Valid
        }
    }
}

/// A request that was answered.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredReply {
    /// The request.
    pub request: RequestId,
    /// The entry that it became.
    pub at: LogIndex,
    /// The answer it got.
    pub reply: Result<Reply, Rejected>,
}

impl Cluster {
    /// Returns how many votes make a majority of the voters.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns whether it has ever been armed. Until then it changes nothing on hosts by itself (S11).
    pub fn was_armed(&self) -> bool {
        self.armed || (self.armed_reason != NEVER_ARMED && !*self.disarmed_unarmed)
    }
}

pub(super) fn disarm_for(state: &mut State, reason: &str, lasts: Millis) -> Effect {
    let cluster = state.cluster.get_mut(&()).ok_or(Rejected::NoCluster)?;
    if !cluster.armed && cluster.rearm.0.is_none() {
        return Err(Rejected::Conflict(format!(
            "the cluster is disarmed without an end ({}), and this would arm it; 'quorumfence arm' does that",
            cluster.armed_reason
        )));
    }
    let end = cluster.clock.after(lasts);
    if let Some(later) = cluster.rearm.0.filter(|later| *later > end) {
        return Err(Rejected::Conflict(format!(
            "the cluster is disarmed for another {} ({}), and this would arm it sooner; 'quorumfence arm' does that",
            later.since(cluster.clock),
            cluster.armed_reason
        )));
    }
    cluster.armed = false;
    cluster.armed_reason = reason.into();
    cluster.rearm = Rearm(Some(end));
    Ok((Reply::Done, vec![Event::Disarmed { reason: reason.into() }, Event::RearmPlanned { after: lasts }]))
}

/// Checks the deadline again: an operator may have extended it since the leader proposed this.
pub(super) fn rearm(state: &mut State) -> Effect {
    let cluster = state.cluster.get_mut(&()).ok_or(Rejected::NoCluster)?;
    if !cluster.rearm.is_due(cluster.clock) {
        return Ok((Reply::Done, Vec::new()));
    }
    cluster.armed = true;
    cluster.armed_reason = REARMED.into();
    cluster.rearm = Rearm(None);
    Ok((Reply::Done, vec![Event::Rearmed]))
}

pub(super) fn upgrade(state: &mut State, to: Version) -> Result<(Reply, Vec<Event>), Rejected> {
    let cluster = state.cluster.get_mut(&()).ok_or(Rejected::NoCluster)?;
    if to <= cluster.version {
        return Ok((Reply::Done, Vec::new()));
    }
    cluster.version = to;
    Ok((Reply::Done, vec![Event::ClusterUpgraded { version: to }]))
}

pub(super) fn retire(state: &mut State, controller: ControllerId) -> Result<(Reply, Vec<Event>), Rejected> {
    if state.cluster().ok_or(Rejected::NoCluster)?.voters.contains(&controller) {
        return Err(Rejected::Invalid(format!("{controller} votes; demote it first")));
    }
    let event = state.controllers.remove(&controller).map(|_| Event::ControllerRetired { controller });
    Ok((Reply::Done, event.into_iter().collect()))
}

pub(super) fn create_join_token(
    state: &mut State,
    token: JoinToken,
    life: Millis,
) -> Result<(Reply, Vec<Event>), Rejected> {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let expired: Vec<JoinTokenId> = state
        .join_tokens
        .values()
        .filter(|old| old.state(clock) != JoinTokenState::Valid)
        .map(|old| old.id.clone())
        .collect();
    for id in expired {
        state.join_tokens.remove(&id);
    }
    if state.join_tokens.contains(&token.id) {
        return Err(Rejected::JoinTokenExists(token.id));
    }
    if state.join_tokens.len() >= JOIN_TOKENS_MAX {
        return Err(Rejected::Invalid(format!("{JOIN_TOKENS_MAX} join tokens exist; wait until some expire")));
    }
    let id = token.id.clone();
    state.join_tokens.insert(id.clone(), JoinToken { ends: clock.after(life), ..token });
    Ok((Reply::Done, vec![Event::JoinTokenCreated { id }]))
}

pub(super) fn revoke_join_token(state: &mut State, id: &JoinTokenId) -> Result<(Reply, Vec<Event>), Rejected> {
    let Some(token) = state.join_tokens.get_mut(id) else { return Err(Rejected::UnknownJoinToken(id.clone())) };
    if token.revoked {
        return Ok((Reply::Done, Vec::new()));
    }
    token.revoked = true;
    Ok((Reply::Done, vec![Event::JoinTokenRevoked { id: id.clone() }]))
}

pub(super) fn join(
    state: &mut State,
    at: LogIndex,
    id: &JoinTokenId,
    secret_hash: &[u8; 32],
    joiner: &Joiner,
) -> Result<(Reply, Vec<Event>), Rejected> {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let role = match joiner {
        Joiner::Controller { .. } => Role::Controller,
        Joiner::Agent { .. } => Role::Agent,
        Joiner::Operator { .. } => Role::Operator,
        Joiner::Reader { .. } => Role::ReadOnly,
    };
    let valid = state.join_tokens.get(id).is_some_and(|token| {
        token.secret_hash == *secret_hash && token.role == role && token.state(clock) == JoinTokenState::Valid
    });
    if !valid {
        return Err(Rejected::JoinToken(id.clone()));
    }
    let joined = match joiner {
        Joiner::Controller { address } => (join_controller(state, at, address)?, None),
        Joiner::Agent { host } => (Reply::Done, Some(join_agent(state, host)?)),
        Joiner::Operator { name } => {
            let person = Actor::Operator(name.to_string());
            (Reply::Done, Some(certificates::join_person(state, person, name)?))
        }
        Joiner::Reader { name } => {
            let person = Actor::Reader(name.to_string());
            (Reply::Done, Some(certificates::join_person(state, person, name)?))
        }
    };
    if let Some(token) = state.join_tokens.get_mut(id) {
        token.uses_left -= 1;
    }
    let event = match (joined.0, joined.1) {
        (Reply::Controller(controller), _) => Event::ControllerJoined { controller },
        (_, Some(event)) => event,
        (Reply::Done | Reply::Fence(_) | Reply::Permit(_) | Reply::ReadPermit(_), None) => {
            return Ok((joined.0, Vec::new()));
        }
    };
    Ok((joined.0, vec![event]))
}

fn join_controller(state: &mut State, at: LogIndex, address: &str) -> Result<Reply, Rejected> {
    if state.controllers.values().any(|controller| controller.address == address) {
        return Err(Rejected::Invalid(format!("a controller with the address {address} exists already")));
    }
    let cluster = state.cluster.get_mut(&()).ok_or(Rejected::NoCluster)?;
    let id = ControllerId(cluster.last_controller.0 + 1);
    cluster.last_controller = id;
    state.controllers.insert(id, Controller { id, address: address.into(), joined_at: at });
    Ok(Reply::Controller(id))
}

fn join_agent(state: &mut State, host: &HostId) -> Result<Event, Rejected> {
    match state.hosts.get_mut(host) {
        Some(known) if known.agent_joined => return Err(Rejected::HostTaken(host.clone())),
        Some(known) => known.agent_joined = true,
        None => state.hosts.insert(host.clone(), super::Host::joined(host.clone())),
    }
    Ok(Event::AgentJoined { host: host.clone() })
}
