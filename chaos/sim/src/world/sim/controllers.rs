//! Controllers: processes on machines with a disk, that die, stand still and start again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use quorumfence_machine::{BootId, ClusterId, ControllerId, HostId, LogIndex};
use quorumfence_node_core::controller;
use quorumfence_node_core::controller::Controller;
use quorumfence_raft::{Expect, Fatal, Identity, Replica};
use tokio::time::Instant;

use super::disk::{SimDisk, Trouble};
use super::environment::{SimClock, SimDevices, SimEnvironment, SimProbes, clock_offset};
use super::hosts::{first_boot, host};
use super::network::{SimNetwork, SimNova, SimTransport, Station, wait_until};
use super::nova::Nova;
use super::record::Record;
use super::runtime::{Node, Rate, in_the_world, mix};
use super::{Sim, TIMEOUT, add};
use crate::observation::{Seen, Stop};

/// Where one controller runs.
#[derive(Debug)]
pub(super) struct ControllerNode {
    pub(super) disk: SimDisk,
    /// Its process; a dead one when it does not run.
    pub(super) node: Arc<Node>,
    /// Processes so far: each draws other numbers.
    starts: u64,
    /// Until when it stands still. A short pause does not end a longer one.
    held_until: Arc<Mutex<Instant>>,
    /// How fast its clock goes.
    rate: Rate,
    /// By how much its wall clock is wrong.
    wall_offset_ms: i64,
    /// Its disk was made by a process of it: from then on an empty one is an error.
    opened: Arc<AtomicBool>,
    /// What its last process knew about the machines of hosts.
    pub(super) machines: controller::KnownMachines,
}

impl Sim {
    /// Cuts a controller's power. What its disk had not synced is lost, but for what `keep` says.
    pub fn crash(&self, id: ControllerId, keep: u64) {
        self.network.note(format_args!("crash {id}"));
        self.stop(id, Stop::PowerCut);
        if let Some(controller_node) = self.nodes.get(&id) {
            controller_node.disk.cut_power(keep);
        }
    }

    /// Kills a controller's process; the kernel keeps what it wrote.
    pub(super) fn kill(&self, id: ControllerId) {
        self.network.note(format_args!("kill {id}"));
        self.stop(id, Stop::Killed);
        if let Some(controller_node) = self.nodes.get(&id) {
            controller_node.disk.kill();
        }
    }

    fn stop(&self, id: ControllerId, why: Stop) {
        self.network.remove(id);
        if let Some(controller_node) = self.nodes.get(&id).filter(|controller_node| !controller_node.node.is_dead()) {
            controller_node.node.kill();
            self.record.see(Seen::Stopped { controller: id, why });
        }
    }

    /// Stops controllers' processes for a while, and lets them go on.
    pub async fn pause(&self, ids: &[ControllerId], time: Duration) {
        ids.iter().for_each(|id| self.hold(*id, time));
        // A moment more, so that they run again when this returns.
        tokio::time::sleep(time + Duration::from_millis(1)).await;
    }

    /// The same, without waiting for the end.
    pub(super) fn hold(&self, id: ControllerId, time: Duration) {
        let Some(controller_node) = self.nodes.get(&id) else { return };
        self.network.note(format_args!("pause {id} for {time:?}"));
        controller_node.node.pause();
        let until = Instant::now() + time;
        let held_until = Arc::clone(&controller_node.held_until);
        {
            let mut held_until = held_until.lock().unwrap_or_else(PoisonError::into_inner);
            *held_until = until.max(*held_until);
        }
        let node = Arc::clone(&controller_node.node);
        in_the_world(async move {
            tokio::time::sleep_until(until).await;
            if *held_until.lock().unwrap_or_else(PoisonError::into_inner) <= until {
                node.resume();
            }
        });
    }

    /// Starts a crashed controller again from its disk, and waits until it runs.
    pub async fn restart(&mut self, id: ControllerId) -> anyhow::Result<()> {
        self.start(id, Expect::Existing);
        let runs = wait_until(TIMEOUT, || async { self.network.station(id).is_some() });
        ensure!(runs.await, "{id} does not start");
        Ok(())
    }

    /// Gives a new controller a machine, starts it and waits until it runs.
    pub(super) async fn controller_node(&mut self, id: ControllerId, expect: Expect) -> anyhow::Result<()> {
        self.start(id, expect);
        let runs = wait_until(TIMEOUT, || async { self.network.station(id).is_some() });
        ensure!(runs.await, "{id} does not start");
        Ok(())
    }

    /// Lets the controllers on a host lose their power with it, and start in the host's next boot.
    pub(super) fn tend_controller_on(&mut self, name: &HostId, is_on: bool) {
        let runs_there = |(id, number): (&ControllerId, &u8)| (host(*number) == *name).then_some(*id);
        let ids: Vec<_> = self.below.iter().filter_map(runs_there).filter(|id| self.nodes.contains_key(id)).collect();
        for id in ids {
            let keep = self.rng.draw();
            self.crash(id, keep);
            if is_on {
                self.start(id, Expect::Existing);
            }
        }
    }

    /// Starts a controller that does not run. Whoever opens it may be killed before it is open.
    pub(super) fn start(&mut self, id: ControllerId, expect: Expect) {
        // Controllers are there before the hosts join, which are in their first boot then.
        let boot_of = |number: &u8| match self.hosts.contains_key(&host(*number)) {
            true => self.running_boot(&host(*number)),
            false => Some(first_boot(*number)),
        };
        let boot = self.below.get(&id).map(boot_of);
        let has_power = boot != Some(None);
        if !has_power {
            return;
        }
        let rate = self.rates.get(&id).copied().unwrap_or(Rate::TRUE);
        let controller_node = self.nodes.entry(id).or_insert_with(|| ControllerNode {
            disk: SimDisk::default(),
            node: dead(),
            starts: 0,
            held_until: Arc::new(Mutex::new(Instant::now())),
            rate,
            wall_offset_ms: 0,
            opened: Arc::default(),
            machines: controller::KnownMachines::default(),
        });
        if !controller_node.node.is_dead() {
            return;
        }
        self.network.note(format_args!("start {id}"));
        controller_node.starts += 1;
        controller_node.disk.set_trouble(Trouble::None);
        controller_node.disk.recover();
        add(&mut self.stood, controller_node.node.stood());
        controller_node.node =
            Node::with_rate(mix(self.seed ^ (id.0 << 32) ^ (controller_node.starts << 40)), controller_node.rate);
        controller_node.node.jump_wall(controller_node.wall_offset_ms);
        controller_node.held_until = Arc::new(Mutex::new(Instant::now()));
        let (node, disk) = (Arc::clone(&controller_node.node), controller_node.disk.clone());
        let clock = SimClock { opened: self.opened, offset: clock_offset(id), node: Arc::clone(&node) };
        let (network, record) = (Arc::clone(&self.network), self.record.clone());
        let transport = SimTransport { network: Arc::clone(&network), record: record.clone(), me: id };
        let opened = Arc::clone(&controller_node.opened);
        let expect = if opened.load(Ordering::SeqCst) { expect } else { Expect::New };
        let boot = boot.flatten();
        let nova = self.nova.clone();
        let process = Process { id, node: Arc::clone(&node), disk: disk.clone(), network, record, opened, boot, nova };
        let machines = controller_node.machines.clone();
        let dying = process.clone();
        let setup = quorumfence_raft::Setup {
            identity: Identity { cluster: ClusterId([7; 16]).to_string(), node: id.0 },
            expect,
            options: self.options.clone(),
            kv: disk.clone(),
            files: disk.clone(),
            transport,
            clock: clock.clone(),
            fatal: Fatal::new(move |error| dying.end(&error.to_string())),
            apply_observer: Some(process.record.clerk(id, disk)),
        };
        in_the_world(async move { process.run(setup, clock, machines).await });
    }

    /// Changes how a controller's disk behaves.
    pub(super) fn set_disk(&self, id: ControllerId, trouble: Trouble) {
        if let Some(controller_node) = self.nodes.get(&id) {
            controller_node.disk.set_trouble(trouble);
        }
    }

    /// Lets a controller's wall clock jump.
    pub(super) fn jump_wall(&mut self, id: ControllerId, millis: i64) {
        if let Some(controller_node) = self.nodes.get_mut(&id) {
            controller_node.wall_offset_ms = controller_node.wall_offset_ms.saturating_add(millis);
            controller_node.node.jump_wall(controller_node.wall_offset_ms);
        }
    }
}

/// One process of a controller.
#[derive(Debug, Clone)]
struct Process {
    id: ControllerId,
    node: Arc<Node>,
    disk: SimDisk,
    network: Arc<SimNetwork>,
    record: Record,
    opened: Arc<AtomicBool>,
    /// The boot of the host that it runs on.
    boot: Option<BootId>,
    /// Whose the instances are, where they are not libvirt's.
    nova: Option<Nova>,
}

impl Process {
    async fn run(
        self,
        setup: quorumfence_raft::Setup<SimEnvironment>,
        clock: SimClock,
        machines: controller::KnownMachines,
    ) {
        let Ok(opened) = self.node.spawn(Replica::<SimEnvironment>::open(setup)).await else { return };
        let replica = match opened {
            Ok(replica) => replica,
            Err(error) => return self.end(&error.to_string()),
        };
        self.opened.store(true, Ordering::SeqCst);
        let applied = replica.status().applied.unwrap_or(LogIndex(0));
        let devices = SimDevices { network: Arc::clone(&self.network), me: self.id };
        let probes = SimProbes { network: Arc::clone(&self.network), me: self.id };
        let nova = self.nova.clone().map(|nova| Arc::new(SimNova::new(Arc::clone(&self.network), self.id, nova)));
        let setup = controller::Setup { replica: replica.clone(), devices, probes, clock, boot: self.boot, nova };
        let Ok(controller) = self.node.spawn(async move { Controller::start(setup) }).await else { return };
        if self.node.is_dead() {
            return;
        }
        controller.remember_machines(machines);
        self.record.see(Seen::Running { controller: self.id, applied });
        let station = Station { node: Arc::clone(&self.node), replica: replica.clone(), controller: Some(controller) };
        self.network.install(self.id, station);
        // As `controller run` does: a replica that stopped by itself ends its process.
        if let Ok(why) = self.node.spawn(async move { replica.wait_for_fatal().await }).await {
            self.end(&why);
        }
    }

    /// A process ends itself. What it had under way on the network arrives.
    fn end(&self, why: &str) {
        if !self.node.is_dead() {
            self.network.remove(self.id);
            self.node.kill();
            self.disk.kill();
            self.record.see(Seen::Stopped { controller: self.id, why: Stop::Itself(why.into()) });
        }
    }
}

/// A process that does not run.
fn dead() -> Arc<Node> {
    let node = Node::new(0);
    node.kill();
    node
}

pub(super) fn address(id: ControllerId) -> String {
    format!("{id}:7700")
}
