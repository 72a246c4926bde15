//! A small site for the tests of a release: hosts with an agent, a BMC and one guest on libvirt's test driver.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::bmc::Bmc;
use crate::lab::{Lab, write};
use crate::masakari::asking::{Api, join_host, stopped, text};

/// The stored directories hold their addresses, so these are fixed. `free_address` never gives one of them.
const CONTROLLER: &str = "127.200.0.1:24420";
pub(super) const MASAKARI: &str = "127.200.0.1:24421";
pub(super) const CONTROLLER_METRICS: &str = "127.200.0.1:24422";
pub(super) const AGENT_METRICS: &str = "127.200.0.1:24423";

/// A hundred years, for the agents and the operator. The controller renews its own certificate when it starts.
const CERTIFICATE_LIFE_SECONDS: u64 = 100 * 365 * 24 * 60 * 60;

/// Reserves the fixed addresses until the file is dropped.
pub(super) fn reserve_addresses() -> File {
    let path = std::env::temp_dir().join("quorumfence-released-tests.lock");
    // Another user may own it.
    let lock = File::open(&path).or_else(|_| File::create(&path)).expect("a file");
    lock.lock().expect("a lock");
    lock
}

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(super) fn guest(number: u8) -> String {
    format!("aaaaaaaa-0000-4000-8000-{number:012}")
}

fn machine(number: u8) -> String {
    format!("bbbbbbbb-0000-4000-8000-{number:012}")
}

pub(super) fn start_bmc(lab: &Lab, number: u8) -> Bmc {
    Bmc::start_at(&format!("127.200.1.{number}:24623"), &lab.path(&format!("bmc{number}")), &machine(number))
}

pub(super) fn start_agent(lab: &mut Lab, number: u8) -> u32 {
    lab.start(&words(&format!("agent run --config host{number}/agent.toml")), &format!("host{number}"))
}

/// Waits until the first item that a command prints is as wanted.
pub(super) fn wait_for(lab: &Lab, command: &str, wanted: impl Fn(&Value) -> bool) {
    lab.eventually(&words(&format!("-o json {command}")), |ran| {
        serde_json::from_str::<Value>(&ran.out).is_ok_and(|printed| wanted(&printed["items"][0]))
    });
}

/// Lets a host join and enrols it in the segment `rack`. Returns its BMC and its agent's process.
pub(super) fn add_host(lab: &mut Lab, known: &str, number: u8) -> (Bmc, u32) {
    let host = format!("host{number}");
    let token = lab.must(&words("token create --role agent"));
    // The test driver takes an absolute path only, and the directory is unpacked at another one each time.
    let hypervisor = format!("test:///proc/self/cwd/{host}/libvirt.xml");
    let join = format!("--controller {known} --host {host} --data-dir {host} --hypervisor {hypervisor}");
    lab.must(&words(&format!("agent join --token {} {join}", token.trim())));
    let place = lab.path(&host);
    let domain = format!(
        "<node><domain type='test'><name>vm{number}</name><uuid>{}</uuid><memory unit='MiB'>64</memory>\
         <metadata><vm xmlns='https://quorumfence.dev/xmlns/vm/1' enabled='true' priority='900'/></metadata>\
         <os><type>hvm</type></os></domain></node>",
        guest(number)
    );
    write(&place.join("libvirt.xml"), &domain);
    write(&place.join("machine"), &machine(number));
    write(&place.join("boot"), &format!("cccccccc-0000-4000-8000-{number:012}"));
    let files = format!("boot_id_file = \"{host}/boot\"\nsystem_uuid_file = \"{host}/machine\"\n");
    drop_in(&place.join("agent.d"), &format!("memory_mib = 4096\n{files}"));
    let (bmc, agent) = (start_bmc(lab, number), start_agent(lab, number));
    write(&lab.path("password"), "s3cret\n");
    let enrol = format!("host enrol {host} --segment rack --bmc {} --user admin --password-file password", bmc.address);
    lab.eventually(&words(&enrol), |ran| ran.code == 0);
    wait_for(lab, &format!("host show {host}"), |host| host["state"] == "up");
    wait_for(lab, &format!("instance show {}", guest(number)), |guest| guest["state"] == "running");
    (bmc, agent)
}

/// Arms the cluster. From 0.3.0 on that is refused until the controllers have tested each fencing device.
pub(super) fn arm(lab: &Lab) {
    lab.eventually(&words("arm --reason tested"), |ran| ran.code == 0);
}

fn drop_in(directory: &Path, keys: &str) {
    std::fs::create_dir_all(directory).expect("a directory");
    write(&directory.join("test.toml"), keys);
}

/// Has a program found a cluster, fence host2 and recover its guest on host1, and packs all that it stored.
pub(super) fn store(program: &Path, archive: &Path) {
    let _addresses = reserve_addresses();
    let mut lab = Lab::running(program);
    lab.must(&words(&format!(
        "cluster init --name released --data-dir c1 --listen {CONTROLLER} --advertise {CONTROLLER}"
    )));
    let ports = format!("masakari_listen = \"{MASAKARI}\"\nmetrics_listen = \"{CONTROLLER_METRICS}\"\n");
    let keys = format!("snapshot_after = 20\ncertificate_life_seconds = {CERTIFICATE_LIFE_SECONDS}\n");
    drop_in(&lab.path("c1/controller.d"), &(ports + &keys));
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let token = lab.must(&words("token create --role operator"));
    std::fs::remove_file(lab.path("operator.toml")).expect("init wrote it, with a certificate for a year");
    lab.must(&words(&format!("operator join --name ada --controller {CONTROLLER} --token {}", token.trim())));

    lab.must(&words("segment create rack --minimum-healthy 0 --check-interval 1s"));
    let [(_bmc1, agent1), (_bmc2, agent2)] = [1, 2].map(|number| add_host(&mut lab, CONTROLLER, number));
    write(&lab.path("host1/agent.d/metrics.toml"), &format!("metrics_listen = \"{AGENT_METRICS}\"\n"));
    let api = Api::at(MASAKARI);
    join_host(&lab, CONTROLLER, "compute01");
    api.host(&api.segment("north"), "compute01");
    arm(&lab);
    write(&lab.path("bmc2/obeys"), "");
    lab.kill(agent2);
    wait_for(&lab, &format!("instance show {}", guest(2)), |vm| vm["owner"] == "host1" && vm["recovery"].is_null());
    let taken = api.post("/v1/notifications", &stopped("host2", 1));
    assert_eq!(api.settled(&text(&taken.body["notification"]["notification_uuid"]))["status"], json!("finished"));
    lab.must(&words("disarm --reason stored"));
    lab.must(&words("token create --role read-only"));

    lab.must(&words("cluster backup cluster.backup"));
    lab.must(&words("audit export audit.jsonl"));
    write(&lab.path("policy.toml"), &lab.must(&words("settings export")));
    lab.stop(controller);
    lab.stop(agent1);
    // From 0.2.0 on `data_dir` is absolute, and whoever moves a directory corrects it.
    for file in ["c1/controller.toml", "host1/agent.toml", "host2/agent.toml"] {
        let text = std::fs::read_to_string(lab.path(file)).expect("the program wrote it");
        write(&lab.path(file), &text.replace(&lab.path("").display().to_string(), ""));
    }
    let stored = words("c1 host1 host2 operator.toml cluster.backup audit.jsonl policy.toml");
    tar(&lab, "--create", archive, &stored);
}

pub(super) fn tar(lab: &Lab, mode: &str, archive: &Path, files: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args([mode, "--gzip", "--numeric-owner", "--file"]).arg(archive).args(files).current_dir(lab.path(""));
    assert!(tar.status().expect("tar runs").success());
}
