//! A recovery loses no state: definitions, TPMs, UEFI variables, snapshots, checkpoints and overlays.

use crate::site::{Site, TPM, disk, guest, has, until};

/// Writes a file beside a guest's TPM state. libvirt deletes the whole directory when it deletes that state.
fn mark_tpm(name: &str) -> String {
    format!("echo kept >/var/lib/libvirt/swtpm/$(virsh domuuid {name})/tpm2/mark")
}

const READ_MARK: &str = "cat /var/lib/libvirt/swtpm/*/tpm2/mark";

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_with_local_state_waits_for_its_host_and_keeps_all_of_it_through_a_refused_start() {
    let site = Site::armed();
    let image = "/var/lib/libvirt/vault.qcow2";
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "vault", &guest("vault", &(disk(image) + TPM)));
    site.sh(1, "virsh snapshot-create-as vault monday; virsh checkpoint-create-as vault nightly");
    site.sh(1, &format!("{}; mv {image} {image}.away", mark_tpm("vault")));
    let lists = "virsh snapshot-list vault --name; virsh checkpoint-list vault --name";
    let state = || site.sh(1, &format!("cat /etc/libvirt/qemu/vault.xml; {lists}; {READ_MARK}"));
    let before = state();
    site.doctor_says(&format!("vault stays on host1: not on shared storage: disk {image}. "));

    site.kill(1);
    site.says("status", "vault is down: it is parked");
    assert_eq!(site.show("vault")["state"], "down");
    site.boot(1);
    site.says("event list", "host1 refused to start vault (");
    site.says("event list", &format!("Cannot access storage file '{image}'"));
    assert_eq!(state(), before);
    site.sh(1, &format!("mv {image}.away {image}"));
    until(|| site.attempt("instance start vault"), |(code, _)| *code == 0);
    site.runs_on("vault", &[1]);
    assert_eq!(state(), before);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_opts_out_of_copies_moves_once_its_owner_accepts_the_loss_and_is_persistent_there() {
    let site = Site::armed();
    let image = site.shared("desk.qcow2");
    site.sh(1, &format!(
        "qemu-img create -f qcow2 {image} 8M; XDG_CACHE_HOME=/run PATH=/usr/sbin:/usr/bin virt-install --connect qemu:///system \
         --name desk --memory 128 --osinfo debian11 --virt-type qemu --cpu host-model --import --disk {image} --boot uefi \
         --tpm default --network none --graphics none --autostart --noautoconsole"
    ));
    site.runs_on("desk", &[1]);
    site.run("instance set desk --protection on --copy-state off");
    site.says("doctor", "UEFI variables /var/lib/libvirt/qemu/nvram/desk_VARS.fd");
    site.says("instance show desk", "by the cluster");
    site.kill(1);
    site.says("instance list", "parked");

    site.run("instance set desk --may-lose tpm,nvram");
    let owner = site.runs_on("desk", &[2, 3]);
    site.says("event list", "recovered without the state of its former host (tpm,nvram)");
    until(|| site.sh(owner, "virsh dumpxml --inactive desk"), |xml| xml.contains("may-lose=\"tpm,nvram\""));
    has(&site.sh(owner, "virsh dumpxml --inactive desk"), "<cpu mode='host-model'");
    has(&site.sh(owner, "virsh list --persistent --no-autostart --name"), "desk");
    has(&site.sh(owner, &format!("{}; virsh destroy desk; virsh start desk; {READ_MARK}", mark_tpm("desk"))), "kept");
    site.boot(1);
    site.wait_for_admission(1);
    site.sh(1, "ls /var/lib/libvirt/qemu/nvram/desk_VARS.fd /var/lib/libvirt/swtpm/*/tpm2/*.permall");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_is_recovered_on_the_overlay_of_a_snapshot_from_two_seconds_before() {
    let site = Site::armed();
    let image = site.shared("db.qcow2");
    site.sh(1, &format!("qemu-img create -f qcow2 {image} 8M"));
    site.start(1, "db", &guest("db", &disk(&image)));
    // libvirt runs this interface, and its schema forbids it.
    site.start(1, "nic", &guest("nic", "<interface type='user'><model type='e1000'/><rom file=''/></interface>"));
    site.wait_for_table(1, "nic");
    site.sh(1, "sleep 1; virsh snapshot-create-as db backup --disk-only; sleep 2");
    site.kill(1);
    has(&site.sh(site.runs_on("db", &[2, 3]), "virsh domblklist db"), "db.backup");
    site.runs_on("nic", &[2, 3]);
}
