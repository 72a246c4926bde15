//! A controller on each host, with slow disks, half-broken links, a wrong clock and a dead name server.

use std::fs;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_faulty_disk::{Disk, Trouble};
use quorumfence_machine::ControllerId;

use crate::site::{PROGRAM, Site, until, until_within};
use crate::writer::{file_disk, sh};

impl Site {
    /// Returns an armed site whose controllers have moved onto the hosts, one after the other.
    pub(super) fn with_controllers_on_hosts() -> Self {
        let mut site = Self::observing();
        (1..=3).for_each(|number| site.move_controller(number));
        site.arm();
        site
    }

    pub(super) fn controller_directory(&self, number: u8) -> PathBuf {
        self.0.context().with_file_name(format!("controller-{number}"))
    }

    pub(super) fn advertise(&self, number: u8, host: &str) {
        let file = self.controller_directory(number).join("controller.toml");
        let text = fs::read_to_string(&file).unwrap();
        let others = text.lines().filter(|line| !line.starts_with("listen") && !line.starts_with("advertise"));
        let others = Vec::from_iter(others).join("\n");
        fs::write(file, format!("listen = '0.0.0.0:7420'\nadvertise = '{host}:7420'\n{others}\n")).unwrap();
    }

    fn move_controller(&mut self, number: u8) {
        self.0.kill(ControllerId(number.into())).unwrap();
        self.install_controller(number);
        self.host(number).reset().unwrap();
        self.says("status", &format!("{}:7420", self.host(number).address()));
        self.wait_for_admission(number);
    }

    /// From now on the host starts the controller when it boots, with the harness's clock and with host3 as its name server.
    pub(super) fn install_controller(&self, number: u8) {
        let host = self.host(number);
        self.advertise(number, &host.address().to_string());
        let place = host.directory().display();
        let config = self.controller_directory(number).join("controller.toml").display().to_string();
        sh(&format!(
            "cc -shared -fPIC -o {place}/clock.so ../chaos/src/world/processes/clock/bend.c; truncate -s 32 {place}/clock"
        ));
        fs::write(host.directory().join("resolv.conf"), format!("nameserver {}\n", self.host(3).address())).unwrap();
        let run = format!(
            "LD_PRELOAD={place}/clock.so QUORUMFENCE_CHAOS_CLOCK={place}/clock {PROGRAM} controller run --config {config} \
             </dev/null >>{place}/controller.log 2>&1 &\necho $! >/run/controller.pid\n"
        );
        fs::write(host.directory().join("controller.sh"), run).unwrap();
        let agent = fs::read_to_string(host.directory().join("command")).unwrap();
        let at_boot = format!("mount --bind {place}/resolv.conf /etc/resolv.conf; sh {place}/controller.sh");
        host.set_command(&format!("[ -e /run/controller.pid ] || {{ {at_boot}; }}\n{agent}")).unwrap();
    }

    pub(super) fn stop_controller(&self, number: u8) {
        self.sh(number, "pid=$(cat /run/controller.pid); kill $pid; timeout 30 tail --pid $pid -f /dev/null");
    }

    pub(super) fn start_controller(&self, number: u8) {
        self.sh(number, &format!("sh {}/controller.sh", self.host(number).directory().display()));
    }

    pub(super) fn controller_log(&self, number: u8) -> String {
        fs::read_to_string(self.host(number).directory().join("controller.log")).unwrap()
    }

    fn lead_with(&self, number: u8) {
        until(|| self.attempt(&format!("leader transfer {number}")), |(code, _)| *code == 0);
    }

    /// Waits until this finding stands between `db` and its recovery.
    #[track_caller]
    fn has_obstacle(&self, code: Option<&str>) {
        until(
            || self.show("db")["forecast"]["powerLoss"].take(),
            |outlook| outlook.is_object() && outlook["code"].as_str() == code,
        );
    }

    fn is_recovered_after_cutting_host2(&self) {
        self.host(2).power_off().unwrap();
        let written = || self.output(1, "db") + &self.output(3, "db");
        until_within(Duration::from_secs(150), written, |output| output.ends_with('2'));
    }
}

fn faulty_disk(place: &Path) -> Disk {
    fs::create_dir(place.join("mounted")).unwrap();
    Disk::mount(&place.join("disk"), &place.join("mounted")).unwrap()
}

/// Returns a site whose controller `number` has its store on the faulty disk in `place`.
fn site_with_store_in(place: &Path, number: u8, leader: u8) -> Site {
    let mounted = place.join("mounted");
    let site = Site::with_controllers_on_hosts();
    site.stop_controller(number);
    let store = site.controller_directory(number).join("store");
    sh(&format!("cp -r {0} {1} && rm -r {0} && ln -s {1}/store {0}", store.display(), mounted.display()));
    site.start_controller(number);
    site.start_writer("db", &file_disk(&site.image("db")));
    site.lead_with(leader);
    site.has_obstacle(None);
    site
}

#[test]
#[ignore = "needs root, libvirt, QEMU and FUSE"]
fn a_leader_whose_disk_hangs_makes_way_and_is_named() {
    let place = tempfile::tempdir().unwrap();
    let disk = faulty_disk(place.path());
    let site = site_with_store_in(place.path(), 1, 1);
    disk.set_trouble(Trouble::Stalled);
    let checks = catch_unwind(AssertUnwindSafe(|| {
        until(|| site.attempt("segment create rack-1").1, |said| said.contains("rack-1"));
        // This disk also holds up writes during a sync, which may silence the whole process.
        let causes = ["the disk of controller-1 takes", "controller-1 does not answer the leader"];
        let is_named = |said: &String| causes.iter().any(|cause| said.contains(cause));
        until(|| site.attempt("status").1, |said| is_named(said) && !said.contains("leader      controller-1"));
    }));
    // A process that waits for this disk could not be ended.
    disk.set_trouble(Trouble::None);
    checks.unwrap();
    site.has_obstacle(None);
}

fn recovers_with_a_slow_controller_3(leader: u8) {
    let place = tempfile::tempdir().unwrap();
    let disk = faulty_disk(place.path());
    let site = site_with_store_in(place.path(), 3, leader);
    disk.set_trouble(Trouble::Slow(Duration::from_millis(1500)));
    site.has_obstacle(Some("controller_disk"));
    site.says("status", "the disk of controller-3 takes");
    site.is_recovered_after_cutting_host2();
}

#[test]
#[ignore = "needs root, libvirt, QEMU and FUSE"]
fn a_slow_follower_is_named_and_its_quorum_finishes_a_fence() {
    recovers_with_a_slow_controller_3(1);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and FUSE"]
fn a_slow_follower_takes_part_in_an_election() {
    recovers_with_a_slow_controller_3(2);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and FUSE"]
fn a_slow_leader_finishes_a_fence() {
    recovers_with_a_slow_controller_3(3);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_firewall_a_small_mtu_and_a_wrong_clock_among_the_survivors_are_named() {
    let site = Site::with_controllers_on_hosts();
    site.start_writer("db", &file_disk(&site.image("db")));
    site.lead_with(2);
    site.has_obstacle(None);
    let complaints = || site.controller_log(1).matches("cannot work with another controller").count();
    let drop_from_host1 = |what: &str| {
        let rule = format!("type filter hook input priority 0; ip saddr {} {what} drop;", site.host(1).address());
        site.sh(3, &format!("nft 'table ip test {{ chain input {{ {rule} }}; }}'"));
        site.has_obstacle(Some("link_broken"));
    };
    let repair = || {
        site.sh(3, "nft delete table ip test");
        site.has_obstacle(None);
    };

    let before = complaints();
    drop_from_host1("tcp dport 7420");
    until(|| site.attempt("status --check"), |(code, _)| *code != 0);
    site.says("status", "controller-1 does not reach controller-3");
    assert_eq!(complaints(), before + 1);
    repair();

    site.sh(1, "ip link set eth0 gso_max_segs 1");
    drop_from_host1("meta length gt 1400");
    site.says("status", "MTU");
    repair();

    let clock = fs::File::options().write(true).open(site.host(3).directory().join("clock")).unwrap();
    clock.write_all_at(&(-3 * 86_400 * 1_000_000_000_i64).to_ne_bytes(), 24).unwrap();
    site.says("status", "the clock of controller-3 is");
    // A clock that is behind breaks no link (rule 81).
    site.stop_controller(1);
    site.start_controller(1);
    site.lead_with(3);
    site.lead_with(1);
    site.has_obstacle(None);
}

#[test]
#[ignore = "needs root, libvirt, QEMU and dnsmasq"]
fn a_site_comes_up_from_cold_without_its_name_server() {
    let site = Site::with_controllers_on_hosts();
    site.start_writer("db", &file_disk(&site.image("db")));
    let records = [1, 2, 3].map(|number| format!("--host-record=c{number}.test,{}", site.host(number).address()));
    site.sh(3, &format!("dnsmasq --conf-file=/dev/null --no-resolv --local=/test/ {}", records.join(" ")));
    // Only the hosts know these names.
    let status = || site.sh(1, &format!("{PROGRAM} status --context {} || true", site.0.context().display()));
    for number in 1..=3 {
        site.stop_controller(number);
        site.advertise(number, &format!("c{number}.test"));
        site.start_controller(number);
        until(status, |said| said.contains(&format!("c{number}.test:7420")));
    }
    for number in 1..=3 {
        let file = site.host(number).directory().join("agent/addresses.json");
        until(|| fs::read_to_string(&file).unwrap_or_default(), |known| known.contains("c3.test"));
    }
    until(status, |said| said.contains("1 of 1 guests would be recovered"));

    (1..=3).for_each(|number| site.host(number).power_off().unwrap());
    (1..=3).for_each(|number| site.boot(number));
    until(
        || [1, 2, 3].map(|host| site.output(host, "db")),
        |outputs| outputs.iter().any(|output| output.ends_with('2')),
    );
    until(status, |said| said.contains("1 of 1 guests would be recovered"));
    until(|| site.controller_log(1), |log| log.contains("a name does not resolve"));
}
