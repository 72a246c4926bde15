//! Disks in folders and pools.

use quorumfence_faulty_disk::Disk;

use super::servers::IMAGES;
use crate::site::{Site, has, until};
use crate::writer::{file_disk, raw_disk, sh};

fn mount(site: &Site, host: u8) {
    site.sh(host, &format!("mkdir -p {IMAGES}; mount --bind {} {IMAGES}", site.shared("export")));
}

/// Starts `db` on a mount that host1 and host2 have. On host2 an old copy lies below the mount point.
fn site_with_an_old_copy() -> Site {
    let site = Site::armed();
    site.declare(IMAGES);
    site.sh(2, &format!("mkdir {IMAGES}; cp {} {IMAGES}", site.image("export/db")));
    (1..=2).for_each(|host| mount(&site, host));
    site.start_writer("db", &file_disk(&format!("{IMAGES}/db")));
    site
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_fenced_host_that_returns_without_its_mount_does_not_start_the_copy_below_it() {
    let site = site_with_an_old_copy();
    site.run("segment set demo --minimum-healthy 0");
    site.kill(1);
    site.kill(2);
    let before = site.output(2, "db");
    site.boot(2);
    site.wait_for_admission(2);
    site.doctor_says("is not mounted");
    site.says("status", "db is down");
    site.boot(1);
    mount(&site, 1);
    site.writes(1, "db", '2');
    assert_eq!(site.output(2, "db"), before);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_start_on_its_own_host_waits_for_the_mount_whether_or_not_that_is_shared() {
    let site = site_with_an_old_copy();
    site.sh(2, &format!("umount --lazy {IMAGES}"));
    site.says("status", "db may be stalled: host2 lacks the folder");
    site.run("instance stop db --force");
    for declared in [IMAGES, "/elsewhere"] {
        site.declare(declared);
        has(&site.attempt("instance start db").1, "is not mounted");
    }
    mount(&site, 2);
    site.run("instance start db");
    site.writes(2, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_declaration_that_is_false_is_named_beforehand_and_starts_nothing() {
    let site = Site::armed();
    site.declare(IMAGES);
    for host in 1..=3 {
        site.sh(host, &format!("mkdir {IMAGES}; cp {} {IMAGES}", site.image("db")));
    }
    site.start_writer("db", &file_disk(&format!("{IMAGES}/db")));
    site.doctor_says(&format!("host1 does not see the same folder {IMAGES}"));
    site.says("status", "db would find no host that can start it if host2 died: host1 does not see the same folder");
    assert_ne!(site.attempt("status --check").0, 0);
    site.run(&format!("segment set demo --storage-heartbeat {IMAGES}"));
    site.doctor_says("host1 and host2 do not see the same heartbeat directory");
    site.kill(2);
    site.says("event list", "0 started, 1 parked");
    site.boot(2);
    site.writes(2, "db", '2');
    assert_eq!(site.output(1, "db") + &site.output(3, "db"), "");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_declaration_that_cannot_be_checked_keeps_working_and_a_read_only_mount_is_no_target() {
    // Hosts see the mounts that exist when they boot.
    let [folder, mounted] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let _disk = Disk::mount(folder.path(), mounted.path()).unwrap();
    let path = mounted.path().display().to_string();
    let site = Site::armed();
    site.declare(&path);
    site.sh(2, &format!("cat {} >{path}/db", site.image("db")));
    site.sh(1, &format!("mount -o remount,bind,ro {path}"));
    site.start_writer("db", &file_disk(&format!("{path}/db")));
    site.doctor_says(&format!("cannot check the folder {path}: its file system does not identify it"));
    site.doctor_says(&format!("host1 cannot write to the folder {path}: it is mounted read-only"));
    site.kill(2);
    site.writes(3, "db", '2');
    site.sh(3, &format!("echo 1f >{path}/.quorumfence-id"));
    until(|| site.attempt("doctor").1, |said| !said.contains("cannot check"));
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_new_volume_is_found_beside_a_pool_that_hangs_and_an_optional_cd_is_left_out() {
    let site = Site::armed();
    for host in 1..=3 {
        site.sh(host, &format!("virsh pool-create-as vms dir --build --target {}", site.shared("vms")));
    }
    site.image("vms/late");
    site.sh(2, "virsh pool-refresh vms; truncate -s 1M /run/seed.iso");
    let cd = "<disk type='file' device='cdrom'><source file='/run/seed.iso' startupPolicy='optional'/><target dev='sda' bus='sata'/></disk>";
    site.start_writer("db", &(raw_disk("volume", "pool='vms' volume='late'>") + cd));

    // A FUSE mount whose server never answers.
    site.sh(
        1,
        "mknod /dev/fuse c 10 229; exec 7<>/dev/fuse >/dev/null 2>&1
         mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0 hung /var/lib/libvirt/isos
         sleep 600 & exec 7>&-; virsh pool-refresh isos &",
    );
    until(|| site.sh(1, "timeout 2 virsh pool-list || echo hangs"), |said| said.contains("hangs"));
    // This agent has never seen the list of pools.
    site.configure_agent(1, "");
    site.start(1, "web", &crate::site::guest("web", ""));
    site.run("host maintenance on host3 --reason test");
    site.kill(2);
    site.writes(1, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_guest_waits_for_a_lock_without_holding_up_others_and_can_be_stopped_meanwhile() {
    let site = Site::armed();
    site.set("starts_per_host_max", "1");
    site.run("host maintenance on host3 --reason test");
    site.run("segment set demo --evacuation off");
    for name in ["db", "old", "web"] {
        site.start_writer(name, &file_disk(&site.image(name)));
    }
    site.run("instance set web --priority 1");
    site.kill(2);
    for name in ["db", "old"] {
        let drive = format!("-drive file={},format=raw,if=virtio", site.shared(name));
        site.sh(
            3,
            &format!("qemu-system-x86_64 -S -nodefaults -display none -daemonize -pidfile /run/{name}.pid {drive}"),
        );
    }
    site.run("segment set demo --evacuation on");
    site.writes(1, "web", '2');
    site.says("status", "db is down: it waits for a lock on its disk");
    has(&site.run("instance stop old"), "old is stopped");
    site.sh(3, "kill $(cat /run/old.pid /run/db.pid)");
    site.writes(1, "db", '2');
    assert_eq!(site.output(1, "old"), "");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_full_file_system_withholds_the_promise_and_not_the_recovery() {
    let site = Site::armed();
    let folder = site.shared("small");
    // Mounts of one image share its loop device, and so its file system.
    sh(&format!("mkdir {folder}; truncate -s 16M {folder}.img; mkfs.ext2 -q {folder}.img"));
    let device = sh(&format!("losetup --find --show {folder}.img"));
    let number = sh(&format!("stat -c '%Hr %Lr' {device}"));
    (1..=3).for_each(|host| drop(site.sh(host, &format!("mknod {device} b {number}; mount {device} {folder}"))));
    // It is detached when the last host ends.
    sh(&format!("losetup --detach {device}"));
    site.sh(2, &format!("cp --sparse=never {} {folder}/db", site.image("db")));
    site.start_writer("db", &file_disk(&format!("{folder}/db")));
    site.turns_green();
    site.sh(2, &format!("! head -c 20M /dev/zero >{folder}/ballast"));
    site.says("status", "may fail: its file system is full");
    assert_eq!(site.attempt("status --check").0, 4);
    site.kill(2);
    site.writes(1, "db", '2');
}
