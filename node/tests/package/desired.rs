//! A host of three reboots under systemd, and the mount that has its guest's disk fails.

use crate::fleet::Fleet;
use crate::package;

const MOUNT: &str = "/etc/systemd/system/srv-vms.mount";
/// A machine counts as booted only while it has no failed unit.
const FORGET_FAILURE: &str = "[Unit]\nAfter=srv-vms.mount\n[Service]\nType=oneshot\nExecStart=systemctl reset-failed";

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_host_that_boots_without_its_mount_gives_its_guest_up() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&package(built.path()));
    for machine in &fleet.machines {
        machine.must(&format!(
            "dpkg --install /quorumfence.deb && printf '[Mount]\\nWhat=/shared\\nWhere=/srv/vms\\nOptions=bind\\n' >{MOUNT} && \
             systemctl add-wants package.target srv-vms.mount && systemctl start srv-vms.mount"
        ));
    }
    fleet.arm("--shared-storage /srv/vms");
    fleet.start_plain_guest(1, "web", "/srv/vms");
    fleet.machines[2].until_prints("quorumfence instance set web --protection on --yes && echo protected", "protected");
    fleet.machines[2].until_prints("quorumfence status", "1 of 1 guests would be recovered");

    fleet.host(1).must(&format!(
        "printf '[Mount]\\nWhat=nowhere\\nWhere=/srv/vms\\nType=ext4\\n' >{MOUNT} && \
         echo '{FORGET_FAILURE}' >/etc/systemd/system/forget.service && systemctl add-wants package.target forget.service"
    ));
    fleet.machines[0].begin_reboot();
    fleet.repair();
    let third = &mut fleet.machines[2];
    third.until_prints("quorumfence status", "fails to start on host1");
    third.until_prints("quorumfence status --check >/dev/null; echo exit $?", "exit 4");
    third.until_prints("quorumfence instance list | grep -w web | grep -wv host1", "running");

    let copies = [1, 2, 3].map(|number| fleet.host(number).must("virsh list --name"));
    assert_eq!((copies.concat().trim(), fleet.orders().as_str()), ("web", ""));
    fleet.host(1).must("mount --bind /shared /srv/vms && ! virsh start web");
    assert!(fleet.host(3).must("quorumfence incident downtime").contains("web"));
}
