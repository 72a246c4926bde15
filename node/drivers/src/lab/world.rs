//! The state of the simulated hardware.

mod boot;
mod defined;
mod devices;
mod fallbacks;
mod health;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{
    BootId, HostId, InstanceId, InstanceState, Mailbox, Millis, Power, Stamp, SystemUuid, Token,
};
use tokio::sync::watch;

use super::fact::{Cause, Fact, FactKind};
use super::mode::{BmcMode, Feed, HypervisorMode};
use super::storage::Storage;
use crate::order::{Domain, StartPlan};

/// How long a power cycle leaves a host off: the minimum of IPMI 2.0 (section 28.3).
const CYCLE: Millis = Millis(1000);

#[derive(Debug, Default)]
pub(super) struct World {
    now: Millis,
    hosts: BTreeMap<HostId, Machine>,
    storage: Storage,
    /// The storage heartbeat files.
    stamps: BTreeMap<HostId, Stamp>,
    /// The mailboxes, each with whether it is revoked.
    mailboxes: BTreeMap<Mailbox, bool>,
    /// The hosts that Ceph refuses.
    blocklist: BTreeSet<HostId>,
    /// How many releases of each session with CephFS were sent.
    releases: BTreeMap<std::num::NonZeroU64, u64>,
    /// Scheduled events, by time and then by insertion. They run even if the caller has stopped waiting.
    due: BTreeMap<(Millis, u64), Due>,
    orders: u64,
    /// The last version of any guest's disks or state.
    last_version: u32,
    facts: Vec<Fact>,
    /// The number of facts.
    pub(super) fact_count: watch::Sender<usize>,
    /// The time of the next scheduled event.
    pub(super) next_due: watch::Sender<Option<Millis>>,
}

/// A scheduled event.
#[derive(Debug, PartialEq, Eq)]
enum Due {
    /// A BMC cuts the power, even if the sender no longer wants that.
    Off(HostId),
    /// The power comes back by itself.
    On(HostId),
    /// The operating system comes up, if the host is still in this boot.
    Booted { host: HostId, boot: BootId },
    /// A watchdog runs out, if the host is still in this boot.
    Expiry { host: HostId, boot: BootId },
    /// The same for the watchdog that a feeder has armed.
    Reset { host: HostId, boot: BootId },
    /// A hypervisor starts an instance, if the host is still in this boot.
    Start { host: HostId, boot: BootId, domain: Domain, plan: StartPlan, token: Token },
    /// A hypervisor gives up starting an instance, in this boot.
    GiveUp { host: HostId, boot: BootId, domain: Domain },
    /// A hypervisor stops an instance, if the host is still in this boot.
    Stop { host: HostId, boot: BootId, instance: InstanceId },
}

#[derive(Debug)]
struct Machine {
    id: SystemUuid,
    boot: Option<BootId>,
    last_boot: BootId,
    /// From power to a running operating system.
    boot_time: Millis,
    is_booting: bool,
    bmc: BmcMode,
    /// Until when the BMC is rebooting.
    bmc_away_until: Millis,
    /// Requests received while overloaded.
    bmc_asked: u32,
    /// The power when the BMC's mode was set.
    power_then: Power,
    /// The feeds whose outlets are switched off.
    dead_feeds: BTreeSet<Feed>,
    hypervisor: HypervisorMode,
    /// What it listed when its mode was set, if that was in this boot.
    listed_then: Vec<Domain>,
    running: BTreeMap<InstanceId, Domain>,
    /// Copies that live migrations are bringing here. They do not run, and are listed as moving.
    incoming: BTreeMap<InstanceId, Domain>,
    /// Guests that migrated away and have not returned. libvirt stores this for persistent domains, and sends an event
    /// for the others.
    departed: BTreeMap<InstanceId, Domain>,
    /// Guests in a live migration to a host outside the laboratory. It lasts until this host loses its power.
    leaving: BTreeSet<InstanceId>,
    changes: watch::Sender<u64>,
    /// The guests whose start the guard has deferred in this boot.
    deferred: BTreeSet<InstanceId>,
    disk: defined::Disk,
    health: health::Health,
    fallbacks: fallbacks::Hardware,
}

impl Machine {
    fn power(&self) -> Power {
        if self.boot.is_some() { Power::On } else { Power::Off }
    }

    /// Returns whether it could take part in a live migration.
    fn can_move(&self) -> bool {
        match self.hypervisor {
            HypervisorMode::Works | HypervisorMode::LosesAnswer | HypervisorMode::Stale => !self.fallbacks.is_hung,
            HypervisorMode::Fails
            | HypervisorMode::Hangs
            | HypervisorMode::Late(_)
            | HypervisorMode::RefusesLate(_) => false,
        }
    }
}

impl World {
    pub(super) fn add_host(&mut self, host: HostId, id: SystemUuid, boot: BootId) {
        let machine = Machine {
            id,
            boot: Some(boot),
            last_boot: boot,
            boot_time: Millis::ZERO,
            is_booting: false,
            bmc: BmcMode::default(),
            bmc_away_until: Millis::ZERO,
            bmc_asked: 0,
            power_then: Power::On,
            dead_feeds: BTreeSet::new(),
            hypervisor: HypervisorMode::default(),
            listed_then: Vec::new(),
            running: BTreeMap::new(),
            incoming: BTreeMap::new(),
            departed: BTreeMap::new(),
            leaving: BTreeSet::new(),
            changes: watch::Sender::new(0),
            deferred: BTreeSet::new(),
            disk: defined::Disk::default(),
            health: health::Health::default(),
            fallbacks: fallbacks::Hardware::default(),
        };
        self.hosts.insert(host, machine);
    }

    pub(super) fn is_on(&self, host: &HostId) -> bool {
        self.boot(host).is_some()
    }

    pub(super) fn boot(&self, host: &HostId) -> Option<BootId> {
        self.hosts.get(host)?.boot
    }

    pub(super) fn machine_id(&self, host: &HostId) -> Option<SystemUuid> {
        self.hosts.get(host).map(|machine| machine.id)
    }

    pub(super) fn hypervisor_mode(&self, host: &HostId) -> HypervisorMode {
        self.hosts.get(host).map_or(HypervisorMode::Hangs, |machine| machine.hypervisor)
    }

    pub(super) fn set_hypervisor(&mut self, host: &HostId, mode: HypervisorMode) {
        let listed = self.listed(host);
        if let Some(machine) = self.hosts.get_mut(host) {
            machine.hypervisor = mode;
            machine.listed_then = listed;
        }
    }

    pub(super) fn listed_then(&self, host: &HostId) -> Vec<Domain> {
        self.hosts.get(host).map(|machine| machine.listed_then.clone()).unwrap_or_default()
    }

    /// Runs every event that is due by `now`, each at its own time.
    pub(super) fn advance(&mut self, now: Millis) {
        while let Some(next) = self.due.first_entry().filter(|next| next.key().0 <= now) {
            self.now = self.now.max(next.key().0);
            match next.remove() {
                Due::Off(host) => self.power_off(&host, Cause::Bmc),
                Due::On(host) => self.power_back_on(&host),
                Due::Booted { host, boot } => {
                    if self.boot(&host) == Some(boot) {
                        self.finish_boot(&host);
                    }
                }
                Due::Expiry { host, boot } | Due::Reset { host, boot } => {
                    if self.boot(&host) == Some(boot) {
                        self.power_off(&host, Cause::Watchdog);
                    }
                }
                Due::Start { host, boot, domain, plan, token } => {
                    if self.boot(&host) == Some(boot) {
                        self.start_planned(&host, domain, &plan, Some(token));
                    }
                }
                // It was listed until now, and has never run.
                Due::GiveUp { .. } => {}
                Due::Stop { host, boot, instance } => {
                    if self.boot(&host) == Some(boot) {
                        self.stop_copy(&host, instance);
                    }
                }
            }
        }
        self.now = self.now.max(now);
        self.publish_next_due();
    }

    fn schedule(&mut self, after: Millis, due: Due) {
        self.orders += 1;
        self.due.insert((self.now + after, self.orders), due);
        self.publish_next_due();
    }

    fn publish_next_due(&mut self) {
        let next = self.due.keys().next().map(|(at, _)| *at);
        self.next_due.send_if_modified(|last_reported| std::mem::replace(last_reported, next) != next);
    }

    /// Takes a start order, unless the instance runs or the same order waits to be carried out. Returns false when the host
    /// has no power to take it.
    pub(super) fn order_start(
        &mut self,
        host: &HostId,
        domain: Domain,
        plan: StartPlan,
        token: Token,
        after: Millis,
    ) -> bool {
        let Some(boot) = self.boot(host) else { return false };
        let instance = domain.instance;
        let order = Due::Start { host: host.clone(), boot, domain, plan, token };
        let runs = self.hosts.get(host).is_some_and(|machine| machine.running.contains_key(&instance));
        if !runs && self.due.values().all(|due| *due != order) {
            self.schedule(after, order);
        }
        true
    }

    /// Takes a start order that will fail so much later, unless it is being carried out already. Returns false when the host
    /// has no power to take it.
    pub(super) fn order_failing_start(&mut self, host: &HostId, domain: Domain, after: Millis) -> bool {
        let Some(boot) = self.boot(host) else { return false };
        if !self.is_being_started(domain.instance, host) {
            self.schedule(after, Due::GiveUp { host: host.clone(), boot, domain });
        }
        true
    }

    /// Returns whether a host has yet to carry out an order to start an instance in its present boot.
    pub(super) fn is_being_started(&self, id: InstanceId, at: &HostId) -> bool {
        self.starting(at).any(|domain| domain.instance == id)
    }

    /// Returns what a host is starting in its present boot.
    fn starting(&self, at: &HostId) -> impl Iterator<Item = &Domain> {
        let present = self.boot(at);
        self.due.values().filter_map(move |due| match due {
            Due::Start { host, boot, domain, .. } | Due::GiveUp { host, boot, domain } => {
                (host == at && Some(*boot) == present).then_some(domain)
            }
            Due::Off(_)
            | Due::On(_)
            | Due::Booted { .. }
            | Due::Expiry { .. }
            | Due::Reset { .. }
            | Due::Stop { .. } => None,
        })
    }

    /// Takes an order to stop an instance. A host without power has stopped it already.
    pub(super) fn order_stop(&mut self, host: &HostId, instance: InstanceId, after: Millis) {
        if let Some(boot) = self.boot(host) {
            self.schedule(after, Due::Stop { host: host.clone(), boot, instance });
        }
    }

    pub(super) fn starve_watchdog(&mut self, host: &HostId, timeout: Millis) {
        if let Some(boot) = self.boot(host) {
            self.schedule(timeout, Due::Expiry { host: host.clone(), boot });
        }
    }

    pub(super) fn feed_watchdog(&mut self, of: &HostId) {
        self.due.retain(|_, due| !matches!(due, Due::Expiry { host, .. } if host == of));
    }

    pub(super) fn power_off(&mut self, host: &HostId, cause: Cause) {
        match cause {
            Cause::Bmc | Cause::Watchdog => {}
            // An external power cut cancels any automatic power-on.
            Cause::Outside => self.forget_return(host),
        }
        let Some(machine) = self.hosts.get_mut(host) else { return };
        if machine.boot.take().is_none() {
            return;
        }
        let returns_after = match (cause, machine.bmc) {
            (Cause::Bmc, BmcMode::PowersBackOn(after)) => Some(super::millis(after)),
            (Cause::Watchdog, _) => Some(CYCLE),
            (Cause::Outside, _)
            | (
                Cause::Bmc,
                BmcMode::Works
                | BmcMode::Silent
                | BmcMode::Ignores
                | BmcMode::RefusesLogin
                | BmcMode::Late(_)
                | BmcMode::Stale
                | BmcMode::Busy
                | BmcMode::LosesAnswer
                | BmcMode::Restarts(_)
                | BmcMode::Slow(_)
                | BmcMode::SaysOff
                | BmcMode::Falters,
            ) => None,
        };
        machine.lose_unflushed_state();
        machine.incoming.clear();
        machine.departed.clear();
        machine.leaving.clear();
        machine.deferred.clear();
        machine.listed_then.clear();
        machine.health = health::Health::default();
        machine.fallbacks.lose_power();
        let ended = std::mem::take(&mut machine.running);
        self.note(FactKind::PowerOff { host: host.clone(), cause });
        for instance in ended.into_keys() {
            self.end(host, instance);
        }
        if let Some(after) = returns_after {
            self.schedule(after, Due::On(host.clone()));
        }
    }

    /// Starts an instance where it does not run already. Does nothing on a host without power.
    pub(super) fn start(&mut self, host: &HostId, domain: Domain, token: Option<Token>) {
        let Some(machine) = self.hosts.get_mut(host).filter(|machine| machine.is_up()) else { return };
        let instance = domain.instance;
        if machine.incoming.contains_key(&instance) {
            return;
        }
        machine.departed.remove(&instance);
        machine.deferred.remove(&instance);
        machine.health.crashed.remove(&instance);
        if machine.running.insert(instance, domain).is_none() {
            machine.changes.send_modify(|changes| *changes += 1);
            self.note(FactKind::Started { instance, host: host.clone(), token });
            self.open_volume(instance, host);
            self.block_writes(host, &[instance]);
        }
    }

    fn open_volume(&mut self, instance: InstanceId, host: &HostId) {
        if let Some(other) = self.storage.open(instance, host) {
            self.note(FactKind::Corrupted { instance, writers: [other, host.clone()] });
        }
    }

    /// Cleans up after an instance has stopped on a host.
    fn end(&mut self, host: &HostId, instance: InstanceId) {
        self.drop_incoming(instance);
        self.storage.close(instance, host);
        self.note(FactKind::Ended { instance, host: host.clone() });
    }

    pub(super) fn stop(&mut self, host: &HostId, instance: InstanceId) {
        let Some(machine) = self.hosts.get_mut(host) else { return };
        let was_coming = machine.incoming.remove(&instance).is_some();
        let ran = machine.running.remove(&instance).is_some();
        machine.health.guests.remove(&instance);
        if machine.health.crashed.remove(&instance).is_some() || was_coming || ran {
            machine.changes.send_modify(|changes| *changes += 1);
        }
        if ran {
            self.end(host, instance);
        }
    }

    /// Begins to move what runs elsewhere to a host with power: a copy that does not run yet is listed there.
    pub(super) fn begin_move(&mut self, instance: InstanceId, to: &HostId) {
        let mut homes = self.hosts.iter().filter(|(_, machine)| machine.running.contains_key(&instance));
        let (Some((from, machine)), None) = (homes.next(), homes.next()) else { return };
        let may_move = from != to && self.moves_to(instance).is_none() && machine.can_move();
        let domain = machine.running.get(&instance).filter(|_| may_move).cloned();
        let target = self.hosts.get_mut(to).filter(|machine| machine.is_up() && machine.can_move());
        if let (Some(mut domain), Some(target)) = (domain, target)
            && !target.refuses_migration(&domain)
        {
            (domain.autostart, domain.details.booted) = (false, false);
            target.incoming.insert(instance, domain);
            target.changes.send_modify(|changes| *changes += 1);
        }
    }

    /// Ends a move that began, if both hypervisors obey: what runs at its source runs at its target from now on.
    pub(super) fn finish_move(&mut self, instance: InstanceId) {
        let Some(to) = self.moves_to(instance) else { return };
        let ends = |(host, machine): &(&HostId, &Machine)| **host == to || machine.running.contains_key(&instance);
        if !self.hosts.iter().filter(ends).all(|(_, machine)| machine.can_move()) {
            return;
        }
        let domain = self.hosts.get_mut(&to).and_then(|machine| machine.incoming.remove(&instance));
        for from in self.runs_on(instance) {
            self.migrate_state(instance, &from, &to);
            self.leave(&from, instance, domain.clone());
        }
        if let Some(domain) = domain {
            self.arrive(&to, domain);
        }
    }

    /// Has a migration take a guest away that none of these hosts receives.
    pub(super) fn depart(&mut self, instance: InstanceId) {
        for from in self.runs_on(instance) {
            let domain = self.hosts.get(&from).and_then(|source| source.running.get(&instance)).cloned();
            self.leave(&from, instance, domain);
        }
    }

    fn leave(&mut self, from: &HostId, instance: InstanceId, domain: Option<Domain>) {
        self.stop(from, instance);
        if let (Some(source), Some(domain)) = (self.hosts.get_mut(from), domain) {
            source.departed.insert(instance, domain);
        }
    }

    /// Gives a move up: what is at the target vanishes.
    pub(super) fn drop_incoming(&mut self, instance: InstanceId) {
        for machine in self.hosts.values_mut() {
            if machine.incoming.remove(&instance).is_some() {
                machine.changes.send_modify(|changes| *changes += 1);
            }
        }
    }

    /// Returns the host that an instance is being moved to.
    pub(super) fn moves_to(&self, instance: InstanceId) -> Option<HostId> {
        let mut targets = self.hosts.iter().filter(|(_, machine)| machine.incoming.contains_key(&instance));
        targets.next().map(|(host, _)| host.clone())
    }

    pub(super) fn is_coming(&self, instance: InstanceId, to: &HostId) -> bool {
        self.hosts.get(to).is_some_and(|machine| machine.incoming.contains_key(&instance))
    }

    /// Returns a host's inventory: running, starting, incoming and migrated guests. As in libvirt, starting guests are
    /// listed like incoming ones: paused.
    pub(super) fn listed(&self, host: &HostId) -> Vec<Domain> {
        let Some(machine) = self.hosts.get(host) else { return Vec::new() };
        let in_state = |state| move |domain: &Domain| Domain { state, ..domain.clone() };
        let is_there = |id: &InstanceId| machine.running.contains_key(id) || machine.incoming.contains_key(id);
        let starting: BTreeMap<InstanceId, &Domain> = self
            .starting(host)
            .filter(|domain| !is_there(&domain.instance))
            .map(|domain| (domain.instance, domain))
            .collect();
        let is_away =
            |(id, _): &(&InstanceId, &Domain)| !machine.incoming.contains_key(id) && !starting.contains_key(id);
        let departed = machine.departed.iter().filter(is_away).map(|(_, domain)| domain);
        let incoming = machine.incoming.values().map(|domain| machine.listed_as_incoming(domain));
        let departed = departed.map(in_state(InstanceState::Migrated));
        let starting = starting.values().copied().map(in_state(InstanceState::Moving));
        let mut listed: Vec<Domain> =
            machine.running.values().cloned().chain(incoming).chain(starting).chain(departed).collect();
        machine.add_crashed(&mut listed);
        machine.add_stopped(&mut listed);
        listed
    }

    pub(super) fn runs_on(&self, instance: InstanceId) -> Vec<HostId> {
        let runs = |(_, machine): &(&HostId, &Machine)| machine.running.contains_key(&instance);
        self.hosts.iter().filter(runs).map(|(host, _)| host.clone()).collect()
    }

    pub(super) fn changes(&self, host: &HostId) -> Option<watch::Receiver<u64>> {
        self.hosts.get(host).map(|machine| machine.changes.subscribe())
    }

    pub(super) fn facts_from(&self, first: usize) -> Vec<Fact> {
        self.facts.get(first..).map(<[Fact]>::to_vec).unwrap_or_default()
    }

    fn note(&mut self, what: FactKind) {
        self.facts.push(Fact { at: self.now, what });
        self.fact_count.send_replace(self.facts.len());
    }
}
