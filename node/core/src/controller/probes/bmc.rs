//! BMC probe: reads a host's power state from its fencing devices.
//!
//! A host is probed as soon as its heartbeats are late. A slow sweep covers all hosts, to find unfenceable ones in
//! advance. Probes only read; the executor switches power.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use futures_util::future::join_all;
use quorumfence_drivers::fencing::sequence::{Latency, OffOrder, read_timed};
use quorumfence_drivers::order::{DeviceNotes, FenceDevice, OFF_IN_DOUBT};
use quorumfence_machine::{
    BootId, Device, Doubt, Host, HostId, HostState, Level, LogIndex, Millis, Outcome, PasswordRetry, Power,
    PowerReading, Refusal, Settings, State, SystemUuid, Verdict, Version, WallMillis, Wiring,
};

use super::round_robin;
use crate::controller::{DeviceCheck, Readiness};
use crate::environment::Devices;

/// Suspects that this controller probes concurrently. A dead device holds its place for its whole login timeout, so
/// there is room for several racks of them.
const IN_FLIGHT_MAX: usize = 256;

/// The same for the sweep, which has places of its own.
const SWEEPS_MAX: usize = 128;

/// Sweep probes that start in one tick.
const SWEEPS_PER_TICK: usize = 4;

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

/// The same for the sweep, where a slow device takes seconds.
const SWEEP_STAGGER: Millis = Millis(5000);

/// A reading of Off is reused for this long.
const OFF_MAX_AGE: Millis = Millis(10_000);

/// How often a sweep also looks up the account and the power supplies, which takes a BMC several requests.
const INSPECT_INTERVAL: Millis = Millis(600_000);

/// How long a device takes for a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pace {
    /// For a reading while its host was well, in whole seconds.
    pub(crate) usual: Millis,
    /// For the slowest step of the last probe.
    pub(crate) latest: Millis,
}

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
    /// The accounts that were refused, and are not tried.
    pub(crate) refused: BTreeSet<Account>,
    /// The accounts that are tried again, with the other way to log in.
    pub(crate) varied: BTreeSet<Account>,
    pub(crate) inspects: bool,
    pub(crate) paces: BTreeMap<String, Pace>,
    pub(crate) identity: Option<SystemUuid>,
    /// The boot of the host's last heartbeat before the probe.
    pub(crate) heard: Option<BootId>,
    pub(crate) asked: Millis,
}

/// A device's name and sealed password, which differs each time that an operator gives it.
type Account = (String, Vec<u8>);

fn account(device: &Device) -> Account {
    (device.name(), device.sealed_password.clone())
}

/// The devices' readings, by level.
#[derive(Debug)]
pub(crate) struct ProbeResult {
    pub(crate) request: ProbeRequest,
    pub(crate) levels: Vec<Vec<DeviceReading>>,
}

/// What one device answered.
#[derive(Debug, Clone)]
pub(crate) struct DeviceReading {
    pub(crate) power: Outcome<Power>,
    pub(crate) notes: DeviceNotes,
    latency: Latency,
    off_can_mean_unknown: bool,
}

impl DeviceReading {
    fn of(power: Outcome<Power>) -> Self {
        Self { power, notes: DeviceNotes::default(), latency: Latency::default(), off_can_mean_unknown: false }
    }

    /// Returns the reading as far as the device's trust allows.
    fn believed(&self, device: &Device) -> Outcome<Power> {
        let is_untrusted = matches!(self.power, Outcome::Observed(power) if !device.trust().believes(power));
        if is_untrusted { Outcome::Refused(Refusal::Untrusted) } else { self.power.clone() }
    }

    /// Returns what it says about the chances of a fence. The sweep also reads hosts that a fence has switched off.
    fn check(&self, device: &Device, trigger: Trigger) -> DeviceCheck {
        let mut notes = self.notes.clone();
        let power = match self.believed(device) {
            _ if notes.may_switch == Some(false) => Outcome::Refused(Refusal::Privilege),
            Outcome::Observed(Power::Off) if self.off_can_mean_unknown && trigger == Trigger::Suspect => {
                notes.error = Some(OFF_IN_DOUBT.into());
                Outcome::Unknown(Doubt::Ambiguous)
            }
            power @ (Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_)) => power,
        };
        DeviceCheck { address: device.address.clone(), target: device.details.target.clone(), power, notes }
    }
}

/// Reads every device, level by level. For a suspect it stops at the first level that knows the power state.
pub(crate) async fn probe<D: Devices>(
    devices: D,
    request: ProbeRequest,
    settings: Settings,
    version: Version,
) -> ProbeResult {
    let mut levels = Vec::new();
    for level in &request.levels {
        let asked = level.devices.iter().map(|device| {
            // A suspect is probed again soon. The sweep is not, so a busy moment must not make a host unfenceable.
            let (timeouts, retry_for) = match request.trigger {
                Trigger::Sweep => {
                    (device.longest_timeouts(&settings, version), device.timeouts(&settings, version).reading())
                }
                Trigger::Suspect => {
                    (device.grown_timeouts(&settings, version, 1, request.pace(device).latest), Millis::ZERO)
                }
            };
            let order = OffOrder {
                inspects: request.inspects,
                ..OffOrder::of(device, request.identity, timeouts, retry_for.into())
            };
            let driver = if request.refused.contains(&account(device)) {
                Outcome::Refused(Refusal::Credentials)
            } else {
                devices.device(&request.host, device)
            };
            if let Outcome::Observed(driver) = &driver
                && request.varied.contains(&account(device))
            {
                driver.vary_login();
            }
            read(driver, order)
        });
        let readings = join_all(asked).await;
        let is_known = matches!(power(&evidence(level, &readings)), Some(Outcome::Observed(_)));
        levels.push(readings);
        match request.trigger {
            Trigger::Suspect if is_known => break,
            Trigger::Suspect | Trigger::Sweep => {}
        }
    }
    ProbeResult { request, levels }
}

async fn read<D: FenceDevice>(driver: Outcome<D>, order: OffOrder) -> DeviceReading {
    match driver {
        Outcome::Observed(driver) => {
            let (power, latency) = read_timed(&driver, order).await;
            DeviceReading { power, notes: driver.notes(), latency, off_can_mean_unknown: driver.off_can_mean_unknown() }
        }
        Outcome::Refused(refusal) => DeviceReading::of(Outcome::Refused(refusal)),
        Outcome::Unknown(doubt) => DeviceReading::of(Outcome::Unknown(doubt)),
    }
}

/// Returns a level's readings without those that say nothing about the host (rules 12, 50 and 51 in deploy/docs/safety.md).
fn evidence(level: &Level, readings: &[DeviceReading]) -> Vec<Outcome<Power>> {
    let counted = |(device, reading): (&Device, &DeviceReading)| match reading.power {
        Outcome::Observed(_) if level.wiring() == Some(Wiring::Unconfirmed) => Outcome::Refused(Refusal::Untrusted),
        Outcome::Observed(Power::Off) if reading.off_can_mean_unknown => Outcome::Unknown(Doubt::Ambiguous),
        Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => reading.believed(device),
    };
    level.devices.iter().zip(readings).map(counted).collect()
}

impl ProbeRequest {
    fn pace(&self, device: &Device) -> Pace {
        self.paces.get(&device.name()).copied().unwrap_or_default()
    }
}

impl ProbeResult {
    /// Returns each device that was read, with its reading.
    pub(crate) fn devices(&self) -> impl Iterator<Item = (&Device, &DeviceReading)> {
        self.request.levels.iter().flat_map(|level| &level.devices).zip(self.levels.iter().flatten())
    }

    fn evidence(&self) -> impl DoubleEndedIterator<Item = Vec<Outcome<Power>>> + Clone {
        self.request.levels.iter().zip(&self.levels).map(|(level, readings)| evidence(level, readings))
    }

    /// Returns the first level's known power state, or else the last level's failure.
    pub(crate) fn power(&self) -> Option<Outcome<Power>> {
        let mut levels = self.evidence().filter_map(|outcomes| power(&outcomes));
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

    /// Returns whether every device of some usable level answered, is believed, and may switch.
    pub(crate) fn is_fenceable(&self) -> bool {
        self.request.levels.iter().zip(&self.levels).any(|(level, readings)| {
            let mut checks = level
                .devices
                .iter()
                .zip(readings)
                .map(|(device, reading)| reading.check(device, self.request.trigger).power);
            level.is_usable() && checks.all(|check| matches!(check, Outcome::Observed(_)))
        })
    }

    /// Takes over what the last inspection found, unless this probe made one.
    pub(crate) fn keep_inspection(&mut self, before: Option<&Readiness>) {
        let Some(before) = before.filter(|_| !self.request.inspects) else { return };
        let devices = self.request.levels.iter().flat_map(|level| &level.devices);
        for (device, DeviceReading { notes, .. }) in devices.zip(self.levels.iter_mut().flatten()) {
            let known = before
                .devices
                .iter()
                .find(|known| known.address == device.address && known.target == device.details.target);
            notes.may_switch = notes.may_switch.or_else(|| known?.notes.may_switch);
            notes.power_supplies = known.and_then(|known| known.notes.power_supplies);
        }
    }

    /// Returns the pace of each device after this probe.
    pub(crate) fn paces(&self) -> BTreeMap<String, Pace> {
        let devices = self.request.levels.iter().flat_map(|level| &level.devices);
        let mut paces = BTreeMap::from_iter(devices.map(|device| (device.name(), self.request.pace(device))));
        for (device, reading) in self.devices() {
            let Latency { login, answer } = reading.latency;
            let pace = paces.entry(device.name()).or_default();
            let slowest = Millis(login.max(answer).as_millis().try_into().unwrap_or(u64::MAX));
            let has_answered = matches!(reading.power, Outcome::Observed(_));
            pace.latest = if has_answered { slowest } else { pace.latest.max(slowest) };
            if has_answered && self.request.trigger == Trigger::Sweep {
                pace.usual = Millis(1000).times(answer.as_secs());
            }
        }
        paces
    }

    /// Returns whether every level was read, so that the result says whether the host can be fenced.
    pub(crate) fn is_complete(&self) -> bool {
        self.levels.len() == self.request.levels.len()
    }

    /// Returns the host's fencing readiness after this probe.
    pub(crate) fn readiness(&self, at: WallMillis, before: Option<&Readiness>) -> Readiness {
        let earlier = before.and_then(|before| before.fenceable_at);
        Readiness {
            at,
            devices: self.devices().map(|(device, reading)| reading.check(device, self.request.trigger)).collect(),
            fenceable_at: if self.is_fenceable() { Some(at) } else { earlier },
            unfenceable_since: (!self.is_fenceable())
                .then(|| before.and_then(|before| before.unfenceable_since).unwrap_or(at)),
        }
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
        let (mut requests, soon) = (Vec::new(), now + SWEEP_STAGGER.times(rank));
        let room = SWEEPS_PER_TICK.min(SWEEPS_MAX.saturating_sub(self.in_flight(Trigger::Sweep)));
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
                schedule.next_inspection = Millis::ZERO;
            }
            let is_due = schedule.suspect_since.is_none() && now >= schedule.next_sweep && now >= schedule.not_before;
            if !is_due || self.in_flight.contains_key(&host.id) {
                return ControlFlow::Continue(());
            }
            if requests.len() >= room {
                return ControlFlow::Break(());
            }
            requests.extend(self.request(host, Trigger::Sweep, Millis::ZERO, rank, now));
            ControlFlow::Continue(())
        });
        requests
    }

    /// Records a probe's result.
    pub(crate) fn ended(&mut self, result: &ProbeResult, now: Millis) {
        self.in_flight.remove(&result.request.host);
        let Some(schedule) = self.hosts.get_mut(&result.request.host) else { return };
        schedule.not_before = match result.request.trigger {
            Trigger::Suspect => now + schedule.pause,
            Trigger::Sweep => now + PAUSE_AFTER_SWEEP,
        };
        schedule.next_sweep = now + SWEEP_INTERVAL;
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
            paces: BTreeMap::new(),
            heard: None,
            identity: host.agent.as_ref().and_then(|agent| agent.system_uuid),
            asked: now,
        })
    }
}

#[cfg(test)]
mod tests;
