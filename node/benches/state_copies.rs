//! Measures copies of TPM state and UEFI variables on the demo's real hosts: their delay, their restore, and what those of
//! 2,000 guests cost a controller. Needs root.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/rig/site.rs"]
mod site;

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorumfence_drivers::hypervisor::state_files::{StateClient, pack};
use quorumfence_machine::{InstanceId, LogIndex, StateKind, StateRestore};

use self::site::{Site, TPM, guest, printed, until_within};

const ROUNDS: u8 = 9;
const GUESTS: u16 = 2000;
const LIMIT: Duration = Duration::from_secs(600);

/// Longer than an inventory's interval.
const SETTLE: Duration = Duration::from_secs(20);

const TPMS: &str = "/var/lib/libvirt/swtpm";
const VARIABLES: &str = "/var/lib/libvirt/qemu/nvram";

fn main() {
    let site = Site::armed();
    let id = boot_once(&site);
    let files = [(StateKind::Tpm, "tpm"), (StateKind::Nvram, "variables")].map(|(kind, name)| {
        let content = std::fs::read(site.shared(name)).unwrap();
        let packed = pack((id, kind), &content).unwrap().data.0.len();
        println!("{}: {} bytes, {packed} compressed", kind.noun(), content.len());
        (kind, content)
    });
    print_times("from a change to its copy in the log", (0..ROUNDS).map(|round| replicate(&site, round)));
    print_times("restore of both", (0..ROUNDS).map(|round| restore(&site, id, &files, round)));

    let hosts = [1, 2, 3];
    hosts.into_iter().for_each(|host| define_fleet(&site, host));
    let count = |site: &Site| site.items("instance list").as_array().map_or(0, Vec::len);
    until_within(LIMIT, || count(&site), |count| *count > GUESTS.into());
    sleep(SETTLE);
    let before = memory_mib(&site);
    let first = applied(&site);
    hosts.into_iter().for_each(|host| give_state(&site, host));
    until_within(LIMIT, || applied(&site) - first, |entries| *entries >= 2 * u64::from(GUESTS));
    until_within(LIMIT, || site.attempt("status").1.contains("no current copy"), |is_missing| !is_missing);
    sleep(SETTLE);
    let last = applied(&site);
    println!(
        "own memory of each controller with {GUESTS} guests: {before:?} MiB, with their copies {:?}",
        memory_mib(&site)
    );
    sleep(SETTLE);
    println!("log entries for the copies: {}; in {SETTLE:?} after that: {}", last - first, applied(&site) - last);
}

/// Boots Linux once with OVMF and swtpm, and saves the files that they leave.
fn boot_once(site: &Site) -> InstanceId {
    let (_, definition) = printed(Command::new("tests/rig/guests/firmware.sh").arg(site.shared("")));
    site.start(1, "win", &definition);
    let console = || String::from_utf8_lossy(&std::fs::read(site.shared("console")).unwrap()).into_owned();
    until_within(LIMIT, console, |text| text.contains("in the TPM"));
    site.run("instance stop win --force");
    let shared = site.shared("");
    site.sh(
        1,
        &format!("cp {TPMS}/*/tpm2/tpm2-00.permall {shared}/tpm; cp {VARIABLES}/win_VARS.fd {shared}/variables"),
    );
    sleep(Duration::from_secs(5));
    site.show("win")["id"].as_str().unwrap().parse().unwrap()
}

fn replicate(site: &Site, round: u8) -> Duration {
    // The agent's polls must not fall in step with the changes.
    sleep(Duration::from_millis(111) * round.into());
    let copies = || site.show("win")["stateCopies"].clone();
    let before = copies();
    let changed = Instant::now();
    site.sh(1, &format!("printf {round} | dd of={VARIABLES}/win_VARS.fd bs=1 seek=100000 conv=notrunc"));
    while copies() == before {
        assert!(changed.elapsed() < LIMIT, "the change is not copied");
    }
    changed.elapsed()
}

fn restore(site: &Site, id: InstanceId, files: &[(StateKind, Vec<u8>)], round: u8) -> Duration {
    let restores = Vec::from_iter(files.iter().map(|(kind, content)| {
        // A file that has the copy's content would be left as it is.
        let mut content = content.clone();
        *content.last_mut().unwrap() ^= round + 1;
        let copy = pack((id, *kind), &content).unwrap();
        StateRestore { copy, at: LogIndex(round.into()), only_if_missing: false, may_fail: false }
    }));
    let began = Instant::now();
    StateClient::new(site.host(1).directory()).restore_all(&restores).unwrap();
    began.elapsed()
}

fn print_times(what: &str, times: impl Iterator<Item = Duration>) {
    let mut times = Vec::from_iter(times);
    times.sort();
    println!("{what}: median {:.3?}, longest {:.3?}", times[times.len() / 2], times[times.len() - 1]);
}

/// Returns the names and UUIDs of a host's share of the fleet.
fn fleet(host: u8) -> impl Iterator<Item = (String, String)> {
    let numbers = (0..GUESTS).filter(move |number| number % 3 + 1 == u16::from(host));
    numbers.map(|number| (format!("vm{number}"), format!("00000000-0000-4000-8000-{number:012}")))
}

fn define_fleet(site: &Site, host: u8) {
    let mut commands = String::new();
    for (name, uuid) in fleet(host) {
        let loader = "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>";
        let firmware = format!("<uuid>{uuid}</uuid><os>{loader}<nvram>{VARIABLES}/{name}_VARS.fd</nvram>");
        let file = site.shared(&format!("{name}.xml"));
        std::fs::write(&file, guest(&name, TPM).replace("<os>", &firmware)).unwrap();
        commands += &format!("define {file}\n");
    }
    std::fs::write(site.shared("commands"), commands).unwrap();
    site.sh(host, &format!("virsh <{} >/dev/null", site.shared("commands")));
}

/// Gives each guest the state of the one that booted. Copies are sealed one by one, so equal content saves nothing.
fn give_state(site: &Site, host: u8) {
    let shared = site.shared("");
    let copy = |(name, uuid)| {
        format!(
            "install -D {shared}/tpm {TPMS}/{uuid}/tpm2/tpm2-00.permall; cp {shared}/variables {VARIABLES}/{name}_VARS.fd\n"
        )
    };
    std::fs::write(site.shared("commands"), fleet(host).map(copy).collect::<String>()).unwrap();
    site.sh(host, &format!("sh -e {}", site.shared("commands")));
}

fn applied(site: &Site) -> u64 {
    site.items("status")[0]["applied"].as_u64().unwrap()
}

fn memory_mib(site: &Site) -> Vec<u64> {
    let of = |id| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", site.0.process(id)?)).ok()?;
        let kib: u64 = status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()?;
        Some(kib >> 10)
    };
    site.0.controllers().into_iter().filter_map(of).collect()
}
