//! The feeder under its shipped unit.
//!
//! The machine has no watchdog, so the unit is shown a `/sys` that describes one. The lane `storage` has a real device.

use crate::{Machine, package, release_the_next};

const UNIT: &str = "quorumfence-feeder.service";
const FINDINGS: &str = "quorumfence finding list";

fn describe_watchdog(machine: &Machine) {
    machine.must("mkdir -p /srv/sys/class/watchdog/watchdog0 /srv/sys/power /srv/sys/fs/cgroup");
    machine.must("echo iTCO_wdt >/srv/sys/class/watchdog/watchdog0/identity && echo mem >/srv/sys/power/state");
    machine.must(&format!("mkdir /etc/systemd/system/{UNIT}.d"));
    machine.must(&format!(
        "printf '[Service]\\nBindReadOnlyPaths=/srv/sys:/sys\\n' >/etc/systemd/system/{UNIT}.d/sys.conf"
    ));
}

/// Opts in anew, so that the feeder examines its host at once.
fn opt_in(machine: &mut Machine) {
    machine.must("quorumfence segment set default --watchdog-fencing off");
    machine.until_prints(&format!("{FINDINGS} | grep -c 'cannot fence itself' || true"), "0");
    machine.must("quorumfence segment set default --watchdog-fencing /srv/mailboxes --yes");
}

/// Follows the setup in deploy/docs/fencing/dark-hosts.md.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn the_feeder_starts_with_the_agent_names_each_missing_step_and_follows_an_upgrade() {
    let built = tempfile::tempdir().expect("a temporary directory");
    let mut machine = Machine::boot(&package(built.path()));
    describe_watchdog(&machine);
    machine.must("dpkg --install /quorumfence.deb");
    machine.enrol_itself("test:///default");
    let unit = format!("systemctl show --property NRestarts,ActiveState {UNIT}");
    assert_eq!(machine.must(&unit), "NRestarts=0\nActiveState=active\n");

    opt_in(&mut machine);
    machine.until_prints(FINDINGS, "set RebootWatchdogSec=off");
    machine.must("echo RebootWatchdogSec=off >>/etc/systemd/system.conf && systemctl daemon-reexec");
    opt_in(&mut machine);
    machine.until_prints(FINDINGS, "systemctl mask sleep.target");
    machine.must("systemctl mask sleep.target");
    opt_in(&mut machine);
    machine.until_prints(FINDINGS, "/srv/mailboxes fails: it does not exist");
    machine.must("mkdir /srv/mailboxes");
    machine.until_prints(FINDINGS, "has not passed a drill");
    machine.must("test -s /srv/mailboxes/.quorumfence-mailboxes");
    machine.must(&format!("! journalctl --unit {UNIT} | grep 'cannot lock'"));

    let process = format!("$(systemctl show --property MainPID --value {UNIT})");
    let before = machine.must(&format!("echo {process}"));
    machine.must("systemctl restart quorumfence-agent.service");
    assert_eq!(machine.must(&format!("echo {process}")), before, "an armed one would reset its host");

    release_the_next(&machine);
    machine.must("dpkg --install /next.deb");
    machine.until_prints(&format!("cmp /next/usr/bin/quorumfence /proc/{process}/exe && echo same"), "same");
    machine.until_prints(FINDINGS, "has not passed a drill");

    machine.must("dpkg --remove quorumfence");
    machine.must(&format!("! systemctl is-active {UNIT}"));
}

/// This machine's kernel loads no modules. So `modprobe` is a script that knows one driver, and `/sys/class` is empty.
#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn one_command_prepares_a_host_for_every_boot_and_another_undoes_it() {
    const MODPROBE: &str = r#"#!/bin/sh
case $1 in
--resolve-alias) printf 'lpc_ich\niTCO_wdt\n' ;;
--show-depends) [ $2 = iTCO_wdt ] && echo "insmod /kernel/drivers/watchdog/$2.ko" || echo "insmod /kernel/drivers/mfd/$2.ko" ;;
*) echo $1 >>/loaded; mkdir -p /sys/class/watchdog/watchdog0; echo $1 >/sys/class/watchdog/watchdog0/identity ;;
esac
"#;
    let built = tempfile::tempdir().expect("a temporary directory");
    let machine = Machine::boot(&package(built.path()));
    machine.must("dpkg --install /quorumfence.deb && mount -t tmpfs class /sys/class && mount -t tmpfs bus /sys/bus");
    machine.must(&format!("cd /usr/sbin && rm modprobe && cat >modprobe <<'END'\n{MODPROBE}END\nchmod +x modprobe"));
    let settings = "systemctl show --property RebootWatchdogUSec --value && systemctl show --property LoadState --value sleep.target";
    let before = machine.must(settings);

    let said = machine.must("! quorumfence agent watchdog setup 2>&1");
    assert!(said.contains("Masked sleep.target") && said.contains("no watchdog driver for its hardware"), "{said}");
    assert_eq!(machine.must(settings), "0\nmasked\n");

    machine.must("cd /sys/bus && mkdir -p platform/devices/a && echo platform:iTCO_wdt >platform/devices/a/modalias");
    let found = "This host has the watchdog /dev/watchdog0 (iTCO_wdt). It counts once it has passed a drill.\n";
    assert_eq!(machine.must("quorumfence agent watchdog setup"), format!("Loaded the driver iTCO_wdt.\n{found}"));
    assert_eq!(machine.must("quorumfence agent watchdog setup"), format!("Nothing had to be changed.\n{found}"));
    // As after a boot.
    machine.must(&format!("rm -r /sys/class/watchdog && systemctl start {UNIT}"));
    assert_eq!(machine.must("cat /loaded"), "iTCO_wdt\niTCO_wdt\n");

    machine.must("touch /run/quorumfence-feeder/armed && ! quorumfence agent watchdog undo");
    assert_eq!(machine.must(settings), "0\nmasked\n");
    machine.must("rm /run/quorumfence-feeder/armed && quorumfence agent watchdog undo");
    assert_eq!(machine.must(settings), before);
    machine.must(&format!("! systemctl cat {UNIT} | grep ExecStartPre"));

    machine.must("systemctl mask sleep.target && quorumfence agent watchdog setup && quorumfence agent watchdog undo");
    assert!(machine.must(settings).ends_with("masked\n"), "an operator's own mask stays");
}
