//! Block devices, and disks on iSCSI and NBD servers.

use quorumfence_drivers::hypervisor::libvirt::Libvirt;
use quorumfence_drivers::order::StorageAccess;
use quorumfence_machine::{Store, StoreReading, StoreStatus};

use super::servers::{TARGET, Target, emulate_this_test, is_emulated};
use crate::site::{Site, has};
use crate::writer::{raw_disk, sh, writer};

struct LoopDevice(String);

impl LoopDevice {
    fn new(file: &str) -> Self {
        Self(sh(&format!("losetup --find --show {file}")))
    }

    fn present(&self, site: &Site, host: u8, path: &str) {
        let numbers = sh(&format!("stat --format '%Hr %Lr' {}", self.0));
        site.sh(host, &format!("mkdir -p $(dirname {path}); rm -f {path}; mknod {path} b {numbers}"));
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        sh(&format!("losetup --detach {}", self.0));
    }
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn another_lun_of_the_same_name_and_a_missing_one_are_named_and_never_used() {
    let site = Site::armed();
    let path = "/dev/mapper/mpatha";
    let [own, other] = ["own", "other"].map(|name| LoopDevice::new(&site.image(name)));
    site.declare("/dev/mapper");
    other.present(&site, 1, path);
    own.present(&site, 2, path);
    site.start_writer("db", &raw_disk("block", &format!("dev='{path}'>")));
    site.doctor_says("host1 does not see the same device /dev/mapper/mpatha");
    site.doctor_says("host3 lacks the device /dev/mapper/mpatha");
    // The guest still has its own LUN open.
    other.present(&site, 2, path);
    site.says("status", "host2 does not see the same device");
    site.kill(2);
    site.says("event list", "0 started, 1 parked");
    own.present(&site, 3, path);
    site.writes(3, "db", '2');
    assert_eq!(site.output(1, "db"), "");

    // The last check comes right before the start, also on the guest's own host.
    site.run("instance stop db --force");
    other.present(&site, 3, path);
    has(&site.attempt("instance start db").1, "does not see the same device");

    // A start by hand says that the change was meant.
    site.sh(3, "virsh start db");
    site.writes(3, "db", '1');
    site.says("instance show db", "host1");
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn an_iscsi_disk_moves_to_a_host_that_reaches_it_and_one_that_its_host_serves_stays() {
    let site = Site::armed();
    let (_target, disk) = site.iscsi();
    site.block(1, "3260", false);
    site.start_writer("db", &disk);
    let own = format!("protocol='nbd'><host name='{}'/>", site.host(2).address());
    site.define(2, &writer("own", &raw_disk("network", &own)));
    site.doctor_says("own stays on host2: not on shared storage: disk served by its own host over nbd");
    site.doctor_says("host1 cannot use the iscsi server");
    site.kill(2);
    site.writes(3, "db", '2');
}

async fn read(path: &str) -> StoreReading {
    Libvirt::new("test:///default").stores().check(&Store::Device(path.into())).await
}

/// The machine has two paths to one LUN of `tgt`, and one to another.
#[tokio::test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
async fn real_luns_are_told_apart_by_wwid_and_logical_volumes_by_uuid() {
    if !is_emulated() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second] = ["1", "2"].map(|name| directory.path().join(name).display().to_string());
        sh(&format!("truncate -s 32M {first} {second}"));
        let portal = "127.200.2.1:23260";
        let _target = Target::start(portal, &[&first, &second]);
        let mut qemu = String::from("-device virtio-scsi-pci");
        for (id, lun) in [1, 1, 2].into_iter().enumerate() {
            qemu += &format!(" -drive if=none,id=path{id},format=raw,file=iscsi://{portal}/{TARGET}/{lun}");
            qemu += &format!(" -device scsi-block,drive=path{id},scsi-id={id}");
        }
        return emulate_this_test(&Vec::from_iter(qemu.split(' ').map(String::from)));
    }
    sh(
        "modprobe --all sd_mod virtio_scsi dm_mod; timeout 60 sh -c 'until ls /dev/sda /dev/sdb /dev/sdc; do sleep 1; done'",
    );
    let [first, same, other] =
        [0, 1, 2].map(|id| format!("/dev/{}", sh(&format!("ls /sys/bus/scsi/devices/0:0:{id}:0/block"))));
    has(&read(&first).await.identity, "WWID naa.");
    assert_eq!(read(&first).await, read(&same).await);
    assert_ne!(read(&first).await.identity, read(&other).await.identity);

    sh(&format!("vgcreate san {other}; lvcreate --name db --size 8M --zero n --activate n san"));
    assert_eq!(read("/dev/san/db").await.status, StoreStatus::Missing);
    sh("lvchange --activate y san/db; vgmknodes");
    has(&read("/dev/san/db").await.identity, "UUID LVM-");
    sh("echo offline >/sys/bus/scsi/devices/0:0:2:0/state");
    assert_eq!(read("/dev/san/db").await.problem, "all paths to it are down");
}
