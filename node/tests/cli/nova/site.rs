//! Compute hosts of a cloud, with an agent and a BMC each, and the controllers that watch them.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use super::cloud::{Cloud, Guests};
use crate::bmc::Bmc;
use crate::lab::{Lab, free_address, write};

/// Everything here takes far less, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const HOSTS: [&str; 3] = ["cmp-1", "cmp-2", "cmp-3"];

/// A cloud that is watched.
pub(crate) struct Site {
    pub(crate) lab: Lab,
    pub(crate) cloud: Cloud,
    /// Where the first controller listens.
    known: String,
    controller: u32,
    agents: Vec<u32>,
    _bmcs: Vec<Bmc>,
    /// How many requests Nova got from enrolments and the doctor.
    pub(crate) setup_requests: usize,
}

impl Site {
    /// One controller, armed, and three hosts whose instances are Nova's. The first has a BMC. `login` is how it logs in to
    /// Keystone.
    pub(crate) fn open(instances: &str, login: &str) -> Self {
        Self::with_hosts(instances, login, &HOSTS)
    }

    /// The same with these hosts, of which the smaller half has BMCs.
    pub(crate) fn with_hosts(instances: &str, login: &str, hosts: &[&str]) -> Self {
        Self::in_cloud(instances, login, hosts, &[])
    }

    /// The same with the variables that start_nova.py reads. Agents have the short names of Nova's hosts.
    pub(crate) fn in_cloud(instances: &str, login: &str, hosts: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut lab = Lab::empty();
        let known = lab.found();
        let cloud = Cloud::start_with(&lab, hosts, variables);
        std::fs::set_permissions(lab.path("clouds.yaml"), Permissions::from_mode(0o600)).expect("its owner may");
        let config = lab.path("c1/controller.toml");
        let text = std::fs::read_to_string(&config).expect("it was written");
        let text = format!("masakari_listen = \"{}\"\nmasakari_keystone = true\n{text}", cloud.masakari);
        write(&config, &format!("{text}\n[openstack]\nclouds = \"clouds.yaml\"\ncloud = \"{login}\"\n"));
        let controller = lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        lab.must(&["segment", "create", "north", "--instances", instances, "--check-interval", "1s"]);
        write(&lab.path("password"), "s3cret\n");
        let bmcs: Vec<Bmc> = (0..hosts.len() / 2).map(|nth| bmc(&lab, &cloud, nth, hosts[nth])).collect();
        let mut agents = Vec::new();
        for (nth, host) in hosts.iter().map(|host| short(host)).enumerate() {
            let token = lab.must(&["token", "create", "--role", "agent"]);
            let join = ["--controller", &known, "--host", host, "--data-dir", host, "--hypervisor", "test:///default"];
            lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
            // Controllers never vote to fence their own machine, which all processes here share.
            let (config, boot) = (lab.path(&format!("{host}/agent.toml")), lab.path(&format!("{host}/boot")));
            write(&boot, &new_boot());
            let text = std::fs::read_to_string(&config).expect("it was written");
            let others: Vec<&str> = text.lines().filter(|line| !line.starts_with("boot_id_file")).collect();
            write(&config, &format!("boot_id_file = \"{host}/boot\"\n{}\n", others.join("\n")));
            agents.push(lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host));
            let mut enrol = vec!["host", "enrol", host, "--segment", "north"];
            if let Some(bmc) = bmcs.get(nth) {
                enrol.extend(["--bmc", &bmc.address, "--user", "admin", "--password-file", "password"]);
            }
            lab.eventually(&enrol, |ran| ran.code == 0);
        }
        lab.eventually(&["host", "list"], |ran| ran.out.matches(" up ").count() == hosts.len());
        lab.must(&["arm", "--reason", "tests", "--despite", "some hosts have no BMC"]);
        let setup_requests = cloud.ask::<Vec<String>>("requests").len();
        Self { lab, cloud, known, controller, agents, _bmcs: bmcs, setup_requests }
    }

    /// Lets one more controller join and vote, and returns its process. Masakari's clients stay with the first.
    pub(crate) fn add_voter(&mut self, number: u32) -> u32 {
        let token = self.lab.must(&["token", "create", "--role", "controller"]);
        let (address, place) = (free_address(), format!("c{number}"));
        let join = ["controller", "join", "--token", token.trim(), "--controller", &self.known];
        let listen = ["--listen", &address, "--advertise", &address, "--data-dir", &place, "--profile", "fast"];
        self.lab.must(&[&join[..], &listen].concat());
        let config = self.lab.path(&format!("{place}/controller.toml"));
        let text = std::fs::read_to_string(&config).expect("it was written");
        write(&config, &format!("{text}\n[openstack]\nclouds = \"clouds.yaml\"\ncloud = \"password\"\n"));
        let process = self.lab.start_controller(&place);
        self.lab.must(&["member", "add", &number.to_string(), "--promote", "--wait"]);
        process
    }

    /// Lets the first host fall silent, as one does that fails.
    pub(crate) fn fail_first_host(&mut self) {
        self.fail_hosts(1);
    }

    /// The same for so many at once.
    pub(crate) fn fail_hosts(&mut self, count: usize) {
        self.agents[..count].iter().for_each(|agent| self.lab.kill(*agent));
    }

    /// The same for one more host, counted from 0.
    pub(crate) fn fail_host(&mut self, nth: usize) {
        self.lab.kill(self.agents[nth]);
    }

    /// Restarts a host's agent with further lines of configuration.
    pub(crate) fn configure_agent(&mut self, nth: usize, lines: &str) {
        let host = HOSTS[nth];
        std::fs::create_dir_all(self.lab.path(&format!("{host}/agent.d"))).expect("a directory");
        write(&self.lab.path(&format!("{host}/agent.d/test.toml")), lines);
        self.lab.kill(self.agents[nth]);
        self.agents[nth] = self.lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host);
    }

    /// Switches the first host on again, in another boot. Its `nova-compute` does not start with it.
    pub(crate) fn boot_first_host(&mut self) {
        std::fs::remove_file(self.lab.path("bmc-cmp-1/off")).expect("it was fenced");
        write(&self.lab.path("cmp-1/boot"), &new_boot());
        self.agents[0] = self.lab.start(&["agent", "run", "--config", "cmp-1/agent.toml"], "cmp-1");
    }

    /// Waits until so many requests went into Nova's traps.
    pub(crate) fn wait_until_trapped(&self, count: usize) {
        for _ in 0..TIMEOUT.as_millis() / 20 {
            if self.cloud.ask::<usize>("trapped") >= count {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(20));
        }
        panic!("nothing went into trap {count}: {}", self.lab.run(&["event", "list"]).out);
    }

    /// Returns what runs where, and checks that no guest is on two hosts.
    pub(crate) fn each_on_one_host(&self) -> Guests {
        let guests = self.cloud.guests();
        let mut all: Vec<&String> = guests.values().flat_map(|guests| guests.keys()).collect();
        all.sort();
        assert!(all.is_sorted_by(|one, next| one < next), "a guest is on two hosts: {guests:?}");
        guests
    }

    /// Waits until Nova was asked to move something.
    pub(crate) fn wait_for_a_call(&self) {
        for _ in 0..TIMEOUT.as_millis() / 20 {
            if !self.cloud.calls().is_empty() {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(20));
        }
        panic!("Nova was never asked: {}", self.lab.run(&["event", "list"]).out);
    }

    /// Ends the controller as a power cut would, and starts it again.
    pub(crate) fn restart_controller(&mut self) {
        self.lab.kill(self.controller);
        self.controller = self.lab.start_controller("c1");
    }

    /// Waits until the first host's recovery is finished, and checks at each poll that no guest is on two hosts.
    pub(crate) fn recovered(&self) -> Guests {
        for _ in 0..TIMEOUT.as_millis() / 500 {
            self.each_on_one_host();
            if self.events("recovery of cmp-1 finished") > 0 {
                return self.cloud.guests();
            }
            std::thread::park_timeout(Duration::from_millis(500));
        }
        panic!("it did not end: {}\n{}", self.lab.run(&["event", "list"]).out, self.log());
    }

    /// Returns what the first controller has logged.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.lab.path("c1.log")).unwrap_or_default()
    }

    /// Waits until an event says so.
    pub(crate) fn wait_for_event(&self, words: &str) {
        self.wait_long_for_event(words, 1);
    }

    /// The same with several times the usual patience.
    pub(crate) fn wait_long_for_event(&self, words: &str, times: u128) {
        for _ in 0..times * TIMEOUT.as_millis() / 500 {
            if self.events(words) > 0 {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(500));
        }
        panic!("nobody said '{words}': {}", self.lab.run(&["event", "list"]).out);
    }

    /// Returns how many events say so.
    pub(crate) fn events(&self, words: &str) -> usize {
        self.lab.run(&["event", "list"]).out.matches(words).count()
    }
}

fn short(host: &str) -> &str {
    host.split('.').next().unwrap_or(host)
}

fn new_boot() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/uuid").expect("a new one")
}

/// Starts a BMC whose power takes the hypervisor and its guests along.
fn bmc(lab: &Lab, cloud: &Cloud, nth: usize, host: &str) -> Bmc {
    let place = lab.path(&format!("bmc-{}", short(host)));
    let bmc = Bmc::start(&place, &format!("33221100-5544-7766-8899-aabbccddee{nth:02}"));
    let door = cloud.nova.replace(':', "/");
    let ask = format!("printf 'GET /_box/cut/{host} HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3");
    write(&place.join("obeys"), &format!("bash -c \"exec 3<>/dev/tcp/{door}; {ask}\" >/dev/null\n"));
    bmc
}
