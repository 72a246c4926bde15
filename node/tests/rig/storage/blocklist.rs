//! Ceph fencing on a real Ceph.

use quorumfence_node_demo::hosts::ceph::Ceph;

use crate::site::{Site, has, until};
use crate::writer::file_disk;

const CONTROLLER_PORTS: &str = "7421-7423";

impl Site {
    /// Waits until the forecast of a guest, for its host going dark, is this.
    #[track_caller]
    pub(crate) fn forecasts_dark(&self, name: &str, result: &str) {
        until(|| self.show(name)["forecast"]["dark"].take(), |outlook| outlook["result"] == result);
    }
}

pub(super) fn entries(ceph: &Ceph) -> String {
    ceph.run("ceph", &["osd", "blocklist", "ls"]).unwrap()
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_host_that_is_cut_off_with_its_bmc_is_blocklisted_until_it_has_rebooted() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.start_writer("files", &file_disk(&site.image("files")));
    let opt_in = format!("segment set demo --check-interval 2s --ceph-fencing {}", ceph.fsid().unwrap());
    has(&site.run(&opt_in), "may still run its guests");
    site.forecasts_dark("db", "ok");
    site.forecasts_dark("files", "blocked");
    assert_eq!(entries(&ceph), "", "checks change nothing");

    site.host(2).bmc().silence();
    site.block(2, CONTROLLER_PORTS, true);
    site.writes(1, "db", '2');
    site.writes(2, "db", 'E');
    site.says("status", "host host2 is blocklisted in Ceph, and is not proven off");
    site.writes(2, "files", '1');
    assert_eq!([site.output(1, "files"), site.output(3, "files")], ["", ""]);

    let entry = format!("{}:0/0", site.host(2).address());
    ceph.run("ceph", &["osd", "blocklist", "rm", &entry]).unwrap();
    site.says("event list", "host2 is in Ceph's blocklist again");
    assert_eq!(site.events("is no longer in Ceph's blocklist"), 1);
    has(&entries(&ceph), &entry);

    site.sh(2, "nft delete table ip test");
    until(|| site.sh(2, "virsh list --name"), |running| !running.contains("db"));
    has(&entries(&ceph), &entry);

    site.host(2).reset().unwrap();
    site.wait_for_admission(2);
    assert!(!entries(&ceph).contains(&entry));
    until(|| (1..=3).any(|host| site.output(host, "files").ends_with('2')), |writes| *writes);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn another_clusters_fsid_and_a_key_without_the_capability_are_named() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    let other = "0a1b2c3d-0000-4000-8000-00000000abcd";
    site.run(&format!("segment set demo --ceph-fencing {other}"));
    site.doctor_says(&format!("and its segment names {other}"));
    site.doctor_says("controller-2 could not blocklist a host in Ceph: its ceph.conf leads to cluster");

    ceph.run("ceph", &["auth", "caps", "client.quorumfence", "mon", "allow r"]).unwrap();
    site.run(&format!("segment set demo --ceph-fencing {}", ceph.fsid().unwrap()));
    site.doctor_says("client.quorumfence may not use the blocklist");
    site.forecasts_dark("db", "blocked");
    assert_eq!(site.show("db")["forecast"]["dark"]["code"], "ceph_unusable");
}
