//! Certificate revocation and renewal.
//!
//! The log stores no certificates. Each certificate carries the log index that the signing controller knew, and a
//! revocation or a request to renew applies to all of a member's certificates with an earlier index.
//!
//! An agent without a valid certificate cannot send heartbeats, so its host looks dead. To keep such a host from being
//! fenced, it must be in maintenance before the revocation, and stay there until its agent is back.

use serde::{Deserialize, Serialize};

use super::apply::Effect;
use super::{HostState, State};
use crate::command::{Actor, CertificatesEnd};
use crate::event::Event;
use crate::id::{HostId, PersonId};
use crate::reply::{Rejected, Reply};
use crate::token::LogIndex;

/// The status of the certificates of one member (a controller, an agent or a user). Most members have no such record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificates {
    /// The member.
    pub of: Actor,
    /// Whether a person joined under this name. Hosts and controllers have records of their own.
    pub joined: bool,
    /// Certificates from before this entry are revoked.
    pub refused: Option<LogIndex>,
    /// Certificates from before this entry must be renewed at once.
    pub renewed: Option<LogIndex>,
    /// Whether this agent's host has been silent ever since its certificates were revoked.
    pub is_silent: bool,
}

impl Certificates {
    /// Returns an empty record.
    pub fn new(of: Actor) -> Self {
        Self { of, joined: false, refused: None, renewed: None, is_silent: false }
    }

    /// Returns the entry that revoked a certificate which carries the index `as_of`; `None` if it is not revoked.
    pub fn refusal(&self, as_of: LogIndex) -> Option<LogIndex> {
        self.refused.filter(|refused| as_of < *refused)
    }
}

/// Registers a person, unless the name is taken.
pub(super) fn join_person(state: &mut State, person: Actor, name: &PersonId) -> Result<Event, Rejected> {
    let is_taken = match state.certificates.get(&person) {
        Some(record) => record.joined,
        // The founder never joined, but appears in the events: an operator created the token that is used here.
        None => state.events.values().any(|event| event.by == person),
    };
    if is_taken {
        return Err(Rejected::Invalid(format!(
            "{person} has joined already; choose another name, or revoke what {name} has with 'quorumfence cert revoke'"
        )));
    }
    // An existing record is kept, so that certificates which were revoked under this name stay revoked.
    let mut record = record_or_empty(state, &person);
    record.joined = true;
    state.certificates.insert(person.clone(), record);
    Ok(Event::PersonJoined { person })
}

fn record_or_empty(state: &State, member: &Actor) -> Certificates {
    match state.certificates.get(member) {
        Some(record) => record.clone(),
        None => Certificates::new(member.clone()),
    }
}

/// Revokes all of a member's present certificates, or asks the member to renew them.
pub(super) fn revoke_or_renew(state: &mut State, at: LogIndex, member: &Actor, end: CertificatesEnd) -> Effect {
    check_allowed(state, member, end)?;
    let mut record = record_or_empty(state, member);
    match end {
        CertificatesEnd::Refused => {
            record.refused = Some(at);
            // The name becomes free, so that the user or the agent can join again.
            record.joined = false;
            if let Actor::Agent(name) = member
                && let Some(host) = state.hosts.get_mut(name)
            {
                host.agent_joined = false;
                record.is_silent = true;
            }
        }
        CertificatesEnd::Renewed => record.renewed = Some(at),
    }
    state.certificates.insert(member.clone(), record);
    Ok((Reply::Done, vec![Event::CertificatesEnded { of: member.clone(), end }]))
}

fn check_allowed(state: &State, member: &Actor, end: CertificatesEnd) -> Result<(), Rejected> {
    match member {
        Actor::Controller(id) => {
            let has_joined = state.cluster().is_some_and(|cluster| *id <= cluster.last_controller);
            if !has_joined {
                return Err(Rejected::Invalid(format!("{id} never joined; 'quorumfence member list' shows who did")));
            }
            // A revoked controller would keep receiving the log, and a voter would be missing from the quorum.
            if end == CertificatesEnd::Refused {
                return Err(Rejected::Invalid(format!(
                    "{id} is heard while it is a member; take it out with 'quorumfence member demote {id}' and \
                     'quorumfence member remove {id}'"
                )));
            }
        }
        Actor::Agent(name) => {
            let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
            if end == CertificatesEnd::Refused && host.up_boot().is_some() && host.maintenance.is_none() {
                return Err(Rejected::Invalid(format!(
                    "host {name} would look dead without its agent, and be fenced; put it into maintenance first with \
                     'quorumfence host maintenance on {name}'"
                )));
            }
        }
        Actor::Operator(_) | Actor::Reader(_) => {
            if end == CertificatesEnd::Renewed {
                return Err(Rejected::Invalid(
                    "a person's certificate is renewed by its owner, with 'quorumfence cert rotate'".into(),
                ));
            }
        }
    }
    Ok(())
}

/// Records that a host is alive again.
pub(super) fn record_host_alive(state: &mut State, host: &HostId) {
    if let Some(record) = state.certificates.get_mut(&Actor::Agent(host.clone())) {
        record.is_silent = false;
    }
}

/// Refuses to end the maintenance of a host whose agent is revoked, or that is lost and was not heard since then.
pub(super) fn check_heard(state: &State, name: &HostId) -> Result<(), Rejected> {
    let Some(host) = state.hosts.get(name) else { return Ok(()) };
    if !host.agent_joined {
        return Err(Rejected::Invalid(format!(
            "the certificates of host {name}'s agent are revoked, so the host would look dead and be fenced; let its \
             agent join again first, with 'quorumfence token create --role agent'"
        )));
    }
    // An agent that has joined again has a certificate, but may not be running yet.
    if let Some(record) = state.certificates.get(&Actor::Agent(name.clone()))
        && record.is_silent
        && matches!(host.state, HostState::Lost { .. })
    {
        return Err(Rejected::Invalid(format!(
            "nobody has heard host {name} since its agent's certificates were revoked, so it would be fenced; start \
             its agent first. When the host is dead, say so with 'quorumfence host confirm-dead {name}'"
        )));
    }
    Ok(())
}
