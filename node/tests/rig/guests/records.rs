//! The guest that is checked is the guest that is started.

use super::drain::connected;
use super::fleet::with;
use crate::site::{Site, disk, guest, has, until};
use crate::writer::{file_disk, writer};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_disk_that_went_to_another_guest_gets_no_second_writer_and_pending_edits_follow() {
    let site = Site::observing();
    let fleet = site.fleet(&[]);
    fleet.start(2, &with("db", &["unplugged-disk"])).unwrap();
    site.sh(2, "virsh setmaxmem db 16M --config");
    site.start(3, "heir", &writer("heir", &file_disk(&site.image("lun"))));
    site.doctor_says(&format!("on host3 writes the disk {} of that definition", site.shared("lun")));
    until(|| site.show("db"), |row| row["pendingEdits"] == "currentMemory, disk sdb, memory");
    assert_eq!(site.show("db")["memoryMib"], 24);

    let runs_as_before = |host| {
        until(|| fleet.has_written(host, "db"), |has_written| *has_written);
        assert!(!site.sh(host, "virsh domblklist db").contains("shared/lun"));
        has(&site.sh(host, "virsh dominfo db"), "24576 KiB");
        has(&site.sh(host, "virsh dumpxml --inactive db"), "shared/lun");
    };
    site.sh(2, "rm /var/log/libvirt/db.out; kill -9 $(cat /run/libvirt/qemu/db.pid)");
    runs_as_before(2);
    site.is_green("db");
    site.kill(2);
    runs_as_before(site.runs_on("db", &[1, 3]));

    site.run("instance stop db --force");
    until(|| site.show("db"), |row| row["memoryMib"] == 16);
    has(&site.attempt("instance start db").1, "heir");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_on_a_local_base_stays_when_it_is_stopped_or_has_crashed() {
    let site = Site::observing();
    let fleet = site.fleet(&[]);
    (1..=3).for_each(|host| drop(fleet.run(host, "cp $SHARED/responder /var/lib/libvirt/base").unwrap()));
    // The agent may not read this image.
    let overlay = "qemu-img create -f qcow2 -F raw -b /var/lib/libvirt/base $SHARED/db; chown nobody $SHARED/db; chmod 600 $SHARED/db";
    fleet.run(2, overlay).unwrap();
    site.start(2, "db", &guest("db", &disk(&site.shared("db"))));
    site.run("instance set db --max-restart-attempts 0");
    site.sh(2, "kill -9 $(cat /run/libvirt/qemu/db.pid)");
    site.says("status", "is parked");
    assert_eq!(site.show("db")["owner"], "host2");

    site.run("instance stop db");
    site.says("instance move db --to host1", "image /var/lib/libvirt/base is not on other hosts");
    fleet.run(2, "mv $SHARED/db $SHARED/away").unwrap();
    site.says("instance move db --to host1", "its backing chain cannot be read");
    fleet.run(2, "qemu-img rebase -u -F raw -b responder $SHARED/away; mv $SHARED/away $SHARED/db").unwrap();
    until(|| site.attempt("instance move db --to host1"), |(code, _)| *code == 0);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_live_migration_keeps_a_plugged_disk_and_the_pending_edits() {
    let site = connected(Site::armed());
    site.start(1, "db", &guest("db", "<controller type='scsi' model='virtio-scsi'/>"));
    site.sh(1, &format!("virsh attach-disk db {} sda; virsh setmaxmem db 32M --config", site.image("data")));
    until(|| site.show("db"), |row| row["pendingEdits"] == "disk sda, memory");
    for host in [2, 1] {
        site.run(&format!("instance move db --to host{host} --unsafe --uri qemu+tcp://{{host}}/system"));
        site.wait_for_table(host, "db");
        has(&site.sh(host, "virsh domblklist db"), "shared/data");
        has(&site.sh(host, "virsh dumpxml --inactive db"), ">32768</memory>");
    }
}
