//! From one controller's evidence to its votes.

use std::collections::BTreeSet;

use super::quorum::boot_of;
use crate::state::unclear_since;
use crate::{
    BootId, ClusterTime, ControllerId, Evidence, Heartbeat, Host, HostId, HostState, Millis, Outage, Power, Settings,
    Sight, State, Uncertainty, Verdict, Version, View, Vote,
};

/// After its controllers can be reached again an agent needs this long at most until it is heard: a pause between two
/// calls, a call that goes nowhere, and one that is answered.
pub const CALL_AGAIN: Millis = Millis(5000);

/// A host that was silent for longer when an outage began has had three times the time that its agent needs to call again.
const EXCUSED_MAX: Millis = CALL_AGAIN.times(3);

/// A vote that condemns a host which is not lost is cast anew after this long, on the cluster's clock.
pub const CAST_AGAIN: Millis = Millis(10_000);

/// Heartbeats that a host misses at least before its silence condemns it.
const BEATS_MISSED_MIN: u64 = 3;

/// Returns this controller's verdicts on the enrolled hosts of which something can be said.
///
/// Silence counts from `view.since` on at the earliest: a controller that just started is patient (rule 19), and so is one
/// that most hosts were silent to until a moment ago. A host without a verdict keeps the vote that it has. Whoever watches
/// notes in `view.outage` what [`outage`] says.
pub fn judge(state: &State, view: &View, now: Millis) -> Vec<Vote> {
    judge_some(state, view, now, |_, _| true)
}

/// Returns what [`changed_votes`] would leave of [`judge`], without making a vote for each host that is well.
pub fn judge_changes(state: &State, view: &View, controller: ControllerId, now: Millis) -> Vec<Vote> {
    let votes = judge_some(state, view, now, |host, boot| is_news(state, controller, host, Verdict::Alive { boot }));
    changed_votes(state, controller, votes)
}

/// Of the hosts that are heard, judges those that are `wanted` in that boot; and all others.
fn judge_some(state: &State, view: &View, now: Millis, wanted: impl Fn(&Host, BootId) -> bool) -> Vec<Vote> {
    let settings = state.settings();
    let judged = |(host, sight)| {
        let is_wanted = fresh(sight, &settings, now).is_none_or(|beat| wanted(host, beat.boot));
        is_wanted.then(|| judge_host(state, host, sight, &settings, view, now))?
    };
    let mut votes: Vec<Vote> = view.of_hosts(state).filter_map(judged).collect();
    let hearing = Hearing::of(state, &settings, view, now);
    if hearing.late.len() > hearing.heard {
        for vote in votes.iter_mut().filter(|vote| vote.verdict == Verdict::Unreachable) {
            vote.verdict = Verdict::CannotTell(Uncertainty::CutOff);
        }
    } else if let Some(outage) = view.outage {
        // Hosts are not heard again all at once. Those that are still to come were not silent, nobody could hear them.
        votes.retain(|vote| {
            let patience = || silence_max(state, view, &vote.host, &settings).max(CALL_AGAIN);
            let is_excused = || outage.since - last_heard(view, &vote.host) <= EXCUSED_MAX;
            vote.verdict != Verdict::Unreachable || now - outage.seen > patience() || !is_excused()
        });
    }
    votes
}

/// Returns the outage of this controller's network that it is in, as far as it can tell: more hosts fell silent at once than
/// are heard.
///
/// It is asked when a controller judges, and just before a host that was late is heard again: an outage may begin after one
/// judgement and be over before the next, and for the host that was heard first it lasted longest (found by simulation).
/// Hosts that fell silent long before the last one are dead for reasons of their own, or a host that is slow would excuse
/// them for ever.
pub fn outage(state: &State, view: &View, now: Millis) -> Option<Outage> {
    let settings = state.settings();
    let Hearing { heard, late } = Hearing::of(state, &settings, view, now);
    let since = late.iter().copied().max().filter(|_| late.len() > heard)?;
    let beats = view.of_hosts(state).filter_map(|(_, sight)| sight.heartbeat);
    let slack = beats.map(|beat| beat.slack(settings.heartbeat_interval)).max().unwrap_or_default();
    let apart = settings.heartbeat_interval.times(BEATS_MISSED_MIN) + slack;
    let at_once = late.iter().filter(|last| since - **last <= apart);
    (at_once.count() > heard).then_some(Outage { since, seen: now })
}

/// Returns after how long without a heartbeat a host is late, long before its silence condemns it.
pub fn late_after(heartbeat_interval: Millis) -> Millis {
    Millis(heartbeat_interval.0.saturating_mul(3) / 2)
}

/// Returns when a host was heard last, or could have been.
fn last_heard(view: &View, host: &HostId) -> Millis {
    view.hosts.get(host).map_or(view.since, |sight| view.last_heard(sight))
}

/// How many hosts are heard, and when those that are late and should be heard were heard last.
///
/// Late is whoever is a heartbeat and a half behind, long before silence condemns. When a network fails, the host that
/// was heard first is silent for too long first; the others seem well then, and are not heard any more either. Since
/// silence lasts three intervals and hosts are at most one apart, all of them are late by then (rule 21).
struct Hearing {
    /// Counted no further than there are late ones: all that is asked is who is more.
    heard: usize,
    late: Vec<Millis>,
}

impl Hearing {
    fn of(state: &State, settings: &Settings, view: &View, now: Millis) -> Self {
        let late_after = late_after(settings.heartbeat_interval);
        // A host that is off, on purpose or already dealt with is silent for a reason of its own; one that answers
        // otherwise can be reached. Any host that is heard shows that this controller can hear.
        let should_be_heard = |host: &Host, sight| {
            let vote = judge_host(state, host, sight, settings, view, now);
            let has_a_reason = vote.is_some_and(|vote| match vote.verdict {
                Verdict::PoweredOff | Verdict::CannotTell(_) => true,
                Verdict::Unreachable | Verdict::Alive { .. } => false,
            });
            host.admitted_boot().is_some() && host.maintenance.is_none() && !has_a_reason
        };
        let silences = || {
            view.of_hosts(state)
                .filter_map(|(host, sight)| Some((host, sight, sight.heartbeat?, view.last_heard(sight))))
        };
        // Within its slack an agent does not know yet that it is wanted more often: nobody can tell whether it can be heard.
        let late: Vec<Millis> = silences()
            .filter(|(_, _, beat, last)| now - *last > late_after + beat.slack(settings.heartbeat_interval))
            .filter(|(host, sight, ..)| host.enrolment.is_some() && should_be_heard(host, sight))
            .map(|(.., last)| last)
            .collect();
        let heard = silences().filter(|(host, .., last)| now - *last <= late_after && host.enrolment.is_some());
        Self { heard: heard.take(late.len()).count(), late }
    }
}

/// Returns the longest silence of a host that does not condemn it.
///
/// Settings that ask for heartbeats more often are in force before the agents know: an agent learns it with the answer
/// to its next one, which it sends when the former settings said.
fn silence_max(state: &State, view: &View, host: &HostId, settings: &Settings) -> Millis {
    silence_wanted(state, state.host(host), settings) + view.slack(host, settings.heartbeat_interval)
}

/// Returns the silence that condemns a host whose agent knows how often heartbeats are wanted.
pub fn silence_that_condemns(state: &State, host: &Host) -> Millis {
    silence_wanted(state, Some(host), &state.settings())
}

fn silence_wanted(state: &State, host: Option<&Host>, settings: &Settings) -> Millis {
    let segment = host.and_then(Host::segment).and_then(|segment| state.segment(segment));
    let threshold =
        segment.map(|segment| segment.check_interval.times(u64::from(segment.failure_threshold))).unwrap_or_default();
    threshold.max(settings.suspect_after).max(settings.heartbeat_interval.times(BEATS_MISSED_MIN))
}

/// Returns the hosts whose BMC should be asked now whether the power is off.
///
/// Only hosts that are admitted, enrolled with a device, and whose heartbeats are late. One that a monitor reports dead is
/// suspect as soon as a heartbeat is missing.
pub fn suspects(state: &State, view: &View, now: Millis) -> Vec<HostId> {
    let settings = state.settings();
    let reported: BTreeSet<&HostId> = state.reported_dead().collect();
    let missing_after = late_after(settings.heartbeat_interval).min(settings.suspect_after);
    view.of_hosts(state)
        .filter(|(host, sight)| {
            let silent_for = now - view.last_heard(sight);
            silent_for > settings.suspect_after || (silent_for > missing_after && reported.contains(&host.id))
        })
        .map(|(host, _)| host)
        .filter(|host| match host.state {
            HostState::Up { .. } | HostState::Lost { .. } => true,
            HostState::New | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
        })
        .filter(|host| host.maintenance.is_none())
        .filter(|host| host.enrolment.as_ref().is_some_and(|enrolment| !enrolment.levels.is_empty()))
        .map(|host| host.id.clone())
        .collect()
}

/// Returns the votes that differ from what this controller has in the log.
///
/// Not having seen a host since a restart is no news about it: a committed vote that condemns stays (rule 19). Hearing
/// a host that the majority has lost meanwhile is news: it tells this controller from one that died before. So is a
/// verdict that still condemns a host which others do not condemn, or that alone says of a host that it lives: a vote that
/// nobody repeats counts no more.
pub fn changed_votes(state: &State, controller: ControllerId, votes: Vec<Vote>) -> Vec<Vote> {
    let differs =
        |vote: &Vote| state.host(&vote.host).is_none_or(|host| is_news(state, controller, host, vote.verdict));
    votes.into_iter().filter(differs).collect()
}

fn is_news(state: &State, controller: ControllerId, host: &Host, verdict: Verdict) -> bool {
    let Some(cast) = host.votes.get(&controller) else { return true };
    let is_old = || {
        let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
        clock.since(cast.clock) >= CAST_AGAIN
    };
    match verdict {
        Verdict::CannotTell(Uncertainty::NeverSeen) => !cast.verdict.condemns() && cast.verdict != verdict,
        Verdict::Alive { .. } if state.lost_at(host).is_some_and(|lost_at| cast.at <= lost_at) => true,
        Verdict::Alive { .. } if cast.verdict == verdict && unclear_since(state, host).is_some() => is_old(),
        _ if cast.verdict == verdict && condemns_alone(host, verdict) => is_old(),
        Verdict::Alive { .. } | Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => {
            cast.verdict != verdict
        }
    }
}

/// Returns whether a verdict condemns a host that is not lost.
fn condemns_alone(host: &Host, verdict: Verdict) -> bool {
    host.up_boot().is_some_and(|admitted| match verdict {
        Verdict::Alive { boot } => boot != admitted,
        Verdict::Unreachable | Verdict::PoweredOff => true,
        Verdict::CannotTell(_) => false,
    })
}

/// Returns the heartbeat by which a host counts as alive.
fn fresh(sight: &Sight, settings: &Settings, now: Millis) -> Option<Heartbeat> {
    sight.heartbeat.filter(|beat| now - beat.at <= settings.suspect_after + beat.slack(settings.heartbeat_interval))
}

/// Returns the verdict on one host; `None` while patience lasts and nothing can be said.
fn judge_host(
    state: &State,
    host: &Host,
    sight: &Sight,
    settings: &Settings,
    view: &View,
    now: Millis,
) -> Option<Vote> {
    let enrolment = host.enrolment.as_ref()?;
    let evidence = Evidence {
        heartbeat_age: sight.heartbeat.map(|beat| now - beat.at),
        ping_age: sight.ping.map(|at| now - at),
        health_age: sight.health.map(|at| now - at),
        power: sight.power.map(|reading| reading.power),
    };
    state.segment(&enrolment.segment)?;
    if let Some(beat) = fresh(sight, settings, now) {
        return Some(Vote { host: host.id.clone(), verdict: Verdict::Alive { boot: beat.boot }, evidence });
    }
    let silence_max = silence_max(state, view, &host.id, settings);
    let off_since =
        |moment: Millis| sight.power.is_some_and(|reading| reading.power == Power::Off && reading.at > moment);
    let silent_for = |last: Option<Millis>| now - last.unwrap_or(view.since).max(view.since);
    let answers = |probed: bool, last: Option<Millis>| probed && last.is_some() && silent_for(last) <= silence_max;
    // Whoever runs on a host knows that it lives, and goes with it: those who condemn it are a majority without the
    // controllers on it (rule 27).
    let is_under_me = view.boot.is_some() && boot_of(state, host) == view.boot;
    let tells_where = state.version() >= Version::TELLS_WHERE;
    let mine = if tells_where { Uncertainty::RunsThere } else { Uncertainty::AgentSilent };
    let is_later_than =
        |heard| host.admitted_boot().is_some_and(|admitted| admitted != heard) && state.is_fenced_boot(&host.id, heard);
    let verdict = match sight.heartbeat {
        Some(beat) if off_since(beat.at) && !is_under_me => Verdict::PoweredOff,
        None if off_since(view.since) && !is_under_me => Verdict::PoweredOff,
        Some(_) | None if silent_for(sight.heartbeat.map(|beat| beat.at)) <= silence_max => return None,
        Some(_) | None if is_under_me => Verdict::CannotTell(mine),
        None => Verdict::CannotTell(Uncertainty::NeverSeen),
        // The silence of a boot that was fenced condemns no later one, which was never seen here (rule 24).
        Some(beat) if is_later_than(beat.boot) => Verdict::CannotTell(Uncertainty::NeverSeen),
        Some(_) if answers(enrolment.ping.is_some(), sight.ping) => Verdict::CannotTell(Uncertainty::AgentSilent),
        Some(_) if answers(enrolment.health.is_some(), sight.health) => Verdict::CannotTell(Uncertainty::AgentSilent),
        Some(_) => Verdict::Unreachable,
    };
    Some(Vote { host: host.id.clone(), verdict, evidence })
}
