//! Manual confirmation that a host is dead (`host confirm-dead`), and the votes that block it.
//!
//! | host | effect of the operator's word |
//! | --- | --- |
//! | `Lost` | It opens a fence and proves it. |
//! | `Fencing` | It proves the fence that is under way. |
//! | `Up` or `New`, and silent to a majority | It opens a fence and proves it. |
//! | `Fenced`, and has reported a new boot | It opens a fence of that boot and proves it. |
//! | `Fenced`, and the fenced boot may have survived | It renews the proof, once the host is silent to a majority. |
//! | `Fenced` otherwise | It changes nothing. |
//!
//! Invariant: the word holds only for the boot that the operator saw, and proves no fence while a voter hears the host.

use super::super::apply::Effect;
use super::super::vote::{VOTE_TTL, is_fresh};
use super::{open, prove};
use crate::command::{Actor, Uncertainty, Verdict};
use crate::event::Event;
use crate::id::{BootId, ControllerId, HostId};
use crate::reply::{Rejected, Reply};
use crate::state::{CastVote, Host, HostState, Proof, ProofClass, State, lifecycle};
use crate::time::{ClusterTime, Millis};
use crate::token::{LogIndex, Token};
use crate::version::Version;

/// A controller that sees a lost host alive repeats its vote within this time: it votes several times a second, and
/// retries a proposal after two seconds.
const REPEAT_GRACE: Millis = Millis(5000);

/// An operator's confirmation.
pub(in crate::state) struct Confirmation<'a> {
    /// The sender of the command, who must be an operator.
    pub(in crate::state) by: &'a Actor,
    /// Why the person is sure.
    pub(in crate::state) reason: &'a str,
    /// The host's last reported boot, as the operator saw it.
    pub(in crate::state) boot: Option<BootId>,
}

/// The fence that a confirmation proves.
enum FenceToProve {
    /// The host's fence is decided already.
    Decided(Token),
    /// The confirmation also decides the fence of this boot.
    New { boot: BootId, lost_at: LogIndex },
}

/// Takes an operator's word as the proof that a host is dead, unless the votes contradict it.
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
    // The host may have rebooted while the command waited for a quorum.
    if confirmation.boot.is_some_and(|seen| host.reports_another_boot_than(seen)) {
        return Err(Rejected::Invalid(format!(
            "host {name} has come up in another boot since you looked; your word is about the boot before. 'quorumfence host show {name}' shows how it is. If it is dead again, say so again"
        )));
    }
    let fence = match host.state {
        HostState::Lost { boot, at: lost_at } => FenceToProve::New { boot, lost_at },
        HostState::Fencing { token } => FenceToProve::Decided(token),
        HostState::Fenced { token } => match boot_after_fence(state, host, token) {
            // It came back and may run what it listed; nothing fences a boot that was never admitted.
            Some(boot) => FenceToProve::New { boot, lost_at: at },
            None if state.may_have_survived(host) => return confirm_again(state, host.clone()),
            None => return Ok((Reply::Done, Vec::new())),
        },
        // A dead host can stay up. After a site-wide power cut no controller has seen it yet; and while most hosts are
        // silent, as when a feed fails with its BMCs, each controller assumes that it is cut off itself.
        HostState::Up { boot } => {
            check_silent_to_majority(state, host)?;
            FenceToProve::New { boot, lost_at: at }
        }
        // A host that was never admitted cannot become lost, but recoveries may be waiting for its next inventory.
        HostState::New => {
            let boot = host.reported_boot().ok_or_else(|| Rejected::HostLives(name.clone()))?;
            check_silent_to_majority(state, host)?;
            FenceToProve::New { boot, lost_at: at }
        }
    };
    check_no_sign_of_life(state, host)?;

    let mut events = Vec::new();
    let token = match fence {
        FenceToProve::Decided(token) => token,
        FenceToProve::New { boot, lost_at } => {
            let token = open(state, at, name, boot, lost_at);
            events.push(Event::FenceDecided { host: name.clone(), token });
            token
        }
    };
    let proof = Proof::Human { operator: operator.clone(), reason: confirmation.reason.into() };
    events.extend(prove(state, at, token, proof, at));
    Ok((Reply::Fence(token), events))
}

/// Refuses the confirmation while a voter receives the host's heartbeats, or a lost host answers in another way.
fn check_no_sign_of_life(state: &State, host: &Host) -> Result<(), Rejected> {
    let name = &host.id;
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
    if is_refuted_by_writes(state, host) {
        return Err(Rejected::Invalid(format!(
            "host {name} still writes storage heartbeats, so its guests may be running; power it off by hand, then try again. If it is off and no other host can read its heartbeats, run 'quorumfence host fence {name} --force --reason TEXT' first"
        )));
    }
    Ok(())
}

/// Returns whether some voter knows of storage heartbeats of a lost host, and no majority finds the host silent.
fn is_refuted_by_writes(state: &State, host: &Host) -> bool {
    if state.version() < Version::WRITES_REFUTE_CONFIRMATION || state.lost_at(host).is_none() {
        return false;
    }
    // The last write counts until another host reports that the writes have stopped. If the heartbeat storage has
    // failed too, that report never comes, so the operator needs a way past it. The controller that takes the command
    // still refuses it while the writes are fresh.
    if host.life.order.is_some_and(|order| order.force) {
        return false;
    }
    let writing = Verdict::CannotTell(Uncertainty::Writing);
    host.votes.values().any(|vote| vote.verdict == writing) && silent_since(state, host).is_none()
}

/// Returns whether some voter gets answers to its probes or runs on the host, and no majority finds the host silent.
fn answers(state: &State, host: &Host) -> bool {
    let is_answer = |vote: &CastVote| {
        matches!(
            vote.verdict,
            Verdict::CannotTell(Uncertainty::AgentSilent | Uncertainty::Frozen | Uncertainty::RunsThere)
        )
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
fn boot_after_fence(state: &State, host: &Host, token: Token) -> Option<BootId> {
    let fenced = state.fences.get(&token)?.boot;
    host.reported_boot().filter(|boot| Some(*boot) != fenced)
}

/// Refuses the confirmation for a host that is not lost, unless the voters listen for it and a majority misses it.
fn check_silent_to_majority(state: &State, host: &Host) -> Result<(), Rejected> {
    if host.enrolment.is_none() {
        return Err(not_enrolled(host));
    }
    if silent_since(state, host).is_none() {
        return Err(Rejected::HostLives(host.id.clone()));
    }
    Ok(())
}

fn not_enrolled(host: &Host) -> Rejected {
    Rejected::Invalid(format!(
        "host {0} is not enrolled, so no controller listens for it and nobody could contradict you; enrol it with 'quorumfence host enrol {0}', without a BMC if it has none any more, wait until the controllers have missed it, and say so again",
        host.id
    ))
}

/// Returns the voters whose alive vote contradicts the operator.
///
/// The last vote of a dead controller must not block the confirmation for ever. A live controller repeats its alive vote
/// as soon as it learns that the host is lost, and more slowly while the host is silent to a majority. So a vote that
/// should have been repeated, and was not, does not count.
fn alive_voters(state: &State, host: &Host) -> Vec<ControllerId> {
    let known_loss = loss_known_to_voters(state, host);
    let is_long_silent = unclear_since(state, host).is_some_and(|since| state.clock().since(since) > VOTE_TTL);
    let is_fenced = matches!(host.state, HostState::Fenced { .. });
    let mut voters = Vec::new();
    for (voter, vote) in &host.votes {
        let Verdict::Alive { boot } = vote.verdict else { continue };
        // Votes about a boot that is proven over do not apply to the next boot.
        if is_fenced && state.is_fenced_boot(&host.id, boot) {
            continue;
        }
        let predates_loss = known_loss.is_some_and(|lost_at| vote.at <= lost_at);
        let has_expired = is_long_silent && !is_fresh(state, vote);
        if !predates_loss && !has_expired {
            voters.push(*voter);
        }
    }
    voters
}

/// Returns the entry that made a host lost, once the voters have had [`REPEAT_GRACE`] to contradict it.
fn loss_known_to_voters(state: &State, host: &Host) -> Option<LogIndex> {
    let lost_at = state.lost_at(host)?;
    // The first event from that entry on gives the time of the loss, or a later one if older events were dropped.
    let loss = state.events.values().find(|event| event.at >= lost_at)?;
    if state.clock().since(loss.clock) >= REPEAT_GRACE { Some(lost_at) } else { None }
}

/// Returns since when a host that is up, came back or was never admitted has been silent to a majority of voters: they
/// see it dead, never saw it since they started, or are cut off from most hosts.
pub(crate) fn unclear_since(state: &State, host: &Host) -> Option<ClusterTime> {
    let is_in_question = match host.state {
        HostState::Up { .. } | HostState::New => true,
        HostState::Fenced { token } => boot_after_fence(state, host, token).is_some(),
        HostState::Lost { .. } | HostState::Fencing { .. } => false,
    };
    if is_in_question { silent_since(state, host) } else { None }
}

/// Returns since when a majority of voters has had no heartbeat, probe answer or storage heartbeat from a host.
fn silent_since(state: &State, host: &Host) -> Option<ClusterTime> {
    let is_silent = |verdict| match verdict {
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
        Verdict::CannotTell(
            Uncertainty::AgentSilent | Uncertainty::Frozen | Uncertainty::RunsThere | Uncertainty::Writing,
        )
        | Verdict::Alive { .. } => false,
    };
    let silent = host.votes.values().filter(|vote| is_silent(vote.verdict));
    let mut since: Vec<ClusterTime> = silent.map(|vote| vote.clock).collect();
    since.sort_unstable();
    // The silence counts from the vote that completed the majority.
    let majority = state.cluster()?.majority();
    since.get(majority - 1).copied()
}
