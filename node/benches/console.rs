//! Measures the console of a leader with 2,000 simulated hosts and 20,000 instances: each page, and 50 open consoles.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/web/http.rs"]
mod http;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorumfence_machine::ControllerId;
use quorumfence_node_demo::bench::hosts::{Fencing, Fleet, Size};
use rustix::process::{Pid, Signal, kill_process};

use self::http::{Http, RUNTIME};

const SIZE: Size = Size { hosts: 2000, instances: 20_000 };
const ROUNDS: usize = 40;
const CONSOLES: u32 = 50;

/// How often an open console fetches its page.
const UPDATE: Duration = Duration::from_secs(2);

fn main() {
    let program = Path::new(env!("CARGO_BIN_EXE_quorumfence"));
    let mut fleet =
        RUNTIME.block_on(Fleet::start(program, SIZE, Fencing::Disarmed, |_| ProgressBar::hidden())).unwrap();
    let (session, process) = open_console(&fleet);
    let memory_before = memory_mib(process);
    println!("no console: lost {} late", lose_hosts(&mut fleet));

    let first = |path: &str, prefix: &str| {
        let page = session.until(path, &format!("href=\"{prefix}")).text;
        format!("{prefix}{}", page.split(&format!("href=\"{prefix}")).nth(1).unwrap().split('"').next().unwrap())
    };
    let [host, instance, incident] =
        ["hosts", "instances", "incidents"].map(|list| first(&format!("/{list}"), &format!("/{list}/")));
    let what_if = format!("/whatif?hosts={}", host.trim_start_matches("/hosts/"));
    let lists = [
        "/",
        "/hosts",
        "/segments",
        "/instances",
        "/instances?name=1",
        "/incidents",
        "/downtime",
        "/events",
        "/notifications",
    ];
    let paths = [&lists[..], &[&host, &instance, &incident, &what_if, "/controllers", "/settings", "/audit"]].concat();
    paths.iter().for_each(|path| measure(&session, path));

    let is_open = AtomicBool::new(true);
    scope(|threads| {
        for number in 0..CONSOLES {
            let (session, is_open, path) = (&session, &is_open, paths[number as usize % paths.len()]);
            threads.spawn(move || {
                sleep(UPDATE * number / CONSOLES);
                for _ in (0..300).take_while(|_| is_open.load(Ordering::Relaxed)) {
                    assert_eq!(session.get(path).status, 200);
                    sleep(UPDATE);
                }
            });
        }
        println!("{CONSOLES} consoles: lost {} late", lose_hosts(&mut fleet));
        println!("memory of the leader: {memory_before} MiB before any page, {} MiB with them", memory_mib(process));
        is_open.store(false, Ordering::Relaxed);
    });
    session.until("/readiness", "Examined at");
    measure(&session, "/readiness");
}

/// Switches the leader's console on, and returns a session and the leader's process.
fn open_console(fleet: &Fleet) -> (Http, u32) {
    let controllers = fleet.controllers();
    let operate = |arguments: &[&str]| RUNTIME.block_on(controllers.operate(arguments));
    let status: serde_json::Value = serde_json::from_str(&operate(&["status", "-o", "json"]).unwrap()).unwrap();
    let leader = ControllerId(status["items"][0]["leader"].as_u64().unwrap());
    let folder = controllers.context().with_file_name(leader.to_string()).join("controller.d");
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("console.toml"), format!("console_listen = '{address}'")).unwrap();
    let process = controllers.process(leader).unwrap();
    kill_process(Pid::from_raw(process.cast_signed()).unwrap(), Signal::HUP).unwrap();
    (Http::log_in(&http::eventually("the console is served", || operate(&["console", "login"]).ok()), None), process)
}

/// Silences single hosts, and returns by how much the median and the slowest were declared lost after their time.
fn lose_hosts(fleet: &mut Fleet) -> String {
    let late = (0..7).map(|_| RUNTIME.block_on(fleet.lose(1, &ProgressBar::hidden())).unwrap().max.unwrap_or_default());
    let mut late = Vec::from_iter(late);
    late.sort();
    format!("{:?} (median) and {:?} (most)", late[3], late[6])
}

fn measure(session: &Http, path: &str) {
    let round = |_| {
        // Several rounds find the shared snapshot expired.
        sleep(Duration::from_millis(100));
        let began = Instant::now();
        let page = session.get(path);
        assert_eq!(page.status, 200, "{path}");
        (began.elapsed(), page.text.len())
    };
    let mut rounds = Vec::from_iter((0..ROUNDS).map(round));
    rounds.sort();
    let ((median, bytes), (p95, _)) = (rounds[ROUNDS / 2], rounds[ROUNDS * 95 / 100 - 1]);
    println!("{path}: median {median:.1?}, p95 {p95:.1?}, {} KB", bytes / 1000);
}

fn memory_mib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    status.split("RssAnon:").nth(1).unwrap().split_whitespace().next().unwrap().parse::<u64>().unwrap() / 1024
}
