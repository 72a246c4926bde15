//! Probes from inside the controller's systemd sandbox: pings, health endpoints and its boot id.

use crate::site::{HOST, Site};
use crate::{Machine, package};

const JOURNAL: &str = "journalctl --unit quorumfence-controller.service --output cat";
const PING_GROUPS: &str = "/proc/sys/net/ipv4/ping_group_range";

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_host_is_fenced_only_when_pings_are_sent_and_not_answered() {
    let mut site = Site::armed("test:///default", &format!("--ping {HOST}"));
    let pings = |host: &Machine| host.must("nstat --ignore --zeros IcmpInEchos | awk '/Echos/ { print $2 }'");
    site.kill_agent();
    let before = pings(&site.host);
    site.assert_not_fenced();
    assert_ne!(pings(&site.host), before);

    let groups = site.controller.must(&format!("cat {PING_GROUPS} && echo 1 0 >{PING_GROUPS}"));
    site.host.must("ip link set eth0 down");
    site.assert_not_fenced();
    let journal = site.controller.must(JOURNAL);
    assert_eq!(journal.matches("the controller may not send pings").count(), 1, "{journal}");

    site.controller.must(&format!("ip route add unreachable {HOST} && echo {} >{PING_GROUPS}", groups.trim()));
    site.assert_not_fenced();

    site.controller.must(&format!("ip route delete unreachable {HOST}"));
    site.assert_fenced();
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_probe_that_fails_at_enrolment_is_refused_with_its_cause() {
    let site = Site::armed("test:///default", &format!("--ping {HOST} --health tcp://{HOST}:22"));
    site.controller.must("ip address add 2001:db8::1/64 dev lan nodad && ip route add unreachable 192.0.2.9");
    site.host.must("ip address add 2001:db8::2/64 dev eth0 nodad");
    for (probe, cause) in [
        ("--ping 192.0.2.3", "no answer"),
        ("--health tcp://192.0.2.3:22", "no answer"),
        ("--ping 198.51.100.1", "no route"),
        ("--health http://192.0.2.9/", "no route"),
        ("--ping host1.invalid", "was not resolved"),
    ] {
        let refusal = site.controller.must(&format!("! quorumfence host set host1 {probe} 2>&1"));
        assert!(refusal.contains(cause), "{probe}: {refusal}");
    }
    site.controller.must("quorumfence host set host1 --ping 2001:db8::2");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_controller_reads_its_boot_id_and_gets_no_privilege_but_to_ping() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    let (unit, groups) = ("quorumfence-controller.service", format!("cat {PING_GROUPS}"));
    let drop_in = format!("/etc/systemd/system/{unit}.d/hidden.conf");
    machine.must("dpkg --install /quorumfence.deb");
    assert_eq!(machine.must(&groups), "1\t0\n", "Debian 12 lets no group send pings");
    machine.must(&format!("quorumfence cluster init --name lab --advertise 127.0.0.1:7420 && systemctl start {unit}"));
    machine.until_prints(JOURNAL, "read this machine's boot id");
    assert_eq!(machine.must(&groups), format!("{0}\t{0}\n", machine.must("id --group quorumfence").trim()));
    let capabilities = format!("grep CapBnd /proc/$(systemctl show --property MainPID --value {unit})/status");
    assert_eq!(machine.must(&capabilities), "CapBnd:\t0000000000000000\n");

    machine.must(&format!("echo 0 5000 >{PING_GROUPS} && printf '[Service]\\nProcSubset=pid\\n' >{drop_in}"));
    machine.must(&format!("systemctl daemon-reload && systemctl restart {unit}"));
    machine.until_prints(JOURNAL, "cannot read the boot id");
    machine.until_prints("quorumfence doctor", "cannot read the boot id");
    machine.must(&format!("rm {drop_in} && systemctl daemon-reload && systemctl restart {unit}"));
    assert_eq!(machine.must(&groups), "0\t5000\n", "an administrator's range stays");
}
