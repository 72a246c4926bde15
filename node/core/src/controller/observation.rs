//! A controller's observations for the protection assessment. No decision depends on them.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_drivers::order::FenceDevice;
use quorumfence_drivers::secret;
use quorumfence_machine::health::ProbeFailure;
use quorumfence_machine::protection::{ControllerObservation, LevelCheck};
use quorumfence_machine::{Device, Host, HostId, Level, Millis, Outcome};
use quorumfence_raft::Clock;

use super::{Controller, HostHealth};
use crate::environment::{Devices, Environment};

/// A look at all hosts holds the locks, which heartbeats need, for only so many at a time.
const BATCH: usize = 128;

/// The last check of each fencing level.
#[derive(Debug, Default)]
pub(crate) struct LevelChecks(BTreeMap<HostId, BTreeMap<u8, Checked>>);

#[derive(Debug, Clone)]
struct Checked {
    /// A check says nothing about a level that was changed since.
    fingerprint: u64,
    /// If it failed, of the first of the failures in a row.
    at: Millis,
    failure: Option<String>,
    is_off_in_doubt: bool,
}

/// What a check of one level has found.
#[derive(Debug)]
pub(crate) struct LevelResult<'a> {
    /// From 0.
    pub(crate) number: u8,
    pub(crate) level: &'a Level,
    /// Why each of its devices cannot be used; empty if they all can.
    pub(crate) failures: Vec<String>,
    /// One of its drivers also says Off when it does not know.
    pub(crate) is_off_in_doubt: bool,
}

/// Leaves out what the cluster finds out about the devices, and which key has sealed their secrets.
fn fingerprint(level: &Level) -> u64 {
    let mut hasher = DefaultHasher::new();
    for Device { driver, address, user, sealed_password, details, .. } in &level.devices {
        (driver, address, user, secret::identity(sealed_password), &details.options, &details.budget).hash(&mut hasher);
        for (name, sealed) in &details.sealed_secrets {
            (name, secret::identity(sealed)).hash(&mut hasher);
        }
    }
    hasher.finish()
}

impl LevelChecks {
    pub(crate) fn record(&mut self, host: &HostId, result: LevelResult<'_>, now: Millis) {
        let LevelResult { number, level, failures, is_off_in_doubt } = result;
        let checks = self.0.entry(host.clone()).or_default();
        let (fingerprint, failure) = (fingerprint(level), (!failures.is_empty()).then(|| failures.join("; ")));
        let failed_before =
            checks.get(&number).filter(|last| last.fingerprint == fingerprint && last.failure.is_some());
        let at = failed_before.filter(|_| failure.is_some()).map_or(now, |last| last.at);
        checks.insert(number, Checked { fingerprint, at, failure, is_off_in_doubt });
    }

    pub(crate) fn forget(&mut self, host: &HostId) {
        self.0.remove(host);
    }

    fn copy_for(&self, hosts: &[&Host]) -> Self {
        Self(hosts.iter().filter_map(|host| Some((host.id.clone(), self.0.get(&host.id)?.clone()))).collect())
    }

    fn of(&self, host: &Host, now: Millis) -> BTreeMap<u8, LevelCheck> {
        let checks = (0..).zip(host.levels()).filter_map(|(number, level)| {
            let last = self.0.get(&host.id)?.get(&number).filter(|last| last.fingerprint == fingerprint(level))?;
            let check = LevelCheck {
                age: now - last.at,
                failure: last.failure.clone(),
                is_outlets: level.devices.iter().all(|device| is_outlet(&device.details.options)),
                is_off_in_doubt: last.is_off_in_doubt,
            };
            Some((number, check))
        });
        checks.collect()
    }
}

fn cannot_probe(host: &Host, health: &HostHealth) -> bool {
    health.probes_of(host).iter().any(|(_, failure)| matches!(failure, Some(ProbeFailure::NotSent(_))))
}

impl<E: Environment> Controller<E> {
    /// Returns what the loops observe. The caller adds what it knows of Nova and of notifications.
    pub fn observation(&self) -> ControllerObservation {
        self.observe(|_, _| {})
    }

    /// Returns the [`Self::observation`], and shows each host to the caller on the way.
    pub(super) fn observe(&self, mut visit: impl FnMut(&Host, &HostHealth)) -> ControllerObservation {
        let replica = &self.shared.replica;
        let now = self.shared.clock.now();
        let mut observation = self.observation_without_hosts(now);
        let mut next = replica.read(|state| Some(state.hosts().next()?.id.clone()));
        while let Some(first) = next {
            next = replica.read(|state| {
                let mut hosts = state.hosts_around(&first).take_while(|host| host.id >= first);
                let batch = Vec::from_iter(hosts.by_ref().take(BATCH));
                let local = self.shared.local();
                let healths = Vec::from_iter(batch.iter().map(|host| local.host_health(&host.id, now)));
                let level_checks = local.level_checks.copy_for(&batch);
                drop(local);
                for (host, health) in batch.iter().zip(&healths) {
                    observation.levels.insert(host.id.clone(), level_checks.of(host, now));
                    if cannot_probe(host, health) {
                        observation.unprobed.insert(host.id.clone());
                    }
                    if health.heartbeat_age.is_none() {
                        observation.never_heard.insert(host.id.clone());
                    }
                    visit(host, health);
                }
                hosts.next().map(|host| host.id.clone())
            });
        }
        observation
    }

    fn observation_without_hosts(&self, now: Millis) -> ControllerObservation {
        let replica = &self.shared.replica;
        let mut answering = BTreeSet::new();
        if replica.status().leads {
            answering.extend(replica.answering().into_iter().chain([replica.id()]));
        }
        let hypervisors_down = self.hypervisors_down();
        let local = self.shared.local();
        let ceph_checks = local.ceph_checks.iter().map(|(access, check)| (access.to_string(), check.problem.clone()));
        ControllerObservation {
            boot: self.shared.boot,
            answering,
            hears_dumps: local.view.hears_dumps,
            hypervisors_down,
            ceph_checks: ceph_checks.collect(),
            metadata_servers: local.ceph_checks.values().flat_map(|check| check.metadata_servers.clone()).collect(),
            quorum_tests: Some(local.quorum_tests.report(now, self.shared.clock.wall())),
            timers: local.timer_problems.clone(),
            ..ControllerObservation::default()
        }
    }

    /// Returns how long the last test of this controller's disk took to sync.
    pub fn last_sync_time(&self) -> Millis {
        self.shared.local().quorum_tests.last_sync_time()
    }

    /// Records the result of an operator's test of a level: why each of its devices cannot be used.
    pub fn note_level_test(&self, host: &HostId, (number, level): (u8, &Level), failures: Vec<String>) {
        let mut drivers = level.devices.iter().map(|device| self.shared.devices.device(host, device));
        let is_off_in_doubt =
            drivers.any(|driver| matches!(driver, Outcome::Observed(driver) if driver.off_can_mean_unknown()));
        let now = self.shared.clock.now();
        self.shared.local().level_checks.record(host, LevelResult { number, level, failures, is_off_in_doubt }, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{Log, host};

    #[test]
    fn a_failure_dates_from_the_first_in_a_row_and_a_changed_level_is_unchecked() {
        let mut row = Log::of(&["a"]).state.host(&host("a")).unwrap().clone();
        let mut checks = LevelChecks::default();
        let mut age_after = |failures: &[String], at| {
            let result =
                LevelResult { number: 0, level: &row.levels()[0], failures: failures.into(), is_off_in_doubt: false };
            checks.record(&row.id, result, Millis(at));
            checks.of(&row, Millis(100))[&0].age.0
        };
        let failed = ["no answer".to_string()];
        assert_eq!(
            [age_after(&[], 10), age_after(&failed, 20), age_after(&failed, 30), age_after(&[], 40)],
            [90, 80, 80, 60]
        );
        row.enrolment.as_mut().unwrap().levels[0].devices[0].sealed_password.push(1);
        assert_eq!(checks.of(&row, Millis(100)), BTreeMap::new());
    }
}
