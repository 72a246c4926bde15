//! Measures the assessment of a cluster with 2,000 simulated hosts and 20,000 instances.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorumfence_node_demo::bench::hosts::{Fencing, Fleet, Size};
use tokio::time::sleep;

const SIZE: Size = Size { hosts: 2000, instances: 20_000 };
const ROUNDS: usize = 20;

/// How long the load is measured.
const LASTS: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() {
    let program = Path::new(env!("CARGO_BIN_EXE_quorumfence"));
    let mut fleet = Fleet::start(program, SIZE, Fencing::Disarmed, |_| ProgressBar::hidden()).await.unwrap();
    let segment = item(&fleet, "segment list").await["name"].as_str().unwrap().to_string();
    sleep(LASTS).await;
    for load in fleet.measure_load(LASTS).await.unwrap() {
        println!("{} at rest: {:.2} cores, {} MiB", load.controller, load.cores, load.memory_mib);
    }

    let mut took = Vec::new();
    for round in 0..ROUNDS {
        // Each answer needs a new copy of the state.
        run(&fleet, &format!("segment set {segment} --stop-grace {}m", 20 + round)).await;
        let began = Instant::now();
        run(&fleet, "status").await;
        took.push(began.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    println!("status after a change: {}", spread(took));

    let mut took = Vec::new();
    for round in 0..ROUNDS / 2 {
        took.push(until_shown(&fleet, &segment, round % 2 == 0).await);
    }
    println!("a change that needs new plans shows after: {}", spread(took));

    let mut late = Vec::new();
    for _ in 0..7 {
        late.push(fleet.lose(1, &ProgressBar::hidden()).await.unwrap().max.unwrap_or_default());
    }
    println!("a silent host is declared lost late by: {}", spread(late));
}

/// Takes all room away or gives it back, and returns how long `status` took to say so.
async fn until_shown(fleet: &Fleet, segment: &str, is_full: bool) -> Duration {
    let method = if is_full { "reserved_host" } else { "auto" };
    run(fleet, &format!("segment recovery {segment} --method {method}")).await;
    let began = Instant::now();
    for _ in 0..300 {
        let findings = item(fleet, "status").await["findings"].take();
        let without_target = findings.as_array().unwrap().iter().find(|group| group["code"] == "no_target");
        let count = without_target.map_or(0, |group| group["count"].as_u64().unwrap());
        if count == if is_full { u64::from(SIZE.instances) } else { 0 } {
            return began.elapsed();
        }
        sleep(Duration::from_millis(200)).await;
    }
    panic!("the change never shows");
}

async fn run(fleet: &Fleet, line: &str) -> String {
    fleet.controllers().operate(&Vec::from_iter(line.split(' '))).await.unwrap()
}

async fn item(fleet: &Fleet, line: &str) -> serde_json::Value {
    serde_json::from_str::<serde_json::Value>(&run(fleet, &format!("{line} -o json")).await).unwrap()["items"][0].take()
}

fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    format!("median {:.2?}, most {:.2?}", times[times.len() / 2], times[times.len() - 1])
}
