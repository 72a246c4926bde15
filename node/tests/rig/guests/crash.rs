//! Guests that crash or hang on a healthy host.

use std::thread::sleep;
use std::time::Duration;

use quorumfence_machine::InstanceId;
use quorumfence_node_demo::hosts::GuestSpec;

use crate::site::{Site, guest, has, until};

/// Longer than a hang takes to be found with checks every second: four of them, each of which waits for five seconds.
const HANG_FOUND: Duration = Duration::from_secs(30);

pub(crate) fn qemu(site: &Site, host: u8, name: &str) -> String {
    site.sh(host, &format!("cat /run/libvirt/qemu/{name}.pid 2>/dev/null || true"))
}

/// Does something to a guest, and waits until it has another process on the same host.
#[track_caller]
pub(crate) fn is_restarted(site: &Site, host: u8, name: &str, fault: impl FnOnce(&str)) {
    let first = qemu(site, host, name);
    fault(&first);
    until(|| qemu(site, host, name), |pid| !pid.is_empty() && *pid != first);
    site.runs_on(name, &[host]);
}

pub(crate) fn kill(site: &Site, host: u8) -> impl Fn(&str) {
    move |pid| drop(site.sh(host, &format!("kill -KILL {pid}")))
}

/// Returns a Linux guest that writes to its disk all the time, and has a guest agent and this further device.
pub(crate) fn linux(site: &Site, name: &str, number: u8, device: &str) -> String {
    let spec = GuestSpec { instance: InstanceId([number; 16]), name: name.into(), priority: 500 };
    site.0.rig().add_log(&spec, 8192).unwrap();
    site.0.rig().guest_definition_with_agent(&spec).unwrap().replace("</devices>", &format!("{device}</devices>"))
}

pub(crate) fn wait_for_agent(site: &Site, name: &str) {
    until(|| site.sh(1, &format!("virsh domtime {name} || true")), |said| said.starts_with("Time"));
}

/// Starts a script inside a guest, a second after its guest agent has answered.
pub(crate) fn inside(site: &Site, name: &str, script: &str) {
    wait_for_agent(site, name);
    let arguments = serde_json::json!({ "path": "/bin/busybox", "arg": ["sh", "-c", format!("sleep 1; {script}")] });
    site.sh(1, &format!(r#"virsh qemu-agent-command {name} '{{"execute":"guest-exec","arguments":{arguments}}}'"#));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_killed_guest_is_restarted_then_moved_then_parked_and_a_destroyed_one_stays_down() {
    let site = Site::armed();
    for name in ["web", "ended"] {
        site.start(1, name, &guest(name, ""));
    }
    site.run("instance set web --max-restart-attempts 1");
    site.sh(1, "virsh destroy ended");
    is_restarted(&site, 1, "web", kill(&site, 1));

    kill(&site, 1)(&qemu(&site, 1, "web"));
    let host = site.runs_on("web", &[2, 3]);
    site.refuses(1, "web", "Quorumfence refuses");
    is_restarted(&site, host, "web", kill(&site, host));
    kill(&site, host)(&qemu(&site, host, "web"));
    site.says("status", "again after 1 restart(s), and is parked");
    has(&site.run("explain instance web"), "it is proven stopped");
    assert_eq!([qemu(&site, host, "web"), qemu(&site, 1, "ended")], ["", ""]);
    site.run("instance start web");
    site.runs_on("web", &[host]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_a_signal_ends_is_restarted_also_across_a_restart_of_libvirt() {
    let site = Site::armed();
    for name in ["web", "halts"] {
        site.start(1, name, &guest(name, ""));
    }
    // This write to the ACPI port is how a guest switches itself off. It works once the firmware has set the port up.
    let halt = "virsh qemu-monitor-command --hmp halts 'o /h 0x604 0x2000' || true; virsh domstate halts --reason";
    until(|| site.sh(1, halt), |said| said.contains("shut off (shutdown)"));
    is_restarted(&site, 1, "web", |pid| drop(site.sh(1, &format!("kill -TERM {pid}"))));

    // The second restart waits for ten seconds, in which libvirt forgets why the guest is off.
    is_restarted(&site, 1, "web", |pid| {
        kill(&site, 1)(pid);
        until(|| site.events("requested restart"), |restarts| *restarts == 2);
        site.stop_libvirtd(1);
        site.start_libvirtd(1);
    });
    assert_eq!((&site.show("halts")["state"], site.events("requested restart")), (&"stopped".into(), 2));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_transient_guest_is_restarted_and_one_that_an_io_error_paused_is_only_shown() {
    let site = Site::armed();
    std::fs::write(site.shared("web.xml"), guest("web", "")).unwrap();
    site.sh(1, &format!("virsh create {}", site.shared("web.xml")));
    site.runs_on("web", &[1]);
    is_restarted(&site, 1, "web", kill(&site, 1));

    let definition = linux(&site, "full", 1, "").replace("cache='none'", "error_policy='stop'");
    let logs = site.shared("logs");
    site.sh(1, &format!("mount -t tmpfs -o size=4k small {logs}; truncate -s 1M {logs}/{}.raw", InstanceId([1; 16])));
    site.define(1, &definition);
    site.sh(1, "virsh start full");
    site.says("status", "it is paused by an I/O error on host1");
    assert_eq!((site.sh(1, "virsh domstate full").trim(), site.events("requested restart")), ("paused", 1));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_restarted_after_a_panic_and_after_its_watchdog_fires() {
    let site = Site::armed();
    let panic = "insmod /modules/pvpanic.ko; insmod /modules/pvpanic-mmio.ko; echo c >/proc/sysrq-trigger";
    for (name, number, on_crash) in [("ends", 1, "destroy"), ("stays", 2, "preserve")] {
        let definition = linux(&site, name, number, "<panic model='isa'/>");
        site.start(1, name, &definition.replace("<on_crash>destroy", &format!("<on_crash>{on_crash}")));
        is_restarted(&site, 1, name, |_| inside(&site, name, panic));
        site.sh(1, &format!("virsh destroy {name}"));
    }
    for action in ["poweroff", "pause"] {
        site.start(1, action, &guest(action, &format!("<watchdog model='ib700' action='{action}'/>")));
        // A write to this port arms the watchdog, and 14 gives it two seconds.
        let arm = format!("virsh qemu-monitor-command --hmp {action} 'o /b 0x443 14'");
        is_restarted(&site, 1, action, |_| drop(site.sh(1, &arm)));
    }
    assert_eq!(site.events("requested restart"), 4);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn only_a_guest_that_is_silent_and_does_no_io_is_reset() {
    let site = Site::armed();
    site.configure_agent(1, "instance_check_interval = 600");
    let changed = site.run("segment set demo --guest-check-interval 1s");
    assert!(changed.contains("a guest hangs after each agent's own number of checks, 1s apart"), "{changed}");
    let names = ["busy", "babbles", "hangs"];
    for (name, number) in names.into_iter().zip(1..) {
        site.start(1, name, &linux(&site, name, number, ""));
        site.run(&format!("instance set {name} --heartbeat on"));
        wait_for_agent(&site, name);
    }
    let pids = || names.map(|name| qemu(&site, 1, name));
    let first = pids();
    sleep(Duration::from_secs(3));
    inside(&site, "busy", "killall -STOP qemu-ga");
    inside(&site, "babbles", "killall qemu-ga; sleep 0.3; cat /dev/urandom >$(echo /dev/vport*)");
    site.sh(1, "virsh suspend hangs");
    sleep(HANG_FOUND);
    site.sh(1, "virsh resume hangs; virsh reset hangs");
    wait_for_agent(&site, "hangs");
    sleep(Duration::from_secs(3));
    assert_eq!((pids(), site.events("it hangs")), (first.clone(), 0));

    is_restarted(&site, 1, "hangs", |_| inside(&site, "hangs", "echo c >/proc/sysrq-trigger"));
    assert_eq!((&pids()[..2], site.events("requested restart after a hang")), (&first[..2], 1));
}
