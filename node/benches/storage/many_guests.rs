//! Compares the recovery of a host that has many guests with the time that libvirt alone needs to start them.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use quorumfence_drivers::hypervisor::libvirt::CALLS_MAX;
use quorumfence_machine::{ControllerId, Event};

use crate::site::{Site, guest, until_within};

const GUESTS: usize = 50;
const TARGETS: [u8; 2] = [1, 3];
const LIMIT: Duration = Duration::from_secs(300);

/// Prints both times. The site must not be armed yet.
pub(crate) fn compare(mut site: Site) {
    let alone = start_by_hand(&site);
    site.arm();
    for number in 0..GUESTS {
        let name = format!("vm{number}");
        site.start(2, &name, &guest(&name, ""));
    }
    site.turns_green();
    sleep(Duration::from_secs(8));
    site.host(2).power_off().unwrap();
    // Asking takes processor time from the starts, so the times come from the log.
    sleep(alone * 2);
    until_within(LIMIT, || site.events(&format!("{GUESTS} started")), |count| *count == 1);
    let events = site.0.events(ControllerId(1), 1).unwrap();
    let time_of = |is_it: fn(&Event) -> bool| events.iter().find(|record| is_it(&record.event)).unwrap().wall.0;
    let proof = time_of(|event| matches!(event, Event::HostFenced { .. }));
    let last_start = time_of(|event| matches!(event, Event::RecoveryFinished { .. }));
    let recovery = Duration::from_millis(last_start - proof);
    println!("{GUESTS} guests: {recovery:.1?} from the proof to the last start, and {alone:.1?} for libvirt alone");
}

/// Defines and starts the guests on the targets, as many at once as an agent does, and removes them again.
fn start_by_hand(site: &Site) -> Duration {
    for number in 0..GUESTS {
        let definition = guest(&format!("bare{number}"), "").replace("enabled='true'", "enabled='false'");
        std::fs::write(site.shared(&format!("bare{number}.xml")), definition).unwrap();
    }
    let sessions = TARGETS.len() * CALLS_MAX;
    let for_all = |commands: &dyn Fn(usize) -> String| {
        scope(|scope| {
            for session in 0..sessions {
                let script = Vec::from_iter((session..GUESTS).step_by(sessions).map(commands)).join("; ");
                let mut virsh = site.host(TARGETS[session % TARGETS.len()]).inside("virsh").unwrap();
                scope.spawn(move || assert!(virsh.arg(script).output().unwrap().stderr.is_empty()));
            }
        });
    };
    let directory = site.shared("");
    let began = Instant::now();
    for_all(&|number| format!("define {directory}bare{number}.xml; start bare{number}"));
    let took = began.elapsed();
    for_all(&|number| format!("destroy bare{number}; undefine bare{number}"));
    took
}
