//! Measures the restart of a crashed guest, and an agent with 200 guests, on the demo's real hosts. Needs root.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/rig/site.rs"]
mod site;

use std::thread::sleep;
use std::time::{Duration, Instant};

use self::site::{Site, guest};

const RESTARTS: usize = 9;
const GUESTS: usize = 200;

/// Two rounds of guest checks.
const WINDOW: Duration = Duration::from_secs(60);

fn main() {
    let site = Site::armed();
    let mut times: Vec<Duration> = (0..RESTARTS).map(|number| restart(&site, &format!("crashes{number}"))).collect();
    times.sort();
    println!("from the death of QEMU to the next: median {:?}, longest {:?}", times[RESTARTS / 2], times[RESTARTS - 1]);

    let beats = site.shared("beats");
    std::fs::create_dir(&beats).unwrap();
    site.configure_agent(2, &format!("storage_heartbeat_dirs = ['{beats}']"));
    for number in 0..GUESTS {
        let name = format!("vm{number}");
        site.define(2, &guest(&name, "").replace("enabled=", "heartbeat='true' enabled="));
        // They stay paused, or their firmware would take both cores. Each check then also reads the definition.
        site.sh(2, &format!("virsh start --paused {name}"));
    }
    sleep(Duration::from_secs(15));
    let process = format!("/proc/$(cat {}/command.pid)", site.host(2).directory().display());
    let ticks = || {
        site.sh(2, &format!("cut -d' ' -f14,15 {process}/stat"))
            .split_whitespace()
            .map(|part| part.parse::<u32>().unwrap())
            .sum::<u32>()
    };
    let applied = || site.items("status")[0]["applied"].as_u64().unwrap();
    let (ticks_before, applied_before) = (ticks(), applied());
    sleep(WINDOW);
    // A tick is a hundredth of a second.
    println!("agent with {GUESTS} guests: {:.2} % of a core", f64::from(ticks() - ticks_before) / WINDOW.as_secs_f64());
    println!("{}", site.sh(2, &format!("grep -E 'VmRSS|RssAnon' {process}/status")).trim_end());
    println!("log entries meanwhile: {}", applied() - applied_before);
}

fn restart(site: &Site, name: &str) -> Duration {
    site.start(1, name, &guest(name, ""));
    sleep(Duration::from_secs(1));
    let file = site.host(1).directory().join(format!("run/libvirt/qemu/{name}.pid"));
    let pid = || std::fs::read_to_string(&file).unwrap_or_default();
    let (first, killed) = (pid(), Instant::now());
    site.sh(1, &format!("kill -KILL {first}"));
    while pid().is_empty() || pid() == first {
        assert!(killed.elapsed() < WINDOW, "{name} is not restarted");
        sleep(Duration::from_millis(2));
    }
    let took = killed.elapsed();
    site.runs_on(name, &[1]);
    site.sh(1, &format!("virsh destroy {name}"));
    took
}
