//! Guests that should run, on hosts that cannot start them and after a power cut of the whole site.

use std::time::Duration;

use quorumfence_machine::ControllerId;

use crate::site::{Site, guest, has, until, until_within};
use crate::writer::{file_disk, writer};

/// Returns a site whose guest `web` is down, because host2 has booted without the guest's storage.
fn booted_without_its_mount() -> Site {
    let site = Site::armed();
    site.start_writer("web", &file_disk(&site.image("vms/web")));
    site.wait_for_table(2, "web");
    site.reboot_in_order(2, &format!("mount -t tmpfs empty {}", site.shared("vms")));
    site.says("status", "fails to start on host2");
    site
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_leaves_a_host_that_has_booted_without_its_mount() {
    let site = booted_without_its_mount();
    site.says("status", "instance stop web");
    until(|| site.attempt("status --check").0, |code| *code == 4);
    until_within(Duration::from_secs(150), || site.show("web"), |row| row["state"] == "running");
    let owner = site.runs_on("web", &[1, 3]);
    site.writes(owner, "web", '2');

    site.sh(2, &format!("umount {}", site.shared("vms")));
    site.refuses(2, "web", &format!("it belongs to host{owner}"));
    let incidents = site.items("incident list");
    assert!(!incidents[0]["ended"].is_null() && incidents[1].is_null(), "{incidents}");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_still_should_run_after_an_operators_start_has_failed() {
    let site = booted_without_its_mount();
    assert_ne!(site.attempt("instance start web").0, 0);
    has(&site.attempt("status").1, "DOWN");
    site.sh(2, &format!("umount {}", site.shared("vms")));
    site.runs_on("web", &[2]);
    site.writes(2, "web", '2');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn an_operator_moves_a_guest_that_its_host_cannot_start() {
    let site = booted_without_its_mount();
    until(|| site.attempt("instance move web"), |(code, _)| *code == 0);
    site.writes(site.runs_on("web", &[1, 3]), "web", '2');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn downtime_after_a_power_cut_of_the_whole_site_includes_the_dark_time() {
    const DARK: Duration = Duration::from_secs(30);
    let mut site = Site::armed();
    site.start(2, "web", &writer("web", &file_disk(&site.image("web"))));
    site.writes(2, "web", '1');
    let controllers = [1, 2, 3].map(ControllerId);
    for controller in controllers {
        let file = site.0.rig().directory().with_file_name(controller.to_string()).join("last-heard.json");
        until(|| std::fs::read_to_string(&file).unwrap_or_default(), |heard| heard.contains("host2"));
    }
    controllers.into_iter().for_each(|id| site.0.kill(id).unwrap());
    (1..=3).for_each(|host| site.host(host).power_off().unwrap());
    std::thread::sleep(DARK);

    (1..=3).for_each(|host| site.boot(host));
    controllers.into_iter().for_each(|id| site.0.start(id).unwrap());
    site.writes(site.runs_on("web", &[1, 2, 3]), "web", '2');
    let downtime = || site.items("incident downtime")[0]["downtimeMs"].as_u64().map(Duration::from_millis);
    until(downtime, |downtime| *downtime > Some(DARK));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_is_killed_while_its_agent_is_dead_is_down() {
    let site = Site::armed();
    site.start(2, "persistent", &guest("persistent", ""));
    site.start(2, "transient", &guest("transient", ""));
    site.start(2, "survivor", &guest("survivor", ""));
    site.sh(2, "virsh undefine transient");
    site.wait_until_transient(2, "transient");

    site.host(2).freeze_command().unwrap();
    site.sh(2, "kill $(cat /run/libvirt/qemu/persistent.pid); kill -KILL $(cat /run/libvirt/qemu/transient.pid)");
    until(|| site.sh(2, "virsh list --name"), |running| running.trim() == "survivor");
    site.host(2).kill_command().unwrap();
    for name in ["persistent", "transient"] {
        until(|| site.run(&format!("instance show {name}")), |shown| shown.contains("nothing says why"));
        assert_eq!(site.show(name)["desired"]["state"], "running");
    }
    until(|| site.attempt("status --check").0, |code| *code == 4);

    site.sh(2, "virsh destroy survivor");
    until(|| site.show("survivor"), |row| row["desired"]["state"] == "stopped");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn whoever_discards_saved_memory_or_stops_a_crashed_guest_has_stopped_it() {
    let site = Site::armed();
    site.start(2, "saved", &guest("saved", ""));
    site.start(2, "crashed", &guest("crashed", ""));
    site.sh(2, "virsh managedsave saved");
    let note =
        site.host(2).directory().join(format!("agent/saved/{}.json", site.show("saved")["id"].as_str().unwrap()));
    until(|| (note.exists(), site.show("saved")), |(is_noted, row)| *is_noted && row["state"] != "running");
    assert_eq!(site.show("saved")["desired"]["state"], "running");
    site.sh(2, "virsh managedsave-remove saved");
    until(|| site.show("saved"), |row| row["desired"]["state"] == "stopped");

    site.run("disarm --reason test");
    site.sh(2, "kill -KILL $(cat /run/libvirt/qemu/crashed.pid)");
    until(|| site.show("crashed"), |row| row["state"] == "crashed");
    site.run("instance stop crashed --force");
    until(|| site.show("crashed"), |row| row["state"] == "stopped" && row["desired"]["state"] == "stopped");
}
