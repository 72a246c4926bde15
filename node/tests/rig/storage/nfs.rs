//! Guests on the kernel's NFS. The whole site runs inside the emulated machine.

use std::time::Duration;

use super::partial::lose_file_system;
use super::servers::{IMAGES, NfsServer, emulate_this_test, is_emulated, own_clock};
use crate::site::{Site, until_within};
use crate::writer::{file_disk, sh};

/// Runs the calling test in the emulated machine, on a clock that advances by a nanosecond with each instruction.
///
/// Even at rest, a site of the tests' build needs most of what QEMU can emulate on two cores. On the real clock, any other
/// load makes its elections and calls time out. On this clock, a slow or busy machine only makes the test last longer.
/// The emulated machine then has one CPU, because it does not finish booting with two.
pub(super) fn emulate_on_its_own_clock() {
    emulate_this_test(&own_clock());
}

fn mount_default_nfs(site: &Site) {
    site.nfs(NfsServer::Kernel { lease_seconds: 90 });
    (1..=3).for_each(|host| site.mount_nfs(host));
    site.fill_file_system();
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_says_that_it_waits_for_a_dead_hosts_nfs_lock_and_starts_when_that_ends() {
    if !is_emulated() {
        return emulate_on_its_own_clock();
    }
    let site = Site::armed();
    mount_default_nfs(&site);
    site.start_writer("db", &file_disk(&format!("{IMAGES}/vms/db")));
    site.says("instance show db", "host1, host3");
    // Linux's default identity is that of the host's next boot too, so it is never released.
    site.run("segment recovery demo --release-file-locks true");
    site.doctor_says("give each boot an NFS identity of its own");
    site.kill(2);
    site.says("status", "db is down: it waits for a lock on its disk");
    // The remedy in the manual.
    sh(&format!("echo expire >$(dirname $(grep -l {}: /proc/fs/nfsd/clients/*/info))/ctl", site.host(2).address()));
    until_within(Duration::from_secs(180), || site.output(1, "db"), |output| output.ends_with('2'));
    assert_eq!(site.events("refused"), 0);

    site.run(&format!("segment set demo --watchdog-fencing {IMAGES}/beats"));
    site.doctor_says(&format!("host1 reaches both the controllers and its mailbox in {IMAGES}/beats"));

    sh(&format!("exportfs -i -o rw,root_squash,no_subtree_check,fsid=0 {}:/srv; exportfs -f", site.host(3).address()));
    site.run(&format!("segment set demo --storage-heartbeat {IMAGES}/beats"));
    site.doctor_says(&format!("On host3, storage heartbeat directory {IMAGES}/beats: permission denied"));
    site.block(3, "2049", false);
    site.doctor_says(&format!("host3 cannot use the folder {IMAGES}: it does not answer"));
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_host_whose_qemu_hangs_in_nfs_is_fenced_after_its_working_guest_has_migrated() {
    if !is_emulated() {
        return emulate_on_its_own_clock();
    }
    let site = Site::armed();
    (1..=3).for_each(|host| site.listen_for_migrations(host));
    mount_default_nfs(&site);
    lose_file_system(&site, "2049");
}
