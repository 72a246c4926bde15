//! TPM state and UEFI variables under the shipped units, with Debian's users for QEMU and swtpm.

use crate::fleet::Fleet;
use crate::package;

/// Prints whether both copies were stored after the guest's last line.
pub(crate) const IS_COPIED: &str = "quorumfence instance show web --output json | python3 -c \"\
    import json, os, sys; \
    copies = json.load(sys.stdin)['items'][0]['stateCopies']; \
    wrote = os.stat('/shared/console').st_mtime * 1000; \
    print(len(copies) == 2 and all((copy['storedMs'] or 0) > wrote - 100 for copy in copies))\"";

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_guest_reads_its_uefi_variable_and_its_tpm_on_another_host() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&package(built.path()));
    fleet.machines.iter().for_each(|machine| drop(machine.must("dpkg --install /quorumfence.deb")));
    fleet.arm("--shared-storage /shared");
    let first = fleet.host(1);
    first.must(&format!("cat >/firmware.sh <<'FILE'\n{}FILE", include_str!("../guests/firmware.sh")));
    first.must("sh /firmware.sh /shared | sed s/win/web/ | virsh define /dev/stdin && virsh start web");
    let owners = "stat --format '%U %G %a' /var/lib/libvirt/swtpm/*/tpm2 /var/lib/libvirt/swtpm/*/tpm2/*.permall \
                  /var/lib/libvirt/qemu/nvram/web_VARS.fd";
    fleet.machines[2].until_prints("cat /shared/console", "earlier boots: 0 in UEFI, 0 in the TPM");
    fleet.machines[2].until_prints(IS_COPIED, "True");
    let first = fleet.host(1);
    let before = first.must(owners);
    first.must("! setpriv --reuid quorumfence-agent cat /var/lib/libvirt/qemu/nvram/web_VARS.fd");

    fleet.crash("host2");
    fleet.machines[2].until_prints("cat /shared/console", "earlier boots: 1 in UEFI, 1 in the TPM");
    let second = fleet.host(2);
    assert_eq!(second.must(owners), before);
    second.must("systemctl stop quorumfence-agent.service && ! systemctl is-active quorumfence-state.service");
}
