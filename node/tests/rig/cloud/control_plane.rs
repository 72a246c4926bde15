//! OpenStack's control plane on the rig's bridge, and a client of its APIs.

use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::http::Http;
use crate::writer::sh;

pub(crate) const PASSWORD: &str = "adm1n-secret";

/// The port of each API.
pub(crate) const NOVA: u16 = 8774;
pub(crate) const GLANCE: u16 = 9292;
pub(crate) const CINDER: u16 = 8776;
pub(crate) const NEUTRON: u16 = 9696;
pub(crate) const BARBICAN: u16 = 9311;
pub(crate) const KEYSTONE: u16 = 5000;

/// It ends when it is dropped, or when this process ends.
pub(crate) struct ControlPlane {
    pub(crate) directory: PathBuf,
    /// The virtual environment that holds OpenStack.
    pub(crate) installed: String,
    address: Ipv4Addr,
    services: Child,
}

/// A user who is logged in to the project `tenant`.
pub(crate) struct User {
    pub(crate) id: String,
    token: String,
    address: Ipv4Addr,
}

impl ControlPlane {
    pub(crate) fn start(directory: PathBuf, address: Ipv4Addr, ceph_config: &Path) -> Self {
        let installed = std::env::var("QUORUMFENCE_TEST_CLOUD").expect("'./deploy/test.sh cloud' installs OpenStack");
        sh(&format!("cp -a {installed}/databases {}", directory.display()));
        let mut services = Command::new("unshare")
            .args(["--pid", "--fork", "--kill-child", "--mount-proc"])
            .args([&format!("{installed}/bin/python"), "-B", "tests/rig/cloud/control_plane.py", "run"])
            .arg(&directory)
            .arg(address.to_string())
            .arg(ceph_config)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let said = BufReader::new(services.stdout.take().unwrap()).lines().next();
        let plane = Self { directory, installed, address, services };
        assert_eq!(said.map(Result::unwrap).as_deref(), Some("ready"), "see {}", plane.directory.display());
        plane
    }

    pub(crate) fn keystone_url(&self) -> String {
        format!("http://{}:{KEYSTONE}/v3", self.address)
    }

    /// Logs `admin` or `tenant` in.
    pub(crate) fn log_in(&self, name: &str) -> User {
        let user = json!({"name": name, "domain": {"id": "default"}, "password": PASSWORD});
        let login = json!({"auth": {
            "identity": {"methods": ["password"], "password": {"user": user}},
            "scope": {"project": {"name": "tenant", "domain": {"id": "default"}}},
        }});
        let keystone = Http::new(&self.keystone_url(), ("content-type", "application/json".into()), None);
        let answer = keystone.send("POST", "/auth/tokens", &[], &login.to_string());
        let id = answer.json()["token"]["user"]["id"].as_str().unwrap().into();
        User { id, token: answer.header("x-subject-token").into(), address: self.address }
    }

    /// Takes `stop scheduler` or `start scheduler`.
    pub(crate) fn order(&self, line: &str) {
        writeln!(self.services.stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    pub(crate) fn sql(&self, statement: &str) {
        sh(&format!(
            "mariadb --no-defaults --socket={}/mariadb.sock --execute \"{statement}\"",
            self.directory.display()
        ));
    }

    /// Runs `nova-manage`, and returns what it printed.
    pub(crate) fn manage(&self, arguments: &str) -> String {
        let (installed, directory) = (&self.installed, self.directory.display());
        sh(&format!("{installed}/bin/nova-manage --config-file {directory}/nova.conf {arguments}"))
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        // Waiting closes the script's input, which ends it.
        drop(self.services.wait());
    }
}

impl User {
    /// Sends a request that must succeed, and returns the answer's document if it has one.
    #[track_caller]
    pub(crate) fn ask(&self, method: &str, port: u16, path: &str, body: &Value) -> Value {
        let api = Http::new(&format!("http://{}:{port}", self.address), ("x-auth-token", self.token.clone()), None);
        let headers = [("content-type", "application/json"), ("openstack-api-version", "compute 2.94")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = api.send(method, path, &headers[..if port == NOVA { 2 } else { 1 }], &body);
        assert!(answer.status < 300, "{method} {path}: {} {}", answer.status, answer.text);
        serde_json::from_str(&answer.text).unwrap_or_default()
    }

    #[track_caller]
    pub(crate) fn nova(&self, method: &str, path: &str, body: &Value) -> Value {
        self.ask(method, NOVA, &format!("/v2.1{path}"), body)
    }

    /// Uploads a raw image to Glance, and returns its id.
    pub(crate) fn upload(&self, file: &str, properties: &Value) -> String {
        let mut image = json!({"name": "writer", "disk_format": "raw", "container_format": "bare"});
        image.as_object_mut().unwrap().extend(properties.as_object().cloned().unwrap_or_default());
        let id = self.ask("POST", GLANCE, "/v2/images", &image)["id"].as_str().unwrap().to_string();
        sh(&format!(
            "curl --fail --silent --show-error --noproxy '*' --upload-file {file} --header 'x-auth-token: {}' \
             --header 'content-type: application/octet-stream' http://{}:{GLANCE}/v2/images/{id}/file",
            self.token, self.address
        ));
        id
    }
}
