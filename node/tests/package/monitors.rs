//! The service monitor under the shipped unit and polkit rule, and kdump messages from the real sender.

use crate::site::{CONTROLLER, Site};
use crate::{Machine, package};

/// It fails while /broken exists, and exits with an error when it is stopped.
const UNIT: &str = r#"[Service]
ExecStart=/bin/sh -c 'trap "exit 143" TERM; until [ -e /broken ]; do sleep 0.1; done; exit 1'
"#;

fn configure(machine: &Machine, daemon: &str, line: &str) {
    machine.must(&format!(
        "echo \"{line}\" >/etc/quorumfence/{daemon}.d/test.toml && chmod 644 /etc/quorumfence/{daemon}.d/test.toml"
    ));
    machine.must(&format!("systemctl restart quorumfence-{daemon}.service"));
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_failed_unit_is_restarted_a_few_times_and_a_stopped_one_is_left_alone() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    for name in ["nova-compute", "other"] {
        machine.must(&format!("cat >/etc/systemd/system/{name}.service <<'END'\n{UNIT}END"));
    }
    machine
        .must("dpkg --install /quorumfence.deb && systemctl start nova-compute.service other.service libvirtd.socket");
    machine.enrol_itself("test:///default");
    machine.must("quorumfence arm --reason tested --despite 'no BMC'");
    configure(&machine, "agent", "services = ['libvirt', 'nova-compute', 'other', 'nova-comptue']");
    let doctor = "quorumfence doctor | tr -s '\\n ' ' '";
    machine.until_prints(doctor, "there is no unit nova-comptue.service");
    let restarts = |machine: &Machine| {
        machine.must("quorumfence event list").matches("is ordered to restart nova-compute").count()
    };

    machine.must("systemctl kill --kill-who main --signal KILL nova-compute.service");
    machine.until("it runs again", |machine| {
        restarts(machine) == 1 && machine.run("systemctl is-active nova-compute").status.success()
    });

    machine.must("systemctl stop nova-compute.service && systemctl is-failed nova-compute.service");
    machine.must("systemctl kill --kill-who main --signal KILL other.service");
    machine.until_prints(doctor, "its restart was refused");
    machine.until_prints("quorumfence event list", "host1 is degraded");
    assert_eq!(restarts(&machine), 1);
    machine.must("systemctl start other.service");
    machine.until_prints("quorumfence event list", "host1 is no longer degraded");

    machine.must("touch /broken && systemctl start nova-compute.service");
    machine.until("it is degraded again", |machine| {
        machine.must("quorumfence event list").matches("host1 is degraded").count() == 2
    });
    assert_eq!(restarts(&machine), 3);
    assert!(!machine.must("quorumfence event list").contains("libvirtd"));
    machine.must("! setpriv --reuid quorumfence-agent systemctl --no-ask-password stop nova-compute.service");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_service_that_systemd_restarts_without_end_degrades_its_host() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    // It fails too slowly for systemd's limit of five starts in ten seconds.
    let unit = "[Service]\nType=notify\nRestart=always\nExecStart=/bin/sh -c 'sleep 3; exit 1'";
    machine.must(&format!("cat >/etc/systemd/system/openstack-nova-compute.service <<'END'\n{unit}\nEND"));
    machine.must("dpkg --install /quorumfence.deb");
    machine.enrol_itself("test:///default");
    machine.must("quorumfence arm --reason tested --despite 'no BMC'");
    configure(&machine, "agent", "services = ['nova-compute']");
    machine.must("systemctl start --no-block openstack-nova-compute.service");
    machine.until_prints("quorumfence event list", "systemd keeps restarting it");
    machine.until_prints("quorumfence event list", "host1 is degraded");
    machine.must("! quorumfence status --check");
}

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn kdump_messages_delay_a_power_off_until_they_end() {
    let mut site = Site::armed("test:///default", "");
    configure(&site.controller, "controller", &format!("kdump_listen = '{CONTROLLER}:7410'"));
    site.controller.until("the host is heard", |machine| {
        machine.run("quorumfence doctor --output json | grep 'not heard'").stdout.is_empty()
    });
    site.host.must(&format!(
        "systemd-run --unit kdump /usr/libexec/fence-agents/fence_kdump_send --interval 1 {CONTROLLER}"
    ));
    site.kill_agent();
    site.controller.until_prints("quorumfence explain host host1", "crash dump");
    site.assert_not_fenced();
    site.host.must("systemctl stop kdump.service");
    site.assert_fenced();
}
