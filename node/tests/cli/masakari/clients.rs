//! The real clients from PyPI, against three controllers of which one is killed: the `openstack` command line, openstacksdk and the sender of
//! masakari-monitors.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use super::asking::{Api, found, join_host, join_two_controllers, stopped, text};
use crate::lab::{Lab, write};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Three controllers whose API wants a token, and a host that joined. Clients ask the third.
struct ClientFixture {
    lab: Lab,
    api: Api,
    endpoint: String,
    known: String,
    first: u32,
}

impl ClientFixture {
    fn open() -> Self {
        const TOKENS: &str = "masakari_tokens = \"tokens\"\n";
        let mut lab = Lab::empty();
        write(&lab.path("tokens"), &format!("monitors {TOKEN}\n"));
        std::fs::set_permissions(lab.path("tokens"), Permissions::from_mode(0o600)).expect("its owner may");
        let (_, known, first) = found(&mut lab, TOKENS);
        let [_, api] = join_two_controllers(&mut lab, &known, TOKENS);
        join_host(&lab, &known, "compute01");
        let endpoint = format!("http://{}/v1", api.address);
        Self { lab, api: api.with("X-Auth-Token", TOKEN), endpoint, known, first }
    }

    /// Kills the controller that founded the cluster, and most likely leads it. Waits for nothing.
    fn lose_first(&mut self) {
        self.lab.kill(self.first);
    }

    /// Runs a program of the clients, which must succeed, and returns what it printed.
    fn run(&self, program: &str, arguments: &[&str]) -> String {
        let place = std::env::var("QUORUMFENCE_TEST_OPENSTACK").map(PathBuf::from).unwrap_or_default();
        let output = Command::new(place.join(program))
            .args(arguments)
            // Some leave files where they are started.
            .current_dir(self.lab.path(""))
            .env("OS_AUTH_TYPE", "admin_token")
            .env("OS_ENDPOINT", &self.endpoint)
            // That way of logging in knows no token, and fails where it is given one.
            .envs((!arguments.contains(&"http_basic")).then_some(("OS_TOKEN", TOKEN)))
            .output();
        let output = output.expect(
            "node/tests/cli/masakari/install-clients.sh DIR installs the clients, and QUORUMFENCE_TEST_OPENSTACK=DIR/bin names \
             them",
        );
        let (out, said) = (String::from_utf8(output.stdout).expect("text"), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{program} {arguments:?}: {said}{out}");
        out
    }

    /// Runs the `openstack` command line and returns its document.
    fn openstack(&self, command: &str, arguments: &[&str]) -> Value {
        let words: Vec<&str> = command.split(' ').chain(["-f", "json"]).chain(arguments.iter().copied()).collect();
        serde_json::from_str(&self.run("openstack", &words)).expect("a document")
    }

    fn script(&self, name: &str) -> String {
        let path = std::env::current_dir().expect("tests run in their package").join("tests/cli/masakari").join(name);
        self.run("python3", &[path.to_str().expect("text"), &self.endpoint, TOKEN, "compute01"])
    }
}

#[test]
#[ignore = "needs OpenStack's clients"]
fn every_command_of_the_openstack_command_line_is_answered() {
    let mut fixture = ClientFixture::open();
    fixture.lose_first();
    let made = fixture.openstack("segment create", &["rack-7", "auto", "COMPUTE", "--description", "new"]);
    assert_eq!(
        (&made["name"], &made["is_enabled"], &made["description"]),
        (&json!("rack-7"), &json!(true), &json!("new"))
    );
    let segment = text(&made["uuid"]);
    let changed = fixture.openstack("segment update", &["rack-7", "--is_enabled", "False"]);
    assert_eq!(changed["is_enabled"], json!(false));
    assert_eq!(fixture.openstack("segment update", &["rack-7", "--is_enabled", "True"])["is_enabled"], json!(true));
    assert_eq!(fixture.openstack("segment show", &["rack-7"])["uuid"], json!(segment));
    assert_eq!(fixture.openstack("segment list", &["--limit", "1"]).as_array().map(Vec::len), Some(1));
    let basic = format!("--os-auth-type http_basic --os-username monitors --os-password {TOKEN} segment list");
    assert_eq!(fixture.openstack(&basic, &[]).as_array().map(Vec::len), Some(1));

    let host = ["compute01", "COMPUTE", "SSH", "rack-7", "--reserved", "False", "--on_maintenance", "False"];
    let host = fixture.openstack("segment host create", &host);
    assert_eq!((&host["name"], &host["on_maintenance"]), (&json!("compute01"), &json!(false)));
    let rested = fixture.openstack("segment host update", &["rack-7", "compute01", "--on_maintenance", "True"]);
    assert_eq!(rested["on_maintenance"], json!(true));
    fixture.openstack("segment host update", &["rack-7", "compute01", "--on_maintenance", "False"]);
    assert_eq!(fixture.openstack("segment host show", &["rack-7", "compute01"])["uuid"], host["uuid"]);
    assert_eq!(fixture.openstack("segment host list", &["rack-7"])[0]["name"], json!("compute01"));

    let payload = "{\"event\": \"STOPPED\", \"cluster_status\": \"OFFLINE\", \"host_status\": \"NORMAL\"}";
    let taken =
        fixture.openstack("notification create", &["COMPUTE_HOST", "compute01", "2026-11-21T01:38:50", payload]);
    let notification = text(&taken["notification_uuid"]);
    assert_eq!(fixture.openstack("notification list", &[])[0]["notification_uuid"], json!(notification));
    let shown = fixture.openstack("notification show", &[&notification]);
    assert_eq!(
        (&shown["status"], &shown["source_host_uuid"]),
        (&json!("ignored"), &host["uuid"]),
        "it was never admitted"
    );
    assert_eq!(fixture.openstack("notification vmove list", &[&notification]), json!([]));

    fixture.run("openstack", &["segment", "host", "delete", "rack-7", "compute01"]);
    fixture.run("openstack", &["segment", "delete", "rack-7"]);
    assert_eq!(fixture.openstack("segment list", &[]), json!([]));
}

#[test]
#[ignore = "needs OpenStack's clients"]
fn openstacksdk_finds_everything_that_its_proxy_asks_for() {
    let mut fixture = ClientFixture::open();
    fixture.lose_first();
    fixture.script("sdk.py");
}

/// Every response to a generated request matches the OpenAPI document, and none is a server error.
#[test]
#[ignore = "needs OpenStack's clients"]
fn nothing_that_is_asked_breaks_the_api_or_its_document() {
    const CHECKS: &str =
        "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
    let fixture = ClientFixture::open();
    join_host(&fixture.lab, &fixture.known, "compute02");
    let segment = fixture.api.segment("rack-7");
    let [host, spare] = ["compute01", "compute02"].map(|name| fixture.api.host(&segment, name));
    let taken = fixture.api.post("/v1/notifications", &stopped("compute01", 1));
    let notification = text(&taken.body["notification"]["notification_uuid"]);
    let made = [("SEGMENT", &segment), ("HOST", &host), ("SPARE", &spare), ("NOTIFICATION", &notification)];
    let config = include_str!("schemathesis.toml").to_string();
    let config = made.iter().fold(config, |config, (word, uuid)| config.replace(word, uuid));
    write(&fixture.lab.path("schemathesis.toml"), &config);
    let document = fixture.api.get("/openapi.json").body;
    assert_eq!(document["openapi"], json!("3.1.0"));
    let file = fixture.lab.path("openapi.json");
    write(&file, &document.to_string());
    let (file, token) = (file.display().to_string(), format!("X-Auth-Token: {TOKEN}"));
    let url = fixture.endpoint.trim_end_matches("/v1");
    // Each run generates the same requests, so failures reproduce. Generation speed says nothing about the API.
    let limits = ["--max-examples", "15", "--seed", "7", "--suppress-health-check", "too_slow", "--checks", CHECKS];
    let run = ["run", &file, "--url", url, "--header", &token, "--report-har-path", "asked.har"];
    let said = fixture.run("schemathesis", &[&run[..], &limits].concat());
    assert!(said.contains("21/21"), "all operations are asked: {said}");

    let asked = std::fs::read_to_string(fixture.lab.path("asked.har")).expect("it was written");
    let asked: Value = serde_json::from_str(&asked).expect("a document");
    let entries = asked["log"]["entries"].as_array().expect("a list");
    let (segment, notification) = (format!("segments/{segment}"), format!("notifications/{notification}"));
    for (method, path) in [
        ("GET", segment.clone()),
        ("PUT", segment.clone()),
        ("GET", format!("{segment}/hosts")),
        ("GET", format!("{segment}/hosts/{host}")),
        ("PUT", format!("{segment}/hosts/{host}")),
        ("DELETE", format!("{segment}/hosts/{spare}")),
        ("GET", notification.clone()),
        ("GET", format!("{notification}/vmoves")),
    ] {
        let url = format!("{}/{path}", fixture.endpoint);
        let has_succeeded = |entry: &Value| {
            let (request, status) = (&entry["request"], &entry["response"]["status"]);
            let is_it = request["method"] == method && text(&request["url"]).split('?').next() == Some(url.as_str());
            is_it && (*status == 200 || *status == 204)
        };
        assert!(entries.iter().any(has_succeeded), "{method} {path} was never carried out: {said}");
    }
}

#[test]
#[ignore = "needs OpenStack's clients"]
fn what_the_three_monitors_of_masakari_send_is_taken() {
    let mut fixture = ClientFixture::open();
    let segment = fixture.api.segment("rack-7");
    fixture.api.host(&segment, "compute01");
    fixture.lose_first();
    fixture.script("monitor.py");
    let listed = fixture.api.get("/v1/notifications?sort_key=type&sort_dir=asc").body;
    let rows = listed["notifications"].as_array().expect("a list");
    let instance = "11111111-1111-4111-8111-111111111111";
    assert_eq!(
        rows.iter().map(|row| json!([row["type"], row["payload"]])).collect::<Vec<_>>(),
        [
            json!(["COMPUTE_HOST", {"event": "STOPPED", "cluster_status": "OFFLINE", "host_status": "NORMAL"}]),
            json!(["PROCESS", {"event": "STOPPED", "process_name": "/usr/bin/nova-compute"}]),
            json!(["VM", {"event": "LIFECYCLE", "instance_uuid": instance, "vir_domain_event": "STOPPED_FAILED"}]),
        ]
    );
}
