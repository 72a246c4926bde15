//! Three hosts under systemd on IPv6 only, with a cloned system disk and with clocks that are years behind.

use crate::fleet::{Family, Fleet};
use crate::package;

const DEAD_BATTERY: &str = "[Service]\nEnvironment=LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME=-4y \
                            FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_DISABLE_SHM=1";

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_ipv6_site_with_dead_clock_batteries_names_a_clone_and_recovers_the_guest_of_its_original() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let package = package(built.path());
    let mut fleet = Fleet::boot_in(Family::Ipv6, &package);
    for machine in &fleet.machines {
        machine.must("dpkg --install /quorumfence.deb");
    }
    fleet.arm("--shared-storage /shared --failure-threshold 3 --check-interval 2s");
    fleet.start_guest();
    fleet.machines[2].until_prints("quorumfence status", "1 of 1 guests would be recovered");

    for machine in &fleet.machines {
        machine.must(&format!(
            "cd /etc/systemd/system && for unit in agent controller; do \
             echo \"{DEAD_BATTERY}\" >quorumfence-$unit.service.d/clock.conf; done && \
             systemctl daemon-reload && systemctl try-restart quorumfence-controller quorumfence-agent"
        ));
    }
    fleet.machines[2].until_prints("quorumfence finding list", "clocks_apart");
    fleet.machines[2].until_prints("quorumfence status", "1 of 1 guests would be recovered");

    let clone = fleet.boot_another(4, &package);
    clone.must("dpkg --install /quorumfence.deb");
    let disk = fleet.host(1).must("tar -C / -cz uuid etc/quorumfence var/lib/quorumfence-agent | base64 --wrap 0");
    clone.must(&format!("echo {disk} | base64 --decode | tar -C / -xz && systemctl start quorumfence-agent"));
    let alarm = "two machines have the name host1: the first at fd00::1, and a second at fd00::4";
    fleet.machines[2].until_prints("quorumfence finding list", alarm);
    assert_eq!(fleet.host(1).must("virsh list --name").trim(), "web");

    fleet.crash("host2|host3");
    assert_eq!(clone.must("virsh list --name").trim(), "");
}
