//! Storage heartbeats on RADOS and on CephFS.

use std::time::Duration;

use super::servers::IMAGES;
use crate::site::{Site, until, until_within};
use crate::writer::file_disk;

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_silent_host_is_fenced_early_only_once_its_rados_heartbeat_stops() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.run("segment set demo --storage-heartbeat rados:typo");
    site.doctor_says("no protected guest has a disk in that pool");
    site.run("segment set demo --storage-heartbeat rados:vms");
    site.doctor_says("3 hosts send network and storage heartbeats over one link");

    site.block(2, "7421-7423", true);
    site.says("explain host host2", "writes to shared storage");
    std::thread::sleep(Duration::from_secs(20));
    assert_eq!(site.events("fence host2 decided"), 0);
    site.host(2).isolate().unwrap();
    site.writes(1, "db", '2');

    site.run("segment set demo --storage-heartbeat off");
    until(|| site.attempt("doctor").1, |said| !said.contains("rados:vms"));
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_forced_fence_lets_nobody_confirm_a_host_dead_that_still_writes() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.run("segment set demo --storage-heartbeat rados:vms");
    site.doctor_says("3 hosts send network and storage heartbeats over one link");
    site.host(2).bmc().silence();
    site.block(2, "7421-7423", true);
    site.says("explain host host2", "writes to shared storage");
    site.attempt("host fence host2 --force --reason test --timeout 5s");

    let confirm = || site.attempt("host confirm-dead host2 --reason test");
    until(confirm, |(_, said)| said.contains("wrote a storage heartbeat a moment ago"));
    assert_eq!(site.output(1, "db"), "");
    site.host(2).power_off().unwrap();
    until(confirm, |(code, _)| *code == 0);
    site.writes(1, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn on_cephfs_a_dead_hosts_file_does_not_cost_its_witnesses_their_storage() {
    let site = Site::armed();
    let _ceph = site.cephfs();
    site.start_writer("db", &file_disk(&format!("{IMAGES}/vms/db")));
    site.run(&format!("segment set demo --storage-heartbeat {IMAGES}/beats"));
    until(|| site.sh(3, &format!("ls {IMAGES}/beats")), |files| files.lines().count() == 3);
    assert!(!site.attempt("doctor").1.contains("cannot check"));
    site.host(2).isolate().unwrap();
    until_within(Duration::from_secs(200), || site.output(1, "db"), |output| output.ends_with('2'));
    assert_eq!([site.events("cannot write to"), site.events("cannot use the")], [0, 0]);
}
