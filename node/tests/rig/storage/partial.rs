//! Hosts that answer and do not serve. Each test begins with its controls, which must stop nothing.

use std::thread::sleep;
use std::time::Duration;

use quorumfence_machine::Power;

use super::counting_bmc::CountingBmc;
use super::emulated_host::{EmulatedHost, LONG};
use super::reacting_site::BridgedGuest;
use super::servers::{CEPH_PORTS, IMAGES};
use crate::site::{Site, has, until, until_within};
use crate::writer::{file_disk, writer};

const WAIT: &str = "20s";

const FURTHER_GUESTS: [&str; 3] = ["mail", "shop", "wiki"];

/// Longer than that wait, together with the time that it takes to notice a failure.
const CONTROL_TIME: Duration = Duration::from_secs(40);

/// Ceph takes 30 s more to drop the watch of a stalled guest.
const CEPH_CONTROL_TIME: Duration = Duration::from_secs(75);

impl Site {
    #[track_caller]
    fn has_done_nothing(&self) {
        let counts = ["recovered elsewhere", "to be fenced", "decided"].map(|words| self.events(words));
        assert_eq!(counts, [0; 3]);
    }

    /// Waits until a guest has booted for the second time, on another host than host2.
    #[track_caller]
    fn writes_elsewhere(&self, name: &str) {
        until_within(LONG, || self.output(1, name) + &self.output(3, name), |output| output.ends_with('2'));
    }

    /// Waits until a guest prints more on a host, without having booted again.
    #[track_caller]
    fn writes_on(&self, host: u8, name: &str) {
        let before = self.output(host, name).len();
        until_within(LONG, || self.output(host, name), |output| output.len() > before && output.ends_with('1'));
    }

    fn unblock(&self, host: u8) {
        self.sh(host, "nft delete table ip test");
    }
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_migrates_off_a_host_without_an_uplink_and_stays_when_the_switch_reboots() {
    let site = Site::armed();
    let web = BridgedGuest::start(&site);
    site.says("whatif host2", "alarm only");
    site.recover_from("uplink", WAIT);
    site.forecasts_recovery_from("uplink");

    (1..=3).for_each(|host| web.set_port(host, "down"));
    site.says("status", "The cluster recovers nothing from host2, because no other host says that it could run web");
    sleep(CONTROL_TIME);
    for host in [1, 3, 2] {
        web.set_port(host, "up");
        sleep(Duration::from_secs(4));
    }
    until(|| web.works_on(2), |works| *works);
    site.has_done_nothing();

    site.recover_from("uplink", "10m");
    web.set_port(2, "down");
    site.says("status", "and only on host2, the cluster live-migrates web");
    assert!(!web.works_on(2));
    site.run("host set host2 --recover-now");
    let target = site.runs_on("web", &[1, 3]);
    until(|| web.works_on(target), |works| *works);
    has(&site.sh(target, "virsh domstate web --reason"), "migrated");
    assert_eq!(site.events("decided"), 0);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_leaves_a_host_that_alone_has_lost_ceph_and_stays_when_all_have() {
    let site = Site::armed();
    let ceph = site.ceph();
    site.start_writer("db", &site.rbd_disk(&ceph, "db"));
    site.start_writer("files", &file_disk(&site.image("files")));
    // They take two rounds to stop, which must not pass for a QEMU that does not end.
    for name in FURTHER_GUESTS {
        site.start_writer(name, &site.rbd_disk(&ceph, name));
    }
    has(&site.run("segment set demo --recover-from storage"), "loses its memory");
    site.recover_from("storage", WAIT);

    (1..=3).for_each(|host| site.block(host, CEPH_PORTS, false));
    site.says("status", "has the same trouble, which points to a common cause");
    sleep(CEPH_CONTROL_TIME);
    for host in [1, 3, 2] {
        site.unblock(host);
        sleep(Duration::from_secs(3));
    }
    site.writes_on(2, "db");
    site.says("event list", "host2 has no guests left to recover from 'storage'");
    site.has_done_nothing();

    site.forecasts_recovery_from("storage");
    site.block(2, CEPH_PORTS, false);
    site.says("status", "and only on host2, the cluster stops");
    site.writes_elsewhere("db");
    FURTHER_GUESTS.into_iter().for_each(|name| site.writes_elsewhere(name));
    assert!(!site.sh(2, "virsh list --name").contains("db"));
    site.writes_on(2, "files");
    assert_eq!(site.events("decided"), 0);
}

/// Runs a guest on a file and one on a LUN, and cuts their host off from the file.
pub(super) fn lose_file_system(site: &Site, ports: &str) {
    let (_target, lun) = site.iscsi();
    site.start_writer("db", &file_disk(&format!("{IMAGES}/vms/db")));
    site.start_writer("web", &lun);
    site.recover_from("storage", WAIT);
    site.forecasts_recovery_from("storage");

    site.block(2, ports, false);
    site.writes_elsewhere("db");
    assert_eq!(site.host(2).power().unwrap(), Power::Off);
    let target = site.runs_on("web", &[1, 3]);
    site.writes_on(target, "web");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_host_that_has_lost_cephfs_is_fenced_after_its_working_guest_has_migrated() {
    let site = Site::armed();
    (1..=3).for_each(|host| site.listen_for_migrations(host));
    let _ceph = site.cephfs();
    lose_file_system(&site, CEPH_PORTS);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_frozen_host_is_fenced_and_one_whose_agent_is_killed_or_cut_off_is_not() {
    let site = Site::armed();
    // Other hosts can see whether an RBD image is in use.
    let ceph = site.ceph();
    let disk = site.rbd_disk(&ceph, "db");
    let _bmc = CountingBmc::start(&site);
    let machine = EmulatedHost::boot(&site);
    let fences = site.events("decided");
    machine.start("db", &writer("db", &disk));
    has(&site.attempt("segment set demo --recover-from frozen").1, "set --bmc-heartbeat on");
    site.use_bmc_heartbeat();
    site.recover_from("frozen", WAIT);
    site.forecasts_recovery_from("frozen");

    machine.sh("kill -KILL $(cat /run/agent.pid)");
    sleep(CONTROL_TIME);
    site.block(2, "7421-7423", false);
    machine.sh("sh /run/start-agent");
    sleep(CONTROL_TIME);
    site.unblock(2);
    until_within(LONG, || site.show("db")["forecast"]["overall"].take(), |outlook| outlook["result"] == "ok");
    site.writes_on(2, "db");
    assert_eq!((site.events("is frozen"), site.events("decided")), (0, fences));

    machine.freeze();
    site.says("status", "the cluster powers host2 off, and recovers its guests");
    site.writes_elsewhere("db");
    assert_eq!(site.host(2).power().unwrap(), Power::Off);
}
