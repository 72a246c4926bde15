//! Ceph fencing, self-fencing and the BMC timer in the simulation: feeder processes, and an operator's opt-in.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::ensure;
use async_trait::async_trait;
use futures_util::FutureExt;
use quorumfence_drivers::lab::{CEPH_FSID, LaboratoryFeeder};
use quorumfence_drivers::order::{Domain, FeederLink, FeederRequest, FeederStatus, WatchdogDevice};
use quorumfence_machine::{
    Added, BootId, Change, FallbackStep, FencingPatch, Host, HostId, HostStep, InstanceState, LeaseStage, Millis,
    PolicyChange, Segment, SegmentPatch, State, WatchdogFencing,
};
use quorumfence_node_core::feeder::{FeederDrivers, FeederService};
use tokio::time::sleep;

use super::Sim;
use super::environment::{SimClock, SimEnvironment};
use super::hosts::running;
use super::play::TICK;
use super::runtime::{Node, Rate, mix};
use crate::swarm::Guests;

/// The shortest lease keeps the drills short.
const DRILL_LEASE: Millis = Millis(20_000);

/// A start guard's table follows the log within this time.
const TABLE_DELAY: Millis = Millis(3000);

/// Time for each step of the opt-in.
const STEP_TIMEOUT: Millis = Millis(120_000);

/// The feeder of each host whose operating system runs.
#[derive(Debug, Clone, Default)]
pub(super) struct Feeders(Arc<Mutex<BTreeMap<HostId, FeederProcess>>>);

#[derive(Debug)]
struct FeederProcess {
    boot: BootId,
    node: Arc<Node>,
    devices: Arc<LaboratoryFeeder>,
    service: Arc<FeederService<SimEnvironment>>,
}

#[derive(Debug)]
struct SimFeederLink {
    feeders: Feeders,
    host: HostId,
}

impl Feeders {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<HostId, FeederProcess>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl FeederLink for SimFeederLink {
    async fn exchange(&self, request: FeederRequest) -> Result<FeederStatus, String> {
        let feeders = self.feeders.lock();
        let feeder = feeders.get(&self.host).filter(|feeder| feeder.boot == request.boot);
        Ok(feeder.ok_or("no feeder runs")?.service.exchange(request))
    }
}

/// Returns whether no host that is up waits for a lease, or is still to get one for a protected guest.
pub(super) fn are_watchdogs_settled(state: &State) -> bool {
    state.hosts().filter(|host| host.up_boot().is_some()).all(|host| match host.lease() {
        Some(lease) => lease.stage == LeaseStage::Armed,
        None => {
            let mut guests = state.instances_of(&host.id);
            // After a reboot the feeder may not have reported its device yet.
            let was_drilled = host.fallbacks().is_some_and(|fallbacks| fallbacks.drilled.is_some());
            !was_drilled || !guests.any(|guest| guest.ha_enabled && guest.state == InstanceState::Running)
        }
    })
}

impl Sim {
    pub(super) fn has_feeders(&self) -> bool {
        self.means.lease.is_some() || self.means.bmc_heartbeat
    }

    pub(super) fn feeder_link(&self, host: &HostId) -> Option<Arc<dyn FeederLink>> {
        self.has_feeders().then(|| Arc::new(SimFeederLink { feeders: self.feeders.clone(), host: host.clone() }) as _)
    }

    /// Gives a guest a disk in Ceph if the run needs that, and perhaps one elsewhere.
    pub(super) fn with_ceph_disk(&self, domain: Domain, has_another: bool) -> Domain {
        if !self.means.has_ceph_disks() {
            return domain;
        }
        let disk = |protocol: &str, target: &str| {
            format!(
                "<disk type='network'><source protocol='{protocol}' name='vms/{}'><host name='{protocol}' port='1'/></source>\
                 <target dev='{target}'/></disk>",
                domain.name
            )
        };
        let disks = match (has_another, self.means.ceph) {
            (false, _) => disk("rbd", "vdx"),
            (true, true) => disk("rbd", "vdx") + &disk("nbd", "vdy"),
            // This guest goes on working on a host that has lost Ceph.
            (true, false) => disk("nbd", "vdy"),
        };
        let definition = match domain.definition.split_once("</devices>") {
            Some((devices, rest)) => format!("{devices}{disks}</devices>{rest}"),
            None => domain.definition.replace("</domain>", &format!("<devices>{disks}</devices></domain>")),
        };
        Domain { autostart: domain.autostart, ..running(&definition) }
    }

    /// Lets feeders follow their hosts, as the service manager does.
    pub(super) fn tend_feeders(&self) {
        if !self.has_feeders() {
            return;
        }
        let mut feeders = self.feeders.lock();
        for (_, ended) in feeders.extract_if(.., |host, feeder| self.running_boot(host) != Some(feeder.boot)) {
            ended.node.kill();
        }
        for (host, host_node) in &self.hosts {
            if let Some(boot) = self.running_boot(host).filter(|_| !feeders.contains_key(host)) {
                feeders.insert(host.clone(), self.start_feeder(host, host_node.number, boot));
            }
        }
    }

    fn start_feeder(&self, host: &HostId, number: u8, boot: BootId) -> FeederProcess {
        let rate = self.host_rates.get(&number).copied().unwrap_or(Rate::TRUE);
        let node = Node::with_rate(mix(self.seed ^ u64::from(number)), rate);
        let devices = Arc::new(self.laboratory().feeder(host));
        let drivers = FeederDrivers { watchdog: devices.clone(), mailboxes: devices.clone(), timer: devices.clone() };
        let clock = SimClock { opened: self.opened, offset: Millis::ZERO, node: Arc::clone(&node) };
        let service = Arc::new(FeederService::new(drivers, clock));
        let running = Arc::clone(&service);
        node.spawn(async move { running.run().await });
        FeederProcess { boot, node, devices, service }
    }

    pub(super) fn kill_feeder(&self, host: &HostId) {
        if let Some(feeder) = self.feeders.lock().remove(host) {
            feeder.node.kill();
            feeder.devices.close();
        }
    }

    /// Returns whether a host is about to be reset, because its feeder was killed while the watchdog was armed.
    pub(super) fn awaits_reset(&self) -> bool {
        let feeders = self.feeders.lock();
        feeders.values().any(|feeder| feeder.devices.examine().now_or_never().is_some_and(|device| device.is_err()))
    }

    pub(super) fn repair_ceph(&self, host: &HostId) {
        self.laboratory().set_entry_stuck(host, false);
        self.laboratory().with_ceph_habits(host, |ceph| ceph.are_orders_late = false);
    }

    /// Repairs Ceph, and presses the reset button of each host that hangs.
    pub(super) fn heal_fallbacks(&mut self) {
        for host in Vec::from_iter(self.hosts.keys().cloned()) {
            self.repair_ceph(&host);
            if self.laboratory().is_hung(&host) {
                self.cut_power(&host);
                self.restore_power(&host);
            }
        }
    }

    /// Switches the run's means on in an armed cluster. Watchdogs are drilled before the guests start.
    pub(super) async fn opt_in(&mut self) -> anyhow::Result<()> {
        if self.means.is_none() {
            return Ok(());
        }
        self.set_fencing(FencingPatch {
            ceph: self.means.ceph.then(|| CEPH_FSID.parse().expect("it is an fsid")),
            watchdog: Some(WatchdogFencing(self.means.lease.map(|_| "/shared".into()))),
            lease: Some(DRILL_LEASE),
            bmc_heartbeat: Some(self.means.bmc_heartbeat),
        })
        .await?;
        self.opt_in_to_reactions().await?;
        let Some(lease) = self.means.lease else { return Ok(()) };
        self.tend_until("every feeder sees its directory", |_, host| {
            host.feeder().is_some_and(|feeder| !feeder.directory_id.is_empty())
        })
        .await?;
        // In two halves, so that each host has a peer that is up.
        let hosts = Vec::from_iter(self.hosts.keys().cloned());
        for half in hosts.chunks(hosts.len().div_ceil(2)) {
            self.drill_watchdogs(half).await?;
        }
        self.set_fencing(FencingPatch { lease: Some(lease), ..FencingPatch::default() }).await?;
        self.start_waiting_guests().await
    }

    async fn start_waiting_guests(&mut self) -> anyhow::Result<()> {
        let guests = std::mem::take(&mut self.waiting_guests);
        if self.guests != Guests::Transient {
            guests.iter().for_each(|(host, domain)| self.laboratory().define_instance(host, domain.clone()));
            self.tend_until("every guest is registered", |state, _| {
                guests.iter().all(|(_, domain)| state.instance(&domain.instance).is_some())
            })
            .await?;
            let laboratory = self.laboratory().clone();
            let tables_are_written = laboratory.now() + TABLE_DELAY;
            self.tend_until("the start guards know them", |_, _| laboratory.now() >= tables_are_written).await?;
        }
        guests.iter().for_each(|(host, domain)| self.start_first_copy(host, domain.clone()));
        self.tend_until("every guest is protected by a watchdog", |state, host| {
            let mut own = guests.iter().filter(|(home, _)| *home == host.id);
            own.all(|(_, domain)| {
                let runs = state.instance(&domain.instance).is_some_and(|guest| guest.state == InstanceState::Running);
                runs && (host.has_armed_watchdog() || !domain.ha_enabled)
            })
        })
        .await
    }

    async fn set_fencing(&self, fencing: FencingPatch) -> anyhow::Result<()> {
        let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
        self.propose(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })).await.map(drop)
    }

    async fn drill_watchdogs(&mut self, hosts: &[HostId]) -> anyhow::Result<()> {
        for host in hosts {
            self.propose(Change::HostMaintenance { host: host.clone(), reason: Some("drill".into()) }).await?;
            self.propose(Change::Host { host: host.clone(), step: HostStep::Fallback(FallbackStep::Drill) }).await?;
        }
        self.tend_until("the watchdogs pass their drills", |_, host| {
            let sees_directory = host.feeder().is_some_and(|feeder| !feeder.directory_id.is_empty());
            let is_back = host.up_boot().is_some() && host.up_boot() == host.agent.as_ref().map(|agent| agent.boot);
            !hosts.contains(&host.id) || (host.has_drilled_watchdog() && is_back && sees_directory)
        })
        .await?;
        for host in hosts {
            self.propose(Change::HostMaintenance { host: host.clone(), reason: None }).await?;
        }
        Ok(())
    }

    /// Waits until the leader's state says something of every host.
    async fn tend_until(&mut self, what: &str, holds: impl Fn(&State, &Host) -> bool) -> anyhow::Result<()> {
        let deadline = self.laboratory().now() + STEP_TIMEOUT;
        loop {
            self.tend();
            let of_all = |state: &State| state.hosts().all(|host| holds(state, host));
            if self.leader().and_then(|leader| self.read(leader, of_all)) == Some(true) {
                return Ok(());
            }
            ensure!(self.laboratory().now() < deadline, "it did not happen within {STEP_TIMEOUT} that {what}");
            sleep(TICK).await;
        }
    }
}

/// Returns whether no host that is up still reports Ceph's refusal. Its agent notices the end of that at its next check.
pub(super) fn is_ceph_back(state: &State) -> bool {
    let may_be_blocked = |host: &&Host| state.fencing_options(host).is_some_and(|options| options.ceph.0.is_some());
    let mut hosts = state.hosts().filter(|host| host.up_boot().is_some()).filter(may_be_blocked);
    hosts.all(|host| host.storage().is_none_or(|storage| storage.failed().next().is_none()))
}
