//! Rotation of the certificate authority (CA). A *member* is a controller, an agent or a user with a certificate.
//!
//! | step | requires | effect |
//! | --- | --- | --- |
//! | `Begin` | no rotation is under way | The new CA signs, and both CAs are trusted. |
//! | `Shown` | it names the current rotation | The members that presented a new certificate count as renewed. |
//! | `Retire` | every member has renewed | Only the new CA is trusted. |
//!
//! Invariant: a rotation never locks a member out, because an agent that is locked out looks like a dead host. A member
//! that will not renew must first be revoked or removed, with the checks of those commands.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::apply::Effect;
use super::{Certificates, State};
use crate::command::{Actor, AuthorityStage, AuthorityStep, SealedAuthority};
use crate::event::Event;
use crate::id::{HostId, JoinTokenId};
use crate::reply::{Rejected, Reply};
use crate::token::LogIndex;

/// A rejection names at most this many members, because its text is stored in the state.
const NAMED_MAX: usize = 8;

/// Agents that are asked to renew per heartbeat interval, on average. Each costs handshakes and a signature: a large
/// fleet at once would starve the processing of heartbeats.
const RENEWALS_PER_BEAT: u64 = 16;

/// The CA that signs new certificates. This record exists only from the first rotation on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuthorityRecord {
    /// The CA's certificate and its encrypted key.
    pub signer: SealedAuthority,
    /// The entry that last changed which CAs are trusted. Certificates from before it must be renewed.
    pub changed: LogIndex,
    /// The rotation that is under way; `None` once the old CA is retired.
    pub rotation: Option<Rotation>,
}

/// A rotation that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rotation {
    /// The next authority's certificate cross-signed by the old one, and the old one's own.
    pub bridge: String,
    /// The members that presented a certificate of the next authority.
    pub renewed: BTreeSet<Actor>,
    /// The join tokens that name the old CA. They are revoked when it is retired.
    pub join_tokens: Vec<JoinTokenId>,
}

impl State {
    /// Returns the CA that signs; `None` if the cluster's first CA was never rotated.
    pub fn authority(&self) -> Option<&AuthorityRecord> {
        self.authority.get(&())
    }

    /// Returns the members that the old authority's retirement would shut out, sorted.
    pub fn unrenewed(&self) -> Vec<Actor> {
        let Some(rotation) = self.authority().and_then(|authority| authority.rotation.as_ref()) else {
            return Vec::new();
        };
        let controllers = self.controllers().map(|controller| Actor::Controller(controller.id));
        let agents = self.hosts().filter(|host| host.agent_joined).map(|host| Actor::Agent(host.id.clone()));
        let people = self.certificates().filter(|record| record.joined).map(|record| record.of.clone());
        controllers.chain(agents).chain(people).filter(|member| !rotation.renewed.contains(member)).collect()
    }

    /// Returns the entry that an agent's certificate must postdate, for the answer to its heartbeat number `beat`. The
    /// agent renews a certificate that is older.
    ///
    /// A request to renew this agent is in every answer. A change of the CA affects all agents, so they take turns.
    pub fn renewal_wanted(&self, host: &HostId, beat: u64) -> Option<LogIndex> {
        let requested = self.certificates_of(&Actor::Agent(host.clone())).and_then(|record| record.renewed);
        if let Some(authority) = self.authority()
            && self.is_turn_to_renew(host, beat)
        {
            return requested.max(Some(authority.changed));
        }
        requested
    }

    /// Gives each host one turn in every round of heartbeats. A hash of its name picks its place in the round.
    fn is_turn_to_renew(&self, host: &HostId, beat: u64) -> bool {
        let beats_per_round = (self.hosts.len() as u64).div_ceil(RENEWALS_PER_BEAT).max(1);
        let hash = host.as_str().bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(65_599).wrapping_add(byte.into()));
        beat.wrapping_add(hash.into()).is_multiple_of(beats_per_round)
    }
}

pub(super) fn apply_step(state: &mut State, at: LogIndex, step: &AuthorityStep) -> Effect {
    match step {
        AuthorityStep::Begin { next, bridge, after, people } => {
            check_may_begin(state, *after)?;
            register_people(state, people);
            let join_tokens = state.join_tokens.keys().cloned().collect();
            let rotation = Some(Rotation { bridge: bridge.clone(), renewed: BTreeSet::new(), join_tokens });
            state.authority.insert((), AuthorityRecord { signer: next.clone(), changed: at, rotation });
            let fingerprint = next.fingerprint.clone();
            Ok((Reply::Done, vec![Event::AuthorityChanged { fingerprint, stage: AuthorityStage::Beside }]))
        }
        AuthorityStep::Shown { begun, members } => {
            // A late entry of an earlier rotation says nothing about certificates of the current CA.
            if let Some(authority) = state.authority.get_mut(&())
                && authority.changed == *begun
                && let Some(rotation) = &mut authority.rotation
            {
                rotation.renewed.extend(members.iter().cloned());
            }
            Ok((Reply::Done, Vec::new()))
        }
        AuthorityStep::Retire => retire(state, at),
    }
}

/// Marks users as joined, so that the rotation waits for them. The cluster's founder, who never joined, needs this.
fn register_people(state: &mut State, people: &[Actor]) {
    for person in people {
        // Replacing the record would undo a revocation.
        if let Some(record) = state.certificates.get(person)
            && record.refused.is_some()
        {
            continue;
        }
        let record = Certificates { joined: true, ..Certificates::new(person.clone()) };
        state.certificates.insert(person.clone(), record);
    }
}

/// Refuses a second rotation, and one that was prepared for another CA. `after` is the last change of the CA that the
/// proposer knew of.
fn check_may_begin(state: &State, after: Option<LogIndex>) -> Result<(), Rejected> {
    if state.authority().is_some_and(|authority| authority.rotation.is_some()) {
        let message = "the authority is being replaced already; end that first with 'quorumfence authority retire'";
        return Err(Rejected::Invalid(message.into()));
    }
    if state.authority().map(|authority| authority.changed) != after {
        let message = "the authority was replaced meanwhile; look at 'quorumfence authority show' before you ask again";
        return Err(Rejected::Invalid(message.into()));
    }
    Ok(())
}

/// Ends the trust in the old CA, and revokes the join tokens that name it.
fn retire(state: &mut State, at: LogIndex) -> Effect {
    let Some(AuthorityRecord { signer, rotation: Some(rotation), .. }) = state.authority().cloned() else {
        let message =
            "one authority alone is trusted, so none is to be retired; 'quorumfence authority rotate' brings the next";
        return Err(Rejected::Invalid(message.into()));
    };
    let unrenewed = state.unrenewed();
    if !unrenewed.is_empty() {
        let named: Vec<String> = unrenewed.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        return Err(Rejected::Invalid(format!(
            "{} member(s) have not renewed and would be shut out, so the old authority stays: {}. 'quorumfence authority show' \
             lists all. Nodes renew while they run, people with any command; to leave one behind, use 'quorumfence cert revoke', \
             or 'quorumfence member remove' for a controller",
            unrenewed.len(),
            named.join(", ")
        )));
    }
    for id in &rotation.join_tokens {
        if let Some(token) = state.join_tokens.get_mut(id) {
            token.revoked = true;
        }
    }
    let fingerprint = signer.fingerprint.clone();
    state.authority.insert((), AuthorityRecord { signer, changed: at, rotation: None });
    Ok((Reply::Done, vec![Event::AuthorityChanged { fingerprint, stage: AuthorityStage::Alone }]))
}
