//! The packaged agent and start guard beside Debian's libvirt, with its own units, polkit rules and QEMU settings.

use crate::{Machine, package};

pub(crate) fn define(machine: &Machine, name: &str) {
    let xml = format!(
        "<domain type='qemu'><name>{name}</name><memory unit='MiB'>24</memory><os><type machine='q35'>hvm</type></os>\
         <metadata><qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata></domain>"
    );
    machine.must(&format!("echo \"{xml}\" >/tmp/{name}.xml && virsh define /tmp/{name}.xml"));
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_agent_manages_guests_and_the_guard_judges_their_starts() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    let succeeds = |line: &'static str| move |machine: &mut Machine| machine.run(line).status.success();
    // Container images forbid packages to touch services; a hypervisor has no such policy.
    machine.must("rm --force /usr/sbin/policy-rc.d && systemctl start libvirtd.service");
    define(&machine, "web");
    machine.must("virsh start web");
    let qemu = machine.must("cat /run/libvirt/qemu/web.pid");

    machine.must("dpkg --install /quorumfence.deb");
    machine.until("the running libvirtd has loaded the guard", succeeds("test -e /run/quorumfence-guard/loaded"));
    machine.enrol_itself("qemu:///system");
    machine.must("quorumfence arm --reason tested");
    machine.until("the guard knows the guest", succeeds("grep Here /var/lib/quorumfence-agent/guard.json"));

    machine.must("systemctl restart libvirtd.service");
    assert_eq!(machine.must("virsh domstate web").trim(), "running");
    assert_eq!(machine.must("cat /run/libvirt/qemu/web.pid"), qemu);
    machine.must("quorumfence instance stop web --force && quorumfence instance start web");
    assert_ne!(machine.must("cat /run/libvirt/qemu/web.pid"), qemu);

    machine.must("systemctl stop quorumfence-agent.service && virsh destroy web && virsh start web");
    define(&machine, "db");
    let refusal = machine.must("! virsh start db 2>&1");
    assert!(refusal.contains("Quorumfence refuses to start db"), "{refusal}");
    machine.must("quorumfence agent guard allow db && virsh start db");

    machine.must("virsh destroy db && dpkg --remove quorumfence && virsh start db");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_removal_names_the_guests_that_are_left_without_autostart_and_gives_none_back() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    machine.must("rm --force /usr/sbin/policy-rc.d && systemctl start libvirtd.service");
    for name in ["web", "db"] {
        define(&machine, name);
    }
    machine.must("virsh start web && virsh autostart web && dpkg --install /quorumfence.deb");
    machine.enrol_itself("qemu:///system");
    machine.must("quorumfence arm --reason tested");
    machine.until_prints("virsh list --no-autostart --name", "web");

    let told = machine.must("dpkg --purge quorumfence");
    assert!(told.contains("web: it does not start at boot") && !told.contains("db:"), "{told}");
    assert_eq!(machine.must("virsh list --all --autostart --name").trim(), "");
}

/// A noexec mount stands in for a denial by SELinux, which the test's kernel does not have.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn guests_start_where_libvirt_may_not_run_hooks_and_doctor_says_that_the_guard_is_off() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    machine.must("mkdir -p /etc/libvirt/hooks && mount --bind -o noexec /etc/libvirt/hooks /etc/libvirt/hooks");
    machine.must("systemctl start libvirtd.service");
    define(&machine, "web");

    let told = machine.must("dpkg --install /quorumfence.deb 2>&1");
    assert!(told.contains("start guard is off on this host"), "{told}");
    machine.must("virsh start web && systemctl restart libvirtd.service");
    assert_eq!(machine.must("virsh domstate web").trim(), "running");
    machine.enrol_itself("qemu:///system");
    machine.until_prints("quorumfence doctor", "libvirt has not loaded the start guard on host1");
    machine.until_prints("systemctl is-failed quorumfence-guard.service", "failed");

    machine.must("mount -o remount,bind,exec /etc/libvirt/hooks && systemctl start quorumfence-guard.service");
    machine.must("quorumfence arm --reason tested");
    machine.until_prints("cat /var/lib/quorumfence-agent/guard.json", "Here");
    machine.must("systemctl stop quorumfence-agent.service");
    define(&machine, "db");
    let refusal = machine.must("! virsh start db 2>&1");
    assert!(refusal.contains("Quorumfence refuses to start db"), "{refusal}");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_guard_becomes_active_when_libvirt_starts_and_goes_when_a_boot_forbids_hooks() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    let hook = "/etc/libvirt/hooks/qemu.d/quorumfence";
    machine.must(&format!("dpkg --install /quorumfence.deb && ! test -e {hook}"));
    machine.must("systemctl start libvirtd.service");
    machine.until_prints(&format!("test -x {hook} && ls /run/quorumfence-guard"), "loaded");

    machine.begin_reboot();
    machine.start();
    machine.must("mount --bind -o noexec /etc/libvirt/hooks /etc/libvirt/hooks && systemctl start libvirtd.service");
    machine.until_prints("systemctl is-failed quorumfence-guard.service", "failed");
    define(&machine, "web");
    machine.must("virsh start web");
}
