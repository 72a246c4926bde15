//! The simulator: the production controllers and agents with the real openraft, under one seed and in virtual time.
//!
//! Hidden public items are shared with the real worlds of `quorumfence-chaos`.

mod agent_process;
mod around;
pub mod asides;
mod controllers;
mod copies;
mod defects;
pub mod disk;
mod durable_stores;
mod duties;
pub mod environment;
mod fallbacks;
mod faulty_checks;
mod forecast;
mod guarded_moves;
mod guilt;
mod hosts;
mod inflict;
mod lasting;
mod lifecycle;
mod members;
mod monitors;
pub mod network;
mod nova;
mod operator_actions;
mod order;
mod partial;
mod placement;
mod play;
mod record;
pub mod runtime;
pub mod scenario;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use quorumfence_drivers::lab::{Laboratory, Latencies};
use quorumfence_drivers::order::Domain;
use quorumfence_machine::{
    Actor, Change, ClusterId, ControllerId, EventRecord, Fence, Host, HostId, JoinTokenId, Joiner, LogIndex, Millis,
    Reply, Role, Segment, Settings, Stage, State, Version,
};
use quorumfence_raft::{Expect, Failpoint, Options, Peer, Term};
use tokio::time::Instant;

use crate::nemesis::Sight;
use crate::observation::{HostFact, Seen};
use crate::rng::Rng;
use crate::swarm::{Guests, MEMORY_MIB, Means, Profile};
use asides::Asides;
use controllers::{ControllerNode, address};
use hosts::{HostNode, stands};
#[doc(hidden)]
pub use hosts::{described, first_boot, next_boot};
pub use hosts::{host, instance};

#[doc(hidden)]
pub use inflict::{bmc as bmc_mode, hypervisor as hypervisor_mode};
use network::{NetworkEvent, Place, SimNetwork, wait_until};
use nova::Nova;
#[doc(hidden)]
pub use operator_actions::{COPY, MOVE_MAX, act_as_operator, homes};
#[doc(hidden)]
pub use play::due;
pub use play::{Ended, Run, play, play_guilty, play_under};
use record::Record;
#[doc(hidden)]
pub use record::told;
use runtime::{Rate, Schedule, mix};

#[doc(hidden)]
pub use self::scenario as story;

/// Timeout of every wait in the simulation, in simulated time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with hosts and instances, under one seed.
#[derive(Debug)]
pub struct Sim {
    seed: u64,
    opened: Instant,
    options: Options,
    network: Arc<SimNetwork>,
    record: Record,
    /// Set for as long as every alarm is needless.
    alarms: Option<forecast::Alarms>,
    /// The cluster version that an upgrade puts in force.
    version: Version,
    /// Whether the script leaves faults in place, and has L6 judged.
    has_lasting_faults: bool,
    check_faults: faulty_checks::CheckFaults,
    nodes: BTreeMap<ControllerId, ControllerNode>,
    hosts: BTreeMap<HostId, HostNode>,
    /// Second machines with the names of hosts.
    copies: BTreeMap<HostId, HostNode>,
    /// The number of the host that a controller runs on; most have a machine of their own.
    below: BTreeMap<ControllerId, u8>,
    /// Memory for instances of each host that a seed adds.
    memory_mib: u64,
    /// Whether it is pinged.
    ping: bool,
    /// Whether it is also pinged on the storage network.
    storage_ping: bool,
    /// Whether the newest cluster version is put in force before the segment is created.
    upgraded: bool,
    pending: lifecycle::Pending,
    /// What kind of guests it has.
    guests: Guests,
    /// Whether its agent has monitors.
    monitors: bool,
    /// Whether guests have versions of their disks and state.
    versions: bool,
    means: Means,
    feeders: fallbacks::Feeders,
    /// When the targets get their next questions.
    next_plans: Millis,
    /// Guests that start once the watchdogs are drilled.
    waiting_guests: Vec<(HostId, Domain)>,
    members: members::Members,
    /// How fast the clocks of controllers go; true where nothing is said.
    rates: BTreeMap<ControllerId, Rate>,
    /// The same of hosts, by number.
    host_rates: BTreeMap<u8, Rate>,
    /// What other hands may start and move, by name.
    domains: BTreeMap<String, Domain>,
    /// The settings that people turn back to once all is healed; none where a scenario says what they do.
    usual: Option<Settings>,
    /// Hosts that were taken to another segment, where they may have stayed without a fencing level.
    regrouped: BTreeSet<HostId>,
    /// Hosts whose BMC has refused its password, or has answered for another machine.
    locked_out: BTreeSet<HostId>,
    moves: operator_actions::Moves,
    guarded_moves: guarded_moves::GuardedMoves,
    /// Whose the instances are, where they are not libvirt's.
    nova: Option<Nova>,
    asides: Asides,
    /// How often a task stood at each point, on nodes that are no more.
    stood: BTreeMap<Failpoint, u64>,
    /// Who led in each term.
    led: BTreeMap<Term, ControllerId>,
    /// Who does what an operator does.
    operator: Person,
    rng: Rng,
}

/// Somebody at the command line, and the reason that they type.
#[derive(Debug, Clone, Copy)]
struct Person {
    name: &'static str,
    reason: &'static str,
}

fn add(sums: &mut BTreeMap<Failpoint, u64>, parts: BTreeMap<Failpoint, u64>) {
    for (point, times) in parts {
        *sums.entry(point).or_default() += times;
    }
}

/// Runs a simulation to its end on a scheduler that `seed` decides.
pub fn run<T, F>(seed: u64, play: impl FnOnce(Sim) -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    Schedule::Shuffled.run(seed, async { play(Sim::new(seed)).await })?
}

impl Sim {
    fn new(seed: u64) -> Self {
        let laboratory = Laboratory::open(Latencies::default());
        let network = SimNetwork::new(laboratory.clone(), mix(seed));
        let record = Record::new(laboratory.clone());
        let clerk = record.clone();
        network.set_witness(Arc::new(move |event| match event {
            NetworkEvent::OffSent { controller, host } => clerk.see(Seen::OffSent { controller, host }),
            NetworkEvent::WrongOutlet { host, meant } => {
                clerk.see(Seen::Host { host, fact: HostFact::WrongOutlet { meant } })
            }
            NetworkEvent::OnSent { controller, host } => {
                clerk.see(Seen::Host { host, fact: HostFact::OnSent { controller } })
            }
        }));
        runtime::in_the_world(async move { laboratory.run().await });
        Self {
            seed,
            opened: Instant::now(),
            options: Options::default(),
            network,
            record,
            nodes: BTreeMap::new(),
            hosts: BTreeMap::new(),
            below: BTreeMap::new(),
            memory_mib: MEMORY_MIB,
            ping: false,
            storage_ping: false,
            upgraded: false,
            pending: lifecycle::Pending::default(),
            copies: BTreeMap::new(),
            guests: Guests::Transient,
            monitors: false,
            versions: false,
            means: Means::default(),
            feeders: fallbacks::Feeders::default(),
            next_plans: Millis::ZERO,
            waiting_guests: Vec::new(),
            members: members::Members::default(),
            rates: BTreeMap::new(),
            host_rates: BTreeMap::new(),
            domains: BTreeMap::new(),
            usual: None,
            regrouped: BTreeSet::new(),
            locked_out: BTreeSet::new(),
            moves: operator_actions::Moves::new(),
            guarded_moves: guarded_moves::GuardedMoves::new(),
            nova: None,
            alarms: None,
            version: Version::NEWEST,
            has_lasting_faults: false,
            check_faults: Default::default(),
            asides: Asides::default(),
            stood: BTreeMap::new(),
            led: BTreeMap::new(),
            operator: Person { name: "chaos", reason: "chaos" },
            rng: Rng::new(seed, "world"),
        }
    }

    /// Returns how often a task stood at each point.
    pub fn stood(&self) -> BTreeMap<Failpoint, u64> {
        let mut stood = self.stood.clone();
        let nodes = self
            .nodes
            .values()
            .map(|controller_node| &controller_node.node)
            .chain(self.hosts.values().map(|host_node| &host_node.node));
        nodes.for_each(|node| add(&mut stood, node.stood()));
        stood
    }

    /// Returns the truth about the hardware.
    pub fn laboratory(&self) -> &Laboratory {
        &self.network.laboratory
    }

    /// Cuts a host off the network; its power and its BMC stay.
    pub fn isolate(&self, host: &HostId) {
        self.network.cut_all(Place::Host(host.clone()));
    }

    /// Returns the controller that leads, as its own replica sees it.
    pub fn leader(&self) -> Option<ControllerId> {
        self.ids().into_iter().find(|id| {
            let station = self.network.station(*id);
            station.is_some_and(|station| station.replica.leadership().borrow().lead_term.is_some())
        })
    }

    /// Returns the controllers that run.
    pub fn ids(&self) -> Vec<ControllerId> {
        self.nodes.keys().copied().filter(|id| self.network.station(*id).is_some()).collect()
    }

    /// Looks at one controller's state.
    pub fn read<T>(&self, id: ControllerId, look: impl FnOnce(&State) -> T) -> Option<T> {
        self.network.station(id).map(|station| station.replica.read(look))
    }

    /// Waits until some running controller's state satisfies `holds`.
    pub async fn wait_for(&self, what: &str, holds: impl Fn(&State) -> bool) -> anyhow::Result<()> {
        let seen =
            wait_until(TIMEOUT, || async { self.ids().into_iter().any(|id| self.read(id, &holds).unwrap_or(false)) });
        ensure!(seen.await, "{what} did not happen within {TIMEOUT:?} of simulated time");
        Ok(())
    }

    /// Lets simulated time pass.
    pub async fn pass(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    /// Proposes a change as an operator, through any controller.
    pub async fn propose(&self, change: Change) -> anyhow::Result<(LogIndex, Reply)> {
        let id = self.leader().or_else(|| self.ids().first().copied()).context("no controller runs")?;
        let station = self.network.station(id).context("the controller left")?;
        let by = Actor::Operator("chaos".into());
        let proposed = station.node.spawn(async move { station.replica.propose(by, None, change).await });
        Ok(proposed.await??)
    }

    /// Bootstraps three controllers, `hosts` hosts and one instance on each, and waits until all is green and armed.
    /// The segment checks once a second.
    pub async fn bootstrap(&mut self, hosts: u8, settings: Settings) -> anyhow::Result<()> {
        self.bootstrap_with(hosts, settings, Profile::Default.policy().1).await
    }

    /// The same, with a segment of the default name and another policy.
    pub async fn bootstrap_with(&mut self, hosts: u8, settings: Settings, segment: Segment) -> anyhow::Result<()> {
        self.found(3, hosts, 1, (settings, segment)).await
    }

    async fn found(
        &mut self,
        controllers: u8,
        hosts: u8,
        instances_per_host: u8,
        (settings, segment): (Settings, Segment),
    ) -> anyhow::Result<()> {
        let run = format!("seed {}", self.seed);
        self.host_nova(&segment);
        self.record.see(Seen::Opened { run, settings: settings.clone(), segment: segment.clone() });
        self.first_controller(settings).await?;
        for number in 2..=controllers {
            self.join_controller(u64::from(number)).await?;
        }
        self.create_segment(segment).await?;
        for number in 1..=hosts {
            self.add_host(number, instances_per_host).await?;
        }
        let instances = usize::from(hosts) * usize::from(instances_per_host);
        self.wait_for("every host admitted", |state| {
            state.hosts().all(|host| host.up_boot().is_some()) && self.knows(state, instances)
        })
        .await?;
        self.propose(Change::Arm { reason: "the simulation starts".into() }).await?;
        self.opt_in().await
    }

    /// Opens a Nova where a segment's instances are its.
    fn host_nova(&mut self, segment: &Segment) {
        let (laboratory, record) = (self.laboratory().clone(), self.record.clone());
        self.nova = segment.platform.is_nova().then(|| Nova::new(laboratory, record, &segment.rules));
    }

    /// Creates the one segment. Nova's instances and defined guests need the newest cluster version, which is put in force as soon as
    /// every controller has said that it speaks it.
    async fn create_segment(&self, segment: Segment) -> anyhow::Result<()> {
        if self.upgraded || self.nova.is_some() || self.guests != Guests::Transient {
            let upgrade = || async { self.propose(Change::ClusterUpgrade { to: self.version }).await.is_ok() };
            ensure!(wait_until(TIMEOUT, upgrade).await, "the cluster is not upgraded");
        }
        self.propose(Change::SegmentCreate { segment }).await?;
        self.declare_shared_mount().await
    }

    /// Whether a state knows all instances that the cluster begins with. It keeps none of Nova's.
    fn knows(&self, state: &State, instances: usize) -> bool {
        self.nova.is_some() || state.instances().count() + self.waiting_guests.len() == instances
    }

    async fn first_controller(&mut self, settings: Settings) -> anyhow::Result<()> {
        let first = ControllerId(1);
        self.controller_node(first, Expect::New).await?;
        let station = self.network.station(first).context("the first controller ended")?;
        let replica = station.replica.clone();
        station.node.spawn(async move { replica.initialize_first(address(first)).await }).await??;
        ensure!(wait_until(TIMEOUT, || async { self.leader().is_some() }).await, "the first controller does not lead");
        let cluster = ClusterId([7; 16]);
        // As old as a cluster can be that this release still serves; a scenario may upgrade it.
        let version = Version::FIRST;
        let create = Change::ClusterCreate { cluster, name: "sim".into(), address: address(first), settings, version };
        self.propose(create).await?;
        Ok(())
    }

    async fn join_controller(&mut self, number: u64) -> anyhow::Result<()> {
        let joiner = Joiner::Controller { address: address(ControllerId(number)) };
        let (_, reply) = self.join(&format!("controller-{number}"), Role::Controller, joiner).await?;
        let Reply::Controller(id) = reply else { anyhow::bail!("a controller joins with an id, not with {reply:?}") };
        self.controller_node(id, Expect::New).await?;
        let leader = self.leader().and_then(|id| self.network.station(id)).context("nobody leads")?;
        let (replica, peer) = (leader.replica.clone(), Peer { id, address: address(id) });
        leader.node.spawn(async move { replica.add_learner(peer).await }).await??;
        let promoted = wait_until(TIMEOUT, || async {
            let replica = leader.replica.clone();
            let promoting = leader.node.spawn(async move { replica.promote(id).await.is_ok() });
            promoting.await.unwrap_or(false)
        });
        ensure!(promoted.await, "{id} cannot be promoted");
        Ok(())
    }

    async fn join(&self, name: &str, role: Role, joiner: Joiner) -> anyhow::Result<(LogIndex, Reply)> {
        let id: JoinTokenId = name.parse()?;
        let secret_hash = [1; 32];
        let create = Change::JoinTokenCreate { id: id.clone(), secret_hash, role, life: Millis(600_000), uses: 1 };
        self.propose(create).await?;
        self.propose(Change::Join { id, secret_hash, joiner }).await
    }

    /// Returns what the nemesis may see.
    fn sight(&self) -> Sight {
        let (mut fenced, mut permitted, mut targets, mut up) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let leader = self.leader();
        if let Some(id) = leader.or_else(|| self.ids().first().copied()) {
            self.read(id, |state| {
                fenced.extend(state.hosts().filter(|row| !stands(row)).map(|row| row.id.clone()));
                let open = |fence: &&Fence| {
                    !matches!(fence.stage, Stage::Proven { .. }) && fence.permits.iter().any(|permit| !permit.ended)
                };
                permitted.extend(state.fences().filter(open).map(|fence| fence.host.clone()));
                targets.extend(state.instances().filter_map(hosts::target));
                let reports = |row: &&Host| {
                    let boot = row.agent.as_ref().map(|facts| facts.boot);
                    boot.is_some() && boot == self.laboratory().boot(&row.id)
                };
                up.extend(state.hosts().filter(reports).map(|row| row.id.clone()));
            });
        }
        let all = self.hosts.keys();
        Sight {
            leader,
            controllers: self.nodes.keys().copied().collect(),
            running: self.ids(),
            hosts: all.clone().cloned().collect(),
            off: all.filter(|host| !self.laboratory().is_on(host)).cloned().collect(),
            fenced,
            permitted,
            targets,
            up,
            homes: homes(self.laboratory(), &self.domains),
        }
    }

    /// Returns everything that can be compared between two runs: what the network carried, what happened to the
    /// hardware, what the log says.
    pub fn testimony(&self) -> Vec<String> {
        let mut lines = self.network.trace();
        lines.extend(self.laboratory().facts().iter().map(ToString::to_string));
        for id in self.ids() {
            let events: Vec<EventRecord> =
                self.read(id, |state| state.events_from(0).cloned().collect()).unwrap_or_default();
            lines.extend(events.iter().map(|row| format!("{id} {} {} {}", row.at, row.clock.0, row.event)));
            lines.extend(self.read(id, |state| format!("{id} digest {}", state.digest())));
        }
        lines
    }
}
