//! Guests on RBD.

use std::time::Duration;

use quorumfence_node_demo::hosts::ceph::{Ceph, SECRET_UUID};

use super::servers::CEPH_PORTS;
use crate::site::{Site, has, until, until_within};

impl Site {
    /// Waits until the forecast of a guest, for a power loss of its host, is this.
    #[track_caller]
    pub(crate) fn forecasts(&self, name: &str, result: &str, target: Option<&str>) {
        until(
            || self.items(&format!("instance show {name}"))[0]["forecast"].take(),
            |forecast| forecast["powerLoss"]["result"] == result && forecast["target"].as_str() == target,
        );
    }

    /// Drops a host's packets to these TCP ports, and its answers to pings if `is_silent`.
    pub(crate) fn block(&self, host: u8, ports: &str, is_silent: bool) {
        self.host(host).drop_packets(ports, is_silent).unwrap();
    }

    pub(crate) fn agent_log(&self, host: u8) -> String {
        std::fs::read_to_string(self.host(host).command_log()).unwrap()
    }
}

fn locks(ceph: &Ceph, image: &str) -> String {
    ceph.run("rbd", &["lock", "list", &format!("vms/{image}")]).unwrap()
}

fn set_capabilities(ceph: &Ceph, mon: &str, osd: &str) {
    ceph.run("ceph", &["auth", "caps", "client.libvirt", "mon", mon, "osd", osd]).unwrap();
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_dead_hosts_lock_is_removed_after_the_proof_and_a_living_hosts_lock_stays() {
    let site = Site::armed();
    let ceph = site.ceph();
    let image = "--db $(reboot); x";
    // The guest never writes to its second disk, on which host3 takes a lock.
    site.start_writer("db", &(site.rbd_disk(&ceph, image) + &site.rbd_disk(&ceph, "data").replace("vda", "vdb")));
    site.sh(3, &format!("rbd --conf {} lock add vms/data backup", ceph.config().display()));
    site.says("instance show db", "host1, host3");
    let checks = site.items("doctor")[0]["checks"].clone();
    let storage = checks.as_array().unwrap().iter().find(|check| check["name"] == "storage").unwrap();
    assert_eq!(storage["findings"], serde_json::json!([]));
    assert_eq!(ceph.run("ceph", &["osd", "blocklist", "ls"]).unwrap(), "", "checks change nothing");
    site.forecasts("db", "ok", Some("host1"));

    site.host(2).isolate().unwrap();
    site.says("status", "host2 has been silent");
    has(&locks(&ceph, image), &site.host(2).address().to_string());
    site.kill(2);
    site.writes(1, "db", '2');
    has(&site.agent_log(1), "locks=1");
    has(&locks(&ceph, "data"), &site.host(3).address().to_string());
    has(&ceph.run("ceph", &["osd", "blocklist", "ls"]).unwrap(), &site.host(2).address().to_string());
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_key_that_may_not_blocklist_is_named_and_failing_writes_are_shown() {
    let site = Site::armed();
    let ceph = site.ceph();
    set_capabilities(&ceph, "allow r", "allow rwx pool=vms");
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.doctor_says("client.libvirt may not blocklist");
    // With this key Ceph never frees the lock by itself.
    site.kill(2);
    site.writes(1, "db", '2');

    let holder = locks(&ceph, "db");
    ceph.run("ceph", &["osd", "blocklist", "add", holder.split_whitespace().last().unwrap()]).unwrap();
    site.writes(1, "db", 'E');
    site.says("status", "db gets I/O errors from its disk virtio-disk0 on host1");
    assert_eq!(site.events("db gets I/O errors"), 1);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_host_that_loses_ceph_is_reported_and_is_no_target() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    until(|| site.attempt("status --check"), |(code, _)| *code == 0);
    (1..=2).for_each(|host| site.block(host, CEPH_PORTS, false));
    site.says("status", "db may be stalled: host2 cannot use the Ceph pool vms");
    site.says("instance show db", "host1 cannot use the Ceph pool vms: its monitors do not answer");
    assert_ne!(site.attempt("status --check").0, 0);
    // A stalled guest is not protected, but it has a target.
    site.forecasts("db", "unknown", Some("host3"));
    site.kill(2);
    site.writes(3, "db", '2');
    assert_eq!(site.events("refused"), 0);
    site.sh(1, "nft delete table ip test");
    site.says("event list", "host1 can use the Ceph pool vms again");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_wrong_key_and_a_missing_library_are_named_and_no_key_is_shown() {
    let site = Site::armed();
    let ceph = site.ceph();
    ceph.give_key(site.host(1), "admin").unwrap();
    site.sh(3, "mount --bind /dev/null /usr/lib/*/librbd.so.1");
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.doctor_says("host1 cannot use the Ceph pool vms: Ceph does not accept the key of client.libvirt");
    site.doctor_says("host3 cannot check the Ceph pool vms: Ceph's library cannot be loaded");

    let mut shown = site.attempt("doctor -o json").1 + &site.run("event list");
    for host in 1..=2 {
        shown += &site.agent_log(host);
        shown += &site.sh(host, "cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ || true");
    }
    has(&shown, "ceph-client");
    for user in ["client.admin", "client.libvirt"] {
        assert!(!shown.contains(&ceph.run("ceph", &["auth", "get-key", user]).unwrap()));
    }
    ceph.give_key(site.host(1), "libvirt").unwrap();
    site.says("event list", "host1 can use the Ceph pool vms again");
}

/// Private secrets keep the agents from removing the lock. host1's cannot load Ceph's library, so only QEMU finds out.
#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_start_that_fails_late_is_a_refusal_and_a_lock_that_stays_only_delays_the_guest() {
    let site = Site::armed();
    let ceph = Ceph::start(site.0.rig()).unwrap();
    for host in 1..=3 {
        site.sh(
            host,
            &format!("virsh secret-dumpxml {SECRET_UUID} | sed s/private=.no./private=\\\"yes\\\"/ >/run/secret.xml"),
        );
        site.sh(host, "virsh secret-define /run/secret.xml");
        ceph.give_key(site.host(host), "libvirt").unwrap();
    }
    std::fs::write(site.shared("librbd.so.1"), "").unwrap();
    let agent = std::fs::read_to_string(site.host(1).directory().join("command")).unwrap();
    site.host(1).set_command(&format!("export LD_LIBRARY_PATH={}\n{agent}", site.shared(""))).unwrap();
    site.configure_agent(1, "");
    let config = site.shared("ceph.conf");
    std::fs::write(&config, "[global]\nclient mount timeout = 40\n").unwrap();
    site.start_writer(
        "db",
        &site.rbd_disk(&ceph, "db").replace("</source>", &format!("<config file='{config}'/></source>")),
    );
    site.doctor_says("libvirt does not give out the secret");
    site.block(1, CEPH_PORTS, false);
    site.kill(2);
    until_within(Duration::from_secs(150), || site.output(3, "db"), |output| output.ends_with('2'));
    assert_eq!(site.events("host1 refused to start db"), 1);
    has(&site.run("event list"), "timed out");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_disk_without_a_secret_uses_the_keyring_of_its_configuration() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.rbd_disk(&ceph, "db");
    let source = format!("protocol='rbd' name='vms/db'><config file='{}'/>", ceph.config().display());
    site.start_writer("db", &crate::writer::raw_disk("network", &source));
    site.kill(2);
    site.writes(1, "db", '2');
    has(&site.agent_log(1), "locks=1");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_recovery_drill_waits_for_the_guests_write_and_brings_the_host_back() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.run("settings set --permit-life 12s");
    site.run("host maintenance on host2 --reason drill");
    has(&site.run("fence drill host2 --recover db"), "host host2 passed its recovery drill");
    site.writes(1, "db", '2');
    let drill = &site.items("host show host2")[0]["recoveryDrill"];
    let times =
        ["fencedAfterMs", "startedAfterMs", "wroteAfterMs", "backAfterMs"].map(|key| drill[key].as_u64().unwrap());
    assert!(drill["result"] == "passed" && drill["target"] == "host1" && times.is_sorted(), "{drill}");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_whose_data_pool_takes_no_writes_is_stalled_and_has_no_target() {
    let site = Site::armed();
    let ceph = site.ceph();
    let run = |line: &str| ceph.run("ceph", &Vec::from_iter(line.split(' '))).unwrap();
    run("osd pool create data 8");
    run("osd pool application enable data rbd");
    ceph.run("ceph", &["auth", "caps", "client.libvirt", "mon", "profile rbd", "osd", "profile rbd"]).unwrap();
    run("config set client rbd_default_data_pool data");
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    has(&ceph.run("rbd", &["info", "vms/db"]).unwrap(), "data_pool: data");
    site.forecasts("db", "ok", Some("host1"));

    // The cluster has one OSD, so the pool's groups become inactive. The pool with the image's header goes on working.
    run("osd pool set data size 2");
    run("osd pool set data min_size 2");
    until_within(Duration::from_secs(120), || site.show("db"), |row| row["state"] == "stalled");
    let (code, said) = site.attempt("status --check");
    has(&said, "has answered no request");
    assert_eq!(code, 4);
    until_within(
        Duration::from_secs(120),
        || site.show("db").to_string(),
        |row| row.contains("for the data of the image"),
    );
    until_within(Duration::from_secs(60), || site.items("incident list"), |incidents| !incidents[0].is_null());

    run("osd pool set data min_size 1");
    site.turns_green();
    site.writes(2, "db", '1');
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_on_a_full_ceph_is_stalled_and_not_protected_until_there_is_room() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.forecasts("db", "ok", Some("host1"));
    ceph.run("rados", &["--pool", "vms", "put", "ballast", &site.image("ballast")]).unwrap();
    let set_ratios = |ratio| {
        for which in ["set-nearfull-ratio", "set-backfillfull-ratio", "set-full-ratio"] {
            ceph.run("ceph", &["osd", which, ratio]).unwrap();
        }
    };
    set_ratios("0.001");
    until_within(Duration::from_secs(120), || site.show("db"), |row| row["state"] == "stalled");
    let (code, said) = site.attempt("status --check");
    has(&said, "it takes no writes");
    has(&said, "0 of 1 guest");
    assert_eq!(code, 4);

    set_ratios("0.95");
    site.turns_green();
    site.kill(2);
    site.writes(1, "db", '2');
}
