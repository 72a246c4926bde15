//! The doctor's findings that the playbook excuses while a voter is silent.

use std::process::Command;

use serde_json::{Value, json};

use super::must;

const SCRIPT: &str = "
import json, sys
from doctor import hosts_of_silent_controllers, stops_beside_voters
machines, members = json.loads(sys.argv[1])
print(json.dumps(stops_beside_voters(sys.argv[2], hosts_of_silent_controllers(list(machines), machines, members))))
";

/// Returns which of these stops, each a code and a subject, fail a run while the controller on host1 is silent.
fn failing(stops: &[&str]) -> Vec<String> {
    let machines = json!({
        "node-a": {"quorumfence_host_name": "Host1", "ansible_host": "192.0.2.1"},
        "host2": {"quorumfence_address": "2001:db8::2"},
        "host3": {},
    });
    let members = json!([
        {"address": "192.0.2.1:7420", "answers": false},
        {"address": "[2001:db8::2]:7420", "answers": true},
        {"address": "host3:7420", "answers": true},
    ]);
    let findings = Vec::from_iter(stops.iter().map(|stop| finding(stop)));
    let report = json!({"items": [{"checks": [{"name": "controllers", "findings": findings}]}]});
    let mut python = Command::new("python3");
    python.current_dir("../deploy/ansible/plugins/filter").args(["-B", "-c", SCRIPT]);
    python.arg(json!([machines, members]).to_string()).arg(report.to_string());
    serde_json::from_str(&must(&mut python)).expect("a list")
}

fn finding(stop: &str) -> Value {
    match stop.split_once(' ') {
        Some((code, subject)) => json!({"grade": "stop", "what": stop, "code": code, "subject": subject}),
        None => json!({"grade": "stop", "what": stop}),
    }
}

#[test]
#[ignore = "needs Python"]
fn a_silent_voter_excuses_its_own_host_and_no_other() {
    let of_its_loss = ["voter_missing controller-1", "too_few_voters host2", "fenced host1", "no_room web"];
    assert_eq!(failing(&of_its_loss), [""; 0]);
    let others = ["silent host2", "off host3", "fenced host4", "unfenceable host1", "a-broken-link"];
    assert_eq!(failing(&[&of_its_loss[..], &others].concat()), others);
}

#[test]
#[ignore = "needs Python"]
fn a_silent_voter_whose_host_is_up_excuses_no_lack_of_capacity() {
    assert_eq!(failing(&["voter_missing controller-1", "no_room web"]), ["no_room web"]);
}
