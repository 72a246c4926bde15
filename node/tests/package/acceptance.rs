//! The whole product: Ansible deploys the package on Debian 13 and 12, and a UEFI guest with a TPM on Ceph loses its host.

use std::path::Path;

use serde_json::Value;

use crate::ansible::control::{Control, serve_ssh};
use crate::ansible::tool;
use crate::fleet::Fleet;
use crate::package;
use crate::state_copies::wait_for_copies;
use crate::storage::{CEPH, RBD_DISK, start_ceph};

const FIRST_BOOT: &str = "earlier boots: 0 in UEFI, 0 in the TPM\n";
const SECOND_BOOT: &str = "earlier boots: 1 in UEFI, 1 in the TPM\n";

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_uefi_guest_with_a_tpm_on_ceph_writes_again_where_the_forecast_said() {
    let control = Control::new();
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let debian_13 = tool("../debian-13");
    let mut fleet = Fleet::boot_systems([&debian_13, &debian_13, Path::new("/")], &package);
    assert!(fleet.host(1).must("cat /etc/debian_version").starts_with("13."));
    serve_ssh(&control, &fleet.machines);
    start_ceph(&mut fleet);
    let hypervisors = "host1\nhost2 quorumfence_bmc_address=192.0.2.102\nhost3 quorumfence_bmc_address=192.0.2.103";
    control.describe(&package, hypervisors);
    assert_eq!(control.play(&fleet.machines, "deploy", &[]), ["host1", "host2", "host3"]);

    let third = fleet.host(3);
    third.must(&format!("cat >/firmware.sh <<'FILE'\n{}FILE", include_str!("../rig/guests/firmware.sh")));
    third.must(&format!("{CEPH}; rbd create --size 4M vms/web"));
    third.must(&format!(
        "sh /firmware.sh /shared \"{RBD_DISK}<target dev='vda'/></disk>\" | sed s/win/web/ >/shared/web.xml"
    ));
    fleet.host(1).must("virsh define /shared/web.xml && virsh start web");
    let written = format!("{CEPH}; rbd export --no-progress vms/web - | tr -d '\\0'");
    fleet.machines[2].until_prints(&written, FIRST_BOOT);
    wait_for_copies(&mut fleet);

    // The guest's TPM must also survive a change of the key that encrypts its copy.
    let third = &mut fleet.machines[2];
    third.must("quorumfence cluster-key rotate --yes");
    third.until_prints("quorumfence cluster-key show", "finished");

    // Debian 12's QEMU lacks the guest's machine type, which leaves one target.
    third.until_prints("quorumfence status", "1 of 1 guests would be recovered");
    let shown: Value = serde_json::from_str(&third.must("quorumfence instance show web --output json")).expect("JSON");
    assert_eq!(shown["items"][0]["forecast"]["target"], "host2", "{shown}");
    third.must("quorumfence whatif host1 --check && quorumfence status --check && quorumfence doctor");

    fleet.crash("host2");
    fleet.machines[2].until_prints(&written, SECOND_BOOT);
    assert_eq!(fleet.host(3).must(&written), [FIRST_BOOT, SECOND_BOOT].concat());
}
