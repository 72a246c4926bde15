//! A cluster whose controllers serve the console, and hosts with an agent on libvirt's test driver and an `ipmi_sim`.

use std::collections::BTreeMap;

use crate::bmc::Bmc;
use crate::http::Http;
use crate::lab::{Lab, free_address, write};

/// The guest of host2. Its name must stay text everywhere.
pub(crate) const GUEST: &str = "<script>alert(1)<\u{2215}script>&@here";

pub(crate) struct Site {
    pub(crate) lab: Lab,
    /// The processes of those that run.
    pub(crate) controllers: BTreeMap<u64, u32>,
    pub(crate) hosts: BTreeMap<u8, (Bmc, u32)>,
    /// Where each console listens.
    pub(crate) consoles: BTreeMap<u64, String>,
    known: String,
}

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the loopback address on which this test's ports are.
pub(crate) fn own_ip() -> String {
    free_address().split_once(':').expect("an address with a port").0.into()
}

impl Site {
    pub(crate) fn start(controllers: u64) -> Self {
        let lab = Lab::empty();
        let known = lab.found();
        let mut site =
            Self { lab, controllers: BTreeMap::new(), hosts: BTreeMap::new(), consoles: BTreeMap::new(), known };
        site.run_controller(1, "");
        site.lab.eventually(&["status"], |ran| ran.code == 0);
        for id in 2..=controllers {
            let (token, address) = (site.must("token create --role controller"), free_address());
            let own = format!("--listen {address} --advertise {address} --data-dir c{id} --profile fast");
            site.must(&format!("controller join --token {} --controller {} {own}", token.trim(), site.known));
            site.run_controller(id, "");
            site.must(&format!("member add {id} --promote --wait"));
        }
        site.must("status");
        write(&site.lab.path("password"), "s3cret\n");
        site
    }

    pub(crate) fn run_controller(&mut self, id: u64, more: &str) {
        std::fs::create_dir_all(self.lab.path(&format!("c{id}/controller.d"))).expect("a folder");
        let listen = self.consoles.get(&id).cloned().unwrap_or_else(free_address);
        let config = format!("console_listen = '{listen}'\n{more}");
        self.consoles.insert(id, listen);
        write(&self.lab.path(&format!("c{id}/controller.d/console.toml")), &config);
        self.controllers.insert(id, self.lab.start_controller(&format!("c{id}")));
    }

    pub(crate) fn kill_controller(&mut self, id: u64) {
        self.lab.kill(self.controllers.remove(&id).expect("it runs"));
    }

    pub(crate) fn must(&self, line: &str) -> String {
        self.lab.must(&words(line))
    }

    pub(crate) fn leader(&self) -> u64 {
        self.lab.items(&["status"])[0]["leader"].as_u64().expect("a leader")
    }

    /// Joins host1 to host3 and starts their agents and BMCs. None is enrolled.
    pub(crate) fn add_hosts(&mut self) {
        self.add_hosts_with("");
    }

    /// The same, with further domains on host2.
    pub(crate) fn add_hosts_with(&mut self, domains: &str) {
        let token = self.must("token create --role agent --uses 3");
        for number in 1..=3 {
            let (host, machine) = (format!("host{number}"), format!("a1b2c3d4-e5f6-4718-9293-a4b5c6d7e80{number}"));
            self.must(&format!(
                "agent join --controller {} --host {host} --data-dir {host} --token {}",
                self.known,
                token.trim()
            ));
            let name = GUEST.replace('&', "&amp;").replace('<', "&lt;");
            let guest = format!(
                "<domain type='test'><name>{name}</name><memory>65536</memory><os><type>hvm</type></os>\
                 <metadata><vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata></domain>{domains}"
            );
            write(
                &self.lab.path(&format!("{host}.xml")),
                &format!("<node>{}</node>", if number == 2 { &guest } else { "" }),
            );
            write(&self.lab.path(&format!("{host}.uuid")), &machine);
            write(&self.lab.path(&format!("{host}.boot")), &format!("cccccccc-0000-4000-8000-00000000000{number}"));
            let config = format!(
                "data_dir = '{host}'\nhost = '{host}'\nhypervisor = 'test:///proc/self/cwd/{host}.xml'\n\
                 system_uuid_file = '{host}.uuid'\nboot_id_file = '{host}.boot'\n"
            );
            write(&self.lab.path(&format!("{host}.toml")), &config);
            let bmc = Bmc::start(&self.lab.path(&format!("bmc{number}")), &machine);
            let agent = self.lab.start(&words(&format!("agent run --config {host}.toml")), &host);
            self.hosts.insert(number, (bmc, agent));
        }
    }

    /// Creates the segment `rack`, and enrols these hosts in it.
    pub(crate) fn enrol(&self, numbers: &[u8]) {
        self.must("segment create rack");
        for number in numbers {
            let bmc = &self.hosts[number].0.address;
            let line = format!(
                "host enrol host{number} --segment rack --bmc {bmc} --user admin --password-file password --wait"
            );
            self.lab.eventually(&words(&line), |ran| ran.code == 0);
        }
    }

    pub(crate) fn armed(controllers: u64) -> Self {
        let mut site = Self::start(controllers);
        site.add_hosts();
        site.enrol(&[1, 2, 3]);
        site.must("arm --reason test --despite test-driver");
        site
    }

    pub(crate) fn cut_power(&mut self, number: u8) {
        self.lab.kill(self.hosts[&number].1);
        write(&self.lab.path(&format!("bmc{number}/off")), "");
    }

    pub(crate) fn link(&self, controller: u64) -> String {
        self.lab
            .eventually(&words(&format!("console login --controller {controller}")), |ran| ran.code == 0)
            .out
            .trim()
            .into()
    }

    /// Joins bob as a read-only user, and returns a link of his.
    pub(crate) fn readers_link(&self, controller: u64) -> String {
        if !self.lab.path("bob.toml").exists() {
            let token = self.must("token create --role read-only");
            self.must(&format!(
                "operator join --read-only --name bob --controller {} --token {} --context bob.toml",
                self.known,
                token.trim()
            ));
        }
        self.must(&format!("console login --controller {controller} --context bob.toml")).trim().into()
    }

    /// Returns a client of one controller's REST API, with a new token that is named after its role.
    pub(crate) fn api(&self, controller: u64, role: &str) -> Http {
        let token = self.must(&format!("api-token create {role} --role {role}"));
        let base = self.link(controller).split("/login/").next().expect("a link").to_string();
        let api = Http::new(&format!("{base}/api/v1"), ("authorization", format!("Bearer {}", token.trim())), None);
        api.until("/settings", "Settings");
        api
    }
}
