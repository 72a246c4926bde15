//! An upgrade from the program of release 0.1.0, with a guest that it recovered. `./deploy/test.sh upgrade` builds that program.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use quorumfence_node_demo::cluster::Cluster;
use quorumfence_node_server::config::Profile;

use crate::site::{PROGRAM, Site, disk, guest, has, printed, until};

/// Runs the release, without the three steps of the demo's set-up that it does not have.
const RELEASE: &str = r#"#!/bin/bash
[[ "$*" != *"agent guard install"* ]] || exit 0
kept=()
while (($#)); do
    if [[ $1 == --shared-storage ]]; then shift; else kept+=("$1"); fi
    [[ $1 != */controller.toml ]] || rm -f "${1%.toml}.d/pdus.toml"
    shift
done
exec 'PROGRAM' "${kept[@]}"
"#;

/// Follows deploy/docs/upgrading.md.
fn upgrade(site: &mut Site, installed: &Path) {
    fs::remove_file(installed).unwrap();
    symlink(PROGRAM, installed).unwrap();
    for id in site.0.controllers() {
        site.0.kill(id).unwrap();
        site.0.start(id).unwrap();
        until(|| site.attempt("host list"), |(code, _)| *code == 0);
    }
    for host in 1..=3 {
        let data = site.host(host).directory().join("agent");
        site.host(host).kill_command().unwrap();
        site.sh(host, &format!("{PROGRAM} agent guard install --data-dir {}", data.display()));
        site.sh(host, "kill -HUP $(cat /run/libvirtd.pid)");
    }
    until(|| site.attempt("cluster upgrade"), |(code, _)| *code == 0);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_the_release_recovered_runs_on_through_the_upgrade_and_is_recovered_again() {
    let released = std::env::var("QUORUMFENCE_TEST_RELEASE_0_1_0").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let installed = directory.path().join("quorumfence");
    fs::write(&installed, RELEASE.replace("PROGRAM", &released)).unwrap();
    fs::set_permissions(&installed, fs::Permissions::from_mode(0o755)).unwrap();
    let mut site = Site(Cluster::open_unarmed(&installed, Profile::Default).unwrap());
    let context = site.0.context();
    let old = |line: &str| printed(Command::new(&released).args(line.split(' ')).arg("--context").arg(&context));
    let old_says = |line, words: &str| until(|| old(line), |(code, said)| *code == 0 && said.contains(words));
    site.set("late_delivery", "'4s'");
    old_says("arm --reason test", "the cluster may fence");

    let image = site.shared("db.qcow2");
    site.define(1, &guest("db", &disk(&image)));
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 1M; virsh start db"));
    old_says("instance list", "running");
    site.kill(1);
    old_says("event list", "1 started, 0 parked");
    site.boot(1);
    site.wait_for_admission(1);
    let host = if site.items("instance list")[0]["owner"] == "host2" { 2 } else { 3 };
    let process = "virsh list --transient --name | grep -x db; cat /run/libvirt/qemu/db.pid";
    let before = site.sh(host, process);

    upgrade(&mut site, &installed);
    site.wait_for_table(host, "db");
    site.says("doctor", &format!("db stays on host{host}"));
    assert_eq!(site.sh(host, process), before);
    until(|| site.table(1), |table| table["enforced"] == true);
    site.refuses(1, "db", &format!("host{host}"));

    // The release's command line knows neither this reason for parking, nor the event of the declaration.
    site.kill(host);
    old_says("instance list", "parked");
    site.run(&format!("segment set demo --shared-storage {}", site.shared("")));
    site.runs_on("db", &[1, 5 - host]);
    has(&site.run("event list"), "shared storage");
    old_says("event list", &format!("host host{host} fenced"));
}
