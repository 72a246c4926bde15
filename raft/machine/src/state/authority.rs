//! CA rotation state: the authority that signs, and the members that have yet to renew under it.
//!
//! ```text
//!   one authority ──Begin──▶ the next signs, both are trusted ──Shown, by every member──▶ ──Retire──▶ one authority
//! ```
//!
//! An agent that is locked out looks like a dead host, so a rotation never locks a member out. A member that will not
//! renew must first be revoked or removed, with the checks of those commands.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::apply::Effect;
use super::{Certificates, State};
use crate::{
    Actor, AuthorityStage, AuthorityStep, Event, HostId, JoinTokenId, LogIndex, Rejected, Reply, SealedAuthority,
};

/// Members named in a rejection, which is stored with its request.
const NAMED_MAX: usize = 8;

/// Agents that are asked to renew per heartbeat interval, on average. Each costs handshakes and a signature: a large
/// fleet at once would starve the processing of heartbeats.
const RENEWALS_PER_BEAT: u64 = 16;

/// The authority that signs. A cluster that has its first one has no such record.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuthorityRecord {
    /// Which one it is.
    pub signer: SealedAuthority,
    /// The entry that last changed who is trusted. Certificates whose signer did not know it are to be renewed.
    pub changed: LogIndex,
    /// There until the old one is retired.
    pub rotation: Option<Rotation>,
}

/// A rotation that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rotation {
    /// The next authority's certificate cross-signed by the old one, and the old one's own.
    pub bridge: String,
    /// The members that presented a certificate of the next authority.
    pub renewed: BTreeSet<Actor>,
    /// The join tokens that name the old one, and end with it.
    pub join_tokens: Vec<JoinTokenId>,
}

impl State {
    /// Returns the authority that signs, unless it is the first one.
    pub fn authority(&self) -> Option<&AuthorityRecord> {
        self.authority.get(&())
    }

    /// Returns the members that the old authority's retirement would shut out, sorted.
    pub fn unrenewed(&self) -> Vec<Actor> {
        let Some(rotation) = self.authority().and_then(|row| row.rotation.as_ref()) else { return Vec::new() };
        let controllers = self.controllers().map(|row| Actor::Controller(row.id));
        let agents = self.hosts().filter(|host| host.agent_joined).map(|host| Actor::Agent(host.id.clone()));
        let people = self.certificates().filter(|row| row.joined).map(|row| row.of.clone());
        controllers.chain(agents).chain(people).filter(|member| !rotation.renewed.contains(member)).collect()
    }

    /// Returns, for the answer to one heartbeat, the entry that the agent's certificate must postdate.
    ///
    /// Renewals after a CA rotation are staggered over heartbeats.
    pub fn renewal_wanted(&self, host: &HostId, beat: u64) -> Option<LogIndex> {
        let own = self.certificates_of(&Actor::Agent(host.clone())).and_then(|row| row.renewed);
        let Some(authority) = self.authority() else { return own };
        let turns = (self.hosts.len() as u64).div_ceil(RENEWALS_PER_BEAT).max(1);
        let name = host.as_str().bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(65_599).wrapping_add(byte.into()));
        own.max(beat.wrapping_add(name.into()).is_multiple_of(turns).then_some(authority.changed))
    }
}

pub(super) fn take(state: &mut State, at: LogIndex, step: &AuthorityStep) -> Effect {
    match step {
        AuthorityStep::Begin { next, bridge, after, people } => {
            check_beginning(state, *after)?;
            for person in people {
                if state.certificates.get(person).is_none_or(|row| row.refused.is_none()) {
                    let row = Certificates { joined: true, ..Certificates::new(person.clone()) };
                    state.certificates.insert(person.clone(), row);
                }
            }
            let join_tokens = state.join_tokens.keys().cloned().collect();
            let rotation = Some(Rotation { bridge: bridge.clone(), renewed: BTreeSet::new(), join_tokens });
            state.authority.insert((), AuthorityRecord { signer: next.clone(), changed: at, rotation });
            let fingerprint = next.fingerprint.clone();
            Ok((Reply::Done, vec![Event::AuthorityChanged { fingerprint, stage: AuthorityStage::Beside }]))
        }
        AuthorityStep::Shown { begun, members } => {
            let row = state.authority.get_mut(&()).filter(|row| row.changed == *begun);
            if let Some(rotation) = row.and_then(|row| row.rotation.as_mut()) {
                rotation.renewed.extend(members.iter().cloned());
            }
            Ok((Reply::Done, Vec::new()))
        }
        AuthorityStep::Retire => retire(state, at),
    }
}

fn check_beginning(state: &State, after: Option<LogIndex>) -> Result<(), Rejected> {
    if state.authority().is_some_and(|row| row.rotation.is_some()) {
        let message = "the authority is being replaced already; end that first with 'quorumfence authority retire'";
        return Err(Rejected::Invalid(message.into()));
    }
    if state.authority().map(|row| row.changed) != after {
        let message = "the authority was replaced meanwhile; look at 'quorumfence authority show' before you ask again";
        return Err(Rejected::Invalid(message.into()));
    }
    Ok(())
}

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
