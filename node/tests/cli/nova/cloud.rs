//! Test cloud: a real Nova and Keystone on loopback, with a control endpoint that exposes the real state.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::lab::{Lab, free_address, write};

/// Nova starts within seconds, and on a busy machine within a minute.
const TIMEOUT: Duration = Duration::from_secs(180);

/// What runs where, as the hypervisors themselves say: the state of each guest, host by host.
pub(crate) type Guests = BTreeMap<String, BTreeMap<String, String>>;

/// A cloud of some compute hosts.
pub(crate) struct Cloud {
    processes: [Child; 2],
    pub(crate) keystone: String,
    pub(crate) nova: String,
    /// Where its catalog says that Masakari's API is.
    pub(crate) masakari: String,
}

impl Cloud {
    /// Starts a cloud, and describes it to controllers in the laboratory as `clouds.yaml`.
    pub(crate) fn start(lab: &Lab, hosts: &[&str]) -> Self {
        Self::start_with(lab, hosts, &[])
    }

    /// The same with the variables that start_nova.py reads.
    pub(crate) fn start_with(lab: &Lab, hosts: &[&str], variables: &[(&str, &str)]) -> Self {
        let place = std::env::var("QUORUMFENCE_TEST_NOVA").map(PathBuf::from).expect(
            "node/tests/cli/nova/install-nova.sh DIR installs a real Nova, and QUORUMFENCE_TEST_NOVA=DIR names it",
        );
        let database = lab.path("keystone");
        let copied = Command::new("cp").arg("-r").arg(place.join("keystone")).arg(&database).status();
        assert!(copied.expect("cp runs").success(), "{} has a database of Keystone", place.display());
        let (keystone, nova, masakari) = (free_address(), free_address(), free_address());
        let start = |script: &str, arguments: &[&str]| {
            let script =
                std::env::current_dir().expect("tests run in their package").join("tests/cli/nova").join(script);
            let log = std::fs::File::create(lab.path("cloud.log")).expect("a log");
            let mut command = Command::new(place.join("bin/python"));
            command.args(["-W", "ignore"]).arg(script).args(arguments).envs(variables.iter().copied());
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn().expect("Python starts")
        };
        let database = database.to_str().expect("text");
        let processes = [
            start("start_keystone.py", &[database, &keystone, &nova, &masakari]),
            start("start_nova.py", &[&[nova.as_str(), &keystone], hosts].concat()),
        ];
        let mut cloud = Self { processes, keystone, nova, masakari };
        let log = lab.path("cloud.log");
        let printed = cloud.processes.each_mut().map(|process| until_ready(process, &log));
        write(&lab.path("clouds.yaml"), &cloud.description(&printed[0]));
        cloud
    }

    /// One cloud under three names: `password`, `credential`, which may do nothing but what a controller does, and `reader`.
    fn description(&self, printed: &[String]) -> String {
        let url = format!("auth_url: http://{}", self.keystone);
        let credential = |name: &str| {
            let line = printed.iter().find_map(|line| line.strip_prefix(name)).expect("Keystone prints it");
            let (id, secret) = line.trim().split_once(' ').expect("an id and a secret");
            format!(
                "  {name}:\n    auth_type: v3applicationcredential\n    auth:\n      {url}\n      \
                 application_credential_id: {id}\n      application_credential_secret: {secret}\n"
            )
        };
        format!(
            "clouds:\n  password:\n    auth:\n      {url}\n      username: admin\n      password: adm1n-secret\n      \
             project_name: admin\n      user_domain_id: default\n      project_domain_id: default\n{}{}",
            credential("credential"),
            credential("reader")
        )
    }

    /// Calls the control endpoint.
    pub(crate) fn ask<T: DeserializeOwned>(&self, order: &str) -> T {
        let mut stream = TcpStream::connect(&self.nova).expect("it listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
        write!(stream, "GET /_box/{order} HTTP/1.0\r\n\r\n").expect("it reads");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("an answer");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        assert!(head.contains(" 200 "), "{order}: {text}");
        serde_json::from_str(body).expect("a document")
    }

    /// Starts a server on a host and returns its UUID.
    pub(crate) fn boot(&self, host: &str, name: &str) -> String {
        self.ask(&format!("boot/{host}/{name}"))
    }

    /// Starts a server in an anti-affinity group on a host and returns its UUID.
    pub(crate) fn boot_apart(&self, host: &str, name: &str, group: &str) -> String {
        self.ask(&format!("boot/{host}/{name}/{group}"))
    }

    /// Returns what runs where.
    pub(crate) fn guests(&self) -> Guests {
        self.ask("guests")
    }

    /// Returns the servers whose evacuation, reboot or migration Nova was asked for, each call once, with what it answered.
    pub(crate) fn calls(&self) -> Vec<(String, u16)> {
        self.ask("calls")
    }
}

/// Returns what a process prints until it is ready.
fn until_ready(process: &mut Child, log: &Path) -> Vec<String> {
    let mut lines = BufReader::new(process.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let printed: Vec<String> = lines.by_ref().take_while(|line| line != "ready").collect();
    let has_ended = process.try_wait().expect("it can be asked").is_some();
    assert!(!has_ended, "{}", std::fs::read_to_string(log).unwrap_or_default());
    printed
}

impl Drop for Cloud {
    fn drop(&mut self) {
        for process in &mut self.processes {
            process.kill().expect("it was started");
            process.wait().expect("a killed process ends");
        }
    }
}
