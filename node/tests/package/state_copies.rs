//! TPM state and UEFI variables under the shipped units, with Debian's users for QEMU and swtpm.

use serde_json::Value;

use crate::fleet::Fleet;
use crate::package;

const TPM_FILE: &str = "/var/lib/libvirt/swtpm/*/tpm2/*.permall";
const UEFI_FILE: &str = "/var/lib/libvirt/qemu/nvram/web_VARS.fd";

/// Waits until each copy of the guest on host1 is newer than the last change of its file.
pub(crate) fn wait_for_copies(fleet: &mut Fleet) {
    for (kind, file) in [("tpm", TPM_FILE), ("nvram", UEFI_FILE)] {
        let changed: u64 =
            fleet.host(1).must(&format!("date +%s%3N --reference {file}")).trim().parse().expect("a time");
        fleet.machines[2].until(&format!("the {kind} copy is newer than {changed}"), |machine| {
            let shown = machine.run("quorumfence instance show web --output json").stdout;
            let shown: Value = serde_json::from_slice(&shown).unwrap_or_default();
            let mut copies = shown["items"][0]["stateCopies"].as_array().into_iter().flatten();
            copies.any(|copy| copy["kind"] == kind && copy["storedMs"].as_u64() >= Some(changed))
        });
    }
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_guest_reads_its_uefi_variable_and_its_tpm_on_another_host() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&package(built.path()));
    fleet.machines.iter().for_each(|machine| drop(machine.must("dpkg --install /quorumfence.deb")));
    fleet.arm("--shared-storage /shared");
    let first = fleet.host(1);
    first.must(&format!("cat >/firmware.sh <<'FILE'\n{}FILE", include_str!("../rig/guests/firmware.sh")));
    first.must("sh /firmware.sh /shared | sed s/win/web/ | virsh define /dev/stdin && virsh start web");
    let owners = &format!("stat --format '%U %G %a' /var/lib/libvirt/swtpm/*/tpm2 {TPM_FILE} {UEFI_FILE}");
    fleet.machines[2].until_prints("cat /shared/console", "earlier boots: 0 in UEFI, 0 in the TPM");
    wait_for_copies(&mut fleet);
    let first = fleet.host(1);
    let before = first.must(owners);
    first.must(&format!("! setpriv --reuid quorumfence-agent cat {UEFI_FILE}"));

    fleet.crash("host2");
    fleet.machines[2].until_prints("cat /shared/console", "earlier boots: 1 in UEFI, 1 in the TPM");
    let second = fleet.host(2);
    assert_eq!(second.must(owners), before);
    second.must("systemctl stop quorumfence-agent.service && ! systemctl is-active quorumfence-state.service");
}
