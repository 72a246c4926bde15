//! One controller's verdict on one host. Rule numbers refer to `deploy/docs/safety.md`.
//!
//! The first line that applies gives the verdict:
//!
//! | evidence | verdict |
//! | --- | --- |
//! | The last heartbeat is fresh and announces no stop. | `Alive` |
//! | The BMC reads Off, and neither a sign of life nor an announced shutdown speaks against it. | `PoweredOff` |
//! | The next heartbeat is only a little late. | none, so the last vote stands |
//! | The host may still be running or may come back, or its wait is not over. | `CannotTell`, with the reason |
//! | The host was silent for the whole wait. | `Unreachable` |
//!
//! `PoweredOff` and `Unreachable` are the dead verdicts, and a majority of them makes a host lost. The length of the
//! wait depends on the evidence (`deploy/docs/fencing/hosts.md`).
//!
//! Invariant: a controller gives no dead verdict on a host that answers probes or writes storage heartbeats (S10), nor
//! on the host that the controller itself runs on (rule 27). The one exception is a frozen host after its segment's wait
//! (rule 72).

use std::cell::Cell;

use super::bmc_heartbeat::TimerVerdict;
use super::watch::Census;
use crate::added::Added;
use crate::command::{Evidence, Uncertainty, Verdict, Vote};
use crate::lifecycle::StopKind;
use crate::outcome::Power;
use crate::policy::{Heartbeat, HostObservation, STORAGE_SILENCE, View, Watched};
use crate::reaction::PartialFailure;
use crate::segment::Segment;
use crate::state::fence::access::boot_of;
use crate::state::silence::{failure_timeout_under, silence_min};
use crate::state::{Host, HostState, RECONNECT_TIME, Settings, State};
use crate::time::Millis;

/// A probe's answer shows for this long that the host is running. Several probes are sent in that time.
pub const ANSWER_FRESH: Millis = Millis(10_000);

/// A reading of the BMC's timer, or a response to a probe, counts for this long. A suspect's BMC is read every 8 s.
const FROZEN_EVIDENCE_FRESH: Millis = Millis(30_000);

/// A kdump message counts for this long. `fence_kdump_send` repeats it every 10 s.
const DUMP_FRESH: Millis = Millis(30_000);

/// Time that a crash kernel gets for its first message, as under `fence_kdump`.
const FIRST_DUMP_MESSAGE: Millis = Millis(60_000);

/// Longest time from a host's last heartbeat for which kdump messages delay its power-off. Anybody can forge them.
const DUMP_MAX: Millis = Millis(600_000);

/// Returns the last heartbeat if it shows that the host is alive: it is recent, and announces no stop.
pub(super) fn fresh_heartbeat(observed: &HostObservation, settings: &Settings, now: Millis) -> Option<Heartbeat> {
    let beat = observed.heartbeat?;
    let age_max = settings.suspect_after + beat.slack(settings.heartbeat_interval);
    if beat.stop.is_some() || now - beat.at > age_max {
        return None;
    }
    Some(beat)
}

/// Everything that a verdict depends on. All moments are on this controller's clock.
pub(super) struct VerdictInput<'a> {
    pub(super) state: &'a State,
    pub(super) host: &'a Host,
    /// The part of `view` that is about `host`.
    pub(super) observed: &'a HostObservation,
    pub(super) settings: &'a Settings,
    pub(super) view: &'a View,
    pub(super) now: Millis,
    pub(super) watched: &'a Watched<'a>,
    /// Time alone changes no verdict that was given so far until this moment has passed.
    pub(super) holds_until: Cell<Millis>,
    /// What those verdicts have taken from the other hosts.
    pub(super) census: Cell<Option<Census>>,
}

impl<'a> VerdictInput<'a> {
    pub(super) fn new(
        watched: &'a Watched<'a>,
        settings: &'a Settings,
        host: &'a Host,
        observed: &'a HostObservation,
    ) -> Self {
        let Watched { state, view, now, .. } = *watched;
        let holds_until = Cell::new(Millis(u64::MAX));
        Self { state, host, observed, settings, view, now, watched, holds_until, census: Cell::new(None) }
    }

    /// Returns whether a moment is at most `age_max` ago. Every comparison with the time on a silent host goes through
    /// here or through [`Self::expires_after`], so that the host is judged again when the result changes.
    fn is_within(&self, moment: Millis, age_max: Millis) -> bool {
        let is_within = self.now - moment <= age_max;
        if is_within {
            self.expires_after(moment + age_max);
        }
        is_within
    }

    fn expires_after(&self, moment: Millis) {
        self.holds_until.set(self.holds_until.get().min(moment));
    }

    /// Notes that the verdict depends on more than the host's own row and evidence, and must be made anew each time.
    fn expires_at_once(&self) {
        self.expires_after(Millis::ZERO);
    }

    fn census(&self) -> Census {
        let census = *self.watched.census();
        self.census.set(Some(census));
        census
    }

    /// Returns the verdict together with the evidence that the log keeps beside it.
    pub(super) fn vote(&self) -> Option<Vote> {
        let verdict = self.verdict()?;
        let mut evidence = Evidence {
            heartbeat_age: self.observed.heartbeat.map(|beat| self.now - beat.at),
            ping_age: self.observed.ping.map(|at| self.now - at),
            health_age: self.observed.health.map(|at| self.now - at),
            power: self.observed.power.map(|reading| reading.power),
            announcement: Added(None),
        };
        // An On from the host's last minute of life must not make the log think that its BMC still answers (rule 86).
        if verdict == Verdict::Unreachable && self.state.decides_together() {
            evidence.power = self.observed.power_since_last_heartbeat();
        }
        // Heartbeats are not replicated, so a vote tells the log that a planned stop begins, changes or ends.
        if let Some(beat) = self.observed.heartbeat
            && self.state.protects_hosts()
            && self.host.is_changed_by(beat.announcement())
        {
            evidence.announcement = Added(Some(Box::new(beat.announcement())));
        }
        Some(Vote { host: self.host.id.clone(), verdict, evidence })
    }

    /// Returns the verdict, or `None` if the host is in no segment or its heartbeats are only a little late.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        // Only hosts that are enrolled in an existing segment are judged.
        self.state.segment(self.host.segment()?)?;
        let verdict = match fresh_heartbeat(self.observed, self.settings, self.now) {
            Some(beat) => self.verdict_on_live_host(beat),
            None => self.verdict_on_silent_host()?,
        };
        if verdict.since() > self.state.version() {
            // Older cluster versions know fewer reasons for `CannotTell`. This one never makes a host lost either.
            return Some(Verdict::CannotTell(Uncertainty::AgentSilent));
        }
        Some(verdict)
    }

    fn verdict_on_live_host(&self, beat: Heartbeat) -> Verdict {
        // A live host is powered off only for an operator's order or a drill, or because the proof of its fence was
        // wrong. The leader must then know which controllers run on it.
        let is_declared_fenced = self.state.protects_hosts() && self.state.proven_fence(self.host).is_some();
        let may_be_powered_off = self.host.ordered_off_at().is_some() || is_declared_fenced;
        if may_be_powered_off && self.controller_runs_on_host() && self.view.boot == Some(beat.boot) {
            return Verdict::CannotTell(Uncertainty::RunsThere);
        }
        Verdict::Alive { boot: beat.boot }
    }

    /// Judges a host whose last heartbeat is missing, is too old, or announced a stop.
    fn verdict_on_silent_host(&self) -> Option<Verdict> {
        // The slack is the extra time of an agent that has not yet learnt of a shorter heartbeat interval.
        let slack = self.observed.slack(self.settings.heartbeat_interval);
        let timeout = failure_timeout_under(self.state, self.host, self.settings) + slack;
        // A host that is off needs no wait, so this comes first.
        if self.is_powered_off(timeout) {
            return Some(Verdict::PoweredOff);
        }
        // A cluster version that protects hosts has the verdict `Waiting`, so it can vote before the timeout. An
        // announced stop is voted on at once, because the vote carries it into the log.
        let first_vote_after = if self.state.protects_hosts() { silence_min(self.settings) + slack } else { timeout };
        let silent_for = self.now - self.view.last_heard(self.observed);
        if self.planned_stop().is_none() && silent_for <= first_vote_after {
            return None;
        }
        // A controller never votes to fence the machine that it runs on. The others must form the majority.
        if self.controller_runs_on_host() {
            return Some(Verdict::CannotTell(Uncertainty::RunsThere));
        }
        match self.reason_not_to_vote_dead(timeout) {
            Some(reason) => Some(Verdict::CannotTell(reason)),
            None => Some(Verdict::Unreachable),
        }
    }

    /// Returns whether the BMC has read Off since the last heartbeat, and nothing speaks against acting on that.
    fn is_powered_off(&self, timeout: Millis) -> bool {
        let Some(reading) = self.observed.power else { return false };
        let last_heard = self.observed.last_heartbeat_at().unwrap_or(self.view.since);
        if reading.power != Power::Off || reading.at <= last_heard {
            return false;
        }
        // A device can be wrong, so its Off is no evidence against a host that shows a sign of life (rule 12): it
        // answers a probe, writes to its storage well after its last heartbeat, or runs this very controller.
        if let Some(answered) = self.observed.answered_without_heartbeats(self.settings)
            && self.is_within(answered, timeout.min(ANSWER_FRESH))
        {
            return false;
        }
        if let Some(wrote) = self.observed.storage.wrote
            && wrote - last_heard > self.settings.suspect_after
            && self.is_within(wrote, ANSWER_FRESH)
        {
            return false;
        }
        if self.controller_runs_on_host() {
            return false;
        }
        // An announced reboot can read Off for a moment.
        !self.state.waits_although_off(self.host, self.planned_stop())
    }

    /// Returns the first reason why a silent host is not voted dead.
    fn reason_not_to_vote_dead(&self, timeout: Millis) -> Option<Uncertainty> {
        let protects_hosts = self.state.protects_hosts();
        let answered = self.last_probe_answer();
        // A host that read Off and is on again gets time to boot.
        if protects_hosts && self.is_recent(self.observed.powered_on, self.state.stop_grace(self.host)) {
            return Some(Uncertainty::Booting);
        }
        // A fallback does a booting host no harm, and recovers its guests sooner. The executor then sends no power-off.
        let returns = &self.watched.watch.returns;
        if returns.has_returned(&self.host.id) {
            self.expires_at_once();
        }
        if returns.has_had_time_to_reconnect(&self.host.id, self.now)
            && returns.is_booting(self.state, self.view, self.host, self.now)
            && !self.state.has_fallback(self.host)
        {
            return Some(Uncertainty::Booting);
        }
        if protects_hosts && self.is_recent(answered, timeout.min(ANSWER_FRESH)) {
            if !self.is_frozen() {
                return Some(Uncertainty::AgentSilent);
            }
            // The log keeps the wait, and knows whether the host's guests still write.
            let is_wait_over = self.host.to_be_fenced_for(PartialFailure::Frozen).is_some();
            return if is_wait_over { None } else { Some(Uncertainty::Frozen) };
        }
        if self.may_still_write() {
            return Some(Uncertainty::Writing);
        }
        if self.planned_stop().is_some() {
            return Some(Uncertainty::Stopping);
        }
        if !self.has_heard_host() {
            if let Some(reason) = self.reason_to_spare_unheard_host(timeout) {
                return Some(reason);
            }
        } else if protects_hosts && self.is_dumping() {
            return Some(Uncertainty::Dumping);
        } else if !self.has_been_silent_for(self.wait(timeout)) {
            return Some(Uncertainty::Waiting);
        }
        // The host might have answered a probe that could not be sent (rule 25).
        if self.is_recent(self.observed.probe_failed, timeout.max(ANSWER_FRESH)) {
            return Some(Uncertainty::ProbeFailed);
        }
        None
    }

    /// Returns whether the host has shown no life for a wait: in one piece, or in all the time that was watched.
    fn has_been_silent_for(&self, wait: Millis) -> bool {
        // Each heartbeat and each answer to a probe begins the wait again.
        let last_alive = self.observed.last_heartbeat_at().max(self.last_probe_answer()).unwrap_or_default();
        if !self.is_within(last_alive.max(self.view.since), wait) {
            return true;
        }
        let watched = self.watched.watch.watched(last_alive, self.now);
        if watched <= wait {
            self.expires_after(self.now + (wait - watched));
        }
        // A host that came back during the last interruption may not have reconnected yet.
        !self.is_within(self.view.since, RECONNECT_TIME) && watched > wait
    }

    /// Returns why a host that this controller has not heard since its start is not voted dead (rules 24 and 79).
    fn reason_to_spare_unheard_host(&self, timeout: Millis) -> Option<Uncertainty> {
        if self.watched.watch.has_refused(&self.host.id, self.now) {
            self.expires_at_once();
            return Some(Uncertainty::NeverSeen);
        }
        let hears_most = || self.census().hears_most_besides(self.host);
        if self.heard_host_before_restart() {
            if !self.has_been_silent_for(RECONNECT_TIME + self.wait(timeout).max(timeout)) {
                // `Waiting` would take a dead vote back, without any sign of life (rule 19).
                return Some(if self.voted_dead() { Uncertainty::NeverSeen } else { Uncertainty::Waiting });
            }
            return if hears_most() { None } else { Some(Uncertainty::CutOff) };
        }
        // After a power cut of the site, the host may be slow to boot.
        let has_had_its_time = self.has_been_silent_for(self.state.stop_grace(self.host).max(timeout));
        if has_had_its_time {
            self.expires_at_once();
        }
        if has_had_its_time && self.state.awaits_host_after_cold_start(self.host) && hears_most() {
            return None;
        }
        Some(Uncertainty::NeverSeen)
    }

    fn voted_dead(&self) -> bool {
        let vote = self.watched.watch.start.and_then(|(me, _)| self.host.votes.get(&me));
        vote.is_some_and(|vote| vote.verdict == Verdict::Unreachable)
    }

    /// Returns whether this controller's vote in the log shows that it had heard the host, and only it has restarted.
    fn heard_host_before_restart(&self) -> bool {
        let Some((me, _)) = self.watched.watch.start else { return false };
        let had_heard = match self.host.votes.get(&me).map(|vote| vote.verdict) {
            Some(Verdict::Alive { boot }) => self.host.admitted_boot() == Some(boot),
            Some(Verdict::Unreachable | Verdict::CannotTell(Uncertainty::Waiting | Uncertainty::CutOff)) => true,
            Some(Verdict::PoweredOff | Verdict::CannotTell(_)) | None => false,
        };
        // If other hosts have booted since, this one may be booting too.
        had_heard && self.state.protects_hosts() && self.host.announced_stop().is_none() && !self.census().has_new_boot
    }

    /// Returns whether a host that answers probes shows no life above its kernel, and its segment recovers from that
    /// (rule 72).
    fn is_frozen(&self) -> bool {
        let Some(segment) = self.state.segment_of(&self.host.id) else { return false };
        let Some(beat) = self.observed.heartbeat else { return false };
        if !segment.policy.reactions.covers(PartialFailure::Frozen) || beat.stop.is_some() {
            return false;
        }
        let Some(read_at) = self.observed.timer_stopped_with_agent() else { return false };
        // Voters leave the BMC to the executor of a fence, so the last reading before that stands.
        let is_being_fenced = matches!(self.host.state, HostState::Fencing { .. });
        if !self.is_within(read_at, FROZEN_EVIDENCE_FRESH) && !is_being_fenced {
            return false;
        }
        let has_responded = self.is_recent(self.observed.responded, FROZEN_EVIDENCE_FRESH);
        self.has_heard_host() && !has_responded && !self.may_still_write() && !self.is_dumping()
    }

    fn controller_runs_on_host(&self) -> bool {
        self.view.boot.is_some() && boot_of(self.state, self.host) == self.view.boot
    }

    /// Returns whether something happened after the last heartbeat, and at most `age_max` ago.
    fn is_recent(&self, moment: Option<Millis>, age_max: Millis) -> bool {
        let Some(at) = moment else { return false };
        self.observed.is_after_last_heartbeat(moment) && self.is_within(at, age_max)
    }

    /// Returns when the host last answered a probe of a kind that is still configured for it.
    fn last_probe_answer(&self) -> Option<Millis> {
        let enrolment = self.host.enrolment.as_ref()?;
        let ping = if enrolment.ping.is_some() { self.observed.ping } else { None };
        let health = if enrolment.health.is_some() { self.observed.health } else { None };
        ping.max(health)
    }

    /// Returns whether the host wrote a storage heartbeat after it fell silent, and may still be writing.
    fn may_still_write(&self) -> bool {
        let wrote = self.observed.storage.wrote;
        if self.observed.has_stopped_writing() {
            self.is_recent(wrote, STORAGE_SILENCE)
        } else {
            // The write counts however old it is, because the storage may have stalled for the witnesses too.
            self.observed.is_after_last_heartbeat(wrote)
        }
    }

    /// Returns whether this controller has received a heartbeat from which it can count the host's silence.
    fn has_heard_host(&self) -> bool {
        let Some(beat) = self.observed.heartbeat else { return false };
        match self.host.admitted_boot() {
            // The silence of a boot that was fenced says nothing about the boot that was admitted after it.
            Some(admitted) if admitted != beat.boot => !self.state.is_fenced_boot(&self.host.id, beat.boot),
            Some(_) | None => true,
        }
    }

    /// Returns whether the host's crash kernel is saving a dump, and has not used up its time.
    fn is_dumping(&self) -> bool {
        let Some(beat) = self.observed.heartbeat else { return false };
        self.is_recent(self.observed.dumping, DUMP_FRESH) && self.is_within(beat.at, DUMP_MAX)
    }

    /// Returns how long the host may be silent. Its BMC timer and its storage heartbeat adjust the `timeout`.
    pub(super) fn wait(&self, timeout: Millis) -> Millis {
        let timer = match self.state.fencing_options(self.host) {
            Some(options) if options.bmc_heartbeat => self.observed.timer_verdict(),
            Some(_) | None => TimerVerdict::Unknown,
        };
        let has_stopped_writing = match timer {
            TimerVerdict::Hung => return wait_for_hung_host(self.settings, timeout, self.view.hears_dumps),
            // The kernel runs, so stopped writes must not shorten the wait: one failed switch may have cut the host
            // off from both the controllers and its storage.
            TimerVerdict::Running => false,
            TimerVerdict::Unknown => self.observed.has_stopped_writing(),
        };
        wait_by_storage_heartbeat(self.state, self.host, timeout, has_stopped_writing, self.view.hears_dumps)
    }

    /// Returns the stop that the last heartbeat announced, while its grace lasts and the log knows of nothing later.
    fn planned_stop(&self) -> Option<StopKind> {
        let beat = self.observed.heartbeat?;
        let stop = beat.stop?;
        // The host has booted again, and the boot that announced the stop is no longer the admitted one.
        if let Some(agent) = &self.host.agent
            && agent.earlier.contains(&beat.boot)
            && self.host.admitted_boot() != Some(beat.boot)
        {
            return None;
        }
        // The log has a later heartbeat of the same boot, which says that the agent is running again.
        if self.host.supersedes(beat.announcement()) && self.host.announced_stop().is_none() {
            return None;
        }
        if !self.is_within(beat.at, self.state.stop_grace(self.host)) {
            return None;
        }
        Some(stop)
    }
}

/// Returns how long a host may be silent, given its segment's `timeout` and the state of its storage heartbeat.
pub(crate) fn wait_by_storage_heartbeat(
    state: &State,
    host: &Host,
    timeout: Millis,
    has_stopped_writing: bool,
    hears_dumps: bool,
) -> Millis {
    if !has_stopped_writing {
        // However short the timeout is, the witnesses get the time to say whether the host still writes.
        let has_storage_heartbeat = host.working_directories().next().is_some();
        return if has_storage_heartbeat { timeout.max(STORAGE_SILENCE) } else { timeout };
    }
    // A stopped storage heartbeat shortens only the default timeout, and never one that an operator has chosen.
    if !has_default_timeout(state, host) {
        return timeout;
    }
    // A crash kernel writes no storage heartbeats either, so it gets the time to send its first kdump message.
    if hears_dumps { timeout.min(FIRST_DUMP_MESSAGE) } else { timeout.min(STORAGE_SILENCE) }
}

fn has_default_timeout(state: &State, host: &Host) -> bool {
    let Some(segment) = state.segment_of(&host.id) else { return false };
    let settings = state.settings();
    segment.silence_limit(&settings) == Segment::default().silence_limit(&settings)
}

/// Returns how long a host may be silent if its BMC timer has stopped too.
pub(crate) fn wait_for_hung_host(settings: &Settings, timeout: Millis, hears_dumps: bool) -> Millis {
    // A crash kernel does not restart the BMC's timer either, so it gets the time to send its first kdump message.
    if hears_dumps { timeout.min(FIRST_DUMP_MESSAGE) } else { timeout.min(silence_min(settings)) }
}
