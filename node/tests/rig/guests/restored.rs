//! Guests after the loss of a quorum, by the steps of deploy/docs/operations/backup.md.

use super::arrival::migrate;
use crate::site::{PROGRAM, Site, has, until};
use crate::writer::{file_disk, sh, writer};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn after_a_recovery_a_guest_is_down_until_it_is_confirmed_and_then_writes_its_newest_disk() {
    let site = Site::with_controllers_on_hosts();
    let base = site.image("db");
    site.start(1, "db", &writer("db", &file_disk(&base)));
    site.writes(1, "db", '1');
    site.start(1, "web", &writer("web", &file_disk(&site.image("web"))));
    migrate(&site, "db", 1, 3, "--persistent");
    site.sh(3, &format!("virsh snapshot-create-as db --disk-only --no-metadata --diskspec vda,file={base}.top"));
    site.says("instance export db", "db.top");
    let checksum = sh(&format!("cksum {base}"));

    (2..=3).for_each(|number| site.host(number).power_off().unwrap());
    site.says("status --timeout 5s", "quorumfence cluster recover");
    site.stop_controller(1);
    let directory = site.controller_directory(1);
    site.run(&format!("cluster recover --data-dir {} --dead 1 --dead 2 --dead 3 --reason fire", directory.display()));
    site.start_controller(1);
    site.runs_on("web", &[1]);
    site.says("status", "db is down");
    has(&site.attempt("instance start db").1, "instance confirm-disks");
    site.refuses(1, "db", "it belongs to host3");
    has(&site.attempt("instance confirm-disks --all").1, "has not listed its guests since the restore");

    for host in ["host2", "host3"] {
        until(|| site.attempt(&format!("host confirm-dead {host} --reason burnt")), |(code, _)| *code == 0);
    }
    has(&site.run("instance confirm-disks --all"), &format!("db, last on host3, starts: {base}.top"));
    site.writes(1, "db", '2');
    assert_eq!(sh(&format!("cksum {base}")), checksum, "the backing file is not written");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_backup_is_restored_at_another_address_and_a_guest_that_has_moved_since_is_adopted() {
    let mut site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    let backup = site.shared("demo.backup");
    site.run(&format!("cluster backup {backup}"));
    site.host(3).reset().unwrap();
    site.wait_for_admission(3);
    migrate(&site, "db", 2, 3, "--persistent");
    for id in site.0.controllers() {
        site.0.kill(id).unwrap();
    }

    let directory = site.controller_directory(1).display().to_string();
    let old = format!("{}:7421", site.0.rig().bridge_address());
    let new = format!("{}:7420", site.host(1).address());
    sh(&format!("rm -r {directory}/store; sed -i s/{old}/{new}/ {}", site.0.context().display()));
    site.install_controller(1);
    // A unit that starts too early must not stand in the way.
    site.start_controller(1);
    until(|| site.controller_log(1), |log| log.contains("quorumfence cluster restore"));
    site.run(&format!("cluster restore {backup} --data-dir {directory} --dead 2 --dead 3 --reason flood"));
    site.start_controller(1);
    site.says("status", &new);
    for host in 1..=3 {
        site.configure_agent(host, &format!("controllers = [{{ id = 1, address = '{new}' }}]"));
    }
    site.runs_on("db", &[3]);
    site.arm();
    site.turns_green();
    site.kill(3);
    until(|| [1, 2].map(|host| site.output(host, "db")), |outputs| outputs.iter().any(|output| output.ends_with('2')));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn disks_are_not_confirmed_while_a_host_that_the_backup_lacks_may_run_the_guest() {
    let mut site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    let late = site.shared("late");
    let backup = site.shared("demo.backup");
    site.run(&format!("cluster backup {backup}"));
    let (old, new) = (format!("{}:7421", site.0.rig().bridge_address()), format!("{}:7420", site.host(1).address()));
    let token = site.run("token create --role agent -o json");
    let token =
        serde_json::from_str::<serde_json::Value>(&token).unwrap()["items"][0]["token"].as_str().unwrap().to_string();
    site.run(&format!(
        "agent join --token {token} --controller {old} --host host4 --data-dir {late} --hypervisor test:///default"
    ));
    site.0.controllers().into_iter().for_each(|id| site.0.kill(id).unwrap());
    site.sh(2, "virsh destroy db");

    let directory = site.controller_directory(1).display().to_string();
    sh(&format!("rm -r {directory}/store; sed -i s/{old}/{new}/ {}", site.0.context().display()));
    site.install_controller(1);
    site.run(&format!("cluster restore {backup} --data-dir {directory} --dead 2 --dead 3 --reason flood"));
    site.start_controller(1);
    let controllers = format!("controllers = [{{ id = 1, address = '{new}' }}]");
    (1..=3).for_each(|host| site.configure_agent(host, &controllers));
    sh(&format!("mkdir -p {late}/agent.d; echo \"{controllers}\" >{late}/agent.d/test.toml"));
    site.sh(3, &format!("{PROGRAM} agent run --config {late}/agent.toml </dev/null >{late}/log 2>&1 &"));

    site.says("finding list", "has a valid certificate, but the cluster does not know that host");
    site.says("instance confirm-disks --all", "host4 has a valid certificate");
    site.run("finding accept agent_refused host4 --reason empty");
    until(|| site.attempt("instance confirm-disks --all"), |(code, _)| *code == 0);
    site.writes(2, "db", '2');
}
