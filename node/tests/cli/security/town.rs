//! A small cluster: controllers and agents are real processes, and so are the BMCs; hypervisors are the laboratory's.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use quorumfence_drivers::lab::{Laboratory, Latencies, remote};
use quorumfence_drivers::order::Domain;
use quorumfence_machine::{BootId, HostId, InstanceId, InstanceState, SystemUuid};
use quorumfence_node_pki::authority::Fingerprint;
use quorumfence_node_pki::directory::AgentDirectory;
use quorumfence_node_pki::operator::Context;
use tokio::net::UnixListener;
use tokio::runtime::{Builder, Runtime};

use super::attack::Target;
use crate::bmc::Bmc;
use crate::lab::{Lab, free_address, write};

const CONTROLLERS: [&str; 3] = ["c1", "c2", "c3"];

/// The most verbose log filter.
const EVERYTHING: &str = "debug,quorumfence_node=trace,quorumfence_raft=trace,quorumfence_drivers=trace,openraft=debug";

/// Appears in every instance's definition.
pub(crate) const CONSOLE_PASSWORD: &str = "c0nsole-passw0rd";

/// Log verbosity of the processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verbosity {
    Usual,
    Everything,
}

/// A recovery takes a second.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct TestCluster {
    pub(crate) lab: Lab,
    laboratory: Laboratory,
    /// Those that can still be lost, and the last one that stays.
    hosts: VecDeque<Host>,
    pub(crate) monitoring: Vec<String>,
    /// Every background process.
    pub(crate) processes: Vec<u32>,
    /// Every join token that was created.
    pub(crate) tokens: Vec<String>,
    words: Verbosity,
    bmcs: Vec<Bmc>,
    runtime: Runtime,
}

struct Host {
    id: HostId,
    agent: u32,
    instance: InstanceId,
}

impl TestCluster {
    /// Builds a cluster that is armed, with one protected instance on each host.
    pub(crate) fn build(hosts: usize, words: Verbosity) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let laboratory = Laboratory::open(Latencies::default());
        let happens = laboratory.clone();
        runtime.spawn(async move { happens.run().await });
        let Controllers { lab, monitoring, processes, mut tokens } = controllers(words);
        let known = Context::load(&lab.path("operator.toml")).expect("it was written").controllers;
        let known = known.values().next().expect("the first controller").clone();
        lab.must(&["settings", "set", "--profile", "fast", "--storm-fences-max", "100"]);
        let checks = ["--check-interval", "250ms", "--minimum-healthy", "0"];
        lab.must(&[&["segment", "create", "town"][..], &checks].concat());
        write(&lab.path("password"), "s3cret");
        // One more agent has a certificate and no host, for the attacker.
        let token = lab.must(&["token", "create", "--role", "agent", "--uses", &(hosts + 1).to_string()]);
        let join = |lab: &Lab, host: &str| {
            let place = ["--host", host, "--data-dir", host, "--controller", &known];
            lab.must(&[&["agent", "join", "--token", token.trim()][..], &place].concat());
        };
        join(&lab, "mole");
        tokens.push(token.clone());
        let (hosts_yet, bmcs) = (VecDeque::new(), Vec::new());
        let mut town = Self { lab, laboratory, hosts: hosts_yet, monitoring, processes, tokens, words, bmcs, runtime };
        for number in 1..=hosts {
            let number = u8::try_from(number).expect("there are few");
            join(&town.lab, &format!("host{number}"));
            town.settle(number);
        }
        for host in &town.hosts {
            let bmc = town.bmcs[usize::from(host.instance.0[0]) - 1].address.clone();
            let place = ["host", "enrol", host.id.as_str(), "--segment", "town", "--bmc", &bmc];
            let access = ["--user", "admin", "--password-file", "password"];
            town.lab.eventually(&[&place[..], &access].concat(), |ran| ran.code == 0);
        }
        town.lab.eventually(&["-o", "json", "status"], |ran| {
            let status: serde_json::Value = serde_json::from_str(&ran.out).unwrap_or_default();
            let status = &status["items"][0];
            status["hosts"]["up"].as_u64() == u64::try_from(hosts).ok() && status["instances"] == status["hosts"]["up"]
        });
        town.lab.must(&["arm", "--reason", "every host is up", "--despite", "the attacker's host is not enrolled"]);
        town
    }

    /// Starts a host that joined, with its BMC and its instance.
    fn settle(&mut self, number: u8) {
        let id: HostId = format!("host{number}").parse().expect("a name");
        let (machine, boot) = (SystemUuid([number; 16]), BootId([number; 16]));
        let instance = InstanceId([number; 16]);
        self.laboratory.add_host(id.clone(), machine, boot);
        self.laboratory.seed_instance(&id, domain(instance));
        let place = self.lab.path(id.as_str());
        let socket = place.join("hypervisor");
        {
            let _inside = self.runtime.enter();
            let listener = UnixListener::bind(&socket).expect("a socket");
            self.runtime.spawn(remote::serve(self.laboratory.clone(), id.clone(), listener));
        }
        write(&place.join("boot"), &boot.to_string());
        write(&place.join("machine"), &machine.to_string());
        let config = format!(
            "data_dir = \"{id}\"\nhost = \"{id}\"\nhypervisor = \"laboratory:{}\"\nlaboratory = true\n\
             boot_id_file = \"{id}/boot\"\nsystem_uuid_file = \"{id}/machine\"\n",
            socket.display()
        );
        write(&place.join("agent.toml"), &config);
        self.bmcs.push(Bmc::start(&place.join("bmc"), &machine.to_string()));
        let run = ["agent", "run", "--config", &format!("{id}/agent.toml")];
        let agent = self.lab.start_with(&run, id.as_str(), self.words.variables());
        self.processes.push(agent);
        self.hosts.push_back(Host { id, agent, instance });
    }

    /// Cuts the power of the next host, and returns how long it takes until its instance runs elsewhere.
    pub(crate) fn recover_next(&mut self) -> Duration {
        let Host { id, agent, instance } = self.hosts.pop_front().expect("there is one for each attack");
        assert!(!self.hosts.is_empty(), "somebody must stay to take the instances");
        let began = Instant::now();
        self.laboratory.cut_power(&id);
        write(&self.lab.path(id.as_str()).join("bmc/off"), "");
        self.lab.kill(agent);
        self.processes.retain(|process| *process != agent);
        while !self.laboratory.runs_on(instance).iter().any(|home| *home != id) {
            let stands = || self.lab.run(&["explain", "host", id.as_str()]);
            assert!(began.elapsed() < TIMEOUT, "{id} was not recovered within {TIMEOUT:?}: {:?}", stands());
            std::thread::park_timeout(Duration::from_millis(2));
        }
        began.elapsed()
    }

    /// Returns what the attacker has: every address, an agent identity and an operator's certificate.
    pub(crate) fn target(&self) -> Target {
        let context = Context::load(&self.lab.path("operator.toml")).expect("it was written");
        let mole = AgentDirectory::open(&self.lab.path("mole")).and_then(|place| place.identity());
        assert_eq!(context.controllers.len(), CONTROLLERS.len(), "the operator knows every controller");
        Target {
            controllers: context.controllers.clone().into_iter().collect(),
            monitoring: self.monitoring.clone(),
            authority: Fingerprint::of_pem(context.identity.authority_pem()).expect("a certificate"),
            operator: context.identity,
            agent: mole.expect("it joined"),
        }
    }

    /// Returns the last log lines of controllers that have exited.
    pub(crate) fn ended(&self) -> Vec<String> {
        let last = |name: &str| {
            let log = std::fs::read_to_string(self.lab.path(&format!("{name}.log"))).expect("a log");
            log.lines().next_back().unwrap_or_default().to_string()
        };
        let gone =
            CONTROLLERS.iter().zip(&self.monitoring).filter(|(_, port)| std::net::TcpStream::connect(port).is_err());
        gone.map(|(name, _)| last(name)).collect()
    }
}

impl Verbosity {
    fn variables(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Usual => &[],
            Self::Everything => &[("QUORUMFENCE_LOG", EVERYTHING)],
        }
    }
}

struct Controllers {
    lab: Lab,
    monitoring: Vec<String>,
    processes: Vec<u32>,
    tokens: Vec<String>,
}

/// Starts three controllers that let agents of a laboratory in, and take snapshots often.
fn controllers(words: Verbosity) -> Controllers {
    let mut all = Controllers { lab: Lab::empty(), monitoring: vec![], processes: vec![], tokens: vec![] };
    let mut known = String::new();
    for (number, place) in CONTROLLERS.iter().enumerate() {
        let address = free_address();
        let listen = ["--data-dir", place, "--listen", &address, "--advertise", &address, "--laboratory"];
        if number == 0 {
            known.clone_from(&address);
            all.lab.must(&[&["cluster", "init", "--name", "town"][..], &listen].concat());
        } else {
            let token = all.lab.must(&["token", "create", "--role", "controller"]);
            let join = ["controller", "join", "--token", token.trim(), "--controller", &known];
            all.lab.must(&[&join[..], &listen].concat());
            all.tokens.push(token);
        }
        let (config, port) = (all.lab.path(&format!("{place}/controller.toml")), free_address());
        let text = std::fs::read_to_string(&config).expect("it was written");
        let text = text.replace("snapshot_after = 20000", "snapshot_after = 20");
        write(&config, &format!("metrics_listen = \"{port}\"\n{text}"));
        all.monitoring.push(port);
        let run = ["controller", "run", "--config", &format!("{place}/controller.toml")];
        all.processes.push(all.lab.start_with(&run, place, words.variables()));
        if number > 0 {
            all.lab.must(&["member", "add", &(number + 1).to_string(), "--promote", "--wait"]);
        }
        all.lab.eventually(&["status"], |ran| ran.code == 0);
    }
    all
}

fn domain(instance: InstanceId) -> Domain {
    Domain {
        instance,
        name: format!("vm{}", instance.0[0]),
        state: InstanceState::Running,
        definition: format!(
            "<domain type='qemu'><name>vm{}</name><uuid>{instance}</uuid><memory unit='MiB'>64</memory><devices>\
             <graphics type='vnc' passwd='{CONSOLE_PASSWORD}'/></devices></domain>",
            instance.0[0]
        ),
        ha_enabled: true,
        priority: 500,
        memory_mib: 64,
        autostart: Default::default(),
        details: Default::default(),
    }
}
