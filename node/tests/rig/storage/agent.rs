//! The agent's own memory errors and crashes.

use crate::site::{Site, guest, has, until};
use crate::writer::{file_disk, raw_disk, writer};

/// Every host of the rig has a secret, a pool and a network.
#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn valgrind_finds_no_error_in_an_agent_that_meets_each_kind_of_libvirt_object() {
    let site = Site::armed();
    let ceph = site.ceph();
    let host = site.host(1);
    let log = site.shared("valgrind.log");
    let plain = std::fs::read_to_string(host.directory().join("command")).unwrap();
    let options = "--leak-check=full --show-leak-kinds=definite --child-silent-after-fork=yes --undef-value-errors=no";
    host.set_command(&plain.replace("exec ", &format!("exec valgrind {options} --log-file={log} "))).unwrap();
    site.configure_agent(1, "check_all_instances = true\ninstance_check_interval = 2");

    for (kind, name) in [("secret", "client.libvirt"), ("pool", "isos"), ("net", "office")] {
        has(&site.sh(1, &format!("virsh {kind}-list")), name);
    }
    site.sh(1, "echo '<secret/>' >/run/bare.xml; virsh secret-define /run/bare.xml");
    site.sh(1, "qemu-img create -f qcow2 /var/lib/libvirt/isos/late 1M");
    site.define(1, &writer("rbd", &site.rbd_disk(&ceph, "rbd")));
    let channel = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>";
    let volume = raw_disk("volume", "pool='isos' volume='late'>").replace("raw", "qcow2");
    site.define(1, &guest("pooled", &(volume + channel)));
    site.says("instance list", "pooled");
    site.run("instance start pooled --timeout 60s");
    site.sh(1, "virsh autostart pooled; virsh snapshot-create-as pooled first");
    site.run("instance set pooled --priority 7 --timeout 60s");
    site.start_writer("db", &file_disk(&site.image("db")));
    site.run("host maintenance on host3 --reason test");
    site.kill(2);
    site.writes(1, "db", '2');
    site.sh(1, "virsh undefine pooled --snapshots-metadata");
    site.run("instance stop pooled --force --timeout 60s");

    host.set_command(&plain).unwrap();
    site.configure_agent(1, "");
    let found = std::fs::read_to_string(log).unwrap();
    has(&found, "ERROR SUMMARY");
    for error in ["Invalid ", "Mismatched ", "are definitely lost"] {
        assert!(!found.contains(error), "{found}");
    }
}

#[test]
#[ignore = "needs root, libvirt, QEMU and storage servers"]
fn a_host_whose_agent_keeps_dying_is_shown_and_is_no_target() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    let plain = std::fs::read_to_string(site.host(1).directory().join("command")).unwrap();
    site.host(1).set_command(&plain.replace("exec ", "exec timeout --signal KILL 2 ")).unwrap();
    site.host(1).kill_command().unwrap();
    site.says("status", "host1 has been degraded (the agent keeps crashing)");
    assert_ne!(site.attempt("status --check").0, 0);
    site.kill(2);
    site.writes(3, "db", '2');
    site.host(1).set_command(&plain).unwrap();
    until(|| site.run("status"), |said| !said.contains("keeps crashing"));
}
