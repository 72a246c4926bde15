//! Storage checks, RADOS heartbeats and the removal of locks under the shipped unit, as the agent's own user.

use crate::fleet::Fleet;
use crate::{Machine, package};

pub(crate) const CEPH: &str = "export CEPH_CONF=/ceph/ceph.conf";
const DOCTOR: &str = "quorumfence doctor | tr -s '\\n ' ' '";

fn define(machine: &Machine, name: &str, disk: &str) {
    let xml = format!(
        "<domain type='qemu'><name>{name}</name><memory unit='MiB'>24</memory><os><type machine='q35'>hvm</type></os>\
         <devices>{disk}<target dev='vda'/></disk></devices>\
         <metadata><qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata></domain>"
    );
    machine.must(&format!("echo \"{xml}\" | virsh define /dev/stdin"));
}

/// A disk on the image `web`, without its target and its end.
pub(crate) const RBD_DISK: &str = "<disk type='network'><driver type='raw' cache='none'/>\
    <auth username='libvirt'><secret type='ceph' usage='key'/></auth>\
    <source protocol='rbd' name='vms/web'><host name='192.0.2.3'/></source>";

/// Starts Ceph on the third machine, and gives its key to every libvirtd.
pub(crate) fn start_ceph(fleet: &mut Fleet) {
    fleet.host(3).must(&format!("cat >/ceph.sh <<'FILE'\n{}FILE", include_str!("../../demo/src/hosts/ceph.sh")));
    fleet.host(3).must("mkdir /ceph && systemd-run sh -c 'sleep 3600 | sh /ceph.sh /ceph 192.0.2.3 >/ready'");
    fleet.machines[2].until_prints("cat /ready", "ready");
    fleet.host(3).must(&format!("{CEPH}; ceph auth get-key client.libvirt >/shared/key"));
    for machine in &fleet.machines {
        machine.must(
            "echo \"<secret><usage type='ceph'><name>key</name></usage></secret>\" | virsh secret-define /dev/stdin",
        );
        machine.must("virsh secret-set-value $(virsh --quiet secret-list | cut -d' ' -f2) --file /shared/key");
    }
}

/// Returns an armed fleet whose third machine has the controller and Ceph, with the writing guest's image `web`.
fn fleet_on_ceph() -> Fleet {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&package(built.path()));
    start_ceph(&mut fleet);
    let third = fleet.host(3);
    third.must(&format!("cat >/writer.s <<'FILE'\n{}FILE", include_str!("../rig/writer.s")));
    third.must("as --32 /writer.s -o /web && objcopy -O binary -j .text /web && truncate -s 4M /web");
    third.must(&format!("{CEPH}; rbd import /web vms/web"));
    for machine in &fleet.machines {
        machine.must("dpkg --install /quorumfence.deb");
    }
    fleet.arm("--shared-storage /dev/san --shared-storage /shared --shared-storage /tmp");
    fleet
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_packaged_agent_checks_each_kind_of_store_and_recovers_a_guest_on_ceph() {
    let mut fleet = fleet_on_ceph();
    let first = fleet.host(1);
    define(first, "web", RBD_DISK);
    define(first, "lun", "<disk type='block'><source dev='/dev/san/a'/>");
    define(first, "private", "<disk><source file='/shared/closed/a'/>");
    define(first, "hidden", "<disk><source file='/tmp/a'/>");
    first.must("mkdir -m 700 /shared/closed && mkdir /dev/san && mknod /dev/san/a b 7 250 && virsh start web");

    let third = &mut fleet.machines[2];
    third.must("quorumfence segment set default --storage-heartbeat rados:vms");
    third.until_prints(DOCTOR, "2 hosts send network and storage heartbeats over one link");
    third.until_prints(DOCTOR, "host1 cannot check the device /dev/san/a: it has no WWID");
    third.until_prints(DOCTOR, "host2 lacks the device /dev/san/a");
    third.until_prints(DOCTOR, "cannot check the folder /tmp: the agent's sandbox hides it");
    third.until("Ceph and the closed folder pass", |machine| {
        let said = machine.must(DOCTOR);
        !said.contains("Ceph pool") && !said.contains("/shared/closed")
    });
    let boots = format!("{CEPH}; rbd export --no-progress vms/web - | od --address-radix n --format u1 -j 512 -N 1");
    third.until_prints(&boots, "1");

    fleet.crash("host2");
    fleet.machines[2].until_prints(&boots, "2");
    fleet.machines[1].until_prints("journalctl --unit quorumfence-agent", "locks=1");
}
