//! The release of a dead host's locks on CephFS and NFS. The servers keep locks for longer than a test waits.

use std::time::Duration;

use super::nfs::emulate_on_its_own_clock;
use super::servers::{IMAGES, NfsServer, is_emulated};
use crate::site::{Site, has, until, until_within};
use crate::writer::{file_disk, writer};

/// It is well below the shortest time for which one of the servers would keep the lock.
const RECOVERY_TIME: Duration = Duration::from_secs(80);

/// Kills host2 with the guest `db`, while the guest `web` holds a lock on host3.
fn recover_beside_a_healthy_lock(site: &Site) {
    site.sh(1, &format!("cp {} {IMAGES}/vms/web; sync {IMAGES}/vms/web", site.image("new")));
    site.start_writer("db", &file_disk(&format!("{IMAGES}/vms/db")));
    site.start(3, "web", &writer("web", &file_disk(&format!("{IMAGES}/vms/web"))));
    site.writes(3, "web", '1');
    site.release_file_locks();

    site.kill(2);
    let logs = || site.agent_log(1) + &site.agent_log(3);
    let written = || site.output(1, "db") + &site.output(3, "db");
    until_within(RECOVERY_TIME, || (written(), logs()), |(written, _)| written.contains('2'));
    has(&logs(), "released the file locks of an ended boot");

    let written = site.output(3, "web").len();
    until(|| site.output(3, "web"), |output| output.len() > written && output.ends_with('1'));
    let second_writer = site.sh(1, &format!("qemu-io -f raw -c 'write 1M 512' {IMAGES}/vms/web 2>&1 || true"));
    has(&second_writer, "Failed to get \"write\" lock");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_dead_hosts_cephfs_session_is_evicted_and_no_other() {
    let site = Site::armed();
    let ceph = site.cephfs();
    for setting in ["session_autoclose", "session_timeout"] {
        ceph.run("ceph", &["fs", "set", "shared", setting, "3000"]).unwrap();
    }
    site.let_agents_evict(&ceph);
    recover_beside_a_healthy_lock(&site);
    assert_eq!(ceph.run("ceph", &["osd", "blocklist", "ls"]).unwrap().lines().count(), 1);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn doctor_names_a_host_that_could_not_evict_and_its_guest_is_forecast_to_wait() {
    let site = Site::armed();
    let ceph = site.cephfs();
    site.let_agents_evict(&ceph);
    ceph.run("ceph", &["auth", "caps", "client.quorumfence-agent", "mon", "allow r", "mds", "allow rw"]).unwrap();
    site.start_writer("db", &file_disk(&format!("{IMAGES}/vms/db")));
    site.run("segment recovery demo --release-file-locks true");
    site.doctor_says("Ceph refuses client.quorumfence-agent");
    site.doctor_says("the file locks of host2 would not be released");
    until(|| site.forecast_seconds("db"), |seconds| *seconds > Some(60));
    site.says("whatif host2", " s after the fence");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn linuxs_nfs_server_drops_a_dead_hosts_locks_and_no_others() {
    if !is_emulated() {
        return emulate_on_its_own_clock();
    }
    let site = Site::armed();
    site.nfs(NfsServer::Kernel { lease_seconds: 3600 });
    (1..=3).for_each(|host| site.mount_nfs_as_this_boot(host));
    site.fill_file_system();
    recover_beside_a_healthy_lock(&site);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn nfs_ganesha_drops_a_dead_hosts_locks_and_no_others() {
    if !is_emulated() {
        return emulate_on_its_own_clock();
    }
    let site = Site::armed();
    site.nfs(NfsServer::Ganesha);
    (1..=3).for_each(|host| site.mount_nfs_as_this_boot(host));
    site.fill_file_system();
    recover_beside_a_healthy_lock(&site);
}
