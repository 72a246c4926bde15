//! Schedule of the BMC probe: when each host's devices are read, and which refused accounts are tried again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorumfence_drivers::order::TimerReading;
use quorumfence_machine::{
    Host, HostId, HostState, Level, LogIndex, Millis, Outcome, PasswordRetry, Power, PowerReading, Refusal, State,
    TIMER_STOPPED_AFTER, Verdict,
};

use super::{Account, DeviceReading, ProbeRequest, ProbeResult, Trigger, account};
use crate::controller::probes::{Sweep, Visit};

/// Suspects that this controller probes concurrently. A dead device holds its place for its whole login timeout, so
/// there is room for several racks of them.
pub(super) const IN_FLIGHT_MAX: usize = 256;

/// The same for the sweep, which has places of its own.
const SWEEPS_MAX: usize = 128;

/// Sweep probes that start in one tick.
const SWEEPS_PER_TICK: usize = 4;

/// Of those, the second tries of hosts whose last check has failed.
const RETRIES_PER_TICK: usize = 2;

/// Shortest pause between probes of one host: BMCs are slow and have few sessions.
const PAUSE_MIN: Millis = Millis(1000);

/// Pause after a sweep probe, which runs once a minute. Short, so that a host failing just then is probed promptly.
const PAUSE_AFTER_SWEEP: Millis = Millis(100);

/// A BMC's timer counts in steps of this length.
const TIMER_STEP: Millis = Millis(100);

/// Longest pause between probes of a host that stays suspect.
const PAUSE_MAX: Millis = Millis(8000);

/// Shortest sweep interval per host. At most four probes start per tick, so thousands of hosts take minutes.
const SWEEP_INTERVAL: Millis = Millis(60_000);

/// Each voter asks this much later than the one before it, so that one BMC serves one session at a time.
const STAGGER: Millis = Millis(40);

/// The same for the sweep, where a slow device takes seconds.
const SWEEP_STAGGER: Millis = Millis(5000);

/// A reading of Off is reused for this long.
const OFF_MAX_AGE: Millis = Millis(10_000);

/// How often a sweep also looks up the account and the power supplies, which takes a BMC several requests.
const INSPECT_INTERVAL: Millis = Millis(600_000);

/// Decides when each host's devices are probed. Pure.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    hosts: BTreeMap<HostId, HostSchedule>,
    in_flight: BTreeMap<HostId, Trigger>,
    /// The suspects of the last call.
    suspects: BTreeSet<HostId>,
    sweep: Sweep,
    /// The hosts whose check by the sweep has failed, each with the time of its next one, earliest first.
    retries: VecDeque<(Millis, HostId)>,
}

#[derive(Debug, Default)]
struct HostSchedule {
    suspect_since: Option<Millis>,
    pause: Millis,
    not_before: Millis,
    next_sweep: Millis,
    /// The latest vote of Off that has cut the backoff short.
    voted_off: Option<LogIndex>,
    /// The devices that were asked last, with their accounts.
    asked: Option<Vec<Level>>,
    /// The accounts that were refused (rule 11 in deploy/docs/safety.md).
    refused: BTreeMap<Account, Refusals>,
    next_inspection: Millis,
}

#[derive(Debug, Default)]
struct Refusals {
    count: u32,
    last: Millis,
}

impl Refusals {
    /// Each voter waits longer than the one before it, so that their tries do not add up to a lock-out.
    fn is_due(&self, rank: u64, now: Millis) -> bool {
        now >= self.last + PasswordRetry::pause(self.count).times(1 + 2 * rank)
    }
}

impl Scheduler {
    /// Returns the due probes of suspects, and marks them in flight. `rank` is this controller's among the voters.
    pub(crate) fn suspects(
        &mut self,
        suspects: &[(&Host, Option<PowerReading>)],
        rank: u64,
        now: Millis,
    ) -> Vec<ProbeRequest> {
        let earlier = std::mem::replace(&mut self.suspects, suspects.iter().map(|(host, _)| host.id.clone()).collect());
        for host in earlier.difference(&self.suspects) {
            if let Some(schedule) = self.hosts.get_mut(host) {
                schedule.suspect_since = None;
                schedule.pause = Millis::ZERO;
                self.sweep.agenda.add(host);
            }
        }
        let mut suspects = suspects.to_vec();
        if suspects.len() > IN_FLIGHT_MAX {
            // Longest wait first, or a rack of silent devices would keep every slot from the hosts named after it.
            suspects.sort_by_cached_key(|(host, _)| self.hosts.get(&host.id).map(|schedule| schedule.not_before));
        }
        let (mut requests, room) = (Vec::new(), IN_FLIGHT_MAX.saturating_sub(self.in_flight(Trigger::Suspect)));
        for (host, off) in suspects {
            let schedule = self.hosts.entry(host.id.clone()).or_default();
            let since = *schedule.suspect_since.get_or_insert(now);
            let known_off =
                off.is_some_and(|off| off.power == Power::Off && off.at >= since && now - off.at < OFF_MAX_AGE);
            // A voter that has just read Off needs a second one, which should not wait out its backoff.
            let voted_off =
                host.votes.values().filter(|vote| vote.verdict == Verdict::PoweredOff).map(|vote| vote.at).max();
            if voted_off > schedule.voted_off {
                (schedule.voted_off, schedule.not_before) = (voted_off, schedule.not_before.min(now + PAUSE_MIN));
            }
            let due = now >= since + STAGGER.times(rank) && now >= schedule.not_before;
            if due && !known_off && requests.len() < room {
                let pause = (schedule.pause + schedule.pause).max(PAUSE_MIN).min(PAUSE_MAX);
                requests.extend(self.request(host, Trigger::Suspect, pause, rank, now));
            }
        }
        requests
    }

    /// Returns the due probes of the sweep, and marks them in flight.
    pub(crate) fn sweep(&mut self, state: &State, rank: u64, now: Millis) -> Vec<ProbeRequest> {
        let room = SWEEPS_PER_TICK.min(SWEEPS_MAX.saturating_sub(self.in_flight(Trigger::Sweep)));
        let mut requests = self.retry_failed_checks(state, room.min(RETRIES_PER_TICK), rank, now);
        let mut sweep = std::mem::take(&mut self.sweep);
        sweep.run(state, now, |host| match self.next_sweep(host, now + SWEEP_STAGGER.times(rank)) {
            None => Visit::Done,
            Some(due) if now < due => Visit::AgainAt(due),
            Some(_) if requests.len() >= room => Visit::NoRoom,
            Some(_) => match self.request(host, Trigger::Sweep, Millis::ZERO, rank, now) {
                Some(request) => {
                    requests.push(request);
                    Visit::Done
                }
                None if host.levels().is_empty() => Visit::Done,
                // All of its accounts were refused, and may be tried again soon.
                None => Visit::AgainAt(now),
            },
        });
        self.sweep = sweep;
        requests
    }

    /// Lets failed checks go ahead of the round. In a large fleet a round takes minutes, and one busy moment of a BMC
    /// would leave its host unfenceable for all of them.
    fn retry_failed_checks(&mut self, state: &State, room: usize, rank: u64, now: Millis) -> Vec<ProbeRequest> {
        let mut requests = Vec::new();
        while requests.len() < room
            && let Some((_, id)) = self.retries.pop_front_if(|(due, _)| *due <= now)
        {
            let Some(host) = state.host(&id) else { continue };
            if self.sweep.is_behind() && self.next_sweep(host, now).is_some_and(|due| due <= now) {
                requests.extend(self.request(host, Trigger::Sweep, Millis::ZERO, rank, now));
            }
        }
        requests
    }

    /// Returns when the sweep is due at a host; `None` while something else has its devices. New devices are due `soon`.
    fn next_sweep(&mut self, host: &Host, soon: Millis) -> Option<Millis> {
        // A fence in flight has the device to itself, and a lost host is a suspect.
        if host.maintenance.is_some() || matches!(host.state, HostState::Lost { .. } | HostState::Fencing { .. }) {
            return None;
        }
        let enrolment = host.enrolment.as_ref()?;
        let new_schedule = || HostSchedule { next_sweep: soon, ..HostSchedule::default() };
        let schedule = self.hosts.entry(host.id.clone()).or_insert_with(new_schedule);
        if schedule.asked.as_ref().is_some_and(|asked| *asked != enrolment.levels) {
            // An operator changed the devices, and wants to see whether it helped.
            schedule.asked = None;
            schedule.next_sweep = schedule.next_sweep.min(soon);
            schedule.next_inspection = Millis::ZERO;
        }
        if schedule.suspect_since.is_some() || self.in_flight.contains_key(&host.id) {
            return None;
        }
        Some(schedule.next_sweep.max(schedule.not_before))
    }

    /// Records a probe's result.
    pub(crate) fn ended(&mut self, result: &ProbeResult, now: Millis) {
        self.in_flight.remove(&result.request.host);
        self.sweep.agenda.add(&result.request.host);
        let Some(schedule) = self.hosts.get_mut(&result.request.host) else { return };
        schedule.not_before = match result.request.trigger {
            Trigger::Suspect => match result.timer() {
                // The next reading comes just when the timer would count as stopped.
                Some(TimerReading::RunDown(run_down)) if run_down < TIMER_STOPPED_AFTER => {
                    now + schedule.pause.min(TIMER_STOPPED_AFTER - run_down + TIMER_STEP)
                }
                Some(_) | None => now + schedule.pause,
            },
            Trigger::Sweep => now + PAUSE_AFTER_SWEEP,
        };
        schedule.next_sweep = now + SWEEP_INTERVAL;
        if result.request.trigger == Trigger::Sweep && !result.is_fenceable() {
            self.retries.push_back((schedule.next_sweep, result.request.host.clone()));
        }
        schedule.asked = Some(result.request.levels.clone());
        let is_inspected = |(_, reading): (_, &DeviceReading)| {
            reading.power == Outcome::Observed(Power::On) && reading.notes.may_switch != Some(false)
        };
        if result.request.inspects && result.devices().all(is_inspected) {
            schedule.next_inspection = now + INSPECT_INTERVAL;
        }
        for (device, reading) in
            result.devices().filter(|(device, _)| !result.request.refused.contains(&account(device)))
        {
            if reading.power == Outcome::Refused(Refusal::Credentials) {
                let refusals = schedule.refused.entry(account(device)).or_default();
                *refusals = Refusals { count: refusals.count.saturating_add(1), last: now };
            } else if matches!(reading.power, Outcome::Observed(_)) {
                schedule.refused.remove(&account(device));
            }
        }
    }

    /// Makes a host's sweep due, with all of its accounts.
    pub(crate) fn recheck(&mut self, host: &HostId) {
        let Some(schedule) = self.hosts.get_mut(host) else { return };
        self.sweep.agenda.add(host);
        schedule.refused.clear();
        schedule.next_sweep = Millis::ZERO;
        schedule.next_inspection = Millis::ZERO;
    }

    fn in_flight(&self, trigger: Trigger) -> usize {
        self.in_flight.values().filter(|of| **of == trigger).count()
    }

    fn request(
        &mut self,
        host: &Host,
        trigger: Trigger,
        pause: Millis,
        rank: u64,
        now: Millis,
    ) -> Option<ProbeRequest> {
        let enrolment = host.enrolment.as_ref().filter(|enrolment| !enrolment.levels.is_empty())?;
        let schedule = self.hosts.get_mut(&host.id)?;
        schedule.refused.retain(|refused, _| enrolment.devices().any(|device| account(device) == *refused));
        let accounts = |is_picked: &dyn Fn(&Refusals) -> bool| {
            BTreeSet::from_iter(
                schedule.refused.iter().filter(|(_, of)| is_picked(of)).map(|(account, _)| account.clone()),
            )
        };
        let refused = accounts(&|refusals| !refusals.is_due(rank, now));
        let varied = accounts(&|refusals| refusals.count % 2 == 1);
        let is_locked_out = enrolment.devices().all(|device| refused.contains(&account(device)));
        if is_locked_out || self.in_flight.contains_key(&host.id) {
            return None;
        }
        schedule.pause = pause;
        self.in_flight.insert(host.id.clone(), trigger);
        Some(ProbeRequest {
            host: host.id.clone(),
            trigger,
            levels: enrolment.levels.clone(),
            refused,
            varied,
            inspects: trigger == Trigger::Sweep && now >= schedule.next_inspection,
            reads_timer: false,
            paces: BTreeMap::new(),
            heard: None,
            identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
            asked: now,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::probes::tests::change_some_host;
    use crate::sample::Log;

    #[test]
    fn the_sweep_leaves_out_no_host_that_a_scan_finds_due() {
        let mut log = Log::of_many(7);
        let mut scheduler = Scheduler::default();
        let mut asked = 0;
        for step in 0..3000 {
            let now = Millis(step * 700);
            change_some_host(&mut log, step);
            let requests = scheduler.sweep(&log.state, 0, now);
            if requests.len() < SWEEPS_PER_TICK {
                for host in log.state.hosts() {
                    assert!(scheduler.next_sweep(host, now).is_none_or(|due| due > now), "{} at {now}", host.id);
                }
            }
            for request in requests {
                asked += 1;
                let levels = vec![vec![DeviceReading::of(Outcome::Observed(Power::On))]];
                scheduler.ended(&ProbeResult { request, levels }, now);
            }
        }
        assert!(asked > 100, "{asked}");
    }
}
