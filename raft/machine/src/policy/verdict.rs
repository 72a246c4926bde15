//! One controller's verdict on one host. How long it waits depends on the evidence (`deploy/docs/hosts.md`).

use super::bmc_heartbeat::TimerVerdict;
use super::liveness::{silence_min, silence_wanted};
use super::quorum::boot_of;
use crate::{
    Added, Evidence, Heartbeat, Host, HostObservation, Millis, Power, STORAGE_SILENCE, Segment, Settings, State,
    StopKind, Uncertainty, Verdict, Version, View, Vote,
};

/// A probe's answer shows for this long that the host is running. Several probes are sent in that time.
pub const ANSWER_FRESH: Millis = Millis(10_000);

/// A kdump message counts for this long. `fence_kdump_send` repeats it every 10 s.
const DUMP_FRESH: Millis = Millis(30_000);

/// Time that a crash kernel gets for its first message, as under `fence_kdump`.
const FIRST_DUMP_MESSAGE: Millis = Millis(60_000);

/// Longest time from a host's last heartbeat for which kdump messages delay its power-off. Anybody can forge them.
const DUMP_MAX: Millis = Millis(600_000);

/// Returns the heartbeat by which a host counts as alive.
pub(super) fn fresh(observed: &HostObservation, settings: &Settings, now: Millis) -> Option<Heartbeat> {
    let beat = observed.heartbeat.filter(|beat| beat.stop.is_none());
    beat.filter(|beat| now - beat.at <= settings.suspect_after + beat.slack(settings.heartbeat_interval))
}

/// Returns the vote on one host; `None` while its heartbeats are only a little late.
pub(super) fn judge_host(
    state: &State,
    host: &Host,
    observed: &HostObservation,
    settings: &Settings,
    view: &View,
    now: Millis,
) -> Option<Vote> {
    let verdict = verdict_on(state, host, observed, settings, view, now)?;
    let announcement = observed.heartbeat.map(|beat| beat.announcement());
    let evidence = Evidence {
        heartbeat_age: observed.heartbeat.map(|beat| now - beat.at),
        ping_age: observed.ping.map(|at| now - at),
        health_age: observed.health.map(|at| now - at),
        power: observed.power.map(|reading| reading.power),
        announcement: Added(
            announcement.filter(|new| state.protects_hosts() && host.is_changed_by(*new)).map(Box::new),
        ),
    };
    Some(Vote { host: host.id.clone(), verdict, evidence })
}

/// Returns the verdict of that vote alone.
pub(super) fn verdict_on(
    state: &State,
    host: &Host,
    observed: &HostObservation,
    settings: &Settings,
    view: &View,
    now: Millis,
) -> Option<Verdict> {
    state.segment(host.segment()?)?;
    let verdict = VerdictInput { state, host, observed, settings, view, now }.verdict()?;
    // Older cluster versions know fewer reasons. This one never makes a host lost either.
    Some(if verdict.since() > state.version() { Verdict::CannotTell(Uncertainty::AgentSilent) } else { verdict })
}

/// Returns how long a host may be silent. A stopped storage heartbeat shortens the default threshold, and a shorter
/// threshold waits for the witnesses.
pub(super) fn silence_needed(
    state: &State,
    host: &Host,
    threshold: Millis,
    has_stopped: bool,
    hears_dumps: bool,
) -> Millis {
    let is_default = || {
        let settings = state.settings();
        state.segment_of(&host.id).map(|segment| segment.silence_limit(&settings))
            == Some(Segment::default().silence_limit(&settings))
    };
    match (has_stopped, host.working_directories().next()) {
        // A crash kernel writes no storage heartbeats either.
        (true, _) if is_default() && hears_dumps => threshold.min(FIRST_DUMP_MESSAGE),
        (true, _) if is_default() => threshold.min(STORAGE_SILENCE),
        (false, Some(_)) => threshold.max(STORAGE_SILENCE),
        (true, _) | (false, None) => threshold,
    }
}

/// Returns how long a host may be silent whose BMC heartbeat has stopped too.
pub(super) fn silence_of_hung(settings: &Settings, threshold: Millis, hears_dumps: bool) -> Millis {
    // A crash kernel restarts no timer either.
    threshold.min(if hears_dumps { FIRST_DUMP_MESSAGE } else { silence_min(settings) })
}

/// Everything that a verdict depends on.
struct VerdictInput<'a> {
    state: &'a State,
    host: &'a Host,
    observed: &'a HostObservation,
    settings: &'a Settings,
    view: &'a View,
    now: Millis,
}

impl VerdictInput<'_> {
    fn verdict(&self) -> Option<Verdict> {
        let &Self { state, host, observed, settings, view, now } = self;
        // A controller never votes to fence the machine it runs on; the others must form the majority.
        let runs_here = view.boot.is_some() && boot_of(state, host) == view.boot;
        if let Some(beat) = fresh(observed, settings, now) {
            // A live host is powered off only by an order or after a wrong proof. The leader must know which
            // controllers run on it.
            let is_at_stake =
                host.ordered_off_at().is_some() || (state.protects_hosts() && state.proven_fence(host).is_some());
            let goes_with_it = runs_here && is_at_stake && view.boot == Some(beat.boot);
            return Some(if goes_with_it {
                Verdict::CannotTell(Uncertainty::RunsThere)
            } else {
                Verdict::Alive { boot: beat.boot }
            });
        }
        let (stop, last) = (self.planned_stop(), observed.heartbeat.map_or(view.since, |beat| beat.at));
        let reads_off = observed.power.is_some_and(|reading| reading.power == Power::Off && reading.at > last);
        let slack = observed.heartbeat.map_or(Millis::ZERO, |beat| beat.slack(settings.heartbeat_interval));
        let threshold = silence_wanted(state, Some(host), settings) + slack;
        // Off is no evidence against a host that answers (rule 12 in deploy/docs/safety.md).
        let answers =
            observed.answered_without_heartbeats(settings).is_some_and(|at| now - at <= threshold.min(ANSWER_FRESH));
        let writes =
            observed.storage.wrote.is_some_and(|at| at - last > settings.suspect_after && now - at <= ANSWER_FRESH);
        if reads_off && !answers && !writes && !runs_here && !state.waits_although_off(host, stop) {
            return Some(Verdict::PoweredOff);
        }
        let first_vote = if state.protects_hosts() { silence_min(settings) + slack } else { threshold };
        if stop.is_none() && now - view.last_heard(observed) <= first_vote {
            return None;
        }
        let doubt = if runs_here { Some(Uncertainty::RunsThere) } else { self.doubt(threshold) };
        Some(doubt.map_or(Verdict::Unreachable, Verdict::CannotTell))
    }

    /// Returns why a silent host is not voted dead.
    fn doubt(&self, threshold: Millis) -> Option<Uncertainty> {
        let &Self { state, host, observed, view, now, .. } = self;
        let enrolment = host.enrolment.as_ref()?;
        let heard = observed.heartbeat.map(|beat| beat.at);
        let answered = observed
            .ping
            .filter(|_| enrolment.ping.is_some())
            .max(observed.health.filter(|_| enrolment.health.is_some()));
        let is_recent = |moment: Option<Millis>, within| moment > heard && moment.is_some_and(|at| now - at <= within);
        // The silence of a boot that was fenced says nothing about a later one, which was never seen here.
        let is_seen = observed.heartbeat.is_some_and(|beat| {
            host.admitted_boot().is_none_or(|admitted| admitted == beat.boot)
                || !state.is_fenced_boot(&host.id, beat.boot)
        });
        let is_detailed = state.version() >= Version::PROTECTS_HOSTS;
        let has_stopped = observed.storage.stopped > heard;
        // If the storage stalls for the witnesses too, a host that was seen writing may still be running.
        let may_write =
            observed.storage.wrote > heard && (!has_stopped || is_recent(observed.storage.wrote, STORAGE_SILENCE));
        if is_detailed && is_recent(observed.powered_on, state.stop_grace(host)) {
            Some(Uncertainty::Booting)
        } else if is_detailed && is_recent(answered, threshold.min(ANSWER_FRESH)) {
            Some(Uncertainty::AgentSilent)
        } else if may_write {
            Some(Uncertainty::Writing)
        } else if self.planned_stop().is_some() {
            Some(Uncertainty::Stopping)
        } else if !is_seen {
            Some(Uncertainty::NeverSeen)
        } else if is_detailed && is_recent(observed.dumping, DUMP_FRESH) && heard.is_some_and(|at| now - at <= DUMP_MAX)
        {
            Some(Uncertainty::Dumping)
        } else if now - view.last_heard(observed).max(answered.unwrap_or_default())
            <= self.silence_needed(threshold, has_stopped)
        {
            Some(Uncertainty::Waiting)
        } else {
            is_recent(observed.probe_failed, threshold.max(ANSWER_FRESH)).then_some(Uncertainty::ProbeFailed)
        }
    }

    fn silence_needed(&self, threshold: Millis, has_stopped_writing: bool) -> Millis {
        let &Self { state, host, observed, settings, view, .. } = self;
        let has_timer = state.fencing_options(host).is_some_and(|options| options.bmc_heartbeat);
        match if has_timer { observed.timer_verdict() } else { TimerVerdict::Unknown } {
            TimerVerdict::Hung => silence_of_hung(settings, threshold, view.hears_dumps),
            // One switch may carry its storage too.
            TimerVerdict::Running => silence_needed(state, host, threshold, false, view.hears_dumps),
            TimerVerdict::Unknown => silence_needed(state, host, threshold, has_stopped_writing, view.hears_dumps),
        }
    }

    /// Returns the stop that the last heartbeat announced, while its grace lasts and the log knows of nothing later.
    fn planned_stop(&self) -> Option<StopKind> {
        let beat = self.observed.heartbeat?;
        let stop = beat.stop?;
        let is_over = self.host.agent.as_ref().is_some_and(|agent| agent.earlier.contains(&beat.boot))
            && self.host.admitted_boot() != Some(beat.boot);
        let has_resumed = self.host.supersedes(beat.announcement()) && self.host.announced_stop().is_none();
        (!is_over && !has_resumed && self.now - beat.at <= self.state.stop_grace(self.host)).then_some(stop)
    }
}
