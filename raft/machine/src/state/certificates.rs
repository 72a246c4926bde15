//! Certificate revocation and renewal. The log stores no certificates: each carries the log index that its signer knew,
//! and a record here applies to all of a member's certificates with an earlier index.

use serde::{Deserialize, Serialize};

use super::apply::Effect;
use super::{HostState, State};
use crate::{Actor, CertificatesEnd, Event, HostId, LogIndex, PersonId, Rejected, Reply};

/// What the log says about one member's certificates. Most members have no such record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificates {
    /// Whose they are.
    pub of: Actor,
    /// Whether a person joined under this name. Hosts and controllers have records of their own.
    pub joined: bool,
    /// Those whose signer did not know this entry are refused.
    pub refused: Option<LogIndex>,
    /// Those whose signer did not know this entry are to be renewed at once.
    pub renewed: Option<LogIndex>,
    /// Whether this agent's host has been silent ever since its certificates were revoked.
    pub is_silent: bool,
}

impl Certificates {
    /// Returns an empty record.
    pub fn new(of: Actor) -> Self {
        Self { of, joined: false, refused: None, renewed: None, is_silent: false }
    }

    /// Returns the entry that refuses a certificate, whose signer knew the log up to `as_of`.
    pub fn refusal(&self, as_of: LogIndex) -> Option<LogIndex> {
        self.refused.filter(|refused| as_of < *refused)
    }
}

/// Registers a person, unless the name is taken.
pub(super) fn join_person(state: &mut State, person: Actor, name: &PersonId) -> Result<Event, Rejected> {
    let known = state.certificates.get(&person).cloned();
    // The founder never joined, but appears in the events: an operator created the token that is used here.
    let has_acted = || state.events.values().any(|kept| kept.by == person);
    let is_taken = known.as_ref().map_or_else(has_acted, |row| row.joined);
    let mut row = known.unwrap_or_else(|| Certificates::new(person.clone()));
    if is_taken {
        return Err(Rejected::Invalid(format!(
            "{person} has joined already; choose another name, or revoke what {name} has with 'quorumfence cert revoke'"
        )));
    }
    row.joined = true;
    state.certificates.insert(person.clone(), row);
    Ok(Event::PersonJoined { person })
}

pub(super) fn end(state: &mut State, at: LogIndex, of: &Actor, end: CertificatesEnd) -> Effect {
    check(state, of, end)?;
    let mut row = state.certificates.get(of).cloned().unwrap_or_else(|| Certificates::new(of.clone()));
    match end {
        CertificatesEnd::Refused => {
            row.refused = Some(at);
            row.joined = false;
            if let Actor::Agent(host) = of
                && let Some(host) = state.hosts.get_mut(host)
            {
                host.agent_joined = false;
                row.is_silent = true;
            }
        }
        CertificatesEnd::Renewed => row.renewed = Some(at),
    }
    state.certificates.insert(of.clone(), row);
    Ok((Reply::Done, vec![Event::CertificatesEnded { of: of.clone(), end }]))
}

fn check(state: &State, of: &Actor, end: CertificatesEnd) -> Result<(), Rejected> {
    match (of, end) {
        (Actor::Controller(id), _) if state.cluster().is_none_or(|cluster| *id > cluster.last_controller) => {
            Err(Rejected::Invalid(format!("{id} never joined; 'quorumfence member list' shows who did")))
        }
        // It would keep receiving the log, and a voter would be missing from the quorum.
        (Actor::Controller(id), CertificatesEnd::Refused) => Err(Rejected::Invalid(format!(
            "{id} is heard while it is a member; take it out with 'quorumfence member demote {id}' and 'quorumfence member \
             remove {id}'"
        ))),
        (Actor::Agent(host), _) => {
            let row = state.hosts.get(host).ok_or_else(|| Rejected::UnknownHost(host.clone()))?;
            if end == CertificatesEnd::Refused && row.up_boot().is_some() && row.maintenance.is_none() {
                return Err(Rejected::Invalid(format!(
                    "host {host} would look dead without its agent, and be fenced; put it into maintenance first with \
                     'quorumfence host maintenance on {host}'"
                )));
            }
            Ok(())
        }
        (Actor::Operator(_) | Actor::Reader(_), CertificatesEnd::Renewed) => Err(Rejected::Invalid(
            "a person's certificate is renewed by its owner, with 'quorumfence cert rotate'".into(),
        )),
        (Actor::Controller(_), CertificatesEnd::Renewed) | (Actor::Operator(_) | Actor::Reader(_), _) => Ok(()),
    }
}

/// Records that a host is alive again.
pub(super) fn heard(state: &mut State, host: &HostId) {
    if let Some(row) = state.certificates.get_mut(&Actor::Agent(host.clone())) {
        row.is_silent = false;
    }
}

/// Refuses to resume monitoring a host whose agent is revoked, or has been silent since its revocation.
pub(super) fn check_heard(state: &State, host: &HostId) -> Result<(), Rejected> {
    let Some(row) = state.hosts.get(host) else { return Ok(()) };
    if row.agent_joined {
        let is_silent = state.certificates.get(&Actor::Agent(host.clone())).is_some_and(|row| row.is_silent);
        if is_silent && matches!(row.state, HostState::Lost { .. }) {
            return Err(Rejected::Invalid(format!(
                "nobody has heard host {host} since its agent's certificates were revoked, so it would be fenced; start its \
                 agent first. When the host is dead, say so with 'quorumfence host confirm-dead {host}'"
            )));
        }
        return Ok(());
    }
    Err(Rejected::Invalid(format!(
        "the certificates of host {host}'s agent are revoked, so the host would look dead and be fenced; let its agent join \
         again first, with 'quorumfence token create --role agent'"
    )))
}
