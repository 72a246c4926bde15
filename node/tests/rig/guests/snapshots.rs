//! Snapshots: those that the log has missed, those of a guest that moves, and those beside a guest that hangs.

use super::disks::LIVE;
use super::drain::connected;
use crate::site::{Site, disk, guest, has, until, until_within};
use crate::writer::{file_disk, writer};

const EXTERNAL: &str = "virsh snapshot-create-as db s1 --disk-only";

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_snapshot_that_nobody_reported_needs_a_person_once_its_host_is_back() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.host(2).freeze_command().unwrap();
    site.sh(2, EXTERNAL);
    site.kill(2);
    let host = site.runs_on("db", &[1, 3]);
    site.writes(host, "db", '2');
    has(&site.run(&format!("incident show {}", site.items("incident list")[0]["number"])), "old at the fence");

    site.boot(2);
    let (base, overlay) = (site.shared("db"), site.shared("db.s1"));
    site.says("finding list", &format!("db was recovered on {base}, but its definition on host2 named {overlay}"));
    site.wait_for_admission(2);
    assert_eq!(site.attempt("status --check").0, 4);
    has(&site.sh(2, "virsh domblklist db"), &overlay);
    assert!(!site.sh(host, "virsh domblklist db").contains(&overlay));
    site.run("finding accept stale_record db --reason checked");
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_resets_after_an_unreported_snapshot_has_its_guest_started_on_the_overlay() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.host(2).freeze_command().unwrap();
    site.sh(2, EXTERNAL);
    site.host(2).reset().unwrap();
    until(|| site.events("runs on"), |starts| *starts > 0);
    let host = site.runs_on("db", &[1, 2, 3]);
    site.writes(host, "db", '2');
    has(&site.sh(host, "virsh domblklist db"), &site.shared("db.s1"));
    site.turns_green();
}

/// Makes db transient, and takes a snapshot of it that only its own agent sees.
fn unheard_snapshot_of_transient_guest(site: &Site) {
    site.start_writer("db", &file_disk(&site.image("db")));
    site.sh(2, "virsh undefine db");
    site.wait_until_transient(2, "db");
    site.host(2).drop_packets("1-65535", false).unwrap();
    site.sh(2, EXTERNAL);
    until(|| site.kept_transient(2, "db"), |kept| kept.contains("db.s1"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn the_unreported_snapshot_of_a_transient_guest_needs_a_person_too() {
    let site = Site::armed();
    unheard_snapshot_of_transient_guest(&site);
    site.kill(2);
    site.runs_on("db", &[1, 3]);
    site.boot(2);
    site.says("finding list", &format!("its definition on host2 named {}", site.shared("db.s1")));
    site.run("finding accept stale_record db --reason checked");
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_transient_guest_is_started_on_the_overlay_after_a_reset() {
    let site = Site::armed();
    unheard_snapshot_of_transient_guest(&site);
    site.host(2).reset().unwrap();
    until(|| site.events("runs on"), |starts| *starts > 0);
    let host = site.runs_on("db", &[1, 2, 3]);
    site.writes(host, "db", '2');
    has(&site.sh(host, "virsh domblklist db"), &site.shared("db.s1"));
    site.turns_green();
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn records_follow_a_guest_on_opt_in_and_stay_when_its_migration_fails() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(2, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(2, "db", &guest("db", &format!("{}<graphics type='vnc' passwd='secret'/>", disk(&image))));
    let site = connected(site);
    site.sh(2, "virsh snapshot-create-as db first; virsh snapshot-create-as db second");
    let records =
        |host| site.sh(host, "virsh snapshot-list db --name --topological; virsh snapshot-current db --name || true");
    let before = records(2);
    site.says(
        "host drain host2 --dry-run",
        "the snapshots first, second; they follow it after 'quorumfence segment set demo",
    );

    site.run("segment set demo --move-snapshots on");
    until(|| site.attempt("host drain host2 --dry-run"), |(code, _)| *code == 0);
    assert_ne!(site.attempt("instance move db --to host1 --unsafe --uri qemu+tcp://{host}:1/system").0, 0);
    assert_eq!(records(2), before);

    site.run(&format!("instance move db --to host1 {LIVE}"));
    until(|| records(1), |records| *records == before);
    has(&site.sh(1, "virsh snapshot-dumpxml db first --security-info"), "passwd='secret'");
    site.sh(1, "virsh snapshot-revert db first; virsh snapshot-revert db second");

    site.run("instance stop db --force");
    site.run("instance move db --to host3");
    assert_eq!(records(3), before);
    for host in [1, 3] {
        until(|| site.sh(host, "virsh dumpxml db"), |definition| !definition.contains("xmlns/snapshots"));
    }
    for former in [1, 2] {
        until(|| site.sh(former, "virsh snapshot-list db --name"), |names| names.trim().is_empty());
    }
    site.run("instance start db");
    site.kill(3);
    site.says("event list", "without libvirt's records of the snapshots first, second on host3");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn checkpoints_that_have_followed_their_guest_are_gone_from_its_former_host() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(2, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.run("segment set demo --move-snapshots on");
    site.start(2, "db", &guest("db", &disk(&image)));
    (1..=2).for_each(|host| site.listen_for_migrations(host));
    site.sh(2, "virsh checkpoint-create-as db c1");
    until(|| site.attempt(&format!("instance move db --to host1 {LIVE}")), |(code, _)| *code == 0);
    let checkpoints = |host| site.sh(host, "virsh checkpoint-list db --name").trim().to_string();
    until(|| [1, 2].map(checkpoints), |names| *names == ["c1", ""]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn on_libvirt_11_a_hung_qemu_hides_no_other_guest_and_keeps_its_record() {
    let site = Site::observing();
    site.fleet(&[2]);
    site.start(2, "hung", &guest("hung", ""));
    site.start(2, "db", &writer("db", &file_disk(&site.image("db"))));
    site.writes(2, "db", '1');
    let record = site.run("instance export hung");
    site.sh(2, "kill -STOP $(cat /run/libvirt/qemu/hung.pid)");
    let is_stalled =
        || until_within(std::time::Duration::from_secs(120), || site.show("hung"), |row| row["state"] == "stalled");
    is_stalled();

    site.sh(2, EXTERNAL);
    until(|| site.run("instance export db"), |definition| definition.contains("db.s1"));
    site.sh(2, "kill -KILL $(cat /run/libvirt/qemu/db.pid)");
    site.writes(2, "db", '2');
    assert!(!site.run("finding list").contains("hypervisor_down"));

    // An agent that has just started has no last record of its own.
    site.configure_agent(2, "");
    site.sh(2, "virsh snapshot-create-as db s2 --disk-only");
    until(|| site.run("instance export db"), |definition| definition.contains("db.s2"));
    is_stalled();
    assert_eq!((site.show("hung")["haEnabled"].as_bool(), site.run("instance export hung")), (Some(true), record));
}
