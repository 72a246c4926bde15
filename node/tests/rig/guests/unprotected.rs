//! An unprotected guest of a fenced host is started by hand.

use crate::site::{Site, has, until};
use quorumfence_node_demo::hosts::fleet::Guest;

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn it_writes_on_another_host_unless_its_old_one_would_start_it_too() {
    let site = Site::observing();
    let fleet = site.fleet(&[]);
    for (number, name) in [(1, "mail"), (2, "local"), (3, "auto")] {
        fleet.start(3, &Guest { name: name.into(), number, machine: "pc", features: Vec::new() }).unwrap();
        site.runs_on(name, &[3]);
        site.run(&format!("instance set {name} --protection off"));
    }
    site.sh(3, "truncate -s 1M /var/lib/libvirt/own; virsh attach-disk local /var/lib/libvirt/own sda --persistent");
    has(&site.run("instance set local --protection on"), "it would NOT be recovered");
    site.run("instance set local --protection off");
    until(|| site.table(3).to_string(), |table| table.matches("\"protected\":false").count() == 3);
    site.sh(3, "virsh autostart auto; virsh desc auto --config with-autostart");
    site.says("instance export auto", "with-autostart");

    site.kill(3);
    site.says("status", "To start it on another host, run 'quorumfence instance start mail'");
    has(&site.attempt("instance start local").1, "/var/lib/libvirt/own");
    has(&site.attempt("instance start auto").1, "libvirt starts it when host3 boots");
    has(&site.run("instance start mail"), "it is protected now");
    site.run("instance stop local");
    let host = site.runs_on("mail", &[1, 2]);
    until(|| fleet.has_written(host, "mail"), |has_written| *has_written);

    let starts = || std::fs::metadata(site.host(3).directory().join("log/mail.out")).unwrap().modified().unwrap();
    let before = starts();
    site.boot(3);
    site.wait_for_admission(3);
    assert_eq!(site.sh(3, "virsh list --name").trim(), "auto");
    assert_eq!(starts(), before);
    site.is_green("mail");
    site.refuses(3, "mail", &format!("it belongs to host{host}"));
    until(|| site.items("incident list")[0]["stage"].clone(), |stage| stage == "left_stopped");
}
