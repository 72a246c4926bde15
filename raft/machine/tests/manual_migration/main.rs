//! Randomized test of manual migrations: operators move one instance between hosts that lose power, boot, are cut off
//! and stall, while reports reach the log late and out of order.
//!
//! Random scenarios run against [`State::apply`], [`decide`] and [`State::work`], and are checked against the true
//! state: the instance never runs twice (S1), it is started only when the boot that had it last is proven over (S2), in
//! the end it runs again or waits with a reason (L2), and then the log is silent (L3).
//!
//! | file | what | as in |
//! | --- | --- | --- |
//! | `scenario.rs` | the random steps of a scenario | |
//! | `faults.rs` | moves by hand, power cuts and the like | `node/drivers/src/lab/world.rs` |
//! | `control_plane.rs` | what agents and controllers do | `node/core/src/controller/leader.rs` |
//! | `host.rs` | a host as it is, and its agent's lists | `node/core/src/agent/inventory.rs` |
//! | `session.rs` | which lists are proposed | `node/core/src/controller/local_state.rs` |
//! | `convergence.rs`, `violation.rs` | the fault-free last phase, and the promises that are checked | |
//!
//! An agent carries an order out in the moment in which the log says that it is due, or stands still for a while before it does;
//! orders that come late are the simulation's matter.
//! Nobody shuts the instance down: what is then started once more is a known limit (`chaos/README.md`).
//!
//! `MIGRATION_SEED=7` runs one scenario and prints it; `MIGRATION_SEEDS=1000..50000` runs another range of seeds.

mod checker_tests;
mod cluster;
mod control_plane;
mod convergence;
mod faults;
mod host;
mod rng;
mod scenario;
mod session;
mod violation;

use std::fmt::Write as _;
use std::io::Write as _;
use std::ops::Range;

use quorumfence_machine::Version;
#[cfg(doc)]
use quorumfence_machine::{State, decide};
use scenario::Scenario;

/// The stories of a usual run: some four seconds of one core without optimisation.
const SEEDS: Range<u64> = 0..400;

/// Seeds that have started the instance while it ran outside the cluster. A usual run adds them.
const KEPT: [u64; 9] = [902, 2662, 3902, 5762, 7582, 8850, 18844, 22812, 26416];

/// Seeds that a failure names beside the shortest story.
const NAMED_MAX: usize = 20;

/// Returns the value of a variable of the environment.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.into_string().expect("it is a text"))
}

fn seeds() -> Vec<u64> {
    let Some(range) = variable("MIGRATION_SEEDS") else { return SEEDS.chain(KEPT).collect() };
    let ends = range.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    Vec::from_iter(ends.expect("MIGRATION_SEEDS is a range such as 1000..50000"))
}

/// Plays the story of a seed once more and tells it.
fn story(seed: u64, version: Version) -> String {
    let mut scenario = Scenario::new(seed, version);
    scenario.cluster.story = Some(Vec::new());
    scenario.play();
    let lines = scenario.cluster.story.unwrap_or_default();
    lines.iter().fold(format!("The story of seed {seed}:\n"), |story, line| story + line + "\n")
}

#[test]
fn manually_migrated_guest_never_runs_twice_and_is_recovered() {
    play_stories(Version(6));
}

/// From cluster version 7 on it may also be moved out of the cluster, and so a lost migration needs a person.
#[test]
fn manually_migrated_guest_never_runs_twice_and_is_recovered_or_reported() {
    play_stories(Version::NEWEST);
}

fn play_stories(version: Version) {
    let one = variable("MIGRATION_SEED").map(|seed| seed.parse().expect("MIGRATION_SEED is a number"));
    if let Some(seed) = one {
        std::io::stderr().write_all(story(seed, version).as_bytes()).expect("somebody reads the story");
    }
    let mut failures = Vec::new();
    for seed in one.map_or_else(seeds, |seed| vec![seed]) {
        let mut scenario = Scenario::new(seed, version);
        scenario.play();
        failures.extend(scenario.broken.map(|broken| (scenario.cluster.applied, seed, broken)));
    }
    let Some((_, shortest, _)) = failures.iter().min_by_key(|(entries, seed, _)| (*entries, *seed)) else { return };
    let mut message = if one.is_some() { String::new() } else { story(*shortest, version) };
    for (_, seed, broken) in failures.iter().take(NAMED_MAX) {
        writeln!(message, "seed {seed}: {broken}").expect("a text takes all");
    }
    panic!(
        "{message}Stories that broke a promise: {}. This tells the shortest again:\n\
         MIGRATION_SEED={shortest} ./deploy/cargo.sh test -p quorumfence-machine --test manual_migration",
        failures.len()
    );
}
