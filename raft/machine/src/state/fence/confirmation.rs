//! Manual confirmation that a host is dead (`host confirm-dead`), and the votes that block it.

use super::super::apply::Effect;
use super::super::vote::VOTE_TTL;
use super::{open, prove};
use crate::state::{CastVote, Host, HostState, State, lifecycle};
use crate::{
    Actor, BootId, ClusterTime, ControllerId, Event, HostId, LogIndex, Millis, Proof, ProofClass, Rejected, Reply,
    Token, Uncertainty, Verdict,
};

/// A controller that sees a lost host alive repeats its vote within this time: it votes several times a second, and
/// retries a proposal after two seconds.
const REPEAT_GRACE: Millis = Millis(5000);

/// An operator's confirmation.
pub(in crate::state) struct Confirmation<'a> {
    /// Who.
    pub(in crate::state) by: &'a Actor,
    /// Why the person is sure.
    pub(in crate::state) reason: &'a str,
    /// The host's last reported boot, as the operator saw it.
    pub(in crate::state) boot: Option<BootId>,
}

/// Accepts a confirmation only for a host that the quorum has lost and that no voter sees alive.
///
/// It applies to the boot that the operator saw: the host may have rebooted while the command waited for a quorum.
///
/// An alive vote counts if it was cast after the host was lost. An earlier one may be from a dead controller: a live
/// one repeats its vote as soon as it learns of the loss, and gets `REPEAT_GRACE` to do so. While most votes are
/// inconclusive, a live controller repeats it too, more slowly.
pub(in crate::state) fn confirm_dead(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    confirmation: Confirmation<'_>,
) -> Effect {
    let Actor::Operator(operator) = confirmation.by else {
        return Err(Rejected::Invalid("only an operator can confirm that a host is dead".into()));
    };
    if !state.settings().proofs.contains(&ProofClass::Human) {
        return Err(Rejected::Invalid("the settings do not accept a person's word as proof".into()));
    }
    let host = state.hosts.get(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if host.agent.as_ref().zip(confirmation.boot).is_some_and(|(agent, boot)| agent.boot != boot) {
        return Err(Rejected::Invalid(format!(
            "host {name} has come up in another boot since you looked; your word is about the boot before. 'quorumfence host show {name}' shows how it is. If it is dead again, say so again"
        )));
    }
    let lost = match host.state {
        HostState::Lost { boot, at } => Some((boot, at)),
        HostState::Fencing { .. } => None,
        HostState::Fenced { token } => match returned(state, host, token) {
            // It came back and may run what it listed; nothing fences a boot that was never admitted.
            Some(boot) => Some((boot, at)),
            None if state.may_have_survived(host) => return confirm_again(state, host.clone()),
            None => return Ok((Reply::Done, Vec::new())),
        },
        HostState::Up { .. } if host.enrolment.is_none() => return Err(not_enrolled(host)),
        // After a site-wide power cut no controller has seen the host yet; and while most hosts are silent, as when a
        // feed fails with its BMCs, each controller assumes that it is cut off. Only an operator can declare it dead
        // then.
        HostState::Up { boot } if unclear_since(state, host).is_some() => Some((boot, at)),
        // A host that was never admitted cannot become lost, but recoveries may be waiting for its next inventory.
        HostState::New => match listed_while_new(state, host)? {
            Some(boot) => Some((boot, at)),
            None => return Err(Rejected::HostLives(name.clone())),
        },
        HostState::Up { .. } => return Err(Rejected::HostLives(name.clone())),
    };
    let voters = alive_voters(state, host);
    if !voters.is_empty() {
        let names: Vec<String> = voters.iter().map(ToString::to_string).collect();
        return Err(Rejected::Invalid(format!(
            "{} heard host {name} alive; a host that runs must not be called dead. Power it off by hand and try again in {} s; a controller that died is not counted any more {} s after the others stopped hearing the host",
            names.join(", "),
            REPEAT_GRACE.0 / 1000,
            VOTE_TTL.0 / 1000,
        )));
    }
    if state.protects_hosts() && state.lost_at(host).is_some() && answers(state, host) {
        return Err(Rejected::Invalid(format!(
            "host {name} answers probes or runs a controller, so its guests may be running; power it off by hand, then try again"
        )));
    }
    let mut events = Vec::new();
    let token = match (lost, host.fence()) {
        (Some((boot, lost_at)), _) => {
            let token = open(state, at, name, boot, lost_at);
            events.push(Event::FenceDecided { host: name.clone(), token });
            token
        }
        (None, Some(token)) => token,
        (None, None) => return Err(Rejected::HostLives(name.clone())),
    };
    let proof = Proof::Human { operator: operator.clone(), reason: confirmation.reason.into() };
    events.extend(prove(state, at, token, proof, at));
    Ok((Reply::Fence(token), events))
}

/// Returns whether some voter has a sign of life other than heartbeats, and no majority finds the host silent.
fn answers(state: &State, host: &Host) -> bool {
    let is_answer = |vote: &CastVote| {
        matches!(vote.verdict, Verdict::CannotTell(Uncertainty::AgentSilent | Uncertainty::RunsThere))
    };
    host.votes.values().any(is_answer) && silent_since(state, host).is_none()
}

/// Accepts the confirmation for a host that survived its fence, once a majority has no sign of life from it.
fn confirm_again(state: &mut State, host: Host) -> Effect {
    if silent_since(state, &host).is_none() {
        return Err(Rejected::Invalid(format!(
            "host {} is still running; power it off by hand, then try again",
            host.id
        )));
    }
    Ok((Reply::Done, lifecycle::power::record_off_again(state, host)))
}

/// Returns the boot that a fenced host has reported since.
fn returned(state: &State, host: &Host, token: Token) -> Option<BootId> {
    let fenced = state.fences.get(&token)?.boot;
    host.agent.as_ref().map(|agent| agent.boot).filter(|boot| Some(*boot) != fenced)
}

/// Returns the reported boot of a host that was never admitted, if it is silent to a majority.
fn listed_while_new(state: &State, host: &Host) -> Result<Option<BootId>, Rejected> {
    let Some(agent) = &host.agent else { return Ok(None) };
    if host.enrolment.is_none() {
        return Err(not_enrolled(host));
    }
    Ok(unclear_since(state, host).map(|_| agent.boot))
}

fn not_enrolled(host: &Host) -> Rejected {
    Rejected::Invalid(format!(
        "host {0} is not enrolled, so no controller listens for it and nobody could contradict you; enrol it with 'quorumfence host enrol {0}', without a BMC if it has none any more, wait until the controllers have missed it, and say so again",
        host.id
    ))
}

fn alive_voters(state: &State, host: &Host) -> Vec<ControllerId> {
    let lost_at = state.lost_at(host).filter(|lost_at| {
        let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
        let loss = state.events.values().find(|row| row.at >= *lost_at);
        loss.is_some_and(|loss| clock.since(loss.clock) >= REPEAT_GRACE)
    });
    // Votes about a boot that is proven over do not apply to the next boot.
    let is_over = |boot| matches!(host.state, HostState::Fenced { .. }) && state.is_fenced_boot(&host.id, boot);
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let is_old = |at: ClusterTime| clock.since(at) > VOTE_TTL;
    let is_long_unclear = unclear_since(state, host).is_some_and(is_old);
    let is_alive = |vote: &&CastVote| match vote.verdict {
        Verdict::Alive { boot } => {
            let may_be_dead = is_long_unclear && is_old(vote.clock);
            !is_over(boot) && !may_be_dead && lost_at.is_none_or(|lost_at| vote.at > lost_at)
        }
        Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => false,
    };
    host.votes.iter().filter(|(_, vote)| is_alive(vote)).map(|(voter, _)| *voter).collect()
}

/// Returns since when a host that is up, came back or was never admitted has been silent to a majority of voters: they
/// see it dead, never saw it since they started, or are cut off from most hosts.
pub(crate) fn unclear_since(state: &State, host: &Host) -> Option<ClusterTime> {
    let is_in_question = match host.state {
        HostState::Up { .. } | HostState::New => true,
        HostState::Fenced { token } => returned(state, host, token).is_some(),
        HostState::Lost { .. } | HostState::Fencing { .. } => false,
    };
    if is_in_question { silent_since(state, host) } else { None }
}

fn silent_since(state: &State, host: &Host) -> Option<ClusterTime> {
    let is_unclear = |verdict| match verdict {
        Verdict::CannotTell(
            Uncertainty::NeverSeen
            | Uncertainty::CutOff
            | Uncertainty::Waiting
            | Uncertainty::Stopping
            | Uncertainty::Booting
            | Uncertainty::ProbeFailed
            | Uncertainty::Dumping,
        )
        | Verdict::Unreachable
        | Verdict::PoweredOff => true,
        Verdict::CannotTell(Uncertainty::AgentSilent | Uncertainty::RunsThere | Uncertainty::Writing)
        | Verdict::Alive { .. } => false,
    };
    let unclear = host.votes.values().filter(|vote| is_unclear(vote.verdict));
    let mut since: Vec<ClusterTime> = unclear.map(|vote| vote.clock).collect();
    since.sort_unstable();
    since.get(state.cluster()?.majority().checked_sub(1)?).copied()
}
