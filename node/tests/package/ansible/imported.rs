//! The site file that the playbook makes for a cluster into which Masakari's segments were imported.

use std::process::Command;

use serde_json::{Value, json};

use super::must;

const SCRIPT: &str = "
import json, sys
from inventory import site, switch_arguments
hosts, segments, known = json.loads(sys.argv[1])
made = site(list(hosts), hosts, settings={}, locations={}, segments=segments, notifications={}, instances='nova', known=known)
print(json.dumps([[host['segment'] for host in made['site']['hosts']], made['site']['segments'], switch_arguments(segments)]))
";

#[test]
#[ignore = "needs Python"]
fn only_the_inventorys_own_word_moves_a_host_or_changes_a_segment() {
    let hosts = json!({
        "a": {"quorumfence_fencing": []},
        "b": {"quorumfence_fencing": [], "quorumfence_segment": "south"},
        "c": {"quorumfence_fencing": []},
    });
    let segments = json!({"rack": {"rules": {"stay_in_segment": true}}});
    let known = json!({
        "hosts": [{"name": "a", "segment": "rack"}, {"name": "b", "segment": "rack"}, {"name": "c", "segment": null}],
        "segments": [{"name": "rack", "instances": "nova-shared-disks"}],
    });
    let mut python = Command::new("python3");
    python.current_dir("../deploy/ansible/plugins/filter").args(["-B", "-c", SCRIPT]);
    python.arg(json!([hosts, segments, known]).to_string());
    let expected = json!([
        ["rack", "south", "default"],
        [
            {"name": "rack", "instances": "nova-shared-disks"},
            {"name": "south", "instances": "nova"},
            {"name": "default", "instances": "nova"},
        ],
        [["rack", "--stay-in-segment=true"]],
    ]);
    assert_eq!(serde_json::from_str::<Value>(&must(&mut python)).expect("JSON"), expected);
}
