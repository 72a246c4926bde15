//! Simulated hardware (the laboratory), with a record of what really happened to it.
//!
//! It holds hosts, BMCs, watchdogs, instances and storage, and records each fact whatever the controllers believe.
//! Simulated drivers can be made only from a [`Laboratory`], so no production path can fake a fence.

mod bmc;
mod defect;
mod fact;
mod fallbacks;
mod mode;
mod monitors;
mod partial;
pub mod remote;
pub mod rng;
mod storage;
#[cfg(test)]
mod tests;
mod vm;
mod world;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use bmc::LaboratoryBmc;
pub use defect::{Defect, SHARED_MOUNT};
pub use fact::{Cause, Fact, FactKind, GuestChange, Versions};
pub use fallbacks::{CEPH_FSID, CephHabits, CephSource, LaboratoryCeph, LaboratoryFeeder};
pub use mode::{BmcMode, Feed, GuestMode, HypervisorMode, ServiceMode};
pub use monitors::{LaboratoryMonitors, SERVICE};
pub use partial::LaboratoryStartChecker;
use quorumfence_machine::{BootId, HostId, InstanceId, Millis, Power, SystemUuid, TagChange};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
pub use vm::LaboratoryHypervisor;
use world::World;

use crate::order::Domain;

#[doc(hidden)]
pub use self::{FactKind as Happening, Latencies as Pace};

/// Simulated hardware, shared by the drivers and the checker.
#[derive(Clone)]
pub struct Laboratory {
    world: Arc<Mutex<World>>,
    opened: Instant,
    /// How long a BMC takes to answer, and a hypervisor to start an instance.
    latency: Latencies,
}

/// How long simulated parts take.
#[derive(Debug, Clone, Copy)]
pub struct Latencies {
    /// One answer of a BMC.
    pub bmc: Duration,
    /// From the off order to the power being off.
    pub power_off: Duration,
    /// From the start order to the instance running.
    pub start: Duration,
}

impl Default for Latencies {
    fn default() -> Self {
        Self { bmc: Duration::from_millis(3), power_off: Duration::from_millis(50), start: Duration::from_millis(40) }
    }
}

impl Laboratory {
    /// Opens an empty laboratory. Its clock is the runtime's, so it runs in virtual time where the runtime does.
    pub fn open(latency: Latencies) -> Self {
        Self { world: Arc::default(), opened: Instant::now(), latency }
    }

    /// Adds a host, powered on in its first boot.
    pub fn add_host(&self, host: HostId, machine: SystemUuid, boot: BootId) {
        self.world().add_host(host, machine, boot);
    }

    /// Makes a transient instance run on a host, as it did before the cluster knew it.
    pub fn seed_instance(&self, host: &HostId, mut domain: Domain) {
        domain.details.transient = true;
        self.world().start(host, domain, None);
    }

    /// Defines a guest on a host, which then keeps it across boots.
    pub fn define_instance(&self, host: &HostId, domain: Domain) {
        self.world().define(host, domain);
    }

    /// Installs the start guard on a host.
    pub fn install_guard(&self, host: &HostId) {
        self.world().install_guard(host);
    }

    /// Starts a guest as `virsh start` does, or as `virsh create` where the host has no definition. The start guard may refuse.
    pub fn start_by_hand(&self, host: &HostId, domain: Domain) {
        self.world().start_by_hand(host, domain);
    }

    /// Leaves a server's definition on a host, as Nova has it there. Returns false, and does nothing, unless the host's start
    /// guard is in force and has heard of the server.
    pub fn keep_server(&self, host: &HostId, domain: Domain) -> bool {
        self.world().keep_server(host, domain)
    }

    /// Starts a kept server as `nova-compute` does, and removes its definition. The start guard may refuse.
    pub fn start_kept_server(&self, host: &HostId, instance: InstanceId) {
        self.world().start_kept_server(host, instance);
    }

    /// Saves a defined guest as libvirt-guests does at shutdown: its host resumes it at the next boot.
    pub fn save_instance(&self, instance: InstanceId) {
        self.world().save(instance);
    }

    /// Begins a live migration to a host outside the laboratory. It lasts until the guest's host loses its power.
    pub fn begin_outside_migration(&self, instance: InstanceId) {
        self.world().begin_outside_migration(instance);
    }

    /// Migrates a guest at once to a host outside the laboratory.
    pub fn migrate_out(&self, instance: InstanceId) {
        self.world().depart(instance);
    }

    /// Lets a running guest write to its TPM.
    pub fn write_state(&self, instance: InstanceId) {
        self.world().write_state(instance);
    }

    /// Has a tool start a guest of another UUID on a host, with the disks of this one.
    pub fn start_twin(&self, host: &HostId, original: InstanceId) {
        self.world().start_twin(host, original);
    }

    /// Takes an external snapshot of a running guest whose disk has [versions](Versions::disk).
    pub fn snapshot(&self, instance: InstanceId) {
        self.world().snapshot(instance);
    }

    /// Opts a guest in or out on the host where it runs.
    pub fn tag_instance(&self, instance: InstanceId, enabled: bool) {
        let change = TagChange { enabled: Some(enabled), ..TagChange::default() };
        self.runs_on(instance).iter().for_each(|host| self.world().tag(host, instance, &change));
    }

    /// Ends an instance wherever it runs, as when somebody shuts it down from within.
    pub fn end_instance(&self, instance: InstanceId) {
        let homes = self.runs_on(instance);
        homes.iter().for_each(|host| self.world().stop(host, instance));
    }

    /// Begins to move an instance to another host while it runs, if both hypervisors obey. Its copy there is listed as
    /// moving until the move is finished or given up, or either host loses its power.
    pub fn begin_move(&self, instance: InstanceId, to: &HostId) {
        self.world().begin_move(instance, to);
    }

    /// Finishes a move that began, if both hypervisors obey: the instance runs at its target, and at its source no more.
    pub fn finish_move(&self, instance: InstanceId) {
        self.world().finish_move(instance);
    }

    /// Gives a move up that began: the instance goes on at its source.
    pub fn abandon_move(&self, instance: InstanceId) {
        self.world().drop_incoming(instance);
    }

    /// Returns the host that an instance is being moved to.
    pub fn moves_to(&self, instance: InstanceId) -> Option<HostId> {
        self.world().moves_to(instance)
    }

    /// Cuts a host's power from outside.
    pub fn cut_power(&self, host: &HostId) {
        self.world().power_off(host, Cause::Outside);
    }

    /// Gives a host its power back; it boots anew.
    pub fn restore_power(&self, host: &HostId, boot: BootId) {
        self.world().power_on(host, boot);
    }

    /// Stops feeding a host's watchdog. After `timeout` it cycles the power (IPMI 2.0, section 27.6), unless the
    /// current boot has ended by then.
    pub fn starve_watchdog(&self, host: &HostId, timeout: Duration) {
        self.world().starve_watchdog(host, millis(timeout));
    }

    /// Lets a host's watchdog be fed again.
    pub fn feed_watchdog(&self, host: &HostId) {
        self.world().feed_watchdog(host);
    }

    /// Sets how a host's BMC behaves. What it accepted before happens all the same.
    pub fn set_bmc(&self, host: &HostId, mode: BmcMode) {
        self.world().set_bmc(host, mode);
    }

    /// Returns the state of the outlet that one of a host's power supplies is plugged into.
    pub fn outlet(&self, host: &HostId, feed: Feed) -> Power {
        self.world().outlet(host, feed)
    }

    /// Switches that outlet. The host and its BMC run while one of the two is on.
    pub fn switch_outlet(&self, host: &HostId, feed: Feed, power: Power) {
        self.world().switch_outlet(host, feed, power);
    }

    /// Sets how a host's hypervisor behaves. What it accepted before happens all the same.
    pub fn set_hypervisor(&self, host: &HostId, mode: HypervisorMode) {
        self.world().set_hypervisor(host, mode);
    }

    /// Sets how long a host's next boots take. While it boots it has power, and runs no guest.
    pub fn set_boot_time(&self, host: &HostId, time: Duration) {
        self.world().set_boot_time(host, millis(time));
    }

    /// Completes a boot that is under way.
    pub fn finish_boot(&self, host: &HostId) {
        self.world().finish_boot(host);
    }

    /// Returns whether a host has power and has finished booting.
    pub fn is_up(&self, host: &HostId) -> bool {
        self.world().is_up(host)
    }

    /// Powers a host on in a new boot, unless it is on.
    pub fn power_on(&self, host: &HostId) {
        self.world().power_back_on(host);
    }

    /// Returns whether a host has power.
    pub fn is_on(&self, host: &HostId) -> bool {
        self.world().is_on(host)
    }

    /// Returns the boot that a host is in; `None` while it has no power.
    pub fn boot(&self, host: &HostId) -> Option<BootId> {
        self.world().boot(host)
    }

    /// Returns where an instance runs; more than one host violates S1 in deploy/docs/safety.md.
    pub fn runs_on(&self, instance: InstanceId) -> Vec<HostId> {
        self.world().runs_on(instance)
    }

    /// Returns every fact so far, in order.
    pub fn facts(&self) -> Vec<Fact> {
        self.facts_from(0)
    }

    /// Returns the facts from number `first` on, counted from zero, in order.
    pub fn facts_from(&self, first: usize) -> Vec<Fact> {
        self.world().facts_from(first)
    }

    /// Subscribes to the number of facts, for tasks that react to events such as a spontaneous boot. [`Self::run`]
    /// produces them on time.
    pub fn fact_count(&self) -> watch::Receiver<usize> {
        self.world().fact_count.subscribe()
    }

    /// Runs scheduled events on time, until dropped. Without it they run at the next access.
    pub async fn run(&self) {
        let mut next_due = self.world().next_due.subscribe();
        loop {
            let due = *next_due.borrow_and_update();
            let happens = async {
                match due {
                    Some(at) => sleep_until(self.opened + Duration::from(at)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = next_due.changed() => assert!(changed.is_ok(), "this handle holds the world"),
                () = happens => drop(self.world()),
            }
        }
    }

    /// Returns the BMC of a host as a fencing driver.
    pub fn bmc(&self, host: &HostId) -> LaboratoryBmc {
        LaboratoryBmc::new(self.clone(), host.clone())
    }

    /// Returns the hypervisor of a host.
    pub fn hypervisor(&self, host: &HostId) -> LaboratoryHypervisor {
        LaboratoryHypervisor::new(self.clone(), host.clone())
    }

    /// Returns the time since the laboratory opened.
    pub fn now(&self) -> Millis {
        millis(self.opened.elapsed())
    }

    /// Returns the world as it is now: what was due has happened. It has no invariant that a panic in the middle could
    /// break, so a poisoned lock is taken all the same.
    fn world(&self) -> MutexGuard<'_, World> {
        let mut world = self.world.lock().unwrap_or_else(PoisonError::into_inner);
        world.advance(self.now());
        world
    }
}

impl fmt::Debug for Laboratory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Laboratory").field("now", &self.now()).finish_non_exhaustive()
    }
}

fn millis(duration: Duration) -> Millis {
    Millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
