//! Embedded mode: one process. Controllers and agents are the real ones over TLS on loopback, with RocksDB; hosts,
//! hypervisors and instances are the laboratory's. BMCs are `ipmi_sim` where it is installed, else the laboratory's.

pub(super) mod bmc;
mod cable;
mod guest;
mod playground;
mod runtime;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumfence_drivers::lab::{BmcMode, FactKind, GuestChange, GuestMode, HypervisorMode, Laboratory, Latencies};
use quorumfence_drivers::order::GuestControl;
use quorumfence_machine::{
    Actor, BootId, Change, ControllerId, Device, Driver, Enrolment, HostId, InstanceId, Level, LogIndex, Millis,
    SegmentId, SystemUuid, WallMillis,
};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_core::agent::{Agent, GuestChecks, LEASE, Monitors, Setup};
use quorumfence_node_core::message::Controllers;
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_node_pki::directory::AgentDirectory;
use quorumfence_node_server::agent_protocol::client::TlsLink;
use quorumfence_node_server::api::web::Backend;
use quorumfence_node_server::config;
use quorumfence_node_server::daemon::controller::embedded::EmbeddedController;
use quorumfence_raft::{Peer, SystemClock};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::bmc::Bmc;
use self::cable::{Cable, SimulatedHost};
use self::guest::domain;
use self::runtime::KillableRuntime;
use super::console::Console;
use super::hosts::GuestRun;
use super::processes::free_addresses;
use super::shell::Shell;
use super::testbed::{BmcAccess, ControllerLauncher, GUEST_CHECK_SECONDS, Guest, Testbed, wall_at};

const HOSTS: u8 = 8;

const GUESTS_PER_HOST: u8 = 5;

/// What a hardware BMC and an emulated guest would roughly take.
const PACE: Latencies =
    Latencies { bmc: Duration::from_millis(3), power_off: Duration::from_millis(50), start: Duration::from_millis(40) };

/// The laboratory, and the runtimes of everything that can be killed.
#[derive(Debug)]
pub(super) struct Embedded {
    laboratory: Laboratory,
    controllers: BTreeMap<ControllerId, KillableRuntime>,
    /// Those that run, for the console.
    backends: BTreeMap<ControllerId, Arc<dyn Backend>>,
    /// Used to enrol simulated BMCs, which the command line cannot do.
    handles: BTreeMap<ControllerId, EmbeddedController>,
    addresses: BTreeMap<ControllerId, String>,
    hosts: BTreeMap<HostId, Simulation>,
    guests: Vec<Guest>,
    directory: PathBuf,
    console: Console,
    /// Where the first controller serves the Masakari API, if it does.
    masakari: Option<String>,
    /// Carries the BMCs' orders to the laboratory.
    _relays: JoinSet<()>,
}

/// One simulated host.
#[derive(Debug)]
struct Simulation {
    machine: SystemUuid,
    boot: BootId,
    plugged: watch::Sender<bool>,
    agent: Option<KillableRuntime>,
    bmc: Option<Bmc>,
}

/// Describes what is simulated.
pub(super) fn simulated_parts() -> &'static str {
    if bmc::is_installed() {
        "hosts, hypervisors, instances, power and cables (the laboratory); BMCs are ipmi_sim, one for each host"
    } else {
        "hosts, hypervisors, instances, power, cables and, because ipmi_sim is not installed, the BMCs (the laboratory)"
    }
}

impl Embedded {
    /// Opens the laboratory of the lessons, with all hosts on.
    pub(super) fn create(directory: &Path, console: Console) -> Result<Self, Failure> {
        Self::open(directory, console, |number| format!("host{number}"), None)
    }

    /// Opens another one, whose hosts have names as OpenStack's compute hosts often have, for clients of the Masakari
    /// API.
    pub(super) fn create_cloud(directory: &Path, masakari: &str) -> Result<Self, Failure> {
        Self::open(directory, Console::Silent, |number| format!("compute{number:02}"), Some(masakari.into()))
    }

    fn open(
        directory: &Path,
        console: Console,
        name: fn(u8) -> String,
        masakari: Option<String>,
    ) -> Result<Self, Failure> {
        let laboratory = Laboratory::open(PACE);
        let mut hosts = BTreeMap::new();
        let mut guests = Vec::new();
        let mut directories = BTreeMap::new();
        for number in 1..=HOSTS {
            let host: HostId = name(number).parse().expect("it is a name");
            let (machine, boot) = (SystemUuid(rand::random()), BootId(rand::random()));
            let files = directory.join("hosts").join(host.as_str());
            std::fs::create_dir_all(&files).map_err(|error| failed(&error))?;
            laboratory.add_host(host.clone(), machine, boot);
            let bmc = if bmc::is_installed() { Some(Bmc::start(&files, machine)?) } else { None };
            if bmc.is_some() {
                directories.insert(host.clone(), files);
            }
            let (plugged, _) = watch::channel(true);
            hosts.insert(host.clone(), Simulation { machine, boot, plugged, agent: None, bmc });
            guests.extend((1..=GUESTS_PER_HOST).map(|guest| Guest {
                instance: InstanceId(rand::random()),
                name: format!("vm{number}{guest}"),
                home: host.clone(),
            }));
        }
        let mut relays = JoinSet::new();
        relays.spawn(bmc::relay_power(laboratory.clone(), directories));
        Ok(Self {
            laboratory,
            controllers: BTreeMap::new(),
            backends: BTreeMap::new(),
            handles: BTreeMap::new(),
            addresses: free_addresses()?,
            hosts,
            guests,
            directory: directory.into(),
            console,
            masakari,
            _relays: relays,
        })
    }

    fn host(&mut self, id: &HostId) -> &mut Simulation {
        self.hosts.get_mut(id).expect("lessons name hosts of the laboratory")
    }

    /// Ends everything that runs on a host.
    fn stop_host(&mut self, id: &HostId) {
        let host = self.host(id);
        host.plugged.send_replace(false);
        host.agent = None;
    }

    fn start_agent(&mut self, id: &HostId) -> Result<(), Failure> {
        let peers: Vec<Peer> =
            self.addresses.iter().map(|(id, address)| Peer { id: *id, address: address.clone() }).collect();
        let directory = AgentDirectory::open(&self.agent_directory(id)).map_err(|error| failed(&error))?;
        let identity = directory.identity().map_err(|error| failed(&error))?;
        let hypervisor = self.laboratory.hypervisor(id);
        let (probe, interval) =
            (Arc::new(self.laboratory.monitors(id)), Millis(1000).times(GUEST_CHECK_SECONDS.into()));
        let guests = Some(GuestChecks { probe, interval, threshold: 3, checks_all: false });
        let host = self.host(id);
        let setup = Setup::<SimulatedHost> {
            bmc_address: Box::new(|| None),
            host: id.clone(),
            boot: host.boot,
            system_uuid: Some(host.machine),
            memory_mib: 4096,
            lease: LEASE,
            controllers: Controllers { at: LogIndex(0), peers: peers.clone() },
            hypervisor,
            link: Cable::new(TlsLink::new(CurrentIdentity::new(identity)), host.plugged.subscribe()),
            clock: SystemClock,
            save_controllers: Box::new(|_| {}),
            refusals: Vec::new(),
            save_refusals: Box::new(|_| true),
            monitors: Monitors { guests, ..Monitors::default() },
            laboratory: true,
        };
        let killable = KillableRuntime::new(id.as_str())?;
        let entered = killable.runtime().enter();
        drop(Agent::<SimulatedHost>::start(setup));
        drop(entered);
        host.agent = Some(killable);
        Ok(())
    }
}

impl ControllerLauncher for Embedded {
    fn controller_address(&self, id: ControllerId) -> String {
        self.addresses[&id].clone()
    }

    async fn start_controller(&mut self, shell: &Shell, id: ControllerId, config: &Path) -> Result<(), Failure> {
        let shown = shell.shorten(&config.to_string_lossy());
        self.console.print(&format!("  (in this process) quorumfence controller run --config {shown}"))?;
        let mut config = config::Controller::load(config).map_err(|error| failed(&error))?;
        if id == ControllerId(1) {
            config.masakari_listen.clone_from(&self.masakari);
        }
        let killable = KillableRuntime::new(&id.to_string())?;
        let started = EmbeddedController::start(killable.runtime(), config, self.laboratory.clone()).await;
        let handle = match started {
            Ok(Ok(handle)) => handle,
            Ok(Err(error)) => return Err(failed(&error)),
            Err(_) => return Err(Failure::new(Exit::Failed, "a controller ended at its start")),
        };
        self.backends.insert(id, handle.backend());
        self.handles.insert(id, handle);
        self.controllers.insert(id, killable);
        Ok(())
    }

    fn is_laboratory(&self) -> bool {
        true
    }
}

impl Testbed for Embedded {
    fn hosts(&self) -> Vec<HostId> {
        self.hosts.keys().cloned().collect()
    }

    fn guests(&self) -> &[Guest] {
        &self.guests
    }

    fn agent_directory(&self, host: &HostId) -> PathBuf {
        self.directory.join("hosts").join(host.as_str()).join("agent")
    }

    async fn start_hosts(&mut self, _shell: &Shell) -> Result<(), Failure> {
        self.console.print(&format!("  (in this process) quorumfence agent run, {HOSTS} times"))?;
        for id in self.hosts() {
            self.laboratory.install_guard(&id);
            self.start_agent(&id)?;
        }
        Ok(())
    }

    fn bmc(&self, host: &HostId) -> Option<BmcAccess> {
        self.hosts[host].bmc.as_ref().map(|bmc| bmc.access.clone())
    }

    async fn enrol_directly(&self, host: &HostId, segment: &SegmentId) -> Result<(), Failure> {
        let device = Device {
            driver: Driver::Laboratory,
            address: format!("{host}.laboratory:623"),
            user: "fence".into(),
            sealed_password: Vec::new(),
            suite: None,
            identity: Some(self.hosts[host].machine),
            details: Default::default(),
        };
        let levels = vec![Level { devices: vec![device] }];
        let enrolment =
            Enrolment { segment: segment.clone(), ping: None, health: None, levels, more_probes: Default::default() };
        let change = Change::HostEnrol { host: host.clone(), enrolment };
        let (id, handle) = self.handles.first_key_value().expect("controllers run before hosts are enrolled");
        let by = Actor::Operator("admin".into());
        let proposed = self.controllers[id].runtime().spawn(handle.propose(by, change)).await;
        match proposed {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(failed(&error)),
            Err(error) => Err(failed(&error)),
        }
    }

    fn ping(&self, _host: &HostId) -> Option<String> {
        None
    }

    async fn start_guests(&mut self) -> Result<(), Failure> {
        self.console.print(&format!("  (in the laboratory) {} instances start", self.guests.len()))?;
        for guest in &self.guests {
            self.laboratory.define_instance(&guest.home, domain(guest));
            self.laboratory.start_by_hand(&guest.home, domain(guest));
        }
        Ok(())
    }

    async fn cut_power(&mut self, host: &HostId) -> Result<(), Failure> {
        self.laboratory.cut_power(host);
        self.stop_host(host);
        Ok(())
    }

    async fn isolate(&mut self, host: &HostId) -> Result<(), Failure> {
        self.host(host).plugged.send_replace(false);
        Ok(())
    }

    async fn kill_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        self.laboratory.set_bmc(host, BmcMode::Silent);
        if let Some(bmc) = &mut self.host(host).bmc {
            bmc.kill();
        }
        Ok(())
    }

    async fn silence_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        match &self.host(host).bmc {
            Some(bmc) => bmc.silence(),
            None => {
                self.laboratory.set_bmc(host, BmcMode::Silent);
                Ok(())
            }
        }
    }

    async fn wake_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        match &self.host(host).bmc {
            Some(bmc) => bmc.wake(),
            None => {
                self.laboratory.set_bmc(host, BmcMode::Works);
                Ok(())
            }
        }
    }

    async fn kill_controller(&mut self, id: ControllerId) -> Result<(), Failure> {
        self.handles.remove(&id);
        self.backends.remove(&id);
        let killed = self.controllers.remove(&id);
        assert!(killed.is_some(), "lessons kill controllers that run");
        Ok(())
    }

    async fn crash_guest(&mut self, guest: &Guest) -> Result<(), Failure> {
        self.laboratory.crash_instance(guest.instance);
        Ok(())
    }

    fn guest_answers(&self, guest: &Guest) -> bool {
        !self.laboratory.runs_on(guest.instance).is_empty()
    }

    async fn hang_guest(&mut self, guest: &Guest) -> Result<(), Failure> {
        self.laboratory.set_guest(guest.instance, GuestMode::Hangs);
        Ok(())
    }

    async fn hold(&mut self, shell: &Shell) -> Result<(), Failure> {
        playground::run(self, shell).await
    }

    fn evidence_source(&self) -> &'static str {
        "the laboratory's facts about its hardware, which no controller can see"
    }

    fn first_line(&self) -> &'static str {
        "the laboratory runs"
    }

    fn runs(&self) -> BTreeMap<InstanceId, Vec<GuestRun>> {
        let mut runs: BTreeMap<InstanceId, Vec<GuestRun>> = BTreeMap::new();
        let now = self.laboratory.now();
        let moment = |at: Millis| Instant::now().checked_sub((now - at).into()).unwrap_or_else(Instant::now);
        let mut open: BTreeMap<(InstanceId, HostId), usize> = BTreeMap::new();
        for fact in self.laboratory.facts() {
            match fact.what {
                FactKind::Started { instance, host, token: _ } => {
                    let of = runs.entry(instance).or_default();
                    open.insert((instance, host.clone()), of.len());
                    let (at, run) = (moment(fact.at), of.len().to_string());
                    of.push(GuestRun { host, run, qemu_at: None, first_at: at, last_at: moment(now) });
                }
                FactKind::Ended { instance, host } => {
                    let of = runs.entry(instance).or_default();
                    let ended = open.remove(&(instance, host)).and_then(|at| of.get_mut(at));
                    if let Some(run) = ended {
                        run.last_at = moment(fact.at);
                    }
                }
                FactKind::PowerOff { .. }
                | FactKind::PowerOn { .. }
                | FactKind::OffOrdered { .. }
                | FactKind::Blocklist { .. }
                | FactKind::LocksReleased { .. }
                | FactKind::Corrupted { .. }
                | FactKind::Changed { .. } => {}
            }
        }
        runs
    }

    fn off_at(&self, host: &HostId) -> Result<Option<WallMillis>, Failure> {
        let now = self.laboratory.now();
        let facts = self.laboratory.facts();
        let off =
            facts.iter().rev().find(|fact| matches!(&fact.what, FactKind::PowerOff { host: off, .. } if off == host));
        Ok(off.map(|fact| WallMillis(wall_at(Instant::now()).0 - (now - fact.at).0)))
    }

    fn shared_storage(&self) -> Option<PathBuf> {
        None
    }

    fn is_guarded(&self, host: &HostId) -> bool {
        self.laboratory.hypervisor(host).guard_table().enforced
    }

    async fn save_guests(&mut self, host: &HostId) -> Result<(), Failure> {
        // In a real shutdown the agent has stopped by now, and never lists the guests as saved.
        self.laboratory.set_hypervisor(host, HypervisorMode::Hangs);
        self.guests
            .iter()
            .filter(|guest| guest.home == *host)
            .for_each(|guest| self.laboratory.save_instance(guest.instance));
        Ok(())
    }

    async fn boot_and_resume(&mut self, id: &HostId) -> Result<Vec<String>, Failure> {
        let boot = BootId(rand::random());
        self.laboratory.set_hypervisor(id, HypervisorMode::Works);
        self.laboratory.restore_power(id, boot);
        self.host(id).boot = boot;
        self.host(id).plugged.send_replace(true);
        self.start_agent(id)?;
        let (facts, change) = (self.laboratory.facts(), GuestChange::StartRefused);
        let refusal = |guest: &Guest| FactKind::Changed { instance: guest.instance, host: id.clone(), change };
        let refused = self.guests.iter().filter(|guest| facts.iter().any(|fact| fact.what == refusal(guest)));
        Ok(refused.map(|guest| format!("(in the laboratory) {} {change}", guest.name)).collect())
    }
}

fn failed(error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::of(Exit::Failed, error)
}
