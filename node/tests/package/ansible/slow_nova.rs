//! The role's retries of `site apply`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use quorumfence_node_client::{Exit, Failure};
use serde_json::json;

use super::absolute;
use super::control::Control;

const SLOW: &str = "host hv-1: Nova did not list its compute services within 8 s";
const REFUSED: &str = "host hv-2: the BMC refuses the password";

/// Plays the role's tasks with a program whose first calls fail. Returns the number of calls, and whether the play passed.
fn apply(causes: &[&str], failures: u32) -> (usize, bool) {
    let mut error = Failure::new(Exit::Failed, "not all of site.yaml is applied");
    error.causes.extend(causes.iter().map(ToString::to_string));
    let control = Control::without_collection();
    let program =
        format!("#!/bin/sh\necho >>calls\n[ $(wc -l <calls) -gt {failures} ] && exit\necho '{error}' >&2\nexit 1\n");
    control.write("quorumfence", &program);
    fs::set_permissions(control.path().join("quorumfence"), Permissions::from_mode(0o755)).expect("it was written");
    let play = json!([{
        "hosts": "localhost",
        "gather_facts": false,
        "environment": {"PATH": format!("{}:/usr/bin:/bin", control.path().display())},
        "vars": {
            "quorumfence_admin": "localhost",
            "quorumfence_site_text": "",
            "quorumfence_site_argv": [],
            "quorumfence_generated": {"secrets": {}},
        },
        "tasks": [{"import_tasks": absolute("../deploy/ansible/roles/quorumfence/tasks/apply_site.yml")}],
    }]);
    control.write("play.yml", &play.to_string());
    // With --check the site file is a temporary one, and this machine is not changed.
    let ran = control.command("ansible-playbook").args(["--check", "play.yml"]).output().expect("it is installed");
    let output = String::from_utf8_lossy(&ran.stdout);
    let is_shown = error.to_string().lines().all(|line| output.contains(line));
    assert!(ran.status.success() || is_shown, "a failed play shows its causes: {ran:?}");
    let calls = fs::read_to_string(control.path().join("calls")).expect("the program ran");
    (calls.lines().count(), ran.status.success())
}

#[test]
#[ignore = "needs Ansible"]
fn a_slow_nova_is_asked_three_times_and_a_wrong_password_is_tried_once() {
    assert_eq!(apply(&[SLOW], 1), (2, true));
    assert_eq!(apply(&[SLOW], 9), (3, false));
    assert_eq!(apply(&[REFUSED], 9), (1, false));
    assert_eq!(apply(&[SLOW, REFUSED], 9), (1, false));
    assert_eq!(apply(&[], 9), (1, false));
}
