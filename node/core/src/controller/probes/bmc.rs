//! BMC probe: reads a host's power state from its fencing devices.
//!
//! A host is probed as soon as its heartbeats are late. A slow sweep covers all hosts, to find unfenceable ones in
//! advance. Probes only read; the executor switches power.

mod schedule;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use quorumfence_drivers::fencing::agent::too_slow;
use quorumfence_drivers::fencing::sequence::{Latency, OffOrder, read_timed};
use quorumfence_drivers::order::{DeviceNotes, FenceDevice, OFF_IN_DOUBT, TimerReading};
use quorumfence_machine::protection::describe_check;
use quorumfence_machine::{
    BootId, Device, Doubt, HostId, Level, Millis, Outcome, Power, PowerReading, Refusal, Settings, SystemUuid, Version,
    WallMillis, Wiring,
};

pub(crate) use self::schedule::Scheduler;
use crate::controller::observation::LevelResult;
use crate::controller::{DeviceCheck, LocalState, Readiness};
use crate::environment::Devices;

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
    /// The host's segment has the BMC timer.
    pub(crate) reads_timer: bool,
    pub(crate) paces: BTreeMap<String, Pace>,
    pub(crate) identity: Option<SystemUuid>,
    /// The boot of the host's last heartbeat before the probe.
    pub(crate) heard: Option<BootId>,
    pub(crate) asked: Millis,
}

/// A device's name and the identity of its sealed password, which differs each time that an operator gives it.
type Account = (String, Vec<u8>);

fn account(device: &Device) -> Account {
    (device.name(), quorumfence_drivers::secret::identity(&device.sealed_password).into())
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
    /// Why an order would not get through in time, although it answered.
    too_slow: Option<String>,
}

impl DeviceReading {
    fn of(power: Outcome<Power>) -> Self {
        Self {
            power,
            notes: DeviceNotes::default(),
            latency: Latency::default(),
            off_can_mean_unknown: false,
            too_slow: None,
        }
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
            Outcome::Observed(Power::On) if self.too_slow.is_some() => {
                notes.error.clone_from(&self.too_slow);
                Outcome::Refused(Refusal::PermitEnded)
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
                // Only a device that names the machine is certainly this host's BMC.
                reads_timer: request.reads_timer && device.identity.is_some(),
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
            read(driver, order, device, &settings)
        });
        let readings = join_all(asked).await;
        let is_known = match power(&evidence(level, &readings)) {
            Some(Outcome::Observed(Power::On)) => !request.reads_timer || level.names_its_machine(),
            Some(Outcome::Observed(Power::Off)) => true,
            Some(Outcome::Refused(_) | Outcome::Unknown(_)) | None => false,
        };
        levels.push(readings);
        match request.trigger {
            Trigger::Suspect if is_known => break,
            Trigger::Suspect | Trigger::Sweep => {}
        }
    }
    ProbeResult { request, levels }
}

async fn read<D: FenceDevice>(
    driver: Outcome<D>,
    order: OffOrder,
    device: &Device,
    settings: &Settings,
) -> DeviceReading {
    match driver {
        Outcome::Observed(driver) => {
            let (power, latency) = read_timed(&driver, order).await;
            let took = Millis(latency.answer.as_millis().try_into().unwrap_or(u64::MAX));
            DeviceReading {
                power,
                notes: driver.notes(),
                latency,
                off_can_mean_unknown: driver.off_can_mean_unknown(),
                too_slow: too_slow(device, took, settings),
            }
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

    /// Returns the timer of the first BMC that reads the host On.
    fn timer(&self) -> Option<TimerReading> {
        let mut answered =
            self.devices().filter(|(device, reading)| reading.believed(device) == Outcome::Observed(Power::On));
        answered.find_map(|(_, reading)| reading.notes.timer.clone())
    }

    /// Records what the BMC timer showed. The probe ended just now.
    pub(crate) fn record_timer(&self, local: &mut LocalState, settings: &Settings, now: Millis) {
        let host = &self.request.host;
        if !self.request.reads_timer {
            local.timer_problems.remove(host);
            return;
        }
        let problem = match self.timer() {
            Some(TimerReading::RunDown(run_down)) => {
                local.view.read_timer(host, now, Some(run_down), settings);
                "its BMC's timer has not been seen to count down and be restarted".into()
            }
            Some(TimerReading::Unusable(why)) => {
                local.view.read_timer(host, now, None, settings);
                why
            }
            Some(TimerReading::NoAnswer) | None => {
                "no BMC that names its machine has answered Get Watchdog Timer".into()
            }
        };
        let is_trusted = local.view.hosts.get(host).is_some_and(|observed| observed.trusts_timer());
        local.timer_problems.insert(host.clone(), if is_trusted { String::new() } else { problem });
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

    /// Returns the result of each level that was read.
    pub(crate) fn level_results(&self) -> impl Iterator<Item = LevelResult<'_>> {
        (0..).zip(&self.request.levels).zip(&self.levels).map(|((number, level), readings)| {
            let failures = level.devices.iter().zip(readings).filter_map(|(device, reading)| {
                let DeviceCheck { power, notes, .. } = reading.check(device, self.request.trigger);
                (!matches!(power, Outcome::Observed(_)))
                    .then(|| describe_check(&device.name(), &power, notes.error.as_deref()))
            });
            let is_off_in_doubt = readings.iter().any(|reading| reading.off_can_mean_unknown);
            LevelResult { number, level, failures: failures.collect(), is_off_in_doubt }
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

#[cfg(test)]
mod tests;
