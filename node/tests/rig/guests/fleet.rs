//! Hosts that differ: each target answers for itself, and what it has refused is remembered.

use quorumfence_node_demo::hosts::fleet::{FEATURES, Fleet, Guest};

use super::drain::connected;
use crate::site::{Site, has, until};

/// A fault that no check sees.
const REFUSING_HOOK: &str = r"mkdir -p /etc/libvirt/hooks/qemu.d; cd /etc/libvirt/hooks/qemu.d
    printf '#!/bin/sh\n[ $2 != prepare ] || { echo no licence >&2; exit 1; }\n' >site; chmod +x site";

pub(super) fn with(name: &str, features: &[&str]) -> Guest {
    let number = FEATURES.iter().position(|feature| features.contains(&feature.name)).unwrap_or(99).try_into().unwrap();
    let features = FEATURES.iter().filter(|feature| features.contains(&feature.name)).collect();
    Guest { name: name.into(), number, machine: "pc", features }
}

impl Site {
    pub(super) fn fleet(&self, newer: &[u8]) -> Fleet<'_> {
        let fleet = Fleet::prepare(self.0.rig(), newer).unwrap();
        self.arm();
        fleet
    }

    #[track_caller]
    pub(super) fn is_green(&self, name: &str) {
        until(|| self.show(name), |row| row["forecast"]["overall"]["result"] == "ok");
    }

    #[track_caller]
    fn has_no_target(&self, name: &str, words: &str) {
        let forecast = || self.show(name)["forecast"]["overall"].clone();
        until(forecast, |outlook| outlook["code"] == "no_target" && outlook["why"].to_string().contains(words));
    }
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn each_lack_of_a_target_is_named_beforehand_and_the_repaired_host_runs_every_guest() {
    let site = Site::observing();
    let fleet = site.fleet(&[]);
    for feature in FEATURES {
        for (host, script) in [(1, feature.withhold), (2, feature.provide), (3, feature.withhold)] {
            fleet.run(host, script).unwrap();
        }
    }
    let guests = Vec::from_iter(FEATURES.iter().map(|feature| with(feature.name, &[feature.name])));
    guests.iter().for_each(|guest| fleet.start(2, guest).unwrap());
    for feature in FEATURES.iter().filter(|feature| !feature.reason.is_empty()) {
        site.has_no_target(feature.name, feature.reason);
    }
    assert_ne!(site.attempt("status --check").0, 0);
    has(&site.attempt("host drain host2 --dry-run").1, "host1 cannot start it: port 5951 is taken");
    site.says("instance show unplugged-disk", "disk sdb; they apply after a clean stop");

    FEATURES.iter().for_each(|feature| drop(fleet.run(3, feature.provide).unwrap()));
    guests.iter().for_each(|guest| site.is_green(&guest.name));
    site.kill(2);
    // Nobody has sent it anything, so only its announcement can have taught the switch.
    let learnt = || fleet.outside(3, "bridge fdb show brport ${VETH}u6").unwrap();
    until(learnt, |addresses| addresses.contains(&with("uplink", &["uplink"]).mac()));
    for guest in &guests {
        until(|| (&guest.name, fleet.works(1, guest) || fleet.works(3, guest)), |(_, works)| *works);
    }
    assert_eq!(site.events("refused to start"), 0);
    let host = site.runs_on("plugged-disk", &[1, 3]);
    has(&site.sh(host, "virsh domblklist plugged-disk"), "shared/data");
    assert!(!site.sh(host, "virsh domblklist --inactive plugged-disk").contains("shared/data"));
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn guests_of_virt_install_return_from_debian_13_and_a_newer_machine_type_is_corrected() {
    let site = Site::observing();
    let fleet = site.fleet(&[1]);
    let nat = "<network><name>own</name><bridge name='virbr9'/></network>";
    (1..=3).for_each(|host| drop(site.sh(host, &format!("echo \"{nat}\" | virsh net-create /dev/stdin"))));
    for (name, options) in
        [("web", "--import"), ("seeded", "--import --cloud-init disable=on"), ("new", "--cdrom /run/a.iso")]
    {
        let script = format!(
            "mkdir -p /var/lib/libvirt/boot; truncate -s 1M /run/a.iso
             qemu-img convert -O qcow2 $SHARED/responder $SHARED/{name}
             virt-install --name {name} --memory 64 --osinfo debian11 --disk $SHARED/{name} --network network=own \
             --graphics vnc --serial file,path=/var/log/libvirt/{name}.out --noautoconsole {options}"
        );
        fleet.run(2, &script).unwrap();
        site.runs_on(name, &[2]);
        site.run(&format!("instance set {name} --protection on"));
        site.is_green(name);
    }
    site.turns_green();
    site.doctor_says("web is on the network own, which does not reach across hosts");
    assert!(!site.run("instance export new").contains("a.iso"));

    site.run("instance stop web --force");
    site.run("instance move web --to host1");
    site.run("instance start web");
    has(&site.sh(1, "virsh dumpxml web"), "itco");
    site.sh(2, "rm /var/log/libvirt/web.out");
    fleet.start(1, &with("recent", &[])).unwrap();
    site.has_no_target("recent", "pc-i440fx-10.0");
    site.is_green("web");
    let file = site.shared("recent.xml");
    std::fs::write(&file, site.run("instance export recent").replace("pc-i440fx-10.0", "pc")).unwrap();
    has(&site.attempt(&format!("instance define recent {file}")).1, "virsh edit");

    site.kill(1);
    site.says("instance show recent", "parked");
    assert_eq!(site.show("recent")["targets"]["hosts"], serde_json::json!([]));
    site.run(&format!("instance define recent {file}"));
    for name in ["web", "recent"] {
        let host = site.runs_on(name, &[2, 3]);
        until(|| fleet.has_written(host, name), |has_written| *has_written);
    }
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_has_refused_a_migration_is_no_target_until_it_is_called_repaired() {
    let site = connected(Site::armed());
    site.run("host release host3 --reason test");
    site.start(1, "web", &crate::site::guest("web", ""));
    site.is_green("web");
    assert_ne!(site.attempt("host drain host1 --reason test --uri qemu+tcp://{host}:1/system").0, 0);
    site.is_green("web");

    site.sh(2, REFUSING_HOOK);
    has(&site.attempt("host drain host1 --reason test --uri qemu+tcp://{host}/system").1, "no licence");
    site.has_no_target("web", "host2 has refused to start it");
    site.says("status", "host maintenance off host2");
    site.run("host maintenance off host2 --reason repaired");
    site.is_green("web");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_drill_on_every_target_finds_the_host_that_starts_nothing() {
    let site = Site::armed();
    site.start_writer("canary", &crate::writer::file_disk(&site.image("canary")));
    site.run("segment set demo --announce off");
    until(|| site.show("canary")["targets"].clone(), |targets| targets["unknown"].is_null());
    site.sh(3, REFUSING_HOOK);
    site.run("host maintenance on host2 --reason drill");
    let (code, said) = site.attempt("fence drill host2 --recover canary --every-target");
    has(&said, "canary does not run on host3");
    has(&said, "no licence");
    assert_eq!(code, 1);
    site.runs_on("canary", &[1]);
    site.writes(1, "canary", '3');
    site.says("instance show canary", "host3 has refused to start it");

    site.sh(3, "rm /etc/libvirt/hooks/qemu.d/site");
    site.run("host maintenance off host2 --reason drill");
    site.is_green("canary");
    site.run("host maintenance on host1 --reason drill");
    has(&site.run("fence drill host1 --recover canary --every-target"), "canary also wrote on host3");
    site.writes(3, "canary", '5');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_smaller_mtu_and_a_missing_certificate_of_the_console_are_named() {
    let site = Site::observing();
    let fleet = site.fleet(&[]);
    site.run("host release host3 --reason test");
    fleet.run(1, "connect_bridge 6; ip link set up6 mtu 9000").unwrap();
    fleet.run(2, "connect_bridge 6").unwrap();
    let devices = "<interface type='bridge'><source bridge='br6'/><model type='virtio'/><mtu size='9000'/></interface>\
                   <graphics type='vnc' autoport='yes'/>";
    site.start(1, "web", &crate::site::guest("web", devices));
    site.says("instance show web", "br6 has an MTU of 1500");
    fleet.run(2, "ip link set up6 mtu 9000").unwrap();
    site.is_green("web");
    fleet
        .run(2, r#"printf 'vnc_tls=1\nvnc_tls_x509_cert_dir="/run"\n' >>/etc/libvirt/qemu.conf; restart_libvirt"#)
        .unwrap();
    site.has_no_target("web", "/run/ca-cert.pem is missing");
}
