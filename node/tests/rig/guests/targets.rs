//! Placement: a guest goes to a host that can run it, and never onto another disk.

use crate::site::{Site, disk, guest, has};

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn targets_are_checked_beforehand_and_a_namesake_disk_is_never_used() {
    let site = Site::armed();
    for host in 1..=3 {
        site.sh(host, "mkdir /var/lib/libvirt/pool; qemu-img create -f qcow2 /run/own.qcow2 8M");
        site.sh(
            host,
            "virsh pool-create-as local dir --target /var/lib/libvirt/pool; virsh vol-create-as local data 1M",
        );
    }
    site.start(
        1,
        "pooled",
        &guest("pooled", "<disk type='volume'><source pool='local' volume='data'/><target dev='vda'/></disk>"),
    );
    site.start(1, "filed", &guest("filed", &disk("/run/own.qcow2")));
    site.start(1, "twin", &guest("twin", ""));
    let twin = site.show("twin")["id"].as_str().unwrap().to_string();
    (2..=3).for_each(|host| site.define(host, &guest("twin", "")));
    let network = "<network><name>lan</name><forward mode='bridge'/><bridge name='br7'/></network>";
    for host in [1, 3] {
        site.sh(host, &format!("echo \"{network}\" >/run/lan.xml; virsh net-create /run/lan.xml"));
    }
    site.define(1, &guest("wired", "<interface type='network'><source network='lan'/></interface>"));

    site.says("doctor", "pooled stays on host1: not on shared storage: disk /var/lib/libvirt/pool/data");
    site.says("doctor", "filed stays on host1: not on shared storage: disk /run/own.qcow2");
    site.says(
        "doctor",
        "twin would find no host that can start it if host1 died: host2 has another guest of the same name",
    );
    site.says(&format!("instance show {twin}"), "host3 has another guest of the same name");
    site.says("instance show twin", "3 guests are named twin");
    site.says("instance show wired", "host2 lacks the network 'lan'");
    site.says("instance show wired", "host3 cannot start it: the interface br7 is missing");
    site.sh(3, "ip link add br7 type bridge");
    crate::site::until(|| site.show("wired"), |row| row["targets"]["hosts"] == serde_json::json!(["host3"]));
    site.kill(1);
    site.says("event list", "0 started, 3 parked");
    site.sh(3, "virsh undefine twin");
    crate::site::until(|| site.sh(3, "virsh list --uuid"), |running| running.trim() == twin);
    assert_eq!(site.sh(2, "virsh list --name").trim(), "");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_whose_libvirtd_is_down_is_shown_and_is_no_target() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.start(3, "ballast", &guest("ballast", ""));
    site.stop_libvirtd(2);
    site.says("host list", "up (hypervisor down)");
    site.says("status", "host2 has been degraded (the hypervisor does not answer) for ");
    site.kill(1);
    site.runs_on("web", &[3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_refusal_has_libvirt_s_reason_leaves_nothing_behind_and_the_next_host_is_tried() {
    let site = Site::armed();
    site.set("max_restart_attempts", "1");
    // The folder is shared, and host2 alone cannot open the file in it.
    let hidden = site.shared("a");
    site.sh(2, &format!("qemu-img create -f qcow2 {hidden} 8M; mount --bind /dev/null {hidden}"));
    for host in [1, 3] {
        site.sh(host, &format!("ln -s {} /run/link", site.shared("")));
    }
    site.sh(2, "mkdir /run/link; echo 'stdio_handler = \"logd\"' >>/etc/libvirt/qemu.conf; sed -i '/\"file\"/d' /etc/libvirt/qemu.conf");
    site.stop_libvirtd(2);
    site.start_libvirtd(2);
    (1..=2).for_each(|host| drop(site.sh(host, "qemu-img create -f qcow2 /run/link/b 8M")));
    site.start(3, "ballast", &guest("ballast", "").replace(">24<", ">256<"));
    for (name, devices) in [("missing", disk(&hidden)), ("linked", disk("/run/link/b")), ("logged", String::new())] {
        site.start(1, name, &guest(name, &devices));
    }
    site.says("instance show logged", "host2, host3");
    site.kill(1);
    for name in ["missing", "linked", "logged"] {
        site.runs_on(name, &[3]);
    }
    let events = site.run("event list");
    for reason in ["host2 refused to start missing", "disk /run/link/b is on other storage here", "virtlogd-sock"] {
        has(&events, reason);
    }
    assert_eq!(site.sh(2, "virsh list --all --name").trim(), "");
}
