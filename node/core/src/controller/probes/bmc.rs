//! BMC probe: reads a host's power state from its fencing devices.
//!
//! A host is probed as soon as its heartbeats are late. A slow sweep covers all hosts, to find unfenceable ones in
//! advance. Probes only read; the executor switches power.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::sequence::{Expected, OffOrder, read_off_twice};
use quorumfence_machine::{
    Enrolment, Host, HostId, HostState, Level, Millis, Outcome, Power, PowerReading, Refusal, State, SystemUuid,
    WallMillis,
};

use super::round_robin;
use crate::controller::Readiness;
use crate::environment::Devices;

/// Hosts that this controller probes concurrently.
const IN_FLIGHT_MAX: usize = 8;

/// The sweep's share of those, so that suspects never wait for it.
const SWEEPS_MAX: usize = 4;

/// Shortest pause between probes of one host: BMCs are slow and have few sessions.
const PAUSE_MIN: Millis = Millis(1000);

/// Pause after a sweep probe, which runs once a minute. Short, so that a host failing just then is probed promptly.
const PAUSE_AFTER_SWEEP: Millis = Millis(100);

/// Longest pause between probes of a host that stays suspect.
const PAUSE_MAX: Millis = Millis(8000);

/// Shortest sweep interval per host. At most four probes start per tick, so thousands of hosts take minutes.
const SWEEP_INTERVAL: Millis = Millis(60_000);

/// Each voter asks this much later than the one before it, so that one BMC serves one session at a time.
const STAGGER: Millis = Millis(40);

/// The same for the sweep, where a probe may take as long as a device's deadline.
const SWEEP_STAGGER: Millis = Millis(5000);

/// A reading of Off is reused for this long.
const OFF_MAX_AGE: Millis = Millis(10_000);

/// Why a host is probed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// Its heartbeats are late.
    Suspect,
    /// The periodic sweep reached it.
    Sweep,
}

/// A request to probe one host's devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeRequest {
    pub(crate) host: HostId,
    pub(crate) trigger: Trigger,
    pub(crate) levels: Vec<Level>,
    pub(crate) identity: Option<SystemUuid>,
    pub(crate) asked: Millis,
}

/// The devices' outcomes, by level.
#[derive(Debug)]
pub(crate) struct ProbeResult {
    pub(crate) request: ProbeRequest,
    pub(crate) levels: Vec<Vec<Outcome<Power>>>,
}

/// Reads every device, level by level. For a suspect it stops at the first level that knows the power state.
pub(crate) async fn probe<D: Devices>(devices: D, request: ProbeRequest, deadline: Duration) -> ProbeResult {
    let mut levels = Vec::new();
    for level in &request.levels {
        let asked = level.devices.iter().map(|device| {
            let order =
                OffOrder { expected: Expected::of(device.identity, request.identity), deadline, answer: deadline };
            let driver = devices.device(&request.host, device);
            async move {
                match driver {
                    Outcome::Observed(driver) => read_off_twice(&driver, order).await,
                    Outcome::Refused(refusal) => Outcome::Refused(refusal),
                    Outcome::Unknown(doubt) => Outcome::Unknown(doubt),
                }
            }
        });
        let outcomes = join_all(asked).await;
        let is_known = matches!(power(&outcomes), Some(Outcome::Observed(_)));
        levels.push(outcomes);
        match request.trigger {
            Trigger::Suspect if is_known => break,
            Trigger::Suspect | Trigger::Sweep => {}
        }
    }
    ProbeResult { request, levels }
}

impl ProbeResult {
    /// Returns the first level's known power state, or else the last level's failure.
    pub(crate) fn power(&self) -> Option<Outcome<Power>> {
        let mut levels = self.levels.iter().filter_map(|outcomes| power(outcomes));
        let known = levels.clone().find(|power| matches!(power, Outcome::Observed(_)));
        known.or_else(|| levels.next_back())
    }

    /// Returns what the reading means as evidence.
    pub(crate) fn reading(&self) -> Option<PowerReading> {
        match self.power()? {
            Outcome::Observed(power) => Some(PowerReading { at: self.request.asked, power }),
            Outcome::Refused(_) | Outcome::Unknown(_) => None,
        }
    }

    /// Returns whether every device of some level answered.
    pub(crate) fn is_fenceable(&self) -> bool {
        self.levels.iter().any(|outcomes| {
            !outcomes.is_empty() && outcomes.iter().all(|outcome| matches!(outcome, Outcome::Observed(_)))
        })
    }

    /// Returns whether every level was read, so that the result says whether the host can be fenced.
    pub(crate) fn is_complete(&self) -> bool {
        self.levels.len() == self.request.levels.len()
    }

    /// Returns the host's fencing readiness after this probe.
    pub(crate) fn readiness(&self, at: WallMillis, before: Option<&Readiness>) -> Readiness {
        let devices = self.request.levels.iter().flat_map(|level| &level.devices);
        let outcomes = devices.zip(self.levels.iter().flatten());
        let earlier = before.and_then(|before| before.fenceable_at);
        Readiness {
            at,
            outcomes: outcomes.map(|(device, outcome)| (device.address.clone(), outcome.clone())).collect(),
            fenceable_at: if self.is_fenceable() { Some(at) } else { earlier },
            unfenceable_since: (!self.is_fenceable())
                .then(|| before.and_then(|before| before.unfenceable_since).unwrap_or(at)),
        }
    }

    fn credentials_refused(&self) -> bool {
        self.levels.iter().flatten().any(|outcome| matches!(outcome, Outcome::Refused(Refusal::Credentials)))
    }
}

/// A level is off when all its devices are, and on when one is.
fn power(outcomes: &[Outcome<Power>]) -> Option<Outcome<Power>> {
    let on = outcomes.iter().find(|outcome| matches!(outcome, Outcome::Observed(Power::On)));
    let doubt = outcomes.iter().find(|outcome| !matches!(outcome, Outcome::Observed(_)));
    on.or(doubt).or(outcomes.first()).cloned()
}

/// Decides when each host's devices are probed. Pure.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    hosts: BTreeMap<HostId, HostSchedule>,
    in_flight: BTreeMap<HostId, Trigger>,
    /// Where the sweep resumes.
    next: Option<HostId>,
}

#[derive(Debug, Default)]
struct HostSchedule {
    suspect_since: Option<Millis>,
    pause: Millis,
    not_before: Millis,
    next_sweep: Millis,
    /// The devices that were asked last, with their accounts.
    asked: Option<Vec<Level>>,
    /// The enrolment under which credentials were refused; they are not tried again under it (rule 11 in
    /// deploy/docs/safety.md).
    refused: Option<Enrolment>,
}

impl Scheduler {
    /// Returns the due probes of suspects, and marks them in flight. `rank` is this controller's among the voters.
    pub(crate) fn suspects(
        &mut self,
        suspects: &[(&Host, Option<PowerReading>)],
        rank: u64,
        now: Millis,
    ) -> Vec<ProbeRequest> {
        let names: BTreeSet<&HostId> = suspects.iter().map(|(host, _)| &host.id).collect();
        for (host, schedule) in &mut self.hosts {
            if schedule.suspect_since.is_some() && !names.contains(host) {
                schedule.suspect_since = None;
                schedule.pause = Millis::ZERO;
            }
        }
        let mut suspects = suspects.to_vec();
        if suspects.len() > IN_FLIGHT_MAX {
            // Longest wait first, or a rack of silent devices would keep every slot from the hosts named after it.
            suspects.sort_by_cached_key(|(host, _)| self.hosts.get(&host.id).map(|schedule| schedule.not_before));
        }
        let mut requests = Vec::new();
        for (host, off) in suspects {
            let schedule = self.hosts.entry(host.id.clone()).or_default();
            let since = *schedule.suspect_since.get_or_insert(now);
            let known_off =
                off.is_some_and(|off| off.power == Power::Off && off.at >= since && now - off.at < OFF_MAX_AGE);
            let due = now >= since + STAGGER.times(rank) && now >= schedule.not_before;
            if due && !known_off && self.in_flight.len() < IN_FLIGHT_MAX {
                let pause = (schedule.pause + schedule.pause).max(PAUSE_MIN).min(PAUSE_MAX);
                requests.extend(self.request(host, Trigger::Suspect, pause, now));
            }
        }
        requests
    }

    /// Returns the due probes of the sweep, and marks them in flight.
    pub(crate) fn sweep(&mut self, state: &State, rank: u64, now: Millis) -> Vec<ProbeRequest> {
        let (mut requests, soon) = (Vec::new(), now + SWEEP_STAGGER.times(rank));
        self.next = round_robin(state, self.next.take(), |host| {
            // A fence in flight has the device to itself, and a lost host is a suspect.
            let is_free = match host.state {
                HostState::New | HostState::Up { .. } | HostState::Fenced { .. } => host.maintenance.is_none(),
                HostState::Lost { .. } | HostState::Fencing { .. } => false,
            };
            let Some(enrolment) = host.enrolment.as_ref().filter(|_| is_free) else { return ControlFlow::Continue(()) };
            let schedule = self
                .hosts
                .entry(host.id.clone())
                .or_insert_with(|| HostSchedule { next_sweep: soon, ..HostSchedule::default() });
            if schedule.asked.as_ref().is_some_and(|asked| *asked != enrolment.levels) {
                // An operator changed the devices, and wants to see whether it helped.
                (schedule.asked, schedule.next_sweep) = (None, schedule.next_sweep.min(soon));
            }
            let is_due = schedule.suspect_since.is_none() && now >= schedule.next_sweep && now >= schedule.not_before;
            if !is_due || self.in_flight.contains_key(&host.id) {
                return ControlFlow::Continue(());
            }
            if self.in_flight.values().filter(|trigger| **trigger == Trigger::Sweep).count() >= SWEEPS_MAX {
                return ControlFlow::Break(());
            }
            requests.extend(self.request(host, Trigger::Sweep, Millis::ZERO, now));
            ControlFlow::Continue(())
        });
        requests
    }

    /// Records a probe's result.
    pub(crate) fn ended(&mut self, result: &ProbeResult, enrolment: Option<&Enrolment>, now: Millis) {
        self.in_flight.remove(&result.request.host);
        let Some(schedule) = self.hosts.get_mut(&result.request.host) else { return };
        schedule.not_before = match result.request.trigger {
            Trigger::Suspect => now + schedule.pause,
            Trigger::Sweep => now + PAUSE_AFTER_SWEEP,
        };
        schedule.next_sweep = now + SWEEP_INTERVAL;
        schedule.asked = Some(result.request.levels.clone());
        let asked_under = enrolment.filter(|enrolment| enrolment.levels == result.request.levels);
        if result.credentials_refused() {
            schedule.refused = asked_under.cloned();
        }
    }

    fn request(&mut self, host: &Host, trigger: Trigger, pause: Millis, now: Millis) -> Option<ProbeRequest> {
        let enrolment = host.enrolment.as_ref().filter(|enrolment| !enrolment.levels.is_empty())?;
        let schedule = self.hosts.get_mut(&host.id)?;
        if schedule.refused.as_ref() == Some(enrolment) || self.in_flight.contains_key(&host.id) {
            return None;
        }
        schedule.pause = pause;
        self.in_flight.insert(host.id.clone(), trigger);
        Some(ProbeRequest {
            host: host.id.clone(),
            trigger,
            levels: enrolment.levels.clone(),
            identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
            asked: now,
        })
    }
}

#[cfg(test)]
mod tests;
