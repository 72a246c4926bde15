//! The start guard asks about disks, and what stays on a former host is harmless.

use std::process::{Child, Command};

use super::arrival::migrate;
use crate::site::{NAMESPACE, PROGRAM, Site, TPM, disk, guest, has, until};
use crate::writer::{file_disk, raw_disk, writer};

/// A disk that any number of hosts can write, as a LUN.
struct Lun {
    server: Child,
    xml: String,
}

impl Lun {
    fn serve(site: &Site) -> Self {
        let address = site.0.rig().bridge_address().to_string();
        let options = ["-t", "-e", "8", "-f", "raw", "-x", "lun", "-b", &address, &site.image("lun")];
        let server = Command::new("qemu-nbd").args(options).spawn().unwrap();
        until(|| std::net::TcpStream::connect((address.as_str(), 10809)).is_ok(), |listens| *listens);
        Self { server, xml: raw_disk("network", &format!("protocol='nbd' name='lun'><host name='{address}'/>")) }
    }
}

impl Drop for Lun {
    fn drop(&mut self) {
        drop(self.server.kill().and_then(|()| self.server.wait()));
    }
}

pub(super) fn untagged(definition: &str) -> String {
    definition.replace(NAMESPACE, "urn:other")
}

pub(super) const LIVE: &str = "--unsafe --uri qemu+tcp://{host}/system";

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn no_guest_of_another_uuid_writes_the_disk_of_a_guest_that_runs_elsewhere() {
    let mut site = Site::armed();
    let lun = Lun::serve(&site);
    site.start_writer("db", &lun.xml);
    migrate(&site, "db", 2, 1, "--persistent --undefinesource");

    // A playbook runs again where the guest was, and on a host that has never had it.
    let again = untagged(&writer("db", &lun.xml));
    for host in [2, 3] {
        site.define(host, &again);
        site.refuses(host, "db", "may be using it on host1");
    }
    let address = site.0.rig().bridge_address().to_string();
    site.sh(3, &format!("echo '{address} nas' >/run/hosts; mount --bind /run/hosts /etc/hosts"));
    site.define(3, &untagged(&writer("alias", &lun.xml.replace(&address, "nas"))));
    site.refuses(3, "alias", "may be using it on host1");
    site.define(3, &untagged(&guest("reader", &lun.xml.replace("</disk>", "<readonly/></disk>"))));
    site.sh(3, "virsh start reader; virsh destroy reader");

    for list in [1, 3].map(|host| site.host(host).directory().join("agent/disks.jsonl")) {
        until(|| std::fs::read_to_string(&list).unwrap_or_default(), |list| list.contains("host1"));
    }
    site.0.controllers().into_iter().for_each(|id| site.0.kill(id).unwrap());
    site.host(3).freeze_command().unwrap();
    site.refuses(3, "db", "last known on host1");
    site.define(3, &untagged(&writer("other", &file_disk(&site.image("other")))));
    site.sh(3, "virsh start other");
    site.writes(3, "other", '1');
    assert_eq!(site.output(3, "db"), "");

    // It is replaced on its own host once it has stopped, and then an operator takes the risk.
    site.define(1, &untagged(&writer("twin", &lun.xml)));
    site.refuses(1, "twin", "is running with it on this host");
    site.sh(1, "virsh destroy db; virsh undefine db");
    site.define(1, &again);
    site.sh(1, "virsh start db");
    site.writes(1, "db", '2');
    site.sh(1, "virsh destroy db");
    site.sh(3, &format!("{PROGRAM} agent guard allow db; virsh start db"));
    site.writes(3, "db", '3');
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_refused_duplicate_is_named_and_is_not_started_on_a_backing_file() {
    let site = Site::armed();
    let disk = file_disk(&site.image("db"));
    site.start_writer("db", &disk);
    site.define(3, &writer("copy", &disk));
    site.sh(3, "virsh autostart copy");
    site.refuses(3, "copy", "may be using it on host2");
    site.sh(2, "virsh snapshot-create-as db s1 --disk-only --no-metadata");
    until(|| site.run("instance export db"), |definition| definition.contains("db.s1"));
    site.says("finding list", "so its autostart is held back");

    site.kill(3);
    site.boot(3);
    site.wait_for_admission(3);
    assert_eq!(site.show("copy")["desired"]["state"], "stopped");
    has(&site.attempt("instance start copy").1, "undefine the one that is a duplicate");
    site.sh(2, "virsh destroy db; virsh start db");
    site.writes(2, "db", '2');
    assert_eq!(site.output(3, "copy"), "");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_leftover_is_set_aside_with_its_state_and_comes_back_whenever_it_is_needed() {
    let mut site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(2, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(2, "db", &guest("db", &format!("{}{TPM}", disk(&image))));
    (1..=2).for_each(|host| site.listen_for_migrations(host));
    let tpm = format!("ls /var/lib/libvirt/swtpm/{}/tpm2", site.show("db")["id"].as_str().unwrap());
    let listed = |host| site.sh(host, "virsh list --all --name").trim().to_string();
    site.sh(2, "virsh checkpoint-create-as db c1");
    until(|| site.attempt(&format!("instance move db --to host1 {LIVE}")), |(code, _)| *code == 0);
    until(|| site.show("db"), |row| row["leftoversOn"] == serde_json::json!(["host2"]));

    has(&site.run("segment set demo --set-aside on"), "may then overwrite");
    assert_eq!(site.items("segment recovery demo")[0]["rules"], serde_json::json!({ "set_aside": "true" }));
    until(|| listed(2), String::is_empty);
    until(|| site.show("db"), |row| row["leftoversOn"] == serde_json::json!([]));
    has(&site.sh(2, &tpm), "permall");

    migrate(&site, "db", 1, 2, "");
    until(
        || site.sh(2, "virsh checkpoint-list db --name; virsh list --persistent --name"),
        |said| said.split_whitespace().eq(["c1", "db"]),
    );
    until(|| listed(1), String::is_empty);
    site.run(&format!("instance move db --to host1 {LIVE}"));
    until(|| listed(2), String::is_empty);

    let digests = || site.table(2)["guests"].to_string();
    let before = digests();
    site.sh(1, "virsh snapshot-create-as db s1 --disk-only --no-metadata");
    until(digests, |now| *now != before);
    site.0.controllers().into_iter().for_each(|id| site.0.kill(id).unwrap());
    has(&site.sh(2, &format!("{PROGRAM} agent guard allow db")), "defined here again");
    has(&site.sh(2, "virsh checkpoint-list db --name"), "c1");
    site.refuses(2, "db", "names other disks than it last wrote");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn an_unprotected_guest_stays_if_libvirt_guests_would_resume_it_and_its_leftover_stays_guarded() {
    let site = Site::armed();
    site.host(2).resume_guests_at_boot().unwrap();
    site.start(2, "resumed", &untagged(&guest("resumed", "")));
    site.start(3, "scratch", &untagged(&guest("scratch", "")));

    site.kill(3);
    site.run("instance start scratch");
    let host = site.runs_on("scratch", &[1, 2]);
    site.boot(3);
    site.wait_for_admission(3);
    site.run("instance set scratch --protection off");
    site.refuses(3, "scratch", &format!("it belongs to host{host}"));

    site.kill(2);
    has(&site.attempt("instance start resumed").1, "libvirt starts it when host2 boots");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn one_command_follows_an_offline_or_a_temporary_migration() {
    let site = Site::armed();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.sh(2, "virsh destroy db");
    until(|| site.show("db"), |row| row["state"] == "stopped");
    site.sh(2, &format!("virsh migrate --offline --persistent --undefinesource db '{}'", site.host(1).libvirt_uri()));
    site.refuses(1, "db", "'quorumfence instance move db --to host1'");
    until(|| site.attempt("instance move db --to host1"), |(code, _)| *code == 0);
    site.sh(1, "virsh start db");
    site.writes(1, "db", '2');

    site.runs_on("db", &[1]);
    migrate(&site, "db", 1, 3, "");
    site.sh(3, "virsh destroy db");
    site.refuses(1, "db", "'quorumfence instance move db --to host1'");
    until(|| site.attempt("instance move db --to host1"), |(code, _)| *code == 0);
    site.sh(1, "virsh start db");
    site.writes(1, "db", '3');
}
