//! Definitions that guests leave on their former hosts are kept, never start, and never block a start.

use super::arrival::migrate;
use crate::site::{NAMESPACE, PROGRAM, Site, TPM, disk, guest, has, until};

/// A LUN or an RBD image has no lock of QEMU's. This takes a file's away without marking it shareable.
fn without_lock(name: &str, image: &str) -> String {
    let namespace = "xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'";
    let unlock = "<qemu:override><qemu:device alias='ua-disk'><qemu:frontend>\
                  <qemu:property name='share-rw' type='bool' value='true'/></qemu:frontend></qemu:device></qemu:override>";
    let disk =
        format!("<disk><driver type='raw'/><source file='{image}'/><target dev='vda'/><alias name='ua-disk'/></disk>");
    guest(name, &disk)
        .replacen("<domain", &format!("<domain {namespace}"), 1)
        .replace("</domain>", &format!("{unlock}</domain>"))
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn no_override_starts_a_guest_on_an_old_disk_or_with_an_old_tpm() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "db", &guest("db", &disk(&image)));
    site.start(1, "win", &guest("win", TPM));
    for name in ["db", "win"] {
        migrate(&site, name, 1, 2, "--persistent");
    }
    site.sh(2, "virsh snapshot-create-as db s1 --disk-only --no-metadata; virsh destroy db; virsh destroy win");
    until(|| site.run("instance export db"), |definition| definition.contains("db.s1"));
    site.says("instance show win", "at its last change");
    site.sh(1, &format!("{PROGRAM} agent guard allow db; {PROGRAM} agent guard allow win"));
    site.refuses(1, "db", "names other disks than it last wrote");
    site.refuses(1, "win", "may be older than the cluster's copy");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_failed_migration_opens_no_way_for_a_start() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    migrate(&site, "web", 1, 2, "--persistent");
    let image = "/var/lib/libvirt/local.raw";
    let back = format!(
        "virsh migrate --live --copy-storage-all web '{}' tcp://{}",
        site.host(1).libvirt_uri(),
        site.host(1).address()
    );
    site.sh(2, &format!("truncate -s 1M {image}; virsh attach-disk web {image} sdb --targetbus usb --live; ! {back}"));
    site.sh(1, "ls /run/quorumfence-guard/incoming.*");
    site.refuses(1, "web", "it belongs to host2");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_forgotten_guest_never_starts_and_its_successor_is_recovered_beside_its_definition() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.sh(1, "virsh autostart web");
    site.says("instance show web", "by the cluster");
    let old = site.show("web")["id"].as_str().unwrap().to_string();
    migrate(&site, "web", 1, 2, "--persistent");
    site.sh(2, "virsh destroy web; virsh undefine web");
    until(|| site.attempt("instance forget web"), |(code, _)| *code == 0);
    site.start(2, "web", &guest("web", ""));
    for _ in 0..2 {
        site.host(1).reset().unwrap();
        site.host(1).wait_for_libvirt().unwrap();
        site.wait_for_admission(1);
    }
    site.refuses(1, "web", "'instance forget'");
    assert_eq!(site.items("instance list").as_array().unwrap().len(), 1);

    site.run("host maintenance on host3 --reason test");
    site.kill(2);
    site.runs_on("web", &[1]);
    assert_eq!(site.sh(1, &format!("virsh domname {old}")).trim(), format!("web.leftover-{}", &old[..8]));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_renamed_guest_is_recovered_on_the_host_that_has_its_old_name() {
    let site = Site::armed();
    site.start(1, "db", &guest("db", ""));
    migrate(&site, "db", 1, 2, "--persistent");
    site.sh(2, "virsh destroy db; virsh domrename db orders; virsh start orders");
    site.runs_on("orders", &[2]);
    site.run("host maintenance on host3 --reason test");
    site.kill(2);
    site.runs_on("orders", &[1]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn two_guests_that_write_one_disk_fail_the_check_and_the_cluster_starts_no_second() {
    let site = Site::armed();
    let image = site.shared("web.raw");
    site.sh(1, &format!("truncate -s 1M {image}"));
    site.start(1, "web", &without_lock("web", &image));
    site.sh(2, &format!("{PROGRAM} agent guard allow twin"));
    site.start(2, "twin", &without_lock("twin", &image));
    site.says("status", &format!("web on host1 writes the disk {image}, and so does twin"));
    assert_eq!(["status --check", "doctor"].map(|check| site.attempt(check).0 == 0), [false; 2]);

    site.run("instance stop twin --force");
    let (code, said) = site.attempt("instance start twin");
    has(&said, "on host1 writes its disk");
    assert_eq!((code, site.sh(2, "virsh domstate twin").trim()), (1, "shut off"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn reverting_a_snapshot_from_before_the_tag_keeps_the_protection_and_the_autostart() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "db", &guest("db", &disk(&image)).replace(NAMESPACE, "urn:other"));
    site.sh(1, "virsh autostart db; virsh snapshot-create-as db before");
    site.run("instance set db --protection on");
    until(|| site.sh(1, "ls /etc/libvirt/qemu/autostart"), String::is_empty);
    site.says("instance show db", "by the cluster");
    site.sh(1, "virsh snapshot-revert db before");
    until(
        || site.sh(1, "virsh dumpxml --inactive db"),
        |xml| xml.contains(NAMESPACE) && xml.contains("xmlns/autostart"),
    );
    until(|| site.show("db"), |row| row["haEnabled"] == true && row["clusterAutostart"] == true);
    until(|| site.sh(1, "ls /etc/libvirt/qemu/autostart"), String::is_empty);
}
