//! Quorum liveness: the votes of the current voters make a host lost, or up again.
//!
//! Each voter has one vote about each host, which its next one replaces. [`recount`] acts on a majority:
//!
//! | host | a majority | result |
//! | --- | --- | --- |
//! | `Up` | has recently found it unreachable, off, or in another boot | `Lost` |
//! | `Lost` | has voted the lost boot alive since the loss | `Up` |
//! | `Fenced` | has heard the fenced boot since the proof | the proof is wrong, and the host is powered off again |
//!
//! Invariant: a minority changes no host's state, and no vote takes a host out of `Fencing`, where a power-off may be on
//! its way (rules 21 and 42 in deploy/docs/safety.md).

use super::apply::Effect;
use super::{CastVote, Host, HostState, State, VOTE_REFRESH, certificates, fallback, instance, lifecycle};
use crate::command::{Verdict, Vote};
use crate::event::Event;
use crate::id::{BootId, ControllerId, HostId};
use crate::reaction::PartialFailure;
use crate::reply::{Rejected, Reply};
use crate::time::Millis;
use crate::token::LogIndex;

/// How long a dead vote counts: three refresh intervals.
pub(in crate::state) const VOTE_TTL: Millis = Millis(3 * VOTE_REFRESH.0);

/// Records one voter's votes, with the planned stops that they carry, and counts again for each host.
pub(super) fn cast(state: &mut State, at: LogIndex, controller: ControllerId, votes: &[Vote]) -> Effect {
    let cluster = state.cluster().ok_or(Rejected::NoCluster)?;
    if !cluster.voters.contains(&controller) {
        return Err(Rejected::NotAVoter(controller));
    }
    let clock = cluster.clock;
    let mut events = Vec::new();
    for vote in votes {
        let Some(host) = state.hosts.get_mut(&vote.host) else { continue };
        let cast = CastVote { verdict: vote.verdict, at, clock, evidence: vote.evidence.clone() };
        // The announcement comes before the count, which depends on whether a stop is planned.
        if let Some(announcement) = vote.evidence.announcement.as_deref() {
            events.extend(host.take_announcement(*announcement, clock));
        }
        let before = host.votes.insert(controller, cast);
        if before.is_none_or(|before| before.verdict != vote.verdict) {
            events.push(Event::VoteCast { controller, host: vote.host.clone(), verdict: vote.verdict });
        }
        fallback::watchdog_drill::note_votes(state, &vote.host);
        events.extend(recount(state, at, &vote.host));
    }
    Ok((Reply::Done, events))
}

/// Drops the votes of controllers that are no voters any more, and counts again.
pub(super) fn voters_changed(state: &mut State, at: LogIndex) -> Vec<Event> {
    let Some(voters) = state.cluster().map(|cluster| cluster.voters.clone()) else { return Vec::new() };
    let names: Vec<HostId> = state.hosts.keys().cloned().collect();
    let mut events = Vec::new();
    for name in names {
        if let Some(host) = state.hosts.get_mut(&name) {
            host.votes.retain(|controller, _| voters.contains(controller));
        }
        events.extend(recount(state, at, &name));
    }
    events
}

/// Returns how many current voters have a vote about a host for which `counts` holds.
pub(super) fn count_votes(state: &State, host: &Host, counts: impl Fn(&CastVote) -> bool) -> usize {
    let Some(cluster) = state.cluster() else { return 0 };
    host.votes.iter().filter(|(voter, vote)| cluster.voters.contains(voter) && counts(vote)).count()
}

/// Returns whether a vote was cast or refreshed within [`VOTE_TTL`].
pub(super) fn is_fresh(state: &State, vote: &CastVote) -> bool {
    state.clock().since(vote.clock) <= VOTE_TTL
}

/// Returns how many current voters vote the admitted boot dead. Heartbeats of another boot count too, since they mean
/// the same for everything that ran in the old one (rule 40 in deploy/docs/safety.md).
///
/// A vote for a boot that was fenced earlier is no evidence about the admitted one. Neither is a vote that was not
/// refreshed in time: its controller has died, perhaps long ago.
fn count_dead_votes(state: &State, host: &Host, admitted: BootId) -> usize {
    // After a planned stop another boot is expected, and its report ends the admitted one.
    let expects_reboot = state.planned_stop(host, state.clock()).is_some();
    count_votes(state, host, |vote| {
        let is_dead = match vote.verdict {
            Verdict::Alive { boot } => !expects_reboot && boot != admitted && !state.is_fenced_boot(&host.id, boot),
            Verdict::Unreachable | Verdict::PoweredOff => true,
            Verdict::CannotTell(_) => false,
        };
        is_dead && is_fresh(state, vote)
    })
}

impl State {
    /// Returns whether a majority hears the boot of a host that the log has, and that is another one than this.
    pub fn hears_boot_before(&self, name: &HostId, boot: BootId) -> bool {
        // The votes on a host that has left its segment are no longer renewed.
        let Some(host) = self.host(name).filter(|host| host.enrolment.is_some()) else { return false };
        let Some(before) = host.reported_boot().filter(|before| *before != boot) else { return false };
        let alive_votes = count_votes(self, host, |vote| vote.verdict == Verdict::Alive { boot: before });
        self.cluster().is_some_and(|cluster| alive_votes >= cluster.majority())
    }
}

/// Returns whether some voter receives heartbeats of a later boot.
pub(super) fn another_boot_is_heard(state: &State, name: &HostId, boot: BootId) -> bool {
    let Some(host) = state.host(name) else { return false };
    let hears_later_boot = |vote: &CastVote| match vote.verdict {
        Verdict::Alive { boot: heard } => heard != boot && !state.is_fenced_boot(name, heard),
        Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => false,
    };
    count_votes(state, host, hears_later_boot) > 0
}

/// Returns whether a fenced host is running again, by its agent's report or an alive vote, in a boot that is not known
/// to be over. If a majority has read it Off since, that boot has ended too.
pub(crate) fn is_back(state: &State, name: &HostId) -> bool {
    let Some(host) = state.host(name) else { return false };
    // An alive vote is refreshed only while other voters disagree, so until then it never expires.
    let votes_expire = super::unclear_since(state, host).is_some();
    let hears_live_boot = |vote: &CastVote| match vote.verdict {
        Verdict::Alive { boot } => !has_boot_ended(state, host, boot) && (!votes_expire || is_fresh(state, vote)),
        Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => false,
    };
    let reports_live_boot = host.reported_boot().is_some_and(|boot| !has_boot_ended(state, host, boot));
    if !reports_live_boot && count_votes(state, host, hears_live_boot) == 0 {
        return false;
    }

    let last_heard_at = host.votes.values().filter(|vote| hears_live_boot(vote)).map(|vote| vote.at).max();
    let booted_at = host.agent.as_ref().map(|agent| agent.boot_at);
    let last_sign_of_life = last_heard_at.max(booted_at);
    let off_votes =
        count_votes(state, host, |vote| vote.verdict == Verdict::PoweredOff && Some(vote.at) > last_sign_of_life);
    let is_off_again = state.cluster().is_some_and(|cluster| off_votes >= cluster.majority());
    !is_off_again
}

fn has_boot_ended(state: &State, host: &Host, boot: BootId) -> bool {
    state.is_fenced_boot(&host.id, boot) || host.agent.as_ref().is_some_and(|agent| agent.earlier.contains(&boot))
}

/// Counts the votes about a host, and acts on a majority as the module's table says.
pub(super) fn recount(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let Some(cluster) = state.cluster() else { return Vec::new() };
    let Some(host) = state.hosts.get(name) else { return Vec::new() };
    let majority = cluster.majority();
    match host.state {
        HostState::Up { boot } => {
            let dead_votes = count_dead_votes(state, host, boot);
            if dead_votes < majority {
                return Vec::new();
            }
            let voters = saturating_u8(cluster.voters.len());
            if let Some(host) = state.hosts.get_mut(name) {
                host.state = HostState::Lost { boot, at };
            }
            let mut events = vec![Event::HostLost { host: name.clone(), votes: saturating_u8(dead_votes), voters }];
            events.extend(lifecycle::count_loss(state, name));
            events
        }
        HostState::Lost { boot, at: lost_at } => {
            // Only votes after the loss count: an earlier one may be that of a controller which has died.
            let alive_votes =
                count_votes(state, host, |vote| vote.verdict == Verdict::Alive { boot } && vote.at > lost_at);
            // `host fence --force` is meant for a host that is sending heartbeats, and so is the fence for lost storage.
            let is_forced = host.life.order.is_some_and(|order| order.force);
            if alive_votes < majority || is_forced || host.to_be_fenced_for(PartialFailure::Storage).is_some() {
                return Vec::new();
            }
            regain(state, at, name)
        }
        HostState::Fenced { .. } => lifecycle::power::refute_proof_if_heard(state, at, name).unwrap_or_default(),
        HostState::New | HostState::Fencing { .. } => Vec::new(),
    }
}

/// Makes a lost host up again, unless it has reported another boot (rule 40 in deploy/docs/safety.md).
pub(super) fn regain(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    let HostState::Lost { boot, .. } = host.state else { return Vec::new() };
    let Some(facts) = host.agent.as_mut().filter(|agent| agent.boot == boot) else { return Vec::new() };
    facts.heard_again_at = at;
    host.state = HostState::Up { boot };
    certificates::record_host_alive(state, name);
    lifecycle::record_return(state, at, name);
    let mut events = vec![Event::HostRegained { host: name.clone() }];
    // An inventory with `as_of` is stale now, and the next one reconciles. Old logs without it must replay unchanged.
    events.extend(instance::reconcile_migrations(state, at, name));
    events
}

fn saturating_u8(count: usize) -> u8 {
    u8::try_from(count).unwrap_or(u8::MAX)
}
