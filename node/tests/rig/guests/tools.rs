//! Tools that copy and replace definitions change no protection.

use super::disks::untagged;
use crate::site::{NAMESPACE, Site, disk, guest, until};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_clone_a_revert_and_a_redefinition_leave_the_last_choice_and_a_persons_tag_counts() {
    let site = Site::armed();
    site.run("segment set demo --protect-all on");
    let image = site.shared("db.qcow2");
    site.sh(2, &format!("qemu-img create -f qcow2 {image} 8M"));
    let text = untagged(&guest("db", &disk(&image)));
    site.define(2, &text);
    let becomes = |name: &str, is_protected: bool| until(|| site.show(name), |row| row["haEnabled"] == is_protected);
    let is_tagged = |value: &str| {
        let tag = format!("enabled=\"{value}\"");
        until(|| site.sh(2, &format!("virsh metadata db {NAMESPACE} --config || true")), |said| said.contains(&tag));
    };
    becomes("db", true);
    site.run("instance set db --protection off");
    site.sh(2, &format!("virt-clone --original db --name clone --file {}", site.shared("clone.qcow2")));
    becomes("clone", true);

    // A playbook keeps the UUID, and has no tag.
    let uuid = format!("</name><uuid>{}</uuid>", site.show("db")["id"].as_str().unwrap());
    site.define(2, &text.replacen("</name>", &uuid, 1));
    is_tagged("false");

    site.sh(2, "virsh start db; virsh snapshot-create-as db opted-out");
    site.run("instance set db --protection on");
    site.sh(2, "virsh snapshot-revert db opted-out");
    is_tagged("true");
    becomes("db", true);

    site.sh(2, &format!("virsh metadata db {NAMESPACE} --key qf --live --config --set \"<vm enabled='false'/>\""));
    becomes("db", false);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_short_lived_guest_leaves_no_row() {
    let site = Site::armed();
    let file = site.shared("guestfs.xml");
    std::fs::write(&file, untagged(&guest("guestfs", ""))).unwrap();
    site.sh(1, &format!("virsh create {file}"));
    site.runs_on("guestfs", &[1]);
    site.sh(1, "virsh destroy guestfs");
    until(|| site.items("instance list"), |rows| *rows == serde_json::json!([]));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_target_says_no_to_a_security_model_and_to_cpus_that_it_lacks() {
    let site = Site::armed();
    for (name, part, why) in [
        ("labelled", "<seclabel type='dynamic' model='apparmor'/>", "security model apparmor"),
        ("pinned", "<vcpu cpuset='1-4095'>1</vcpu>", "pinned to CPU 1-4095"),
    ] {
        site.define(1, &guest(name, "").replace("<os>", &format!("{part}<os>")));
        site.says(&format!("instance show {name}"), why);
    }
}
