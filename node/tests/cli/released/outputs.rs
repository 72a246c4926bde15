//! Collects what a program prints about a release's stored files: offline, running, and after a restore of the backup.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::site::{self, AGENT_METRICS, CONTROLLER_METRICS, MASAKARI, guest, wait_for, words};
use crate::backup::lose;
use crate::lab::{Lab, write};
use crate::masakari::asking::{Api, text};
use crate::watching::Port;

const OFFLINE: [&str; 4] = [
    "store verify --data-dir c1",
    "store inspect --data-dir c1 --entries 0..20",
    "cluster backup --verify cluster.backup",
    "audit verify --offline audit.jsonl",
];

/// What a restored cluster must have too.
const STATE: [&str; 4] = ["host list", "segment list", "segment recovery north", "settings show"];

const RUNNING: [&str; 14] = [
    "status",
    "cluster status",
    "member list",
    "host show host1",
    "host show host2",
    "explain host host2",
    "instance list",
    "fence status",
    "event list",
    "cert list",
    "token list",
    "authority show",
    "audit verify audit.jsonl",
    "settings apply --dry-run policy.toml",
];

/// Commands whose answers depend on the moment or change the cluster. Only their keys are compared.
const ACTIONS: [&str; 15] = [
    "doctor",
    "fence test host1",
    "segment create south",
    "segment set south --evacuation off",
    "segment delete south",
    "host maintenance on host1 --reason check",
    "host maintenance off host1 --reason check",
    "host credentials host1 --user admin --password-file password",
    "settings set --storm-fences-max 7",
    "token create --role agent",
    "disarm --reason check",
    "cert revoke compute01.agent",
    "cluster upgrade",
    "cluster backup again.backup",
    "audit export again.jsonl",
];

type Outputs = Map<String, Value>;

/// Returns the outputs by command.
pub(super) fn of(program: &Path, stored: &Path) -> Value {
    let _addresses = site::reserve_addresses();
    let unpack = || {
        let lab = Lab::running(program);
        site::tar(&lab, "--extract", stored, &[]);
        lab
    };
    let mut outputs = offline(&unpack());
    outputs.extend(running(&mut unpack()));
    outputs.extend(restored(&mut unpack()).into_iter().map(|(name, output)| (format!("restored: {name}"), output)));
    outputs.into()
}

fn printed(lab: &Lab, command: &str) -> Value {
    serde_json::from_str(&lab.must(&words(&format!("-o json {command}")))).expect("a document")
}

fn all(lab: &Lab, commands: &[&str]) -> Outputs {
    commands.iter().map(|command| (command.to_string(), printed(lab, command))).collect()
}

fn offline(lab: &Lab) -> Outputs {
    let mut outputs = all(lab, &OFFLINE);
    for (role, file) in [("controller", "c1/controller.toml"), ("agent", "host1/agent.toml")] {
        let shown = lab.items(&["config", "show", file]);
        let by_key = shown.as_array().expect("rows").iter().map(|row| (text(&row["key"]), row.clone()));
        outputs.insert(format!("config show {file}"), by_key.collect());
        let schema = serde_json::from_str(&lab.must(&["config", "schema", role])).expect("a schema");
        outputs.insert(format!("keys of {role}.toml"), keys(&schema, &schema));
    }
    outputs
}

/// Returns the keys that a schema allows, each with the keys below it.
fn keys(root: &Value, schema: &Value) -> Value {
    let named = schema["$ref"].as_str().and_then(|name| root.pointer(name.trim_start_matches('#')));
    let inner = named.into_iter().chain(schema.get("items")).chain(schema["anyOf"].as_array().into_iter().flatten());
    let inherited = inner.flat_map(|inner| keys(root, inner).as_object().cloned().unwrap_or_default());
    let own = schema["properties"].as_object().into_iter().flatten();
    own.map(|(key, below)| (key.clone(), keys(root, below))).chain(inherited).collect()
}

fn running(lab: &mut Lab) -> Outputs {
    let _bmcs = [1, 2].map(|number| site::start_bmc(lab, number));
    std::fs::write(lab.path("bmc2/off"), "").expect("host2 is fenced");
    start_controller(lab);
    let mut outputs = all(lab, &[&STATE[..], &RUNNING].concat());
    for command in ["instance show", "explain instance"] {
        outputs.insert(command.into(), printed(lab, &format!("{command} {}", guest(2))));
    }
    forget_new_events(lab, &mut outputs);
    outputs.extend(masakari());
    // The stored agent is let in with its stored identity. It comes last, because it changes the state.
    site::start_agent(lab, 1);
    wait_for(lab, "host show host1", |host| host["attending"] == true);
    Port(AGENT_METRICS.into()).eventually("/readyz", |status, _| status == 200);
    outputs.insert("agent metrics".into(), metrics(AGENT_METRICS));
    outputs.insert("controller metrics".into(), metrics(CONTROLLER_METRICS));
    write(&lab.path("password"), "s3cret\n");
    for command in ACTIONS {
        // The doctor prints its findings with an exit code other than 0.
        let ran = lab.eventually(&words(&format!("-o json --yes {command}")), |ran| ran.out.starts_with('{'));
        let printed = serde_json::from_str(&ran.out).expect("a document");
        outputs.insert(format!("keys of: {command}"), printed);
    }
    outputs
}

/// Drops the events of this run, whose number depends on how long it has taken.
fn forget_new_events(lab: &Lab, outputs: &mut Outputs) {
    let stored = lab.items(&words("cluster backup --verify cluster.backup"))[0]["logIndex"].as_u64();
    for (command, list) in [("event list", "/items"), ("explain host host2", "/items/0/events")] {
        let events = outputs[command].pointer_mut(list).and_then(Value::as_array_mut).expect("events");
        events.retain(|event| event["logIndex"].as_u64() <= stored);
    }
}

/// Starts the controller and waits until it has logged in at each BMC, which shows that the sealed passwords open.
fn start_controller(lab: &mut Lab) {
    lab.start_controller("c1");
    for host in ["host1", "host2"] {
        wait_for(lab, &format!("host show {host}"), |host| host["readiness"].is_object());
        wait_for(lab, &format!("fence test {host}"), |test| test["fenceable"] == true);
    }
}

fn masakari() -> Outputs {
    let api = Api::at(MASAKARI).with("OpenStack-API-Version", "instance-ha 1.3");
    let mut outputs = Outputs::new();
    let mut get = |path: String| {
        let answer = api.get(&path);
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        outputs.insert(format!("GET {path}"), answer.body.clone());
        answer.body
    };
    for segment in get("/v1/segments".into())["segments"].as_array().expect("a list") {
        get(format!("/v1/segments/{}/hosts", text(&segment["uuid"])));
    }
    let notification = text(&get("/v1/notifications".into())["notifications"][0]["notification_uuid"]);
    get(format!("/v1/notifications/{notification}"));
    get(format!("/v1/notifications/{notification}/vmoves"));
    outputs
}

/// Returns every metric's name with its type.
fn metrics(address: &str) -> Value {
    let scraped = Port(address.into()).eventually("/metrics", |status, _| status == 200);
    let declared = scraped.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    declared.map(|(name, kind)| (name, json!(kind))).collect()
}

fn restored(lab: &mut Lab) -> Outputs {
    let _bmcs = [1, 2].map(|number| site::start_bmc(lab, number));
    lose(lab, "c1");
    lab.must(&words("cluster restore cluster.backup --data-dir c1 --reason check --yes"));
    // The backup holds the definitions sealed with the cluster key.
    let definitions = [1, 2].map(|number| {
        let path = lab.path(&format!("c1/instances-of-the-backup/host1/{}.xml", guest(number)));
        std::fs::read_to_string(path).expect("the restore wrote the definition")
    });
    start_controller(lab);
    let mut outputs = all(lab, &STATE);
    outputs.insert("definitions".into(), json!(definitions));
    outputs
}
