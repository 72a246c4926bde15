//! Hosts: hardware in the laboratory with an agent on it, as long as it has power.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorumfence_drivers::hypervisor::{describe::describe, needs::HostView};
use quorumfence_drivers::lab::Feed;
use quorumfence_drivers::lab::Versions;
use quorumfence_drivers::order::Domain;
use quorumfence_machine::health::GuestState;
use quorumfence_machine::{
    Added, BootId, Device, DeviceDetails, Driver, Enrolment, Host, HostId, HostState, Instance, InstanceId,
    InstanceState, Joiner, Level, LogIndex, Millis, Refused, Role, Segment, SystemUuid,
};
use quorumfence_node_core::agent;
use quorumfence_node_core::message::Controllers;
use quorumfence_raft::Peer;
use tokio::sync::{mpsc, oneshot};

use super::agent_process::{ArrivalNotice, NOTICES_MAX, StopSignal, run_agent};
use super::controllers::address;
use super::environment::{SimClock, SimEnvironment};
use super::network::{STORAGE, SimLink, host_address};
use super::nova::Nova;
use super::runtime::{Node, Rate, in_the_world, mix};
use super::{Sim, add};
use crate::cluster::{INSTANCES, Machine, Vm};
use crate::fault::{Gear, Levels};
use crate::observation::{HostFact, Seen};
use crate::swarm::Guests;

/// From power to a running agent.
const BOOT_TIME: Duration = Duration::from_millis(800);

/// The machine of no host.
pub(super) const STRANGER: SystemUuid = SystemUuid([0xee; 16]);

/// One host of the simulation.
#[derive(Debug)]
pub(super) struct HostNode {
    pub(super) number: u8,
    /// The agent's process.
    pub(super) node: Arc<Node>,
    /// The boot that the agent runs in; none while it does not.
    pub(super) boot: Option<BootId>,
    /// Agents so far.
    starts: u64,
    /// Boots so far.
    boots: u64,
    /// The controllers that its agents remember.
    known: Arc<Mutex<Option<Controllers>>>,
    /// What its agents refused, boot by boot.
    refused: Arc<Mutex<BTreeMap<BootId, Vec<Refused>>>>,
    memory_mib: u64,
    /// The addresses that controllers ping.
    pings: Vec<String>,
    /// Asks the agent to announce a stop and to end.
    pub(super) stop: Option<oneshot::Sender<StopSignal>>,
    /// The way from its start guard to the agent.
    pub(super) arrivals: Option<mpsc::Sender<ArrivalNotice>>,
}

impl HostNode {
    /// Returns a process on another machine that has booted from a copy of this host's system disk.
    pub(super) fn copy_of(original: &Self, seed: u64) -> Self {
        let known = original.known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Self {
            node: Node::new(mix(seed)),
            known: Arc::new(Mutex::new(known)),
            refused: Arc::default(),
            pings: Vec::new(),
            stop: None,
            arrivals: None,
            ..*original
        }
    }
}

impl Sim {
    /// Cuts a host's power: its tasks end where they stand.
    pub fn cut_power(&mut self, host: &HostId) {
        self.network.note(format_args!("power cut {host}"));
        self.laboratory().cut_power(host);
        self.tend();
    }

    /// Gives a host its power back; its agent starts a little later.
    pub(super) fn restore_power(&mut self, host: &HostId) {
        let Some(host_node) = self.hosts.get_mut(host) else { return };
        host_node.boots += 1;
        let boot = next_boot(host_node.number, host_node.boots);
        self.network.note(format_args!("power on {host}"));
        self.laboratory().restore_power(host, boot);
    }

    pub(super) async fn add_host(&mut self, number: u8, instances: u8) -> anyhow::Result<()> {
        let autostart = |which: u8| self.guests != Guests::Transient && (number + which).is_multiple_of(2);
        let guest = |which: u8| {
            let plain = Domain { autostart: autostart(which), ..domain(number, which) };
            let domain =
                if self.versions { with_versions(plain, (number / 2 + which).is_multiple_of(2)) } else { plain };
            self.with_shared_disk(self.with_ceph_disk(domain, (number + which).is_multiple_of(4)))
        };
        let domains = (0..instances).map(guest).collect();
        let levels = Levels(vec![vec![Gear::Bmc]]);
        let machine = Machine {
            number,
            memory_mib: self.memory_mib,
            levels: Some(levels),
            ping: self.ping,
            storage_ping: self.storage_ping,
            controllers: Vec::new(),
            instances: Vec::new(),
        };
        self.add_host_node(&machine, domains).await
    }

    /// Adds a host as a scenario describes it.
    pub(super) async fn add_machine(&mut self, machine: &Machine) -> anyhow::Result<()> {
        let mut domains = Vec::new();
        for vm in &machine.instances {
            let id = InstanceId([INSTANCES + u8::try_from(self.domains.len() + domains.len())?; 16]);
            let domain = if self.guests == Guests::Transient { described(id, vm) } else { defined(id, vm) };
            domains.push(self.with_shared_disk(self.with_ceph_disk(domain, vm.outside_ceph)));
        }
        self.add_host_node(machine, domains).await
    }

    async fn add_host_node(&mut self, machine: &Machine, domains: Vec<Domain>) -> anyhow::Result<()> {
        let Machine { number, memory_mib, ping, storage_ping, .. } = *machine;
        let (host, boot) = (host(number), first_boot(number));
        self.laboratory().add_host(host.clone(), SystemUuid([number; 16]), boot);
        let needs = domains.iter().map(|domain| (domain.instance, domain.memory_mib)).collect();
        self.record.see(Seen::Memory { host: host.clone(), mib: memory_mib, needs });
        if let Some(nova) = &self.nova {
            nova.add_host(host.clone(), memory_mib);
            let has_local_disk =
                |domain: &Domain| machine.instances.iter().any(|vm| vm.local_disk && vm.name == domain.name);
            domains.iter().for_each(|domain| nova.add_server(host.clone(), domain.clone(), has_local_disk(domain)));
        }
        for domain in domains {
            self.domains.insert(domain.name.clone(), domain.clone());
            if self.means.lease.is_some() {
                self.waiting_guests.push((host.clone(), domain));
            } else {
                self.start_first_copy(&host, domain);
            }
        }
        if self.guests == Guests::Guarded || self.nova.is_some() {
            self.laboratory().install_guard(&host);
        }
        self.join(host.as_str(), Role::Agent, Joiner::Agent { host: host.clone() }).await?;
        let addresses = [ping.then(|| host.to_string()), storage_ping.then(|| format!("{host}{STORAGE}"))];
        let pings: Vec<String> = addresses.into_iter().flatten().collect();
        if ping {
            self.record.see(Seen::Host {
                host: host.clone(),
                fact: HostFact::Probed { networks: 1 + u8::from(storage_ping) },
            });
        }
        if self.monitors {
            self.record.see(Seen::Host { host: host.clone(), fact: HostFact::Monitored });
        }
        if let Some(levels) = &machine.levels {
            for change in self.enrolling(&host, enrolment(number, levels, &pings)) {
                self.propose(change).await?;
            }
        }
        let node = Node::new(0);
        node.kill();
        let (known, refused) = (Arc::default(), Arc::default());
        let host_node = HostNode {
            number,
            node,
            boot: None,
            starts: 0,
            boots: 0,
            known,
            refused,
            memory_mib,
            pings,
            stop: None,
            arrivals: None,
        };
        self.hosts.insert(host.clone(), host_node);
        self.start_agent(&host, boot, Duration::ZERO);
        Ok(())
    }

    pub(super) fn start_first_copy(&self, host: &HostId, domain: Domain) {
        if self.guests == Guests::Transient {
            self.laboratory().seed_instance(host, domain);
        } else {
            self.laboratory().define_instance(host, domain.clone());
            self.laboratory().start_by_hand(host, domain);
        }
    }

    /// Lets agents follow their hosts: none without power, and a new one in each boot.
    pub(super) fn tend(&mut self) {
        self.tend_members();
        self.save_known_machines();
        self.tend_moves();
        self.tend_guarded_moves();
        self.tend_servers();
        self.tend_lifecycle();
        self.tend_feeders();
        self.ask_targets();
        let changed: Vec<(HostId, Option<BootId>)> = self
            .hosts
            .iter()
            .map(|(host, host_node)| (host.clone(), host_node.boot, self.running_boot(host)))
            .filter(|(_, runs, is)| runs != is)
            .map(|(host, _, is)| (host, is))
            .collect();
        for (host, boot) in changed {
            self.tend_controller_on(&host, boot.is_some());
            match boot {
                Some(boot) => self.start_agent(&host, boot, BOOT_TIME),
                None => self.end_agent(&host),
            }
        }
    }

    /// People start what is off on a host that Nova has it on, once the log has admitted that host.
    fn tend_servers(&self) {
        self.nova.iter().for_each(Nova::tend);
        let Some((nova, leader)) = self.nova.as_ref().zip(self.leader()) else { return };
        nova.start_what_is_off(!self.has_lasting_faults, |host| {
            let admitted = self.read(leader, |state| state.host(host).and_then(Host::up_boot)).flatten();
            admitted.is_some() && admitted == self.laboratory().boot(host)
        });
    }

    /// Returns the boot of a host whose operating system runs.
    pub(super) fn running_boot(&self, host: &HostId) -> Option<BootId> {
        self.laboratory().boot(host).filter(|_| self.laboratory().is_up(host))
    }

    /// Starts an agent anew in the boot that its host is in.
    pub(super) fn restart_agent(&mut self, host: &HostId) {
        if let Some(boot) = self.running_boot(host) {
            self.end_agent(host);
            self.start_agent(host, boot, Duration::from_millis(200));
        }
    }

    /// Names the present members to agents that know none of them any more, as a person would in their configuration. A
    /// controller that is no member tells an agent nothing.
    pub(super) fn guide_agents(&mut self) {
        let leader = self.leader().and_then(|id| self.network.station(id));
        let Some(members) = leader.map(|leader| leader.replica.applied_members().peers) else { return };
        let is_lost = |host_node: &HostNode| {
            let known = host_node.known.lock().unwrap_or_else(PoisonError::into_inner);
            let is_there = |peer: &Peer| members.iter().any(|member| member.id == peer.id);
            known.as_ref().is_some_and(|known| !known.peers.iter().any(is_there))
        };
        let lost: Vec<HostId> =
            self.hosts.iter().filter(|(_, host_node)| is_lost(host_node)).map(|(host, _)| host.clone()).collect();
        for host in lost {
            if let Some(host_node) = self.hosts.get(&host)
                && let Some(known) = &mut *host_node.known.lock().unwrap_or_else(PoisonError::into_inner)
            {
                known.peers.clone_from(&members);
            }
            self.restart_agent(&host);
        }
    }

    /// Holds a host's agent for a while.
    pub(super) fn freeze(&self, host: &HostId, time: Duration) {
        let Some(host_node) = self.hosts.get(host) else { return };
        host_node.node.pause();
        let node = Arc::clone(&host_node.node);
        in_the_world(async move {
            tokio::time::sleep(time).await;
            node.resume();
        });
    }

    /// Records what `status` shows about hosts and defined guests, for the checker of L4.
    pub(super) fn record_status(&self) {
        let Some((leader, health)) = self.leader().zip(self.health()) else { return };
        if self.read(leader, |state| state.protects_hosts()) == Some(true) {
            self.record_conditions(&health);
        }
        if self.guests == Guests::Transient {
            return;
        }
        let guests_that_are = |states: &[GuestState]| {
            health.guests.iter().filter(|(_, state)| states.contains(state)).map(|(id, _)| *id).collect()
        };
        self.record.see(Seen::Shown {
            down: guests_that_are(&[GuestState::Down, GuestState::Stalled, GuestState::Unknown]),
            twice: guests_that_are(&[GuestState::RunsTwice]),
        });
    }

    fn end_agent(&mut self, host: &HostId) {
        if let Some(host_node) = self.hosts.get_mut(host) {
            host_node.node.kill();
            host_node.boot = None;
        }
    }

    pub(super) fn agent_setup(
        &self,
        host_node: &HostNode,
        link: SimLink,
        boot: BootId,
    ) -> agent::Setup<SimEnvironment> {
        let nodes = self.nodes.keys().map(|id| Peer { id: *id, address: address(*id) }).collect();
        let hypervisor = self.laboratory().hypervisor(&link.host);
        let monitors = self.monitors_of(&link.host);
        let (known, refused) = (Arc::clone(&host_node.known), Arc::clone(&host_node.refused));
        let refusals = refused.lock().unwrap_or_else(PoisonError::into_inner).get(&boot).cloned().unwrap_or_default();
        let remembered = known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let controllers = remembered.unwrap_or(Controllers { at: LogIndex(0), peers: nodes });
        agent::Setup {
            bmc_address: Box::new(|| None),
            host: link.name.clone(),
            boot,
            system_uuid: Some(SystemUuid([host_node.number; 16])),
            memory_mib: host_node.memory_mib,
            lease: agent::LEASE,
            controllers,
            hypervisor,
            link,
            clock: SimClock {
                opened: self.opened,
                offset: Millis(u64::from(host_node.number) * 7_000),
                node: Arc::clone(&host_node.node),
            },
            refusals,
            save_refusals: Box::new(move |refusals| {
                let mut refused = refused.lock().unwrap_or_else(PoisonError::into_inner);
                refused.insert(boot, refusals.to_vec());
                true
            }),
            save_controllers: Box::new(move |controllers| {
                *known.lock().unwrap_or_else(PoisonError::into_inner) = Some(controllers.clone());
            }),
            laboratory: false,
            monitors,
        }
    }

    fn start_agent(&mut self, host: &HostId, boot: BootId, after: Duration) {
        let Some(host_node) = self.hosts.get_mut(host) else { return };
        host_node.node.kill();
        host_node.starts += 1;
        host_node.boot = Some(boot);
        let rate = self.host_rates.get(&host_node.number).copied().unwrap_or(Rate::TRUE);
        let seed = self.seed ^ (u64::from(host_node.number) << 48) ^ (host_node.starts << 56);
        let node = Node::with_rate(mix(seed), rate);
        add(&mut self.stood, host_node.node.stood());
        host_node.node = Arc::clone(&node);
        let (stop, stopped) = oneshot::channel();
        host_node.stop = Some(stop);
        let (arrivals, notices) = mpsc::channel(NOTICES_MAX);
        host_node.arrivals = Some(arrivals);
        let address = host_address(host_node.number);
        let link = SimLink { network: Arc::clone(&self.network), host: host.clone(), name: host.clone(), address };
        let setup = self.agent_setup(&self.hosts[host], link, boot);
        let (starting, record) = (Arc::clone(&node), self.record.clone());
        node.spawn(async move {
            tokio::time::sleep(after).await;
            starting.spawn(run_agent(setup, stopped, notices, record));
        });
    }
}

/// Returns the name of host `number`.
pub fn host(number: u8) -> HostId {
    format!("host{number}").parse().expect("'host' and digits are a name")
}

/// Returns the first instance that runs on host `number` at first.
pub fn instance(number: u8) -> InstanceId {
    nth_instance(number, 0)
}

/// Whether the quorum takes a host for alive.
pub(super) fn stands(host: &Host) -> bool {
    match host.state {
        HostState::New | HostState::Up { .. } => true,
        HostState::Lost { .. } | HostState::Fencing { .. } | HostState::Fenced { .. } => false,
    }
}

/// The host on which an instance is to be started.
pub(super) fn target(instance: &Instance) -> Option<HostId> {
    instance.assignment().map(|assignment| assignment.host.clone())
}

fn nth_instance(number: u8, which: u8) -> InstanceId {
    let mut bytes = [number; 16];
    bytes[15] = number.wrapping_add(which.wrapping_mul(64));
    InstanceId(bytes)
}

pub fn first_boot(number: u8) -> BootId {
    BootId([number; 16])
}

pub fn next_boot(number: u8, boots: u64) -> BootId {
    let mut bytes = [number; 16];
    bytes[8..].copy_from_slice(&boots.to_be_bytes());
    BootId(bytes)
}

impl Sim {
    /// Returns the enrolment of a host with these levels.
    pub(super) fn enrolled_with(&self, host: &HostId, levels: &Levels) -> Option<Enrolment> {
        self.hosts.get(host).map(|host_node| enrolment(host_node.number, levels, &host_node.pings))
    }
}

fn enrolment(number: u8, levels: &Levels, pings: &[String]) -> Enrolment {
    let level = |gear: &Vec<Gear>| Level { devices: gear.iter().map(|gear| device(number, gear)).collect() };
    let levels = levels.0.iter().map(level).collect();
    let mut enrolment =
        Enrolment { segment: Segment::default().id, ping: None, health: None, levels, more_probes: Default::default() };
    enrolment.set_probes(pings.to_vec(), Vec::new());
    enrolment
}

fn device(number: u8, gear: &Gear) -> Device {
    let own = Some(SystemUuid([number; 16]));
    let (driver, address, identity) = match gear {
        Gear::Bmc => (Driver::Laboratory, format!("bmc{number}:623"), own),
        Gear::Pdu => (Driver::Laboratory, format!("pdu{number}:161"), None),
        Gear::Feed(Feed::A) => (Driver::Laboratory, "pdu-a:161".into(), None),
        Gear::Feed(Feed::B) => (Driver::Laboratory, "pdu-b:161".into(), None),
        Gear::PduOf(other) => (Driver::Laboratory, format!("pdu{number}-to-{other}:161"), None),
        Gear::Agent => (Driver::Laboratory, format!("agent{number}:623"), None),
        Gear::Ipmi => (Driver::Ipmi, format!("ipmi{number}:623"), None),
        Gear::BmcOf(other) => {
            let other: u8 = other.as_str().trim_start_matches("host").parse().unwrap_or_default();
            (Driver::Laboratory, format!("bmc{other}:623"), Some(SystemUuid([other; 16])))
        }
        Gear::StrangeBmc => (Driver::Laboratory, format!("strange{number}:623"), Some(STRANGER)),
        Gear::CabledTo(other) => (Driver::Laboratory, format!("bmc{number}-to-{other}:623"), None),
    };
    // Before cluster version 4 a device has no target, and hosts cannot share an address.
    let target = if matches!(gear, Gear::Feed(_) | Gear::PduOf(_)) { format!("plug={number}") } else { String::new() };
    let options = (!target.is_empty()).then(|| ("plug".into(), number.to_string())).into_iter().collect();
    Device {
        driver,
        address,
        user: "fence".into(),
        sealed_password: Vec::new(),
        suite: None,
        identity,
        details: Added(DeviceDetails { target, options, ..DeviceDetails::default() }),
    }
}

pub(super) fn domain(number: u8, which: u8) -> Domain {
    let name = format!("vm{number}{}", char::from(b'a' + which % 26));
    described(nth_instance(number, which), &Vm::of(name))
}

pub fn described(id: InstanceId, vm: &Vm) -> Domain {
    let Vm { name, priority, memory_mib, ha, .. } = vm.clone();
    let tag = if priority == 500 { String::new() } else { format!(" priority='{priority}'") };
    let definition = format!(
        "<domain type='qemu'><name>{name}</name><uuid>{id}</uuid><memory unit='MiB'>{memory_mib}</memory>\
         <metadata><vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='{ha}'{tag}/></metadata></domain>"
    );
    running(&definition)
}

fn defined(id: InstanceId, vm: &Vm) -> Domain {
    let disk = "<devices><disk type='block'><source dev='/dev/local/disk'/></disk></devices></domain>";
    let definition = described(id, vm).definition.replace("</domain>", if vm.local_disk { disk } else { "</domain>" });
    let domain = Domain { autostart: vm.autostart, ..running(&definition) };
    if vm.tpm { with_versions(domain, true) } else { domain }
}

fn with_versions(domain: Domain, has_tpm: bool) -> Domain {
    let tpm = if has_tpm { "<tpm><backend type='emulator'/></tpm>" } else { "" };
    let devices = format!("<devices>{}{tpm}</devices></domain>", Versions::disk(domain.instance));
    Domain { autostart: domain.autostart, ..running(&domain.definition.replace("</domain>", &devices)) }
}

pub(super) fn running(definition: &str) -> Domain {
    let domain =
        describe(definition, None, &HostView::default()).expect("a scenario's names and sizes make a definition");
    Domain { state: InstanceState::Running, ..domain }
}
