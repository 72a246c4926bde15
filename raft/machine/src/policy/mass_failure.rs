//! The leader's policy on hosts that fail together (rules 85 and 86 in deploy/docs/safety.md).
//!
//! It is asked before each automatic power-off. The first line that applies gives the answer:
//!
//! | the lost host | answer |
//! | --- | --- |
//! | is dark, with most of its failure domain, and so is another domain | The storm limit trips. |
//! | is dark, with most of its failure domain | The domain counts as one failure. |
//! | may have working guests, and was silent when an operator reset the limit | It waits while others are coming back. |
//! | may have working guests, and so may more hosts than the storm limit allows | The storm limit trips. |
//! | may have working guests, and too many others have just missed a heartbeat | It waits for the votes on them. |
//! | may have working guests, and was one of too many until others came back | It gets time to follow them. |
//! | anything else | It counts by itself. |
//!
//! A host is *dark* if a witness has seen its storage heartbeat stop, and no BMC reads it On.
//!
//! Invariant: what this leader does not know speaks against a power-off. Guests may work unless it has seen otherwise.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::bmc_heartbeat::TimerVerdict;
use super::liveness::late_after;
use super::verdict::fresh_heartbeat;
use crate::lifecycle::Hold;
use crate::mass_failure::MassFailure;
use crate::outcome::Power;
use crate::placement::HostLabel;
use crate::policy::{STORAGE_SILENCE, View};
use crate::reason::Reason;
use crate::state::fence::access::{self, Access, VoteCount};
use crate::state::fence::limits::{self, saturating_u32};
use crate::state::fence::together::{self, AT_ONCE, are_at_once};
use crate::state::{Host, HostState, RECONNECT_TIME, Settings, State, failure_timeout};
use crate::time::{ClusterTime, Millis};

/// For at most this long after a reset of the storm limit, silent hosts wait for peers that are coming back.
const RETURN_TIME_MAX: Millis = Millis(300_000);

/// For at most this long after its own wait, a host is given time to follow the others that failed with it.
const FOLLOW_TIME_MAX: Millis = Millis(60_000);

/// What the leader does about a lost host instead of fencing it.
pub(super) enum Course {
    Record(MassFailure),
    Hold(Reason),
}

/// The silent hosts at the moment of one decision. They are counted only if a power-off is due, and then once.
pub(super) struct SilentHosts<'a> {
    state: &'a State,
    view: &'a View,
    settings: Settings,
    now: Millis,
    clock: ClusterTime,
    census: OnceCell<Census>,
    /// When a host last came back.
    last_return: OnceCell<Option<ClusterTime>>,
    /// The number of hosts that may be about to count as silent.
    overdue: OnceCell<usize>,
    /// When each host came back that has just done so.
    returns: OnceCell<Vec<ClusterTime>>,
}

#[derive(Default)]
struct Census {
    /// When each host fell silent whose guests may still work, earliest first. Those that an operator has seen are left out.
    may_work: Vec<ClusterTime>,
    /// The domains that have a dark host, each with the time at which one fell silent.
    dark_domains: BTreeMap<HostLabel, ClusterTime>,
}

impl<'a> SilentHosts<'a> {
    pub(super) fn new(state: &'a State, view: &'a View, now: Millis, clock: ClusterTime) -> Self {
        Self {
            state,
            view,
            settings: state.settings(),
            now,
            clock,
            census: OnceCell::new(),
            last_return: OnceCell::new(),
            overdue: OnceCell::new(),
            returns: OnceCell::new(),
        }
    }

    /// Returns `None` for a lost host that counts by itself. `hold` is what holds its fence back in that case.
    pub(super) fn course(&self, host: &Host, hold: Option<&Reason>) -> Option<Course> {
        let state = self.state;
        let is_only_rate_limited = matches!(hold, None | Some(Reason::FencesInFlight { .. } | Reason::StormBrake));
        let has_tripped = state.cluster().is_none_or(|cluster| cluster.storm.is_some());
        if !state.decides_together() || !is_only_rate_limited || has_tripped || state.is_lost_with_domain(host) {
            return None;
        }
        if access::to_host(state, host, self.clock) != Ok(Access::Order) {
            return None;
        }
        // This leader may be the first to hear a host that comes back. That must not end the host's hold, or it would be
        // powered off before the other votes are in.
        let since = self.missed_since(host)?;
        if self.is_dark(host) {
            return self.course_of_dark_host(host, since);
        }
        if !self.may_work(host) {
            return None;
        }
        if state.was_silent_at_reset(since) {
            return self.are_peers_returning(since).then_some(Course::Hold(Reason::Host(Hold::PeersReturning)));
        }
        self.course_of_silent_host(host, since)
    }

    fn course_of_silent_host(&self, host: &Host, since: ClusterTime) -> Option<Course> {
        let all = &self.census().may_work;
        let at_once = all.partition_point(|other| *other <= since.after(AT_ONCE))
            - all.partition_point(|other| other.after(AT_ONCE) < since);
        let wait = failure_timeout(self.state, host);
        let (hosts, wait) = if at_once >= 2 && at_once > limits::power_offs_left(self.state, self.clock) {
            (at_once, wait)
        } else if all.len() >= 2 && all.len() > self.settings.storm_fences_max as usize {
            // The failure is spreading. If the later hosts are back within a wait of their own, this one is fenced.
            (all.len(), wait.times(2))
        } else if self.is_last_of_many(at_once, since, wait) {
            return Some(Course::Hold(Reason::Host(Hold::PeersReturning)));
        } else {
            return self.may_be_first_of_many(at_once, since).then_some(Course::Hold(Reason::Host(Hold::Waiting)));
        };
        // Other voters may have heard from witnesses that this leader has not heard from yet.
        let may_lack_evidence = self.now - self.view.since <= STORAGE_SILENCE + RECONNECT_TIME;
        if may_lack_evidence || self.clock.since(since) < wait {
            return Some(Course::Hold(Reason::Host(Hold::Waiting)));
        }
        Some(Course::Record(MassFailure::Silence { hosts: saturating_u32(hosts) }))
    }

    /// Returns whether the hosts that fell silent at once may turn out to be too many. A wait of a few seconds can end
    /// before a majority has missed the others.
    fn may_be_first_of_many(&self, at_once: usize, since: ClusterTime) -> bool {
        if self.clock.since(since) >= AT_ONCE {
            return false;
        }
        let overdue = *self.overdue.get_or_init(|| self.state.hosts().filter(|host| self.is_overdue(host)).count());
        overdue > 0 && at_once + overdue > limits::power_offs_left(self.state, self.clock)
    }

    /// Returns whether the silent hosts are few enough only because others have just come back. The limit has then not
    /// tripped in time, and whatever had cut them all off is probably ending.
    fn is_last_of_many(&self, at_once: usize, since: ClusterTime, wait: Millis) -> bool {
        if self.clock.since(since) >= wait + FOLLOW_TIME_MAX {
            return false;
        }
        let returns =
            self.returns.get_or_init(|| self.state.hosts().filter_map(|host| self.recent_return(host)).collect());
        let returning = returns.iter().filter(|returned| **returned > since).count();
        returning > 0 && at_once + returning > self.settings.storm_fences_max as usize
    }

    /// Returns when a lost host has come back, if that was just now. One that gives signs of life again is about to.
    fn recent_return(&self, host: &Host) -> Option<ClusterTime> {
        match host.state {
            HostState::Lost { .. } => {
                let answers = VoteCount::of(self.state, host, self.clock).objection() == Some(Hold::Answers);
                (self.hears(host) || answers).then_some(self.clock)
            }
            HostState::Up { .. } => (self.clock.since(host.life.returned) < AT_ONCE).then_some(host.life.returned),
            HostState::New | HostState::Fencing { .. } | HostState::Fenced { .. } => None,
        }
    }

    /// Returns whether this leader has just begun to miss a host, and the votes do not call it silent or off yet.
    fn is_overdue(&self, host: &Host) -> bool {
        let Some(beat) = self.view.observation_of(&host.id).heartbeat else { return false };
        let age = self.now - beat.at - beat.slack(self.settings.heartbeat_interval);
        let is_late = age > late_after(self.settings.heartbeat_interval);
        // After that time the votes are in, unless this leader alone cannot hear the host.
        if !is_late || age > self.settings.suspect_after + RECONNECT_TIME || beat.stop.is_some() {
            return false;
        }
        let is_counted = self.silent_since(host).is_some();
        host.up_boot().is_some() && !is_counted && !VoteCount::of(self.state, host, self.clock).reads_off()
    }

    /// Returns whether other hosts are still coming back. An operator may reset the limit before the last one is there.
    fn are_peers_returning(&self, since: ClusterTime) -> bool {
        let last_return = *self.last_return.get_or_init(|| self.state.hosts().map(|host| host.life.returned).max());
        let is_recent = |returned: ClusterTime| returned > since && self.clock.since(returned) < AT_ONCE;
        // A host that keeps rebooting must not hold the others up for good.
        let is_soon = self.state.storm_reset().is_some_and(|reset| self.clock.since(reset) < RETURN_TIME_MAX);
        is_soon && last_return.is_some_and(is_recent)
    }

    fn course_of_dark_host(&self, host: &Host, since: ClusterTime) -> Option<Course> {
        let state = self.state;
        let label = state.failure_domain_of(host)?;
        let lost = state.hosts_lost_with(&label, since)?;
        if let Some(reason) = limits::minimum_healthy(state, host.segment()?, &lost) {
            return Some(Course::Hold(reason));
        }
        let failure = match state.lost_domain(self.clock) {
            Some(known) if known.label == label && are_at_once(known.silent_since, since) => MassFailure::Domain(label),
            // A limit that trips now would stop the fences of the first domain halfway.
            Some(first) if first.label != label && self.clock.since(first.counted) < RECONNECT_TIME => {
                return Some(Course::Hold(Reason::Host(Hold::Waiting)));
            }
            Some(first) if first.label != label => MassFailure::SecondDomain(label),
            Some(_) | None if self.is_another_domain_dark(&label) && !state.was_silent_at_reset(since) => {
                MassFailure::SecondDomain(label)
            }
            // The domain takes the place of one host under the limits.
            Some(_) | None if limits::power_off_rate(state).is_some() => return None,
            Some(_) | None => MassFailure::Domain(label),
        };
        Some(Course::Record(failure))
    }

    fn is_another_domain_dark(&self, own: &HostLabel) -> bool {
        let mut others = self.census().dark_domains.iter().filter(|(label, _)| *label != own);
        others.any(|(label, since)| self.state.hosts_lost_with(label, *since).is_some())
    }

    fn census(&self) -> &Census {
        self.census.get_or_init(|| {
            let mut census = Census::default();
            for host in self.state.hosts_to_decide_on() {
                let Some(since) = self.silent_since(host) else { continue };
                if self.may_work(host) {
                    if !self.state.was_silent_at_reset(since) {
                        census.may_work.push(since);
                    }
                } else if self.is_dark(host) {
                    census.dark_domains.extend(self.state.failure_domain_of(host).map(|label| (label, since)));
                }
            }
            census.may_work.sort_unstable();
            census
        })
    }

    fn hears(&self, host: &Host) -> bool {
        fresh_heartbeat(self.view.observation_of(&host.id), &self.settings, self.now).is_some()
    }

    /// Like [`Self::missed_since`], for a host that this leader does not hear either.
    fn silent_since(&self, host: &Host) -> Option<ClusterTime> {
        if self.hears(host) { None } else { self.missed_since(host) }
    }

    /// Returns since when the voters miss a host, if only its wait or a limit stands between it and an automatic power-off.
    fn missed_since(&self, host: &Host) -> Option<ClusterTime> {
        let state = self.state;
        if !matches!(host.state, HostState::Up { .. } | HostState::Lost { .. }) {
            return None;
        }
        // Some settings have a host powered off that is heard in a new boot.
        if limits::rebooted(host) {
            return None;
        }
        let has_operators_attention = host.maintenance.is_some() || host.life.order.is_some() || host.life.cancelled;
        if has_operators_attention || !state.is_armed_for(&host.id) || state.planned_stop(host, self.clock).is_some() {
            return None;
        }
        let votes = VoteCount::of(state, host, self.clock);
        if votes.reads_off() || !matches!(votes.objection(), None | Some(Hold::Waiting)) {
            return None;
        }
        votes.missed_since(host)
    }

    /// Returns whether a silent host's guests may still work.
    fn may_work(&self, host: &Host) -> bool {
        match self.view.observation_of(&host.id).timer_verdict() {
            TimerVerdict::Hung => false,
            // Guests that have lost their storage go on when it is back.
            TimerVerdict::Running => true,
            // One that reads On may have lost its storage with its switch, or be booting after a dip of the power.
            TimerVerdict::Unknown => !self.is_dark(host),
        }
    }

    fn is_dark(&self, host: &Host) -> bool {
        let observed = self.view.observation_of(&host.id);
        let reads_on = observed.power_since_last_heartbeat() == Some(Power::On) || together::reads_on(host);
        observed.has_stopped_writing() && !reads_on && !self.hears(host)
    }
}
