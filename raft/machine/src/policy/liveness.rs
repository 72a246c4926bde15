//! Liveness policy: turns one controller's evidence into its votes.

use std::collections::BTreeSet;

use super::access::{self, Access};
use super::verdict::{fresh, judge_host, verdict_on};
use crate::state::unclear_since;
use crate::{
    ClusterTime, ControllerId, Evidence, Heartbeat, Host, HostId, HostState, Millis, Outage, Power, Segment, Settings,
    State, Uncertainty, Verdict, View, Vote,
};

/// The longest that an agent needs to reconnect once its controllers are reachable: one backoff, one failed attempt and
/// one that succeeds.
pub const RECONNECT_TIME: Millis = Millis(5000);

/// An outage does not excuse a host that was already silent for longer: its agent had three chances to reconnect.
const EXCUSED_MAX: Millis = RECONNECT_TIME.times(3);

/// A dead vote on a host that is not lost is cast again after this long, on the cluster's clock.
pub const VOTE_REFRESH: Millis = Millis(10_000);

/// The fewest heartbeats that a host misses before it is voted dead.
const BEATS_MISSED_MIN: u64 = 3;

/// Returns this controller's verdicts on the enrolled hosts for which it has one.
///
/// Silence counts from `view.since` at the earliest, so a controller that just started waits the full threshold
/// (rule 19 in deploy/docs/safety.md). So does one that just had an outage. A host without a verdict keeps its vote.
/// The caller stores the result of [`outage`] in `view.outage`.
pub fn judge(state: &State, view: &View, now: Millis) -> Vec<Vote> {
    judge_some(state, view, now, |_, _| true)
}

/// Returns what [`changed_votes`] would leave of [`judge`], without making a vote for each host that is well.
pub fn judge_changes(state: &State, view: &View, controller: ControllerId, now: Millis) -> Vec<Vote> {
    let may_need_vote = |host: &Host, beat: Heartbeat| {
        host.up_boot().is_none()
            || host.life.drill.is_some()
            || host.watchdog_drill().is_some()
            || host.is_changed_by(beat.announcement())
            || needs_vote(state, controller, host, Verdict::Alive { boot: beat.boot })
    };
    let votes = judge_some(state, view, now, may_need_vote);
    changed_votes(state, controller, votes)
}

/// Judges all hosts, except those with a fresh heartbeat that are not `wanted`.
fn judge_some(state: &State, view: &View, now: Millis, wanted: impl Fn(&Host, Heartbeat) -> bool) -> Vec<Vote> {
    let settings = state.settings();
    let judged = |(host, observed)| {
        let is_wanted = fresh(observed, &settings, now).is_none_or(|beat| wanted(host, beat));
        is_wanted.then(|| judge_host(state, host, observed, &settings, view, now))?
    };
    let mut votes: Vec<Vote> = view.of_hosts(state).filter_map(judged).collect();
    // What follows changes only dead votes, and counting takes another pass over all hosts.
    if votes.iter().all(|vote| vote.verdict != Verdict::Unreachable) {
        return votes;
    }
    let counts = HeartbeatCounts::of(state, &settings, view, now);
    if counts.late.len() > counts.heard {
        for vote in votes.iter_mut().filter(|vote| vote.verdict == Verdict::Unreachable) {
            vote.verdict = Verdict::CannotTell(Uncertainty::CutOff);
        }
    } else if let Some(outage) = view.outage {
        // Hosts do not all reconnect at once. The silence of the remaining ones is still due to the outage.
        votes.retain(|vote| {
            let grace = || silence_max(state, view, &vote.host, &settings).max(RECONNECT_TIME);
            let is_excused = || outage.since - last_heard(view, &vote.host) <= EXCUSED_MAX;
            vote.verdict != Verdict::Unreachable || now - outage.seen > grace() || !is_excused()
        });
    }
    votes
}

/// Detects an outage of this controller's network: more hosts fell silent at once than still send heartbeats.
///
/// Call it when judging, and just before recording a late host's heartbeat: an outage may begin and end between two
/// judgements, and it lasts longest for the host whose heartbeat came first. Hosts that fell silent long before the
/// last one do not count, or one slow host would excuse dead ones for ever.
pub fn outage(state: &State, view: &View, now: Millis) -> Option<Outage> {
    let settings = state.settings();
    let HeartbeatCounts { heard, late } = HeartbeatCounts::of(state, &settings, view, now);
    let since = late.iter().copied().max().filter(|_| late.len() > heard)?;
    let beats = view.of_hosts(state).filter_map(|(_, observed)| observed.heartbeat);
    let slack = beats.map(|beat| beat.slack(settings.heartbeat_interval)).max().unwrap_or_default();
    let apart = settings.heartbeat_interval.times(BEATS_MISSED_MIN) + slack;
    let at_once = late.iter().filter(|last| since - **last <= apart);
    (at_once.count() > heard).then_some(Outage { since, seen: now })
}

/// Returns after how long without a heartbeat a host is late, which is long before it is voted dead.
pub fn late_after(heartbeat_interval: Millis) -> Millis {
    Millis(heartbeat_interval.0.saturating_mul(3) / 2)
}

/// Returns the time of a host's last heartbeat, or the start of the view if that is later.
fn last_heard(view: &View, host: &HostId) -> Millis {
    view.hosts.get(host).map_or(view.since, |observed| view.last_heard(observed))
}

/// The number of hosts that are on time, and the last heartbeat of each host that is unexpectedly late.
///
/// A host is late after one and a half intervals. When a network fails, one host reaches the threshold first, while the
/// others still seem healthy. The threshold is at least three intervals and hosts are at most one apart, so all of them
/// are late by then (rule 21 in deploy/docs/safety.md).
struct HeartbeatCounts {
    /// Capped at the number of late hosts, since only the comparison matters.
    heard: usize,
    late: Vec<Millis>,
}

impl HeartbeatCounts {
    fn of(state: &State, settings: &Settings, view: &View, now: Millis) -> Self {
        let late_after = late_after(settings.heartbeat_interval);
        // A host that is off, in maintenance or fenced is expected to be silent, and one that answers probes is
        // reachable. A heartbeat from any host shows that this controller's network works.
        let should_be_heard = |host: &Host, observed| {
            host.admitted_boot().is_some()
                && host.maintenance.is_none()
                && !verdict_on(state, host, observed, settings, view, now).is_some_and(explains_silence)
        };
        let silences = || {
            view.of_hosts(state)
                .filter_map(|(host, observed)| Some((host, observed, observed.heartbeat?, view.last_heard(observed))))
        };
        // Within its slack an agent does not know the shorter interval yet, so its silence means nothing.
        let late: Vec<Millis> = silences()
            .filter(|(_, _, beat, last)| now - *last > late_after + beat.slack(settings.heartbeat_interval))
            .filter(|(host, observed, ..)| host.enrolment.is_some() && should_be_heard(host, observed))
            .map(|(.., last)| last)
            .collect();
        let heard = silences().filter(|(host, .., last)| now - *last <= late_after && host.enrolment.is_some());
        Self { heard: heard.take(late.len()).count(), late }
    }
}

fn explains_silence(verdict: Verdict) -> bool {
    match verdict {
        Verdict::Unreachable | Verdict::Alive { .. } | Verdict::CannotTell(Uncertainty::Waiting) => false,
        Verdict::PoweredOff | Verdict::CannotTell(_) => true,
    }
}

/// Returns how long a host may be silent before it is voted dead.
///
/// A shorter heartbeat interval is in force before the agents know: each learns it from the answer to its next
/// heartbeat, which it sends at the old interval.
fn silence_max(state: &State, view: &View, host: &HostId, settings: &Settings) -> Millis {
    silence_wanted(state, state.host(host), settings) + view.slack(host, settings.heartbeat_interval)
}

/// Returns the silence after which a host is voted dead, once its agent knows the current heartbeat interval.
pub fn failure_timeout(state: &State, host: &Host) -> Millis {
    silence_wanted(state, Some(host), &state.settings())
}

pub(super) fn silence_wanted(state: &State, host: Option<&Host>, settings: &Settings) -> Millis {
    let segment = host.and_then(Host::segment).and_then(|segment| state.segment(segment));
    segment.map_or(silence_min(settings), |segment| segment.silence_limit(settings))
}

impl Segment {
    /// Returns how long a host of this segment may be silent before controllers vote it dead.
    pub fn silence_limit(&self, settings: &Settings) -> Millis {
        self.check_interval.times(u64::from(self.failure_threshold)).max(silence_min(settings))
    }
}

/// Returns after how long without a heartbeat a host is called silent, whatever its segment's threshold.
pub(crate) fn silence_min(settings: &Settings) -> Millis {
    settings.suspect_after.max(settings.heartbeat_interval.times(BEATS_MISSED_MIN))
}

/// Returns the hosts whose BMC should be asked now whether the power is off.
///
/// Only hosts that are admitted, enrolled with a device, and whose heartbeats are late. One that a monitor reports dead
/// is suspect as soon as a heartbeat is missing.
pub fn suspects(state: &State, view: &View, now: Millis) -> Vec<HostId> {
    let settings = state.settings();
    let reported: BTreeSet<&HostId> = state.reported_dead().collect();
    let missing_after = late_after(settings.heartbeat_interval).min(settings.suspect_after);
    view.of_hosts(state)
        .filter(|(host, observed)| {
            let silent_for = now - view.last_heard(observed);
            silent_for > settings.suspect_after || (silent_for > missing_after && reported.contains(&host.id))
        })
        .map(|(host, _)| host)
        .filter(|host| match host.state {
            HostState::Up { .. } | HostState::Lost { .. } => host.maintenance.is_none(),
            // An executor that may order has the devices to itself. Any other fence depends on what the voters read.
            HostState::Fencing { token } => {
                state.fence(&token).is_some_and(|fence| match access::of_fence(state, fence) {
                    Ok(Access::Order) => false,
                    Ok(Access::Read) => fence.attempt > 1,
                    Err(_) => true,
                })
            }
            HostState::New | HostState::Fenced { .. } => false,
        })
        .filter(|host| host.enrolment.as_ref().is_some_and(|enrolment| !enrolment.levels.is_empty()))
        .map(|host| host.id.clone())
        .collect()
}

/// Returns the votes that differ from what this controller has in the log.
///
/// A committed dead vote stays if the host was merely not seen since a restart (rule 19 in deploy/docs/safety.md). An
/// alive vote is repeated after the host becomes lost, which distinguishes this controller from one that died earlier.
/// A minority vote, dead or alive, is repeated too, because it would otherwise expire.
pub fn changed_votes(state: &State, controller: ControllerId, votes: Vec<Vote>) -> Vec<Vote> {
    let changed = |mut vote: Vote| {
        let Some(host) = state.host(&vote.host) else { return Some(vote) };
        if let Some(cast) = host.votes.get(&controller).filter(|_| state.protects_hosts()) {
            vote.verdict = after(state, host, cast.verdict, &vote)?;
        }
        (vote.evidence.announcement.is_some() || needs_vote(state, controller, host, vote.verdict)).then_some(vote)
    };
    votes.into_iter().filter_map(changed).collect()
}

/// Combines a verdict with what this controller had committed before its timers restarted; `None` keeps the committed
/// vote.
fn after(state: &State, host: &Host, cast: Verdict, vote: &Vote) -> Option<Verdict> {
    let Evidence { heartbeat_age, ping_age, health_age, power, .. } = vote.evidence;
    let silent_for = [heartbeat_age, ping_age, health_age].into_iter().flatten().min();
    let booting = Verdict::CannotTell(Uncertainty::Booting);
    match (cast, vote.verdict) {
        (Verdict::PoweredOff, Verdict::CannotTell(Uncertainty::NeverSeen)) if power == Some(Power::On) => Some(booting),
        (_, Verdict::CannotTell(Uncertainty::NeverSeen)) if cast == booting => None,
        (Verdict::Unreachable, Verdict::CannotTell(Uncertainty::Waiting))
            if silent_for > Some(failure_timeout(state, host)) =>
        {
            None
        }
        (_, verdict) => Some(verdict),
    }
}

fn needs_vote(state: &State, controller: ControllerId, host: &Host, verdict: Verdict) -> bool {
    let Some(cast) = host.votes.get(&controller) else { return true };
    let is_old = || {
        let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
        clock.since(cast.clock) >= VOTE_REFRESH
    };
    let refutes_a_proof = |boot| {
        let fence = state.proven_fence(host).filter(|fence| state.protects_hosts() && fence.boot == Some(boot));
        fence.is_some_and(|fence| !fence.is_refuted_by(cast))
    };
    match verdict {
        Verdict::Alive { boot } if refutes_a_proof(boot) => true,
        Verdict::Alive { .. } if host.ordered_off_at().is_some_and(|at| cast.at < at) => true,
        Verdict::CannotTell(Uncertainty::NeverSeen) => !cast.verdict.is_dead() && cast.verdict != verdict,
        Verdict::Alive { .. } if state.lost_at(host).is_some_and(|lost_at| cast.at <= lost_at) => true,
        Verdict::Alive { .. } if cast.verdict == verdict && unclear_since(state, host).is_some() => is_old(),
        _ if cast.verdict == verdict && is_minority_dead_vote(host, verdict) => is_old(),
        Verdict::Alive { .. } | Verdict::Unreachable | Verdict::PoweredOff | Verdict::CannotTell(_) => {
            cast.verdict != verdict
        }
    }
}

/// Returns whether a verdict counts as dead for a host that is not lost.
fn is_minority_dead_vote(host: &Host, verdict: Verdict) -> bool {
    host.up_boot().is_some_and(|admitted| match verdict {
        Verdict::Alive { boot } => boot != admitted,
        Verdict::Unreachable | Verdict::PoweredOff => true,
        Verdict::CannotTell(_) => false,
    })
}
