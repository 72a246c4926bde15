//! host2 as an emulated machine with Debian's full kernel, QEMU's `i6300esb` and its IPMI device.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::site::{PROGRAM, Site, has, until, until_within};

/// Longest boot, or wait for a lease.
pub(crate) const LONG: Duration = Duration::from_secs(400);

pub(crate) struct EmulatedHost<'a> {
    site: &'a Site,
    directory: PathBuf,
}

impl<'a> EmulatedHost<'a> {
    /// Moves host2's agent and libvirt into the machine, and starts a feeder on each host.
    pub(crate) fn boot(site: &'a Site) -> Self {
        let host = site.host(2);
        let directory = host.directory().join("machine");
        fs::create_dir_all(directory.join("jobs")).unwrap();
        let tests = std::env::current_dir().unwrap().join("tests/rig/storage");
        let tests = tests.display();
        let rig = site.0.rig().directory().display();
        let command = format!("sh {tests}/emulated_host.sh {rig} {} {PROGRAM}", host.directory().display());
        host.set_command(&format!("exec unshare --pid --fork --kill-child --mount-proc {command}\n")).unwrap();
        site.stop_libvirtd(2);
        let machine = Self { site, directory };
        host.kill_command().unwrap();
        for peer in [1, 3] {
            site.sh(peer, &format!("{PROGRAM} agent feeder >/run/feeder.log 2>&1 &"));
        }
        machine.wait_for_boot(1);
        machine
    }

    /// Returns how often the machine has been reset. Nothing but its watchdog does that.
    pub(crate) fn resets(&self) -> usize {
        fs::read_to_string(self.site.host(2).command_log()).unwrap().matches("the machine was reset").count()
    }

    /// Waits until a boot is admitted.
    pub(crate) fn wait_for_boot(&self, number: usize) {
        let boots = || fs::read_to_string(self.directory.join("boots")).unwrap_or_default();
        until_within(LONG, boots, |boots| boots.lines().count() == number);
        let boot = boots().lines().last().unwrap().to_string();
        until_within(
            LONG,
            || self.site.items("host list")[1].take(),
            |row| row["state"] == "up" && row["boot"] == boot,
        );
    }

    /// Has the machine run a script, and does not wait for it.
    pub(crate) fn spawn(&self, script: &str) {
        fs::write(self.directory.join("jobs/draft"), script).unwrap();
        fs::rename(self.directory.join("jobs/draft"), self.directory.join("jobs/next")).unwrap();
    }

    #[track_caller]
    pub(crate) fn sh(&self, script: &str) -> String {
        let output = self.directory.join("jobs/output");
        self.spawn(script);
        until_within(LONG, || output.exists(), |has_ended| *has_ended);
        let said = fs::read_to_string(&output).unwrap();
        fs::remove_file(output).unwrap();
        has(&said, "status 0");
        said
    }

    /// Switches self-fencing on and drills the watchdog, which resets the machine once.
    pub(crate) fn drill(&self) {
        let site = self.site;
        let mailboxes = site.shared("mailboxes");
        fs::create_dir(&mailboxes).unwrap();
        has(
            &site.run(&format!("segment set demo --watchdog-fencing {mailboxes} --watchdog-lease 20s")),
            "all of them reset",
        );
        site.says("finding list -o json", "host host2 cannot fence itself: its watchdog has not passed a drill");
        // The namespace around the machine would answer pings for it, as a host does that has not been reset.
        site.host(2).drop_packets("1", true).unwrap();
        let drill = || site.attempt("fence drill --watchdog --all").1;
        for words in ["one at a time: host2.", "host1: it has no watchdog", "host3: it has no watchdog"] {
            site.says("fence drill --watchdog --all --dry-run", words);
        }
        let said = drill();
        has(&said, "passed the drill of its watchdog 'i6300ESB timer'");
        for words in ["host2 is drained", "host2 is out of maintenance", "host2 has got 0 guest(s) back"] {
            has(&said, words);
        }
        // The other hosts have none.
        has(&said, "host3: it has no watchdog");
        site.sh(2, "nft delete table ip test");
        has(&drill(), "No host is left");
        self.wait_for_boot(2);
        assert_eq!(self.resets(), 1);
    }

    /// Makes the kernel panic, and returns when that begins.
    pub(crate) fn panic(&self) {
        // The namespace around the machine would answer pings for it.
        self.site.host(2).drop_packets("1", true).unwrap();
        let marker = self.directory.join("jobs/panics");
        self.spawn(": >panics; echo c >/proc/sysrq-trigger");
        let deadline = Instant::now() + LONG;
        while fs::remove_file(&marker).is_err() {
            assert!(Instant::now() < deadline, "the machine runs no job");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Stops every process of the machine. Its kernel runs on.
    pub(crate) fn freeze(&self) {
        self.spawn("kill -STOP -1; kill -STOP $$");
    }

    /// Defines and starts a guest, and waits until it writes.
    pub(crate) fn start(&self, name: &str, xml: &str) {
        let file = self.site.shared("definition.xml");
        fs::write(&file, xml).unwrap();
        self.sh(&format!("virsh define {file}; virsh start {name}"));
        until_within(LONG, || self.site.output(2, name), |output| output.ends_with('1'));
    }

    pub(crate) fn wait_until_armed(&self, guest: &str) {
        until(|| self.sh("cat /sys/class/watchdog/watchdog0/state"), |state| state.starts_with("active"));
        until(|| self.site.show(guest)["forecast"]["dark"].take(), |outlook| outlook["result"] == "ok");
    }
}
