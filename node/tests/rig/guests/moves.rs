//! `instance move`: one guest goes to another host, live or stopped.

use super::drain::connected;
use super::state_copies::{has_booted_before, start_counting_guest};
use crate::site::{Site, disk, guest, has};

#[track_caller]
fn refuses(site: &Site, line: &str, words: &str) {
    let (code, said) = site.attempt(line);
    has(&said, words);
    assert_ne!(code, 0, "{said}");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_running_guest_moves_live_and_a_stopped_one_with_its_state() {
    let site = connected(Site::armed());
    start_counting_guest(&site);
    let live = "instance move win --to host2 --uri qemu+tcp://{host}/system --unsafe";
    site.says(&format!("{live} --dry-run"), "live migration to host2");
    has(&site.run(live), "win is running on host2");
    has(&site.run(live), "win is on host2 already");

    site.run("instance stop win --force");
    site.says("instance move win --to host3 --dry-run", "offline migration to host3");
    has(&site.run("instance move win --to host3"), "win is stopped on host3");
    site.refuses(2, "win", "host3");
    site.sh(3, "virsh start win");
    has_booted_before(&site, 1);

    // Host 1 has the state of the first boot.
    site.runs_on("win", &[3]);
    site.run("instance stop win --force");
    site.run("instance move win --to host1");
    assert_eq!(site.show("win")["state"], "stopped");
    site.run("instance start win");
    has_booted_before(&site, 2);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_stopped_guest_stays_if_its_disk_or_its_saved_memory_would() {
    let site = Site::armed();
    let image = "/var/lib/libvirt/images/db.qcow2";
    site.sh(1, &format!("mkdir -p /var/lib/libvirt/images; qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "db", &guest("db", &disk(image)));
    site.run("instance stop db --force");
    refuses(&site, "instance move db", "start the guest and move it live");

    site.start(1, "web", &guest("web", ""));
    site.sh(1, "virsh managedsave web");
    site.says("instance show web", "stopped");
    refuses(&site, "instance move web", "it has a saved image");
    refuses(&site, "instance move web --to nosuch", "nosuch");
    site.run("instance start web");
    site.runs_on("web", &[1]);
}
