//! Rolling upgrades from the packages of earlier releases.

use std::path::Path;
use std::process::Command;

use super::control::{Control, serve_ssh};
use super::must;
use crate::fleet::{Fleet, PASSWORD};
use crate::package;

fn assert_upgraded_without_a_fence(fleet: &Fleet) {
    let status = fleet.host(3).must("quorumfence status --output json");
    let newest = format!("\"clusterVersion\": {}", quorumfence_machine::Version::NEWEST.0);
    assert!(status.contains(&newest) && status.contains("\"armed\": true"), "{status}");
    for (number, node) in [(1, "agent"), (2, "agent"), (1, "controller"), (2, "controller"), (3, "controller")] {
        let version = fleet
            .host(number)
            .must(&format!("/proc/$(systemctl show --property MainPID --value quorumfence-{node})/exe --version"));
        assert_eq!(version.trim(), concat!("quorumfence ", env!("CARGO_PKG_VERSION")));
    }
    let events = fleet.host(3).must("quorumfence event list --output json");
    assert!(events.contains("Ansible restarts the agent") && !events.contains("\"FenceDecided\""), "{events}");
}

/// Makes the package of a release with that release's own script.
fn released_package(place: &Path, release: &str, commit: &str) -> String {
    let program = std::env::var_os(format!("QUORUMFENCE_TEST_RELEASE_{}", release.replace('.', "_")))
        .expect("'./deploy/test.sh deploy' builds the releases and names them");
    must(Command::new("sh").args(["-c", "git -C .. archive $1 | tar -x -C \"$0\""]).arg(place).arg(commit));
    let script = place.join("deploy/package/build.sh");
    must(Command::new(script).arg(place).arg(program).args(crate::PACK_QUICKLY)).trim().into()
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_armed_cluster_of_release_0_1_0_is_upgraded_without_a_fence_and_then_recovers_a_guest() {
    let control = Control::new();
    let old = tempfile::tempdir().expect("a temporary directory");
    let new = tempfile::tempdir().expect("a temporary directory");
    let mut fleet = Fleet::boot(&released_package(old.path(), "0.1.0", "39bf378"));
    serve_ssh(&control, &fleet.machines);
    let admin = |line: &str| fleet.host(3).must(&format!("quorumfence {line}")).trim().to_owned();
    for machine in &fleet.machines {
        // That release's agent needed this by hand.
        machine.must("dpkg --install /quorumfence.deb && usermod --append --groups libvirt quorumfence-agent");
    }
    admin(
        "cluster init --advertise 192.0.2.3:7420 && systemctl start quorumfence-controller && quorumfence segment create default",
    );
    for number in [1, 2] {
        let join = |role: &str, rest: String| {
            let token = admin(&format!("token create --role {role}"));
            let join = format!("quorumfence {role} join --controller 192.0.2.3:7420 {rest}");
            fleet.host(number).must(&format!("QUORUMFENCE_JOIN_TOKEN={token} {join}"));
        };
        join("controller", format!("--advertise 192.0.2.{number}:7420 && systemctl start quorumfence-controller"));
        admin(&format!("member add controller-{} --promote --wait", number + 1));
        join("agent", format!("--host host{number}"));
        admin(&format!(
            "host enrol host{number} --segment default --bmc 192.0.2.10{number} --user admin --password-file - <<END\n{PASSWORD}\nEND"
        ));
        fleet.host(number).must("systemctl start quorumfence-agent");
        // A restart now outlasts the segment's 3 s, so only the playbook keeps the host from being fenced.
        let slow = "printf '[Service]\\nExecStartPre=/bin/sleep 8\\n' >/etc/systemd/system/quorumfence-agent.service.d/slow.conf";
        fleet.host(number).must(slow);
    }
    fleet.start_guest();
    fleet.machines[2].until_prints("quorumfence host list | grep -cw up", "2");
    fleet.host(3).must("quorumfence arm --reason tested");
    let qemu = fleet.host(1).must("cat /run/libvirt/qemu/web.pid");

    control.describe(&package(new.path()), "host1\nhost2 quorumfence_bmc_address=192.0.2.102");
    control.try_play(&fleet.machines, "deploy", &[]).failed_with("Run quorumfence.ha.upgrade first");
    assert_eq!(control.play(&fleet.machines, "upgrade", &[]), ["host1", "host2", "host3"]);
    assert_upgraded_without_a_fence(&fleet);
    assert_eq!(fleet.host(1).must("cat /run/libvirt/qemu/web.pid"), qemu);

    control.play(&fleet.machines, "deploy", &[]);
    fleet.crash("host2");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_armed_cluster_of_release_0_2_0_is_upgraded_without_a_fence_and_is_removed_with_a_controller_dead() {
    deploy_upgrade_and_remove("0.2.0", "60be3b77");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn an_armed_cluster_of_release_0_3_0_is_upgraded_without_a_fence_and_is_removed_with_a_controller_dead() {
    deploy_upgrade_and_remove("0.3.0", "c7145ad7");
}

fn deploy_upgrade_and_remove(release: &str, commit: &str) {
    let control = Control::new();
    let old = tempfile::tempdir().expect("a temporary directory");
    let new = tempfile::tempdir().expect("a temporary directory");
    let released = released_package(old.path(), release, commit);
    let mut fleet = Fleet::boot(&released);
    serve_ssh(&control, &fleet.machines);
    let hypervisors = "host1\nhost2 quorumfence_bmc_address=192.0.2.102";
    control.describe(&released, hypervisors);
    control.play(&fleet.machines, "deploy", &[]);
    fleet.start_guest();
    let qemu = fleet.host(1).must("cat /run/libvirt/qemu/web.pid");

    control.describe(&package(new.path()), hypervisors);
    assert_eq!(control.play(&fleet.machines, "upgrade", &["--check"]), ["host1", "host2", "host3"]);
    assert_eq!(
        fleet.host(3).must("quorumfence --version && ! ls /var/lib/quorumfence/*.backup"),
        format!("quorumfence {release}\n")
    );
    control.play(&fleet.machines, "upgrade", &[]);
    assert_upgraded_without_a_fence(&fleet);
    assert_eq!(fleet.host(1).must("cat /run/libvirt/qemu/web.pid"), qemu);
    fleet.host(1).must("cmp /usr/libexec/quorumfence/qemu-hook /etc/libvirt/hooks/qemu.d/quorumfence");
    fleet.crash("host2");

    let upgrade = control.try_play(&fleet.machines, "upgrade", &[]).succeeded_without("host1");
    upgrade.says("The upgrade is not complete, because it could not reach or restart host1");
    // Ansible reaches every machine of this limit, so only the playbook can say that it did not do its work.
    fleet.host(2).must("touch /etc/quorumfence/controller.d/50-ansible.toml");
    control.try_play(&fleet.machines, "upgrade", &["--limit", "host2"]).failed_with("still wait for their restart");
    control.try_play(&fleet.machines, "remove", &["-e", "quorumfence_remove=true"]).succeeded_without("host1");
    fleet.host(2).must("! test -e /usr/bin/quorumfence && virsh list --autostart --name | grep -x web");
}
