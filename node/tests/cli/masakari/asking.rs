//! HTTP test client that exposes status, headers and body.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::lab::{Lab, free_address, write};

/// Everything here takes far less, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A response.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: BTreeMap<String, String>,
    /// Null where there is none.
    pub(crate) body: Value,
}

/// One controller's API.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    pub(crate) address: String,
    headers: Vec<(String, String)>,
}

impl Api {
    /// Lets a controller that does not run yet speak Masakari's API, with more in its configuration.
    pub(crate) fn open(lab: &Lab, data_dir: &str, more: &str) -> Self {
        let (path, address) = (lab.path(&format!("{data_dir}/controller.toml")), free_address());
        let text = std::fs::read_to_string(&path).expect("it was written");
        write(&path, &format!("masakari_listen = \"{address}\"\n{more}{text}"));
        Self { address, headers: Vec::new() }
    }

    /// Returns a client for an API that is already running.
    pub(crate) fn at(address: &str) -> Self {
        Self { address: address.into(), headers: Vec::new() }
    }

    /// Returns the same client with one more header.
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        let mut api = self.clone();
        api.headers.push((name.into(), value.into()));
        api
    }

    /// Sends one request.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        let mut stream = TcpStream::connect(&self.address).expect("it listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
        let host = self.headers.iter().find(|(name, _)| name == "Host").map_or(&self.address, |(_, host)| host);
        let others = self.headers.iter().filter(|(name, _)| name != "Host");
        let headers: String = others.map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let length = body.len();
        write!(stream, "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}")
            .expect("it reads");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("an answer");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        let mut lines = head.lines();
        let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok()).expect("a status");
        let headers = lines.filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.into())).collect();
        Answer { status, headers, body: serde_json::from_str(body).unwrap_or_default() }
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.ask("GET", path, "")
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Answer {
        self.ask("POST", path, &body.to_string())
    }

    pub(crate) fn put(&self, path: &str, body: &Value) -> Answer {
        self.ask("PUT", path, &body.to_string())
    }

    /// Makes a segment and returns its UUID.
    pub(crate) fn segment(&self, name: &str) -> String {
        let segment = json!({"name": name, "recovery_method": "auto", "service_type": "COMPUTE"});
        let made = self.post("/v1/segments", &json!({ "segment": segment }));
        assert_eq!(made.status, 201, "{made:?}");
        text(&made.body["segment"]["uuid"])
    }

    /// Puts a host into a segment and returns its UUID.
    pub(crate) fn host(&self, segment: &str, name: &str) -> String {
        let host = json!({"name": name, "type": "COMPUTE", "control_attributes": "SSH"});
        let made = self.post(&format!("/v1/segments/{segment}/hosts"), &json!({ "host": host }));
        assert_eq!(made.status, 201, "{made:?}");
        text(&made.body["host"]["uuid"])
    }

    /// Waits until a notification has a final status, and returns it.
    pub(crate) fn settled(&self, notification: &str) -> Value {
        for _ in 0..TIMEOUT.as_millis() / 100 {
            let shown =
                self.with("OpenStack-API-Version", "instance-ha 1.3").get(&format!("/v1/notifications/{notification}"));
            assert_eq!(shown.status, 200, "{shown:?}");
            let shown = shown.body["notification"].clone();
            if !["new", "running"].map(Value::from).contains(&shown["status"]) {
                return shown;
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
        panic!("the notification was not settled within {TIMEOUT:?}");
    }
}

pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).into()
}

/// What a monitor sends about a host that it misses.
pub(crate) fn stopped(host: &str, minute: u8) -> Value {
    let payload = json!({"event": "STOPPED", "cluster_status": "OFFLINE", "host_status": "NORMAL"});
    let generated_time = format!("2026-11-21T01:{minute:02}:00.123456");
    json!({"notification":
        {"type": "COMPUTE_HOST", "hostname": host, "generated_time": generated_time, "payload": payload}})
}

/// Returns a laboratory with one controller that speaks the API, and its gRPC address.
pub(crate) fn cluster() -> (Lab, Api, String) {
    let mut lab = Lab::empty();
    let (api, known, _) = found(&mut lab, "");
    (lab, api, known)
}

/// Starts the first controller, with more in its configuration. Returns its API, its gRPC address and its process.
pub(crate) fn found(lab: &mut Lab, more: &str) -> (Api, String, u32) {
    let known = lab.found();
    let api = Api::open(lab, "c1", more);
    let process = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    (api, known, process)
}

/// Lets the controllers 2 and 3 join and vote, with more in their configuration, and returns their APIs.
pub(crate) fn join_two_controllers(lab: &mut Lab, known: &str, more: &str) -> [Api; 2] {
    ["2", "3"].map(|number| {
        let token = lab.must(&["token", "create", "--role", "controller"]);
        let (address, place) = (free_address(), format!("c{number}"));
        let listen = ["--listen", &address, "--advertise", &address, "--data-dir", &place, "--profile", "fast"];
        lab.must(&[&["controller", "join", "--token", token.trim(), "--controller", known][..], &listen].concat());
        let api = Api::open(lab, &place, more);
        lab.start_controller(&place);
        lab.must(&["member", "add", number, "--promote", "--wait"]);
        api
    })
}

/// Lets a host's agent join, which does not run yet.
pub(crate) fn join_host(lab: &Lab, known: &str, host: &str) {
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", known, "--host", host, "--data-dir", host, "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    // Controllers never vote to fence their own machine, which all processes here share.
    let (config, boot) = (lab.path(&format!("{host}/agent.toml")), lab.path(&format!("{host}/boot")));
    write(&boot, &std::fs::read_to_string("/proc/sys/kernel/random/uuid").expect("a new one"));
    let text = std::fs::read_to_string(&config).expect("it was written");
    let others: Vec<&str> = text.lines().filter(|line| !line.starts_with("boot_id_file")).collect();
    write(&config, &format!("boot_id_file = \"{host}/boot\"\n{}\n", others.join("\n")));
}
