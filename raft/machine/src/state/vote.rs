//! Quorum liveness: votes of the current voters make a host lost.

use super::apply::Effect;
use super::{CastVote, Cluster, Host, HostState, State, certificates, instance, lifecycle};
use crate::policy::VOTE_REFRESH;
use crate::{BootId, ClusterTime, ControllerId, Event, HostId, LogIndex, Millis, Rejected, Reply, Verdict, Vote};

/// How long a dead vote counts: three refresh intervals.
pub(in crate::state) const VOTE_TTL: Millis = Millis(3 * VOTE_REFRESH.0);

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
        events.extend(vote.evidence.announcement.as_deref().and_then(|new| host.take_announcement(*new, clock)));
        let before = host.votes.insert(controller, cast);
        if before.is_none_or(|before| before.verdict != vote.verdict) {
            events.push(Event::VoteCast { controller, host: vote.host.clone(), verdict: vote.verdict });
        }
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

/// Returns how many current voters cast a verdict of this kind.
fn count(state: &State, host: &HostId, of_kind: impl Fn(Verdict) -> bool) -> usize {
    count_cast(state, host, |vote| of_kind(vote.verdict))
}

fn count_cast(state: &State, host: &HostId, counts: impl Fn(&CastVote) -> bool) -> usize {
    let (Some(cluster), Some(host)) = (state.cluster(), state.hosts.get(host)) else { return 0 };
    host.votes.iter().filter(|(voter, vote)| cluster.voters.contains(voter) && counts(vote)).count()
}

/// Returns how many current voters vote the admitted boot dead. Heartbeats of another boot count too, since they mean
/// the same for everything that ran in the old one (rule 40 in deploy/docs/safety.md).
///
/// A vote for a boot that was fenced earlier is no evidence about the admitted one. Neither is a vote that was not
/// refreshed in time: its controller has died, perhaps long ago.
fn count_dead_votes(state: &State, name: &HostId) -> usize {
    let admitted = state.hosts.get(name).and_then(Host::admitted_boot);
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    // After a planned stop another boot is expected, and its report ends the admitted one.
    let admitted = admitted.filter(|_| state.host(name).is_some_and(|host| state.planned_stop(host, clock).is_none()));
    count_cast(state, name, |vote| {
        let is_dead = match vote.verdict {
            Verdict::Alive { boot } => {
                admitted.is_some_and(|admitted| admitted != boot) && !state.is_fenced_boot(name, boot)
            }
            Verdict::Unreachable | Verdict::PoweredOff => true,
            Verdict::CannotTell(_) => false,
        };
        is_dead && clock.since(vote.clock) <= VOTE_TTL
    })
}

/// Returns whether some voter receives heartbeats of a later boot.
pub(super) fn another_boot_is_heard(state: &State, host: &HostId, boot: BootId) -> bool {
    let is_later = |verdict| match verdict {
        Verdict::Alive { boot: heard } => heard != boot && !state.is_fenced_boot(host, heard),
        Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => false,
    };
    count(state, host, is_later) > 0
}

/// Returns whether a fenced host is running again, by its agent's report or an alive vote, in a boot that is not known
/// to be over. If a majority has read it Off since, that boot has ended too.
///
/// An alive vote is refreshed only while other voters disagree, so until then it never expires.
pub(super) fn is_back(state: &State, name: &HostId) -> bool {
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let agent = state.hosts.get(name).and_then(|host| host.agent.as_ref());
    let is_over = |boot| state.is_fenced_boot(name, boot) || agent.is_some_and(|agent| agent.earlier.contains(&boot));
    let is_clear = state.hosts.get(name).is_none_or(|host| super::unclear_since(state, host).is_none());
    let is_heard = |vote: &CastVote| match vote.verdict {
        Verdict::Alive { boot } => !is_over(boot) && (is_clear || clock.since(vote.clock) <= VOTE_TTL),
        Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => false,
    };
    let votes = state.hosts.get(name).into_iter().flat_map(|host| host.votes.values());
    let heard_at =
        votes.filter(|vote| is_heard(vote)).map(|vote| vote.at).chain(agent.map(|agent| agent.boot_at)).max();
    let is_off = |vote: &CastVote| vote.verdict == Verdict::PoweredOff && Some(vote.at) > heard_at;
    let majority = state.cluster().map_or(usize::MAX, Cluster::majority);
    let is_seen = agent.is_some_and(|agent| !is_over(agent.boot)) || count_cast(state, name, is_heard) > 0;
    is_seen && count_cast(state, name, is_off) < majority
}

/// A lost host becomes up again only while nothing is decided, and only in the boot that was lost (rules 40 and 42 in
/// deploy/docs/safety.md).
///
/// A majority must vote that boot alive (rule 21 in deploy/docs/safety.md), and do so after the loss (rule 42): neither
/// an inconclusive vote nor that of a controller which died earlier revives a dead host.
pub(super) fn recount(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let dead_votes = count_dead_votes(state, name);
    let Some((majority, voters)) = state.cluster().map(|cluster| (cluster.majority(), cluster.voters.len())) else {
        return Vec::new();
    };
    let Some(host) = state.hosts.get(name) else { return Vec::new() };
    match host.state {
        HostState::Up { boot } if dead_votes >= majority => {
            if let Some(host) = state.hosts.get_mut(name) {
                host.state = HostState::Lost { boot, at };
            }
            let lost =
                Event::HostLost { host: name.clone(), votes: saturating_u8(dead_votes), voters: saturating_u8(voters) };
            [lost].into_iter().chain(lifecycle::count_loss(state, name)).collect()
        }
        HostState::Lost { boot, at: lost_at }
            if count_cast(state, name, |vote| vote.verdict == Verdict::Alive { boot } && vote.at > lost_at)
                >= majority
                && host.life.order.is_none_or(|order| !order.force) =>
        {
            regain(state, at, name)
        }
        HostState::Fenced { .. } => lifecycle::power::refute_proof_if_heard(state, at, name).unwrap_or_default(),
        HostState::New | HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => Vec::new(),
    }
}

/// Makes a lost host up again, unless it has reported another boot.
pub(super) fn regain(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    let HostState::Lost { boot, .. } = host.state else { return Vec::new() };
    let Some(facts) = host.agent.as_mut().filter(|agent| agent.boot == boot) else { return Vec::new() };
    facts.heard_again_at = at;
    host.state = HostState::Up { boot };
    certificates::heard(state, name);
    lifecycle::record_return(state, at, name);
    let mut events = vec![Event::HostRegained { host: name.clone() }];
    // An inventory with `as_of` is stale now, and the next one reconciles. Old logs without it must replay unchanged.
    events.extend(instance::settle(state, at, name));
    events
}

fn saturating_u8(count: usize) -> u8 {
    u8::try_from(count).unwrap_or(u8::MAX)
}
