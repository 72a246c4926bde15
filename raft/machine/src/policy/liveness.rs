//! Liveness policy: turns one controller's evidence into its votes. Rule numbers refer to `deploy/docs/safety.md`.
//!
//! | step | function | result |
//! | --- | --- | --- |
//! | 1 | [`VerdictInput::vote`] | Each host is judged by its own evidence. |
//! | 2 | [`discount_own_outage`] | Silence that this controller's own network may have caused does not count. |
//! | 3 | [`changed_votes`] | Only the votes that the log needs are cast. |
//!
//! Invariant: a controller that misses more hosts than it hears votes none of them `Unreachable` (rule 21).

use std::collections::BTreeSet;

use super::verdict::{VerdictInput, fresh_heartbeat};
use crate::command::{Evidence, Uncertainty, Verdict, Vote};
use crate::id::{BootId, ControllerId, HostId};
use crate::outcome::Power;
use crate::policy::{Heartbeat, Outage, View, Watched};
use crate::state::fence::access::{self, Access};
use crate::state::silence::{BEATS_MISSED_MIN, silence_min};
use crate::state::{
    CastVote, Host, HostState, RECONNECT_TIME, Settings, State, VOTE_REFRESH, failure_timeout, unclear_since,
};
use crate::time::Millis;

/// An outage does not begin the wait anew for a host that was already silent for longer: its agent had three chances to
/// reconnect.
const EXCUSED_MAX: Millis = RECONNECT_TIME.times(3);

/// Returns this controller's verdicts on the enrolled hosts for which it has one.
///
/// Silence counts from `view.since` at the earliest, so a controller that just started waits the full threshold
/// (rule 19). So does one that just had an outage. A host without a verdict keeps its vote.
/// The caller stores the result of [`outage`] in `view.outage`.
pub fn judge(state: &State, view: &View, now: Millis) -> Vec<Vote> {
    judge_hosts(&Watched::all(state, view, now), Scope::AllHosts)
}

/// Returns what [`changed_votes`] would leave of [`judge`], without making a vote for each host that is well.
pub fn judge_changes(state: &State, view: &View, controller: ControllerId, now: Millis) -> Vec<Vote> {
    Watched::all(state, view, now).changed_votes(controller)
}

impl Watched<'_> {
    /// See [`judge_changes`].
    pub fn changed_votes(&self, controller: ControllerId) -> Vec<Vote> {
        changed_votes(self.state, controller, judge_hosts(self, Scope::ChangesOf(controller)))
    }

    /// See [`outage`].
    pub fn outage(&self) -> Option<Outage> {
        let settings = self.state.settings();
        let counts = HeartbeatCounts::of(self, &settings);
        if !counts.most_are_late() {
            return None;
        }
        // The outage began with the newest heartbeat of a late host. Hosts fell silent "at once" if their last heartbeat
        // lies in a short window before that.
        let since = counts.late.iter().copied().max()?;
        let slacks = self.view.of_hosts(self.state).map(|(_, observed)| observed.slack(settings.heartbeat_interval));
        let window = settings.heartbeat_interval.times(BEATS_MISSED_MIN) + slacks.max().unwrap_or_default();
        let silent_at_once = counts.late.iter().filter(|last_heard| since - **last_heard <= window).count();
        if silent_at_once <= counts.on_time {
            return None;
        }
        Some(Outage { since, seen: self.now })
    }

    pub(super) fn most_are_late(&self) -> bool {
        HeartbeatCounts::of(self, &self.state.settings()).most_are_late()
    }

    /// See [`suspects`].
    pub fn suspects(&self) -> Vec<HostId> {
        let settings = self.state.settings();
        let reported: BTreeSet<&HostId> = self.state.reported_dead().collect();
        let missing_after = late_after(settings.heartbeat_interval).min(settings.suspect_after);
        let mut suspects = Vec::new();
        for (host, observed) in &self.hosts {
            let silent_for = self.now - self.view.last_heard(observed);
            let is_late =
                silent_for > settings.suspect_after || (silent_for > missing_after && reported.contains(&host.id));
            if is_late && should_voters_read_power(self.state, host) && has_fencing_device(host) {
                suspects.push(host.id.clone());
            }
        }
        suspects
    }
}

/// The hosts to judge.
#[derive(Clone, Copy)]
enum Scope {
    AllHosts,
    /// All hosts but the live ones on which this controller has nothing new to say.
    ChangesOf(ControllerId),
}

fn judge_hosts(watched: &Watched<'_>, scope: Scope) -> Vec<Vote> {
    let Watched { state, now, .. } = *watched;
    let settings = &state.settings();
    let mut votes = Vec::new();
    for (host, observed, _) in watched.with_rests().filter(|(.., resting)| resting.is_none()) {
        if let Scope::ChangesOf(controller) = scope
            && let Some(beat) = fresh_heartbeat(observed, settings, now)
            && !live_host_may_need_vote(state, controller, host, beat)
        {
            continue;
        }
        votes.extend(VerdictInput::new(watched, settings, host, observed).vote());
    }
    discount_own_outage(watched, settings, &mut votes);
    votes
}

pub(super) fn live_host_may_need_vote(state: &State, controller: ControllerId, host: &Host, beat: Heartbeat) -> bool {
    // The verdict on such a host can be `RunsThere` instead of `Alive`.
    let may_be_powered_off = host.up_boot().is_none() || host.life.drill.is_some() || host.watchdog_drill().is_some();
    may_be_powered_off
        || host.is_changed_by(beat.announcement())
        || needs_vote(state, controller, host, Verdict::Alive { boot: beat.boot })
}

/// Turns `Unreachable` votes into `CutOff` while most hosts are late, and drops them for a while after such an outage.
fn discount_own_outage(watched: &Watched<'_>, settings: &Settings, votes: &mut Vec<Vote>) {
    let Watched { state, view, .. } = *watched;
    // Counting takes another pass over the hosts, so it is left out when it could change no vote.
    if votes.iter().all(|vote| vote.verdict != Verdict::Unreachable) {
        return;
    }
    let counts = HeartbeatCounts::of(watched, settings);
    if counts.most_are_late() {
        for vote in votes.iter_mut().filter(|vote| vote.verdict == Verdict::Unreachable) {
            vote.verdict = Verdict::CannotTell(Uncertainty::CutOff);
        }
        return;
    }
    votes.retain(|vote| {
        let Some(host) = state.host(&vote.host).filter(|_| vote.verdict == Verdict::Unreachable) else { return true };
        !is_excused(&VerdictInput::new(watched, settings, host, view.observation_of(&host.id)))
    });
}

/// Returns whether this controller's last outage still explains a host's silence. Hosts do not all reconnect at once,
/// so each gets its whole timeout again after the outage. One that was silent well before gets the rest of its wait.
fn is_excused(input: &VerdictInput<'_>) -> bool {
    let VerdictInput { state, host, observed, settings, view, now, watched, .. } = *input;
    let Some(outage) = view.outage else { return false };
    if now - outage.seen <= RECONNECT_TIME {
        return true;
    }
    let timeout = silence_max(state, view, &host.id, settings);
    if now - outage.seen > timeout {
        return false;
    }
    let last_heard = observed.last_heartbeat_at().unwrap_or_default();
    watched.watch.watched(last_heard, outage.since) <= EXCUSED_MAX
        || watched.watch.watched(last_heard, now) <= input.wait(timeout)
}

/// Detects an outage of this controller's network: more hosts fell silent at once than still send heartbeats.
///
/// Call it when judging, and just before recording a late host's heartbeat: an outage may begin and end between two
/// judgements, and it lasts longest for the host whose heartbeat came first. Hosts that fell silent long before the
/// last one do not count, or one slow host would excuse dead ones for ever.
pub fn outage(state: &State, view: &View, now: Millis) -> Option<Outage> {
    Watched::all(state, view, now).outage()
}

/// Returns after how long without a heartbeat a host is late, which is long before it is voted dead.
pub fn late_after(heartbeat_interval: Millis) -> Millis {
    Millis(heartbeat_interval.0.saturating_mul(3) / 2)
}

/// The number of hosts that are on time, and the last heartbeat of each host that is unexpectedly late.
///
/// A host is late after one and a half intervals. When a network fails, one host reaches the threshold first, while the
/// others still seem healthy. The threshold is at least three intervals and hosts are at most one apart, so all of them
/// are late by then (rule 21).
struct HeartbeatCounts {
    /// Capped at the number of late hosts, since only the comparison matters.
    on_time: usize,
    late: Vec<Millis>,
}

impl HeartbeatCounts {
    fn of(watched: &Watched<'_>, settings: &Settings) -> Self {
        let Watched { state, view, now, .. } = *watched;
        let late_after = late_after(settings.heartbeat_interval);
        let mut late = Vec::new();
        for (host, observed, resting) in watched.with_rests() {
            let Some(beat) = observed.heartbeat else { continue };
            let last_heard = view.last_heard(observed);
            // Within its slack an agent does not know the shorter interval yet, so its silence means nothing.
            let is_late = now - last_heard > late_after + beat.slack(settings.heartbeat_interval);
            let verdict = || resting.or_else(|| VerdictInput::new(watched, settings, host, observed).verdict());
            if is_late && is_silence_unexplained(host, verdict) {
                late.push(last_heard);
            }
        }
        // A heartbeat from an enrolled host, in whichever state, shows that this controller's network works.
        let mut on_time = 0;
        for (host, observed) in view.of_hosts(state) {
            if on_time == late.len() {
                break;
            }
            let is_on_time = observed.heartbeat.is_some() && now - view.last_heard(observed) <= late_after;
            if is_on_time && host.enrolment.is_some() {
                on_time += 1;
            }
        }
        Self { on_time, late }
    }

    fn most_are_late(&self) -> bool {
        self.late.len() > self.on_time
    }
}

/// Returns whether a late host should be sending heartbeats, and nothing is known about why it does not.
fn is_silence_unexplained(host: &Host, verdict: impl FnOnce() -> Option<Verdict>) -> bool {
    if host.enrolment.is_none() || host.admitted_boot().is_none() || host.maintenance.is_some() {
        return false;
    }
    match verdict() {
        None | Some(Verdict::Unreachable | Verdict::Alive { .. } | Verdict::CannotTell(Uncertainty::Waiting)) => true,
        // For example, a host that is off is expected to be silent, and one that answers probes is reachable.
        Some(Verdict::PoweredOff | Verdict::CannotTell(_)) => false,
    }
}

/// Returns how long a host may be silent before it is voted dead.
///
/// A shorter heartbeat interval is in force before the agents know: each learns it from the answer to its next
/// heartbeat, which it sends at the old interval.
fn silence_max(state: &State, view: &View, host: &HostId, settings: &Settings) -> Millis {
    let timeout = match state.segment_of(host) {
        Some(segment) => segment.silence_limit(settings),
        None => silence_min(settings),
    };
    timeout + view.slack(host, settings.heartbeat_interval)
}

/// Returns the hosts whose BMC should be asked now whether the power is off.
///
/// A host is suspect if its heartbeats are late, it has a fencing device, and a reading could affect its fence. A host
/// that a monitor reports dead is suspect as soon as one heartbeat is missing.
pub fn suspects(state: &State, view: &View, now: Millis) -> Vec<HostId> {
    Watched::all(state, view, now).suspects()
}

fn should_voters_read_power(state: &State, host: &Host) -> bool {
    match host.state {
        HostState::Up { .. } | HostState::Lost { .. } => host.maintenance.is_none(),
        HostState::Fencing { token } => {
            let Some(fence) = state.fence(&token) else { return false };
            match access::of_fence(state, fence) {
                // An executor that may order a power-off has the devices to itself.
                Ok(Access::Order) => false,
                // An executor that only confirms Off has them to itself for its first attempt.
                Ok(Access::Read) => fence.attempt > 1,
                // The fence is paused, and whether it goes on depends on what the voters read.
                Err(_) => true,
            }
        }
        HostState::New | HostState::Fenced { .. } => false,
    }
}

fn has_fencing_device(host: &Host) -> bool {
    host.enrolment.as_ref().is_some_and(|enrolment| !enrolment.levels.is_empty())
}

/// Returns the votes that this controller must cast: those that differ from its votes in the log, those that carry a
/// new announcement, and those that count only if they are repeated.
///
/// A committed dead vote stays if the host was merely not seen since a restart (rule 19 in deploy/docs/safety.md).
pub fn changed_votes(state: &State, controller: ControllerId, votes: Vec<Vote>) -> Vec<Vote> {
    let mut changed = Vec::new();
    for mut vote in votes {
        let Some(host) = state.host(&vote.host) else {
            changed.push(vote);
            continue;
        };
        if state.protects_hosts()
            && let Some(committed) = host.votes.get(&controller)
        {
            let Some(verdict) = merge_with_committed(state, host, committed.verdict, &vote) else { continue };
            vote.verdict = verdict;
        }
        let has_news = vote.evidence.announcement.is_some() || has_begun_to_read_off(state, controller, host, &vote);
        if has_news || needs_vote(state, controller, host, vote.verdict) {
            changed.push(vote);
        }
    }
    changed
}

/// Returns whether a host that answers probes now reads Off. If it is fenced later, that dates its guests' downtime.
fn has_begun_to_read_off(state: &State, controller: ControllerId, host: &Host, vote: &Vote) -> bool {
    let reads_off = |evidence: &Evidence| evidence.power == Some(Power::Off);
    state.keeps_desired_states()
        && vote.verdict == Verdict::CannotTell(Uncertainty::AgentSilent)
        && reads_off(&vote.evidence)
        && host.votes.get(&controller).is_some_and(|committed| !reads_off(&committed.evidence))
}

/// Returns the verdict to cast, or `None` to keep the committed one.
///
/// A controller forgets its evidence when it restarts, and its timers begin again when the leader changes. Its
/// committed vote may then know more than its new one (rule 19).
fn merge_with_committed(state: &State, host: &Host, committed: Verdict, vote: &Vote) -> Option<Verdict> {
    let Evidence { heartbeat_age, ping_age, health_age, power, .. } = vote.evidence;
    match (committed, vote.verdict) {
        // The controller read Off before its restart and reads On now, so the host gets time to boot.
        (Verdict::PoweredOff, Verdict::CannotTell(Uncertainty::NeverSeen)) if power == Some(Power::On) => {
            Some(Verdict::CannotTell(Uncertainty::Booting))
        }
        // The time to boot is counted from the committed vote, so that vote must stay.
        (Verdict::CannotTell(Uncertainty::Booting), Verdict::CannotTell(Uncertainty::NeverSeen)) => None,
        // A timer that began again does not take a dead vote back. Only a sign of life within the timeout does.
        (Verdict::Unreachable, Verdict::CannotTell(Uncertainty::Waiting)) => {
            match [heartbeat_age, ping_age, health_age].into_iter().flatten().min() {
                Some(silent_for) if silent_for > failure_timeout(state, host) => None,
                Some(_) | None => Some(vote.verdict),
            }
        }
        (_, verdict) => Some(verdict),
    }
}

/// Returns whether a verdict must be cast, given this controller's committed vote on the host.
fn needs_vote(state: &State, controller: ControllerId, host: &Host, verdict: Verdict) -> bool {
    let Some(committed) = host.votes.get(&controller) else { return true };
    // A controller that has restarted keeps its dead vote (rule 19).
    if verdict == Verdict::CannotTell(Uncertainty::NeverSeen) && committed.verdict.is_dead() {
        return false;
    }
    if verdict != committed.verdict {
        return true;
    }
    match verdict {
        Verdict::Alive { boot } => must_repeat_alive_vote(state, host, committed, boot),
        // While the host is up, a dead vote is in the minority, and would expire before the others join it.
        Verdict::Unreachable | Verdict::PoweredOff => host.up_boot().is_some() && is_due_for_refresh(state, committed),
        Verdict::CannotTell(_) => false,
    }
}

/// Returns whether a committed vote that `boot` is alive must be cast again.
fn must_repeat_alive_vote(state: &State, host: &Host, committed: &CastVote, boot: BootId) -> bool {
    // The boot was declared fenced. Only a heartbeat from after the proof shows that the proof is wrong (rule 42).
    if let Some(fence) = state.proven_fence(host)
        && state.protects_hosts()
        && fence.boot == Some(boot)
        && !fence.is_refuted_by(committed)
    {
        return true;
    }
    // Only a vote from after an order to power the host off shows that this controller runs elsewhere (rule 27).
    if let Some(ordered_at) = host.ordered_off_at()
        && committed.at < ordered_at
    {
        return true;
    }
    // Only votes from after a loss make the host up again. An older vote may be that of a controller that has died.
    if let Some(lost_at) = state.lost_at(host)
        && committed.at <= lost_at
    {
        return true;
    }
    // An alive vote expires in two cases: a majority misses the host, or the vote is for another boot than the admitted
    // one, and so counts as a dead vote (rule 40).
    let is_other_boot = host.up_boot().is_some_and(|admitted| admitted != boot);
    let expires = unclear_since(state, host).is_some() || is_other_boot;
    expires && is_due_for_refresh(state, committed)
}

fn is_due_for_refresh(state: &State, committed: &CastVote) -> bool {
    state.clock().since(committed.clock) >= VOTE_REFRESH
}
