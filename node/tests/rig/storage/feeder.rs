//! The real feeder on mocks of Linux's watchdog drivers. The test plays its agent.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use quorumfence_drivers::feeder::FeederClient;
use quorumfence_drivers::order::{FeederLink, FeederRequest};
use quorumfence_machine::{BootId, FeederReport, Grant, LeaseAnswer, LeaseStanding, LogIndex, Mailbox, Millis};

use crate::site::{has, until};

const BOOT: BootId = BootId([1; 16]);
const LEASE: Millis = Millis(20_000);

/// Gives the feeder a /dev, a /sys/class and a /run of its own, so it can reach no real device. It ends with its input.
const HOST: &str = r#"
mkdir -p "$ROOT/fuse" "$ROOT/mail" "$ROOT/bin" "$ROOT/run/systemd/system"
/usr/bin/python3 tests/rig/storage/mock_watchdog.py "$DRIVER" "$ROOT/fuse" "$ROOT/record" &
timeout 60 sh -c 'until [ -e "$ROOT/fuse/watchdog0" ]; do sleep 0.1; done'
printf '#!/bin/sh\necho masked\n' >"$ROOT/bin/systemctl"
chmod +x "$ROOT/bin/systemctl"
mount --bind "$ROOT/run" /run
mount -t tmpfs class /sys/class
mount -t tmpfs dev /dev
mknod /dev/null c 1 3
ln -s "$ROOT/fuse/watchdog0" /dev/watchdog0
mkdir -p /sys/class/watchdog/watchdog0
echo "$DRIVER" >/sys/class/watchdog/watchdog0/identity
PATH="$ROOT/fuse/bin:$ROOT/bin" "$PROGRAM" agent feeder &
read -r _ || true
"#;

struct MockHost {
    root: tempfile::TempDir,
    processes: Child,
}

impl MockHost {
    /// Starts a feeder, and grants it a lease that only its mailbox renews.
    fn with_lease(driver: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut command = Command::new("unshare");
        command.args(["--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", HOST]).stdin(Stdio::piped());
        command.env("ROOT", root.path()).env("DRIVER", driver).env("PROGRAM", env!("CARGO_BIN_EXE_quorumfence"));
        let host = Self { processes: command.spawn().unwrap(), root };
        until(|| host.tell(host.grant(1)), |report| report.epoch.is_some() || !report.problem.is_empty());
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn grant(&self, epoch: u64) -> LeaseStanding {
        let directory = self.path("mail").display().to_string();
        let mailbox = Mailbox { directory, host: "a".parse().unwrap(), boot: BOOT, epoch: LogIndex(epoch) };
        LeaseStanding::Granted(Grant { mailbox, length: LEASE })
    }

    fn tell(&self, standing: LeaseStanding) -> FeederReport {
        let answers = vec![LeaseAnswer { asked: Millis::ZERO, as_of: LogIndex(9), standing }];
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let status = runtime.block_on(FeederClient::new(self.root.path()).exchange(FeederRequest {
            boot: BOOT,
            orders: None,
            answers,
        }));
        status.ok().and_then(|status| status.report).unwrap_or_default()
    }

    fn record(&self) -> String {
        fs::read_to_string(self.path("record")).unwrap_or_default().trim().into()
    }
}

impl Drop for MockHost {
    fn drop(&mut self) {
        // Waiting closes the script's input.
        self.processes.wait().unwrap();
    }
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_pretimeout_is_cleared_or_kept_far_away_and_the_host_lives_until_its_lease_ends() {
    let hosts = ["hpwdt", "stuck", "itco"].map(MockHost::with_lease);
    assert_eq!(hosts.each_ref().map(|host| host.tell(host.grant(1)).timeout.0), [10_000, 19_000, 10_000]);
    thread::sleep(LEASE.into());
    assert_eq!(hosts.each_ref().map(MockHost::record), ["armed"; 3]);
    for host in &hosts {
        fs::rename(host.path("mail"), host.path("gone")).unwrap();
    }
    until(
        || hosts.each_ref().map(MockHost::record),
        |records| *records == ["armed reset", "armed panic", "armed reset"],
    );
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_device_that_only_alarms_is_refused() {
    let host = MockHost::with_lease("alarm");
    has(&host.tell(host.grant(1)).problem, "only raises an alarm");
    until(|| host.record(), |record| record == "armed disarmed");
}

#[test]
#[ignore = "needs root and FUSE"]
fn a_program_that_takes_two_leases_to_start_delays_neither_feeding_nor_the_release() {
    let host = MockHost::with_lease("itco");
    fs::write(host.path("record.stall"), "").unwrap();
    // A new epoch has the device examined at once.
    host.tell(host.grant(2));
    until(|| host.record(), |record| record == "armed stalled");
    thread::sleep(Duration::from(LEASE) * 2);
    host.tell(LeaseStanding::Released);
    until(|| host.record(), |record| record != "armed stalled");
    assert_eq!(host.record(), "armed stalled disarmed");
    fs::remove_file(host.path("record.stall")).unwrap();
}
