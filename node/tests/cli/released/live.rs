//! Tests that run the programs of earlier releases, which `./deploy/test.sh upgrade` builds.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::site::{self, guest, wait_for, words};
use super::{COMMANDS, OUTPUTS, STORED, baseline, check_outputs, commands, outputs, read};
use crate::lab::{BINARY, Lab, free_address, write};
use crate::upgrading::{Load, replace_controller};

fn released(release: &str) -> PathBuf {
    let variable = format!("QUORUMFENCE_TEST_RELEASE_{}", release.replace('.', "_"));
    let program = std::env::var_os(&variable);
    program.unwrap_or_else(|| panic!("set {variable} to what 'deploy/released.sh {release} any' prints")).into()
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn release_0_1_0_matches_its_recorded_files() {
    check_recording("0.1.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn release_0_2_0_matches_its_recorded_files() {
    check_recording("0.2.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn release_0_3_0_matches_its_recorded_files() {
    check_recording("0.3.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn release_0_4_0_matches_its_recorded_files() {
    check_recording("0.4.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn controllers_of_0_1_0_are_upgraded_one_by_one_under_old_agents_with_a_fence_in_flight() {
    rolling_upgrade("0.1.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn controllers_of_0_2_0_are_upgraded_one_by_one_under_old_agents_with_a_fence_in_flight() {
    rolling_upgrade("0.2.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn controllers_of_0_3_0_are_upgraded_one_by_one_under_old_agents_with_a_fence_in_flight() {
    rolling_upgrade("0.3.0");
}

#[test]
#[ignore = "needs the programs of earlier releases"]
fn controllers_of_0_4_0_are_upgraded_one_by_one_under_old_agents_with_a_fence_in_flight() {
    rolling_upgrade("0.4.0");
}

fn write_json(path: &Path, value: &Value) {
    write(path, &format!("{value:#}\n"));
}

/// With `QUORUMFENCE_BLESS=1` this replaces the recorded files, which is needed only to record a release, or more of it.
fn check_recording(release: &str) {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let blesses = std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1");
    let place = if blesses { baseline(release) } else { scratch.path().into() };
    std::fs::create_dir_all(&place).expect("a directory");
    site::store(&released(release), &place.join(STORED));
    write_json(&place.join(OUTPUTS), &outputs::of(&released(release), &place.join(STORED)));
    write_json(&place.join(COMMANDS), &json!(commands::of(&Lab::running(&released(release)))));
    check_outputs(&place);
    assert!(read(&place.join(COMMANDS)) == read(&baseline(release).join(COMMANDS)), "{COMMANDS} is not the release's");
}

/// Starts three voters of the program that the laboratory runs. Returns the first one's address and their processes.
fn three_controllers(lab: &mut Lab) -> (String, [u32; 3]) {
    let known = lab.found();
    let first = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let [second, third] = [2, 3].map(|number| {
        let (token, address) = (lab.must(&words("token create --role controller")), free_address());
        let listen = format!("--listen {address} --advertise {address} --data-dir c{number} --profile fast");
        lab.must(&words(&format!("controller join --token {} --controller {known} {listen}", token.trim())));
        let process = lab.start_controller(&format!("c{number}"));
        lab.must(&words(&format!("member add {number} --promote --wait")));
        process
    });
    (known, [first, second, third])
}

/// The agents, and the command line that sets the cluster up and watches it, stay those of the release throughout.
fn rolling_upgrade(release: &str) {
    let _addresses = site::reserve_addresses();
    let (old, new) = (released(release), PathBuf::from(BINARY));
    let mut lab = Lab::running(&old);
    let (known, mut controllers) = three_controllers(&mut lab);
    lab.must(&words("segment create rack --minimum-healthy 0 --check-interval 1s"));
    let [_host1, (_bmc2, agent2), _host3] = [1, 2, 3].map(|number| site::add_host(&mut lab, &known, number));
    site::arm(&lab);
    // The BMC takes the off orders and carries out none yet.
    lab.kill(agent2);
    wait_for(&lab, "host show host2", |host| host["state"] == "fencing");
    let token = lab.items(&words("host show host2"))[0]["fence"].clone();
    let load = Load::begin(&old, lab.path("operator.toml"));

    // The first controller also goes back, which is allowed until `cluster upgrade`.
    for (nth, program) in [(0, &new), (0, &old), (0, &new), (1, &new), (2, &new)] {
        replace_controller(&mut lab, &mut controllers, nth, program);
        // Whichever release was just installed also leads for a while.
        lab.eventually(&words(&format!("leader transfer {}", nth + 1)), |ran| ran.code == 0);
        for host in ["host1", "host3"] {
            wait_for(&lab, &format!("host show {host}"), |host| host["state"] == "up" && host["attending"] == true);
        }
        let host2 = &lab.items(&words("host show host2"))[0];
        assert_eq!((&host2["state"], &host2["fence"]), (&json!("fencing"), &token));
        load.compare_digests(&lab);
    }
    // This succeeds without a change if the release already has the newest cluster version.
    lab.eventually(&words("cluster upgrade --yes"), |ran| ran.code == 0);
    assert_eq!(lab.items(&["status"])[0]["clusterVersion"], json!(quorumfence_machine::Version::NEWEST));

    write(&lab.path("bmc2/obeys"), "");
    let is_recovered = |vm: &Value| vm["owner"] != "host2" && vm["state"] == "running" && vm["recovery"].is_null();
    wait_for(&lab, &format!("instance show {}", guest(2)), is_recovered);
    let events = lab.must(&words("event list"));
    let count = |words: &str| events.matches(words).count();
    assert_eq!((count(" decided, token "), count(&format!("host host2 fenced, token #{token}"))), (1, 1), "{events}");
    // 0.1.0 prints the UUID of a guest, and later releases its name too.
    let orders = count(&format!("start {} ordered", guest(2))) + count(&format!("start vm2 ({}) ordered", guest(2)));
    assert_eq!(orders, 1, "{events}");
    load.check(&lab);
}
