//! `host drain`: live migrations between real libvirt daemons.

use std::process::{Command, Stdio};

use super::arrival::{CUT_OFF, SLOW};
use crate::site::{PROGRAM, Site, TPM, disk, guest, has, until};

const POOL: &str = "/var/lib/libvirt/images";
const IMAGE: &str = "/var/lib/libvirt/images/db.qcow2";

fn drain(arguments: &str) -> String {
    format!("host drain {arguments} --uri qemu+tcp://{{host}}/system")
}

/// Sets hosts 1 and 2 up for migrations: names, a listener on the rig's bridge and a pool. Host 3 does not listen.
pub(crate) fn connected(site: Site) -> Site {
    for host in 1..=2 {
        site.listen_for_migrations(host);
        site.sh(host, &format!("mkdir -p {POOL}; virsh pool-create-as images dir --target {POOL}"));
    }
    confine_agent(&site, 2);
    site
}

/// Keeps an agent from looking into libvirt's directories, as the package's agent cannot.
pub(crate) fn confine_agent(site: &Site, number: u8) {
    let (host, directories) = (site.host(number), format!("{POOL} /var/lib/libvirt/qemu/nvram"));
    let confined = "setpriv --inh-caps=-all --bounding-set=-all";
    site.sh(number, &format!("chown nobody {directories}; chmod 700 {directories}; ! {confined} ls {POOL}"));
    let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
    host.set_command(&command.replacen("exec", &format!("exec {confined}"), 1)).unwrap();
    host.kill_command().unwrap();
}

#[track_caller]
fn fails(site: &Site, arguments: &str, words: &str) {
    let (code, said) = site.attempt(&drain(arguments));
    has(&said, words);
    assert_eq!(code, 1, "{said}");
}

fn is_in_maintenance(site: &Site) -> bool {
    !site.items("host list")[0]["maintenance"].is_null()
}

/// Starts `db` on host 1 with 64 MiB of data on a local disk.
fn start_local(site: &Site, devices: &str) {
    site.sh(1, &format!("qemu-img create -f qcow2 {IMAGE} 64M; qemu-io -c 'write -P 7 0 64M' {IMAGE}"));
    site.start(1, "db", &guest("db", &(disk(IMAGE) + devices)));
    site.says(&drain("host1 --dry-run"), &format!("db would move to host2, copying {IMAGE}"));
}

#[track_caller]
fn has_the_data(site: &Site, host: u8) {
    site.sh(host, &format!("qemu-io -r -U -c 'read -P 7 0 64M' {IMAGE}"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_on_shared_storage_moves_there_and_back_with_its_tpm_and_uefi_variables() {
    let site = connected(Site::armed());
    let (image, variables) = (site.shared("web.qcow2"), "/var/lib/libvirt/qemu/nvram/web_VARS.fd");
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    let uefi = guest("web", &(disk(&image) + TPM)).replace("<os>", "<os firmware='efi'>").replace(">24<", ">128<");
    site.start(1, "web", &uefi);
    site.define(1, &guest("cold", ""));
    site.start(1, "plain", &guest("plain", "").replace("'true'", "'false'"));
    site.says(&drain("host1 --dry-run"), "web would move to host2, copying /var/lib/libvirt/swtpm/");

    site.sh(2, &format!("echo foreign >{variables}"));
    fails(&site, "host1", &format!("{variables} exists on host2"));
    assert_eq!(site.sh(2, &format!("cat {variables}; rm {variables}")), "foreign\n");
    // libvirt sees that the rig's shared directory is on a local file system.
    fails(&site, "host1", "Unsafe migration");
    assert!(!is_in_maintenance(&site));

    let said = site.run(&drain("host1 --unsafe"));
    for line in ["web is running on host2", "cold stays: it is not running", "plain stays: it is running"] {
        has(&said, line);
    }
    assert!(is_in_maintenance(&site));
    has(&site.sh(2, "virsh domstate web --reason"), "running (migrated)");
    has(&site.sh(2, "virsh list --persistent --name"), "web");
    assert_eq!(Vec::from_iter(site.sh(2, "virsh pool-list --all --name").split_whitespace()), ["images", "isos"]);
    (1..=2).for_each(|host| drop(site.sh(host, &format!("ls {variables} /var/lib/libvirt/swtpm/*/tpm2/*.permall"))));
    site.refuses(1, "web", "it belongs to host2");
    has(&site.run(&drain("host1")), "host1 is drained");

    fails(&site, "host2 --to host1", "web cannot move: host1 is in maintenance");
    site.run("host maintenance off host1 --reason test");
    site.sh(2, "virsh desc web --config changed");
    site.says("instance export web", "changed");
    has(&site.run(&drain("host2 --to host1 --unsafe")), "web is running on host1");
    site.sh(1, &format!("ls {}/agent/replaced/*.xml", site.host(1).directory().display()));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_local_disk_is_copied_but_never_over_a_file_and_the_old_definition_does_not_autostart() {
    let site = connected(Site::observing());
    let shared = site.shared("data.qcow2");
    site.sh(1, &format!("qemu-img create -f qcow2 {shared} 8M"));
    start_local(&site, &disk(&shared).replace("vda", "vdb"));
    site.sh(2, &format!("echo foreign >{IMAGE}"));
    fails(&site, "host1", &format!("{IMAGE} exists on host2"));
    assert_eq!(site.sh(2, &format!("cat {IMAGE}; rm {IMAGE}")), "foreign\n");
    site.sh(1, "virsh autostart db");
    fails(&site, "host1", "Unsafe migration");
    assert_eq!(site.sh(1, "virsh list --all --autostart --name").trim(), "db");

    site.start(1, "plugged", &guest("plugged", ""));
    let extra = format!("{POOL}/extra");
    site.sh(2, &format!("echo foreign >{extra}"));
    site.sh(1, &format!("truncate -s 1M {extra}; virsh attach-disk plugged {extra} vdc"));
    site.says("instance show plugged -o json", &extra);
    fails(&site, "host1 --to host2 --unsafe", &format!("{extra} exists on host2"));
    assert_eq!(site.sh(2, &format!("cat {extra}")), "foreign\n");
    site.runs_on("db", &[2]);
    assert!(!is_in_maintenance(&site));
    assert_eq!(site.sh(1, "virsh list --all --autostart --name").trim(), "");
    site.sh(2, "virsh destroy db");
    (1..=2).for_each(|host| has_the_data(&site, host));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_runs_on_at_its_source_after_a_failure_and_after_a_timeout() {
    let site = connected(Site::armed());
    start_local(&site, "");
    let process = || site.sh(1, "virsh domstate db; cat /run/libvirt/qemu/db.pid");
    let before = process();
    fails(&site, "host1 --to host3 --dry-run", "host3 has no active storage pool");
    site.sh(3, &format!("mkdir -p {POOL}; virsh pool-create-as images dir --target {POOL}"));
    site.says(&drain("host1 --to host3 --dry-run"), "db would move to host3");
    fails(&site, "host1 --to host3", "Connection refused");

    site.sh(1, "virsh migrate-setspeed db 1");
    fails(&site, "host1 --to host2 --migration-timeout 10s", "was aborted");
    site.sh(2, &format!("ls {IMAGE}"));
    assert_eq!(
        (process(), site.sh(2, "virsh list --all --name").trim(), is_in_maintenance(&site)),
        (before, "", false)
    );

    for wrong in ["qemu+ssh://{host}/system?no_verify=1", "qemu+ext://{host}/system", "qemu+tcp://host2/system"] {
        assert_eq!(site.attempt(&format!("host drain host1 --uri {wrong}")).0, 2);
    }
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_migration_holds_no_other_request_back_and_outlives_the_command_and_the_agent() {
    let site = connected(Site::armed());
    start_local(&site, "");
    site.sh(1, "virsh migrate-setspeed db 1");
    let mut command = Command::new(PROGRAM);
    command.args(drain("host1").split(' ')).arg("--context").arg(site.0.context());
    let mut first = command.stdout(Stdio::null()).spawn().unwrap();
    until(|| site.sh(1, "virsh blockjob db vda"), |job| job.contains("Block Copy"));
    first.kill().unwrap();
    first.wait().unwrap();

    site.start(1, "other", &guest("other", ""));
    site.run("instance stop other --force");
    site.host(1).kill_command().unwrap();
    site.run("instance set other --priority 7");
    site.says(&drain("host1 --dry-run"), "db is migrating to host2");
    site.sh(1, "virsh migrate-setspeed db 100");
    has(&site.run(&drain("host1")), "db is running on host2");
    assert_eq!(site.run("event list").matches("requested live migration").count(), 1);
    site.sh(2, "virsh destroy db");
    has_the_data(&site, 2);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_migration_by_hand_does_not_pass_for_the_ordered_one_that_failed_while_the_agent_was_away() {
    let site = connected(Site::armed());
    site.start(1, "web", &guest("web", ""));
    site.wait_for_table(1, "web");
    // With the override, host3 takes the guest as a host outside the cluster would.
    site.sh(3, &format!("{CUT_OFF}; {PROGRAM} agent guard allow web"));
    site.sh(2, SLOW);
    let mut command = Command::new(PROGRAM);
    command.args(["instance", "move", "web", "--to", "host2", "--uri", "qemu+tcp://{host}/system", "--context"]);
    let moving = command.arg(site.0.context()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until(|| site.sh(2, "virsh domstate web --reason || true"), |state| state.contains("paused (migrating)"));
    // The inventory that brings this guest into the log also lists the unfinished copy.
    site.start(2, "other", &guest("other", ""));
    site.sh(2, CUT_OFF);

    let source = site.host(1);
    let agent = std::fs::read_to_string(source.directory().join("command")).unwrap();
    source.set_command("exec sleep 600").unwrap();
    source.kill_command().unwrap();
    site.sh(1, "virsh domjobabort web");
    site.sh(2, "nft delete table inet slow");
    until(|| site.sh(1, "virsh domjobinfo web"), |job| job.contains("None"));
    let outside = site.host(3);
    site.sh(1, &format!("virsh migrate --live web '{}' tcp://{}", outside.libvirt_uri(), outside.address()));
    source.set_command(&agent).unwrap();
    source.kill_command().unwrap();
    site.says("status", "while the agent was not watching");
    assert!(!moving.wait_with_output().unwrap().status.success());

    site.sh(3, "nft delete table inet cut");
    site.says("instance show web", "host3");
    site.runs_on("web", &[3]);
}

/// Stops the agent of host 1 as systemd does on its way to a target, and waits until it has announced that.
fn shut_down(site: &Site, target: &str) {
    let directory = site.host(1).directory().display().to_string();
    let announced = || site.events("announced a shutdown or reboot");
    let before = announced();
    site.sh(
        1,
        &format!("echo 1 {target}.target start waiting >{directory}/jobs; kill -TERM $(cat {directory}/command.pid)"),
    );
    until(announced, |count| *count > before);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_reboot_migrates_the_guests_within_its_time_limit_and_a_power_off_does_not() {
    let site = connected(Site::armed());
    let (host, directory) = (site.host(1), site.host(1).directory().display().to_string());
    let systemctl = format!("#!/bin/sh\nif [ $1 = list-jobs ]; then cat {directory}/jobs; else echo stopping; fi\n");
    std::fs::create_dir(host.directory().join("systemd")).unwrap();
    std::fs::write(host.directory().join("systemd/systemctl"), systemctl).unwrap();
    site.sh(1, &format!("chmod +x {directory}/systemd/systemctl"));
    let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
    host.set_command(&command.replacen("exec", &format!("exec env PATH={directory}/systemd:$PATH"), 1)).unwrap();
    site.run("segment set demo --migrate-at-reboot 10s --restore-uri qemu+tcp://{host}/system");
    assert_eq!(site.items("segment recovery demo")[0]["rules"], serde_json::json!({ "migrate_at_reboot": "10s" }));
    start_local(&site, "");
    let process = || site.sh(1, "virsh domstate db; cat /run/libvirt/qemu/db.pid");
    let before = process();
    let resumed = |times: usize| until(|| site.events("has its agent running again"), |count| *count >= times);
    site.sh(1, &format!("kill -TERM $(cat {directory}/command.pid)"));
    resumed(1);

    shut_down(&site, "poweroff");
    assert_eq!(site.events("is being drained"), 0);
    resumed(2);

    site.sh(1, "virsh migrate-setspeed db 1");
    shut_down(&site, "reboot");
    assert_eq!((site.events("had a drain that could not move db"), process()), (1, before));
    assert_eq!(site.sh(2, &format!("virsh list --all --name; rm {IMAGE}")).trim(), "");
    resumed(3);

    site.sh(1, "virsh migrate-setspeed db 100");
    site.run("segment set demo --migrate-at-reboot 1m");
    site.says("segment recovery demo", "1m");
    shut_down(&site, "reboot");
    has(&site.sh(2, "virsh domstate db --reason"), "running (migrated)");
    assert!(!is_in_maintenance(&site));
    has_the_data(&site, 2);
}
