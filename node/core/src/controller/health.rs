//! Collection of the verdict's inputs. The server and the simulator both use it, and differ only in how one controller's
//! report reaches another.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumfence_drivers::fencing::agent::is_outlet;
use quorumfence_drivers::fencing::identity::is_placeholder;
use quorumfence_drivers::hypervisor::nova::inventory::Inventory;
use quorumfence_machine::health::{ControllerChecks, HostChecks, Inputs, ProbeFailure};
use quorumfence_machine::protection::{ControllerObservation, LossPlans, Observations};
use quorumfence_machine::{ClusterTime, ControllerId, Host, Level, Millis, Settings, State};
use quorumfence_raft::Clock;

use super::{Controller, HostHealth};
use crate::environment::Environment;

/// What one controller tells the others for their verdicts.
#[derive(Debug, Clone)]
pub struct SelfReport {
    /// When it was made or received, on the clock of the controller that holds it.
    pub at: Millis,
    /// The facts that the forecast needs.
    pub observation: ControllerObservation,
    /// `None` from a controller of release 0.3.0.
    pub checks: Option<ControllerChecks>,
    /// The cluster's clock, if the reporter leads.
    pub clock: Option<ClusterTime>,
}

impl SelfReport {
    /// An older report says nothing.
    pub const LIFE: Millis = Millis(10_000);
}

impl<E: Environment> Controller<E> {
    /// Returns what the loops have observed. The caller adds what it knows of Nova, its peers and its notifications.
    pub fn self_report(&self) -> SelfReport {
        let replica = &self.shared.replica;
        let mut checks = ControllerChecks { lacks_boot_id: !self.knows_boot(), ..ControllerChecks::default() };
        let settings = replica.read(State::settings);
        let observation = self.observe(|host, health| {
            let found = host_checks(&settings, host, health);
            if found != HostChecks::default() {
                checks.hosts.insert(host.id.clone(), found);
            }
        });
        let at = self.shared.clock.now();
        SelfReport { at, observation, checks: Some(checks), clock: replica.cluster_time() }
    }

    /// Has the agents check the guests for which these plans count on their hosts.
    pub fn ask_targets(&self, plans: Arc<LossPlans>) {
        let mut local = self.shared.local();
        local.plans_made += u64::from(!Arc::ptr_eq(&local.plans, &plans));
        let earlier = std::mem::replace(&mut local.plans, plans);
        // Freeing a large fleet's plans must not hold heartbeats up.
        drop(local);
        drop(earlier);
    }

    /// Gives the reconciler this controller's copy of Nova's list of servers, or `None` if that is not current.
    pub fn note_servers(&self, servers: Option<Arc<Inventory>>) {
        let earlier = std::mem::replace(&mut self.shared.local().servers, servers);
        // Freeing a large cloud's list must not hold heartbeats up, so the lock is released first.
        drop(earlier);
    }

    /// Puts the reports of all controllers together, this one's among them. [`add_device_facts`] completes the result.
    pub fn health_inputs(&self, reports: BTreeMap<ControllerId, SelfReport>) -> Inputs {
        let replica = &self.shared.replica;
        let now = self.shared.clock.now();
        let leadership = replica.leadership().borrow().clone();
        let leader = match leadership.leader {
            // A leader that no quorum answers keeps its role for a while.
            Some(peer) if peer.id == replica.id() && leadership.lead_term.is_none() => None,
            leader => leader.map(|peer| peer.id),
        };
        let clock = replica.read(|state| state.cluster().map(|cluster| cluster.clock)).unwrap_or_default();
        let mut observations =
            Observations { clock, wall: self.shared.clock.wall(), leader, ..Observations::default() };
        let mut checks = BTreeMap::new();
        for (id, report) in reports {
            let age = now - report.at;
            let leads = Some(id) == leader;
            // A leader's report from before its election does not say who answers it.
            if age > SelfReport::LIFE || (leads && report.observation.answering.is_empty()) {
                continue;
            }
            // Between entries, the cluster's clock advances only at the leader.
            if leads && let Some(then) = report.clock {
                observations.clock = clock.max(ClusterTime(then.0 + age.0));
            }
            observations.controllers.insert(id, ControllerObservation { age, ..report.observation });
            if let Some(found) = report.checks {
                checks.insert(id, found);
            }
        }
        let raft = replica.status();
        Inputs {
            now,
            observations,
            checks,
            members: raft.voters.into_iter().chain(raft.learners).map(|peer| (peer.id, peer.address)).collect(),
            are_voters_changing: raft.changing,
            agent_lease: quorumfence_proto::AGENT_LEASE,
            ..Inputs::default()
        }
    }
}

/// Adds what only the drivers know about the enrolled devices.
pub fn add_device_facts(inputs: &mut Inputs, state: &State) {
    for host in state.hosts() {
        if has_outlets(host) {
            inputs.outlets.insert(host.id.clone(), host.levels().iter().map(count_outlets).collect());
        }
        let uuids = host.devices().filter_map(|device| device.identity);
        inputs.placeholders.extend(uuids.filter(|uuid| is_placeholder(*uuid)));
    }
}

fn count_outlets(level: &Level) -> usize {
    level.devices.iter().filter(|device| is_outlet(&device.details.options)).count()
}

fn has_outlets(host: &Host) -> bool {
    host.levels().iter().any(|level| count_outlets(level) > 0)
}

fn host_checks(settings: &Settings, host: &Host, health: &HostHealth) -> HostChecks {
    let mut checks = HostChecks {
        is_unheard: !HostChecks::is_heard(settings, health.heartbeat_age),
        hypervisor_down_for: health.hypervisor_down_for,
        is_crash_looping: health.crash_looping,
        autostarts: health.autostarts,
        ..HostChecks::default()
    };
    for (address, failure) in health.probes_of(host) {
        if let Some(failure) = failure {
            checks.failed_probes.insert(address.clone(), failure);
        }
    }
    if let Some(readiness) = &health.readiness
        && has_outlets(host)
    {
        let counts = readiness.devices.iter().filter_map(|device| device.notes.power_supplies);
        checks.power_supplies = counts.max();
    }
    checks
}

impl HostHealth {
    /// Returns how the last try of each probe failed, if it did. Probes that the host no longer has are left out.
    pub fn probes_of(&self, host: &Host) -> Vec<(&String, Option<ProbeFailure>)> {
        let Some(enrolment) = &host.enrolment else { return Vec::new() };
        let is_enrolled = |address| enrolment.pings().chain(enrolment.health_checks()).any(|known| known == address);
        let probes = self.probes.iter().filter(|(address, _)| is_enrolled(address));
        probes.map(|(address, outcome)| (address, ProbeFailure::of(outcome))).collect()
    }
}
