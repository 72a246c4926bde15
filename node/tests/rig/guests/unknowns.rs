//! Errors and unfamiliar answers of libvirt, which must not pass for facts.

use super::crash::is_restarted;
use super::drain::confine_agent;
use super::ordinary_day::Webhook;
use super::stalls::fails_the_check;
use crate::site::{NAMESPACE, Site, guest, has, until};
use crate::writer::{file_disk, raw_disk};

const HOOK: &str = "/etc/libvirt/hooks/qemu.d/quorumfence";

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guard_that_the_agent_cannot_see_is_reported_by_root_and_its_loss_is_sent() {
    let site = Site::armed();
    site.start(1, "web", &guest("web", ""));
    site.define(2, &site.sh(1, "virsh dumpxml --inactive web"));
    site.sh(2, "mkdir -p /var/lib/libvirt/images; chown nobody /etc/libvirt; chmod 700 /etc/libvirt");
    confine_agent(&site, 2);
    site.define(2, &guest("later", ""));
    site.says("instance list", "later");
    site.turns_green();
    let webhook = Webhook::of(&site);

    site.sh(2, &format!("chmod -x {HOOK}"));
    let words = "host2 has no start guard, and has definitions of other hosts' guests: web";
    fails_the_check(&site, words);
    site.doctor_says(&format!("STOP {words}"));
    until(|| webhook.received().concat(), |sent| sent.contains(words));
    site.sh(2, &format!("chmod +x {HOOK}"));
    site.turns_green();

    site.sh(2, "rm /run/quorumfence-state/socket");
    fails_the_check(&site, "the agent cannot see whether the start guard is installed");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_libvirt_kills_when_it_restarts_has_crashed() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    let hook = "/etc/libvirt/hooks/qemu.d/site";
    site.sh(2, &format!(r#"printf '#!/bin/sh\n[ "$2" != reconnect ]\n' >{hook}; chmod +x {hook}"#));
    is_restarted(&site, 2, "db", |_| {
        site.stop_libvirtd(2);
        site.start_libvirtd(2);
    });
    site.writes(2, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_stays_protected_when_it_is_paused_or_redefined_without_its_tag() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.run("instance set db --priority 7");
    site.sh(2, "virsh suspend db");
    until(|| site.show("db"), |row| row["state"] == "paused");
    site.turns_green();

    let untagged = site.sh(2, &format!("virsh dumpxml --inactive db | grep -v {NAMESPACE}"));
    site.sh(2, "virsh destroy db; virsh undefine db");
    until(|| site.show("db"), |row| row["defined"] == false);
    site.define(2, &untagged);
    site.sh(2, "virsh start db");
    site.writes(2, "db", '2');
    until(|| site.sh(2, "virsh dumpxml --inactive db"), |xml| xml.contains(r#"enabled="true" priority="7""#));
    site.says("status", "1 of 1 guest");
    site.kill(2);
    site.writes(1, "db", '3');

    site.sh(1, &format!("virsh metadata db {NAMESPACE} --key qf --live --config --set \"<vm enabled='ture'/>\""));
    fails_the_check(&site, "db is no longer protected");
    site.run("instance set db --protection off");
    until(|| site.run("status"), |said| !said.contains("no longer protected"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_libvirt_stops_for_a_shutdown_of_its_host_runs_again() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    let logind = site.shared("logind.py");
    std::fs::copy("tests/rig/logind.py", &logind).unwrap();
    site.sh(2, &format!("mkdir /run/dbus; dbus-daemon --system; /usr/bin/python3 {logind} >/dev/null 2>&1 &"));
    until(|| site.sh(2, "busctl list --acquired"), |names| names.contains("login1"));
    site.sh(2, "virsh destroy db");
    // The report that has this guest was made after the stop.
    site.define(2, &guest("later", ""));
    site.says("instance list", "later");
    site.kill(2);
    site.writes(1, "db", '2');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_failed_to_start_is_no_alarm_once_an_operator_stops_it() {
    let site = Site::armed();
    let image = site.image("db");
    site.start_writer("db", &file_disk(&image));
    site.sh(2, &format!("mv {image} {image}.away; kill -KILL $(cat /run/libvirt/qemu/db.pid)"));
    fails_the_check(&site, "fails to start on host2");
    site.run("instance stop db");
    site.turns_green();

    // The failed start of a guest that should stay stopped is only its command's error.
    assert_eq!(site.attempt("instance start db").0, 1);
    site.turns_green();
}

/// Starts a modular daemon on host1, in place of one that runs.
fn restart_daemon(site: &Site, name: &str) {
    stop_daemon(site, name);
    let directory = std::env::var("QUORUMFENCE_TEST_MODULAR_LIBVIRT").unwrap();
    site.sh(
        1,
        &format!("cp /etc/libvirt/libvirtd.conf /etc/libvirt/{name}.conf; {directory}/{name} --daemon >/dev/null 2>&1"),
    );
}

fn stop_daemon(site: &Site, name: &str) {
    site.sh(1, &format!("[ ! -e /run/{name}.pid ] || kill $(cat /run/{name}.pid)"));
    until(|| site.host(1).directory().join(format!("run/{name}.pid")).exists(), |runs| !runs);
}

#[test]
#[ignore = "needs root, QEMU and libvirt's modular daemons"]
fn a_modular_daemon_that_restarts_costs_no_target_and_one_that_stays_down_is_named() {
    let site = Site::armed();
    let secondary = ["virtnetworkd", "virtstoraged", "virtsecretd"];
    // A daemon that starts deactivates a network whose bridge is missing.
    for host in 1..=2 {
        site.sh(host, "ip link add br-office type bridge");
    }
    site.stop_libvirtd(1);
    site.sh(1, r#"printf 'remote_mode = "direct"\nuri_default = "qemu:///system"\n' >/etc/libvirt/libvirt.conf"#);
    secondary.iter().chain(&["virtqemud"]).for_each(|name| restart_daemon(&site, name));
    site.image("pool/db");
    for host in 1..=2 {
        let pool = site.shared("pool");
        site.sh(host, &format!("virsh pool-define-as vms dir --target {pool}; virsh pool-start vms"));
    }
    let network = "<interface type='network'><source network='office'/><rom enabled='no'/></interface>";
    site.start_writer("db", &(raw_disk("volume", "pool='vms' volume='db'>") + network));
    site.forecasts("db", "ok", Some("host1"));

    stop_daemon(&site, "virtnetworkd");
    fails_the_check(&site, "libvirt's networks cannot be listed");
    restart_daemon(&site, "virtnetworkd");
    site.turns_green();

    secondary.iter().for_each(|name| restart_daemon(&site, name));
    site.define(1, &guest("later", ""));
    site.says("instance list", "later");
    has(&site.run("status --check"), "1 of 1 guest");
    site.kill(2);
    site.writes(1, "db", '2');
}
