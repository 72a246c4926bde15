//! Measures the time from a failure to the guest's next write, on each kind of storage, with default settings; and
//! what the checks cost. For a partial failure the time counts from the end of the segment's wait.
//! Needs root and `deploy/packages.sh storage`.
//!
//! Arguments: the number of runs, then any names of rows and columns, `cost`, `answers` or `many`. Without names it
//! measures all.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]
#![expect(dead_code, reason = "the tests use the rest of their modules")]

#[path = "../tests/rig/storage/counting_bmc.rs"]
mod counting_bmc;
#[path = "../tests/rig/storage/emulated_host.rs"]
mod emulated_host;
#[path = "storage/many_guests.rs"]
mod many_guests;
#[path = "../tests/rig/storage/reacting_site.rs"]
mod reacting_site;
#[path = "../tests/rig/storage/servers.rs"]
mod servers;
#[path = "../tests/rig/site.rs"]
mod site;
#[path = "../tests/rig/writer.rs"]
mod writer;

use std::any::Any;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorumfence_node_demo::cluster::Cluster;
use quorumfence_node_demo::hosts::ceph::Ceph;
use quorumfence_node_server::config::Profile;

use self::counting_bmc::CountingBmc;
use self::emulated_host::EmulatedHost;
use self::reacting_site::BridgedGuest;
use self::servers::{CEPH_PORTS, IMAGES, NfsServer, emulate, is_emulated, own_clock};
use self::site::{PROGRAM, Site};
use self::writer::{file_disk, raw_disk, writer};

const STORAGES: [&str; 5] = ["rbd", "iscsi", "cephfs", "nfs4", "folder"];
const FAILURES: [&str; 12] = [
    "power-cut",
    "power-cut-with-release",
    "power-cut-with-leader",
    "hang-with-bmc-heartbeat",
    "hang-with-heartbeats",
    "hang",
    "guest-crash",
    "dark",
    "dark-with-short-lease",
    "lost-uplink",
    "lost-storage",
    "frozen",
];
const COSTS: [&str; 3] = ["cost", "answers", "many"];

const RECOVERY_LIMIT: Duration = Duration::from_secs(400);
const GUESTS: usize = 200;
const WINDOW: Duration = Duration::from_secs(60);

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|word| word != "--bench"));
    let runs: usize = arguments.first().map_or(3, |runs| runs.parse().expect("the number of runs comes first"));
    let names = Vec::from_iter(arguments.iter().skip(1).map(String::as_str));
    for name in &names {
        assert!(
            STORAGES.contains(name) || FAILURES.contains(name) || COSTS.contains(name),
            "choose from {STORAGES:?}, {FAILURES:?} and {COSTS:?}"
        );
    }
    if is_emulated() {
        return println!("seconds {}", recover(names[0], names[1]));
    }
    if names.is_empty() || names.contains(&"cost") {
        cost();
    }
    if names.is_empty() || names.contains(&"answers") {
        answers();
    }
    if names.is_empty() || names.contains(&"many") {
        (0..runs).for_each(|_| {
            many_guests::compare(Site(Cluster::open_unarmed(PROGRAM.as_ref(), Profile::Default).unwrap()))
        });
    }
    if !names.is_empty() && names.iter().all(|name| COSTS.contains(name)) {
        return;
    }
    for storage in chosen(&STORAGES, &names) {
        // A LUN has no place for heartbeats, and a host without its cable still writes to the rig's folder.
        let has_heartbeats = !["iscsi", "folder"].contains(&storage);
        let is_measured = |failure: &&str| match *failure {
            "hang-with-heartbeats" => has_heartbeats,
            "hang-with-bmc-heartbeat" | "dark-with-short-lease" => storage == "iscsi",
            "frozen" | "lost-uplink" => storage == "rbd",
            // The guest on RBD is stopped, and the host of the one on a file is fenced.
            "lost-storage" => ["rbd", "cephfs"].contains(&storage),
            "power-cut-with-release" => ["cephfs", "nfs4"].contains(&storage),
            "power-cut-with-leader" => storage == "folder",
            // By Ceph fencing, and by a watchdog.
            "dark" => ["rbd", "iscsi"].contains(&storage),
            _ => true,
        };
        for failure in chosen(&FAILURES, &names).into_iter().filter(is_measured) {
            let mut times = Vec::from_iter((0..runs).map(|_| measure(storage, failure)));
            times.sort_by(f64::total_cmp);
            println!("{storage:<7} {failure:<24} median {:.1} s of {times:.1?}", times[runs / 2]);
        }
    }
}

fn chosen(all: &[&'static str], names: &[&str]) -> Vec<&'static str> {
    let named = Vec::from_iter(all.iter().copied().filter(|name| names.contains(name)));
    if named.is_empty() { all.into() } else { named }
}

fn measure(storage: &str, failure: &str) -> f64 {
    match failure {
        "hang-with-bmc-heartbeat" | "frozen" => return recover_emulated_host(storage, failure),
        "lost-uplink" => return recover_from_lost_uplink(),
        _ => {}
    }
    if storage != "nfs4" {
        return recover(storage, failure);
    }
    // On the real clock, the figure would be that of the emulation.
    let said = emulate(&format!("1 {storage} {failure}"), &own_clock());
    said.lines().find_map(|line| line.strip_prefix("seconds ")).unwrap().trim().parse().unwrap()
}

/// Returns the server, a disk on it, and the place for heartbeats.
fn provide(site: &Site, storage: &str) -> (Box<dyn Any>, String, String) {
    let file = file_disk(&format!("{IMAGES}/vms/db"));
    let beats = format!("{IMAGES}/beats");
    match storage {
        "rbd" => {
            let ceph = site.ceph();
            let disk = site.rbd_disk(&ceph, "db");
            (Box::new(ceph), disk, "rados:vms".into())
        }
        "iscsi" => {
            let (target, disk) = site.iscsi();
            (Box::new(target), disk, "off".into())
        }
        "cephfs" => (Box::new(site.cephfs()), file, beats),
        "nfs4" => {
            site.nfs(NfsServer::Kernel { lease_seconds: 90 });
            (1..=3).for_each(|host| site.mount_nfs_as_this_boot(host));
            site.fill_file_system();
            (Box::new(()), file, beats)
        }
        _ => (Box::new(()), file_disk(&site.image("vms/db")), "off".into()),
    }
}

fn recover(storage: &str, failure: &str) -> f64 {
    let (failure, lease) = if failure == "dark-with-short-lease" { ("dark", "60s") } else { (failure, "100s") };
    let mut site = armed_site();
    let (server, disk, mut heartbeats) = provide(&site, storage);
    if (storage, failure) == ("iscsi", "dark") {
        heartbeats = start_under_watchdog(&site, &disk, lease);
    } else {
        site.start_writer("db", &disk);
    }
    if let Some(ceph) = server.downcast_ref::<Ceph>().filter(|_| failure == "dark") {
        site.run(&format!("segment set demo --ceph-fencing {}", ceph.fsid().unwrap()));
    }
    if failure == "power-cut-with-release" {
        server.downcast_ref::<Ceph>().inspect(|ceph| site.let_agents_evict(ceph));
        site.release_file_locks();
    }
    if ["hang-with-heartbeats", "dark"].contains(&failure) {
        site.run(&format!("segment set demo --storage-heartbeat {heartbeats}"));
    }
    sleep(Duration::from_secs(8));
    if failure == "lost-storage" {
        let began = end_wait(&site, "storage", || site.host(2).drop_packets(CEPH_PORTS, false).unwrap());
        return seconds_until_write(&site, began);
    }
    let leader = site.0.leader().unwrap();
    let began = Instant::now();
    match failure {
        "power-cut-with-leader" => {
            // A machine without power closes no connection, and neither does a frozen process.
            site.0.freeze(leader).unwrap();
            site.host(2).power_off().unwrap();
        }
        "power-cut" | "power-cut-with-release" => site.host(2).power_off().unwrap(),
        "dark" => {
            site.host(2).bmc().silence();
            site.host(2).power_off().unwrap();
        }
        "guest-crash" => drop(site.sh(2, "kill -KILL $(cat /run/libvirt/qemu/db.pid)")),
        // To all others, a host without its cable is one whose kernel hangs.
        _ => site.host(2).isolate().unwrap(),
    }
    seconds_until_write(&site, began)
}

/// Longest time until `status` announces a reaction.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(240);

/// Causes a partial failure of host2, and ends the wait once the evidence is in. Returns when that was.
fn end_wait(site: &Site, failure: &str, cause: impl Fn()) -> Instant {
    site.recover_from(failure, "30m");
    site.forecasts_recovery_from(failure);
    cause();
    // On CephFS, the targets cannot check a disk until the session of the host that has lost it is over.
    site::until_within(
        ANNOUNCEMENT_TIME,
        || site.attempt("status").1,
        |status| status.contains("and only on host2, the cluster"),
    );
    sleep(WINDOW);
    let began = Instant::now();
    site.run("host set host2 --recover-now");
    began
}

fn recover_from_lost_uplink() -> f64 {
    let site = armed_site();
    let web = BridgedGuest::start(&site);
    let began = end_wait(&site, "uplink", || web.set_port(2, "down"));
    while !web.works_on(1) && !web.works_on(3) {
        assert!(began.elapsed() < RECOVERY_LIMIT, "the guest does not answer again");
        sleep(Duration::from_millis(20));
    }
    began.elapsed().as_secs_f64()
}

/// The host is an emulated machine that panics or freezes, and its BMC a mock.
fn recover_emulated_host(storage: &str, failure: &str) -> f64 {
    let site = armed_site();
    let (_server, disk, _) = provide(&site, storage);
    let _bmc = CountingBmc::start(&site);
    let machine = EmulatedHost::boot(&site);
    machine.start("db", &writer("db", &disk));
    site.use_bmc_heartbeat();
    if failure == "frozen" {
        return seconds_until_write(&site, end_wait(&site, failure, || machine.freeze()));
    }
    machine.panic();
    seconds_until_write(&site, Instant::now())
}

/// Unlike the tests' sites, it has no setting changed.
fn armed_site() -> Site {
    let site = Site(Cluster::open_unarmed(PROGRAM.as_ref(), Profile::Default).unwrap());
    site.arm();
    site
}

fn seconds_until_write(site: &Site, began: Instant) -> f64 {
    while !(1..=3).any(|host| site.output(host, "db").contains('2')) {
        assert!(began.elapsed() < RECOVERY_LIMIT, "the guest does not write again");
        sleep(Duration::from_millis(20));
    }
    began.elapsed().as_secs_f64()
}

/// Starts the guest on a host with a drilled watchdog. Returns a place for heartbeats.
fn start_under_watchdog(site: &Site, disk: &str, lease: &str) -> String {
    let machine = EmulatedHost::boot(site);
    machine.drill();
    site.run(&format!("segment set demo --watchdog-lease {lease}"));
    machine.start("db", &writer("db", disk));
    machine.wait_until_armed("db");
    let applied = || site.items("status")[0]["applied"].as_u64().unwrap();
    let before = applied();
    sleep(WINDOW / 2);
    println!("log entries in six renewals: {}", applied() - before);
    print!("the feeder's {}", machine.sh("grep RssAnon /proc/$(cat /run/feeder.pid)/status").replace("status 0\n", ""));
    let heartbeats = site.shared("heartbeats");
    std::fs::create_dir(&heartbeats).unwrap();
    heartbeats
}

/// host3 checks the same stores as the guests' own host, and has nothing else to do.
fn cost() {
    let site = Site::armed();
    let ceph = site.ceph();
    let idle = load(&site, WINDOW);
    site.declare("/dev/san");
    for host in 1..=3 {
        site.sh(host, &format!("mkdir /dev/san; for number in $(seq {GUESTS}); do mknod /dev/san/$number b 7 0; done"));
    }
    let rbd = site.rbd_disk(&ceph, "db");
    for number in 1..=GUESTS {
        let lun = raw_disk("block", &format!("dev='/dev/san/{number}'>")).replace("vda", "vdb");
        site.define(2, &writer(&format!("vm{number}"), &(lun + &rbd.replace("vms/db", &format!("vms/{number}")))));
    }
    site.doctor_says(&format!("{} shared store", GUESTS + 1));
    sleep(Duration::from_secs(15));
    let applied = site.items("status")[0]["applied"].as_u64().unwrap();
    println!(
        "checks for {GUESTS} guests with an RBD image and a LUN each: {:.2} % of a core",
        load(&site, WINDOW) - idle
    );
    println!("log entries meanwhile: {}", site.items("status")[0]["applied"].as_u64().unwrap() - applied);
}

/// Measures what it costs a target to answer for 500 guests as virt-install defines them.
fn answers() {
    let site = Site::armed();
    for host in 1..=3 {
        site.sh(host, "ip link add br-office up type bridge");
    }
    let disk = site.image("db");
    let options = "--memory 64 --import --osinfo debian11 --network network=office --graphics vnc --print-xml";
    let printed = site.sh(2, &format!("virt-install --name vm --disk {disk} {options} 2>/dev/null | grep -v '<uuid'"));
    let tag = format!("<metadata><qf:vm xmlns:qf='{}' enabled='true'/>", site::NAMESPACE);
    let define =
        |number: u32| site.define(2, &printed.replace("<metadata>", &tag).replace(">vm<", &format!(">vm{number}<")));
    let wait_for_answers = |number: u32| {
        let targets = || site.show(&format!("vm{number}"))["targets"].clone();
        site::until_within(RECOVERY_LIMIT, targets, |targets| {
            targets["hosts"][1] == "host3" && targets["unknown"].is_null()
        });
    };
    let idle = load(&site, WINDOW);
    (1..500).for_each(define);
    wait_for_answers(499);
    sleep(WINDOW / 2);
    let began = Instant::now();
    define(500);
    wait_for_answers(500);
    println!("the 500th guest has its answers after {:.1} s", began.elapsed().as_secs_f64());
    let applied = || site.items("status")[0]["applied"].as_u64().unwrap();
    let before = applied();
    // That is one round of checks.
    println!("answers for 500 guests: {:.2} % of a core", load(&site, Duration::from_secs(272)) - idle);
    println!("log entries meanwhile: {}", applied() - before);
}

/// Returns the percentage of a core that host3's agent, its children and libvirtd take.
fn load(site: &Site, window: Duration) -> f64 {
    let before = ticks(site);
    sleep(window);
    // A tick is a hundredth of a second.
    f64::from(ticks(site) - before) / window.as_secs_f64()
}

fn ticks(site: &Site) -> u32 {
    let agent = std::fs::read_to_string(site.host(3).directory().join("command.pid")).unwrap();
    let processes = site.sh(3, "cat /proc/[0-9]*/stat || true");
    let rows = processes.lines().map(|line| Vec::from_iter(line.split(' ')));
    let ours = rows.filter(|row| [row[0], row[3]].contains(&agent.trim()) || row[1] == "(libvirtd)");
    ours.map(|row| row[13..17].iter().map(|time| time.parse::<u32>().unwrap()).sum::<u32>()).sum()
}
