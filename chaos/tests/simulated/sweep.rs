//! Seeds under every fault at once: the promises hold, and each seed is one run.

#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use quorumfence_chaos::script::Script;
use quorumfence_chaos::swarm::{Profile, Shape};
use quorumfence_chaos::world::sim::Run;
use quorumfence_machine::Millis;
use quorumfence_raft::Failpoint;
use serde_json::{Value, json};

use crate::stalls;

/// Seeds of the gate with transient guests, with persistent ones, and with monitors too. The lane `soak` goes on from there.
const TRANSIENT_SEEDS: u64 = 10;
const DEFINED_SEEDS: u64 = 10;
const MONITORED_SEEDS: u64 = 20;
const FALLBACK_SEEDS: u64 = 10;

/// Seeds of the `soak` lane, which nobody has played before. More of them: `quorumfence-chaos soak --hours 1`.
const SEEDS: u64 = 300;

fn chaos(arguments: &[&str]) -> (bool, String) {
    let ran = Command::new(env!("CARGO_BIN_EXE_quorumfence-chaos")).args(arguments).output().unwrap();
    (ran.status.success(), String::from_utf8(ran.stdout).unwrap() + &String::from_utf8_lossy(&ran.stderr))
}

fn sweep(seeds: u64, which: &[&str]) -> String {
    let (cases, count) = (std::env::temp_dir(), seeds.to_string());
    let sweep = ["sim", "--keep-going", "--seeds", &count, "--cases", cases.to_str().unwrap()];
    let (held, said) = chaos(&[&sweep[..], which].concat());
    assert!(held, "{said}");
    assert!(said.contains(&format!("{seeds} seeds, ")) && said.ends_with("; 0 broken\n"), "{said}");
    said
}

#[test]
fn every_promise_holds_under_a_fixed_range_of_seeds() {
    sweep(TRANSIENT_SEEDS, &["--from", "1"]);
    sweep(DEFINED_SEEDS, &["--defined"]);
}

/// Seeds on which the instances are OpenStack Nova's, the same in each run. Fresh ones: `quorumfence-chaos sim --nova --fresh`.
const NOVA_SEEDS: &str = "20";

#[test]
fn every_promise_holds_where_the_instances_are_novas() {
    let cases = std::env::temp_dir();
    let (held, said) =
        chaos(&["sim", "--nova", "--monitors", "--seeds", NOVA_SEEDS, "--cases", cases.to_str().unwrap()]);
    assert!(held && said.ends_with("; 0 broken\n"), "{said}");
    for shown in ["InstanceEvacuated", "InstanceStays", "nova late", "instance end"] {
        assert!(said.contains(shown), "{shown}: {said}");
    }
}

#[test]
fn every_promise_holds_where_guests_are_defined_and_monitored() {
    let said = sweep(MONITORED_SEEDS, &["--monitors"]);
    for shown in ["InstanceChanged", "instance save", "instance start", "instance request-stop"] {
        assert!(said.contains(shown), "{shown}: {said}");
    }
}

#[test]
fn every_promise_holds_with_ceph_fencing_and_watchdogs() {
    sweep(FALLBACK_SEEDS, &["--fallbacks"]);
}

#[test]
fn every_promise_holds_with_reactions_to_partial_failures() {
    let said = sweep(PARTIAL_SEEDS, &["--partial"]);
    for shown in ["host uplink-down", "host lose-ceph", "host processes-stop"] {
        assert!(said.contains(shown), "{shown}: {said}");
    }
}

#[test]
fn no_guest_is_forgotten_while_faults_last() {
    sweep(LASTING_SEEDS, &["--lasting"]);
    sweep(LASTING_SEEDS, &["--lasting", "--nova"]);
}

const LASTING_SEEDS: u64 = 5;
const PARTIAL_SEEDS: u64 = 6;

/// Seeds around what is known, the same in each run. Others: `--from`.
const SEEDS_AROUND: u64 = 15;

#[test]
fn every_promise_holds_around_what_broke_once() {
    sweep(SEEDS_AROUND, &["--around", "seeds", "--around", "mutants"]);
}

fn forecasts_hold_without_a_needless_alarm(seeds: u64, which: &[&str]) {
    for platform in [&["--forecast"][..], &["--forecast", "--nova"]] {
        let said = sweep(seeds, &[platform, which].concat());
        assert!(said.contains("true green") && said.contains("\n0 alarms were needless"), "{said}");
    }
}

#[test]
fn the_verdict_is_true_on_libvirt_and_on_nova() {
    forecasts_hold_without_a_needless_alarm(5, &["--from", "1"]);
}

#[test]
fn a_seed_is_one_run_in_every_process() {
    for seed in ["3", "7", "12"] {
        let report = || -> Value { serde_json::from_str(&chaos(&["run", "--json", "--seed", seed]).1).unwrap() };
        let (first, second) = (report(), report());
        assert_eq!(first["trace"], second["trace"], "seed {seed}");
        assert!(first["faults"].as_object().unwrap().len() > 5, "{first}");
    }
}

#[test]
fn a_seed_is_the_same_run_in_a_sweep() {
    let trace = |said: &str, seeds: &str| {
        let trace = said.lines().find_map(|line| line.strip_prefix("trace ")).map(String::from);
        trace.unwrap_or_else(|| panic!("{seeds}: {said}"))
    };
    let alone = ["5", "6"].map(|seed| -> u64 {
        let report: Value = serde_json::from_str(&chaos(&["run", "--json", "--seed", seed]).1).unwrap();
        u64::from_str_radix(report["trace"].as_str().unwrap(), 16).unwrap()
    });
    let (held, said) = chaos(&["sim", "--from", "5", "--seeds", "2", "--jobs", "2"]);
    assert!(held, "{said}");
    assert_eq!(trace(&said, "5 and 6"), format!("{:016x}", alone[0] ^ alone[1]));
}

/// What brings tasks to the stall points. Controller 2 is away until its next entries come as a snapshot.
const ERRANDS: &str = "
2s instance vm1a move host2
4s host host3 power-cut
6s controller leader snapshot
8s controller leader hand-over
10s controller 2 kill
14s host host3 power-on
16s member add
25s host host4 reboot
35s controller leader snapshot
40s controller 2 start
40s controller 2 stall install-before-handle 100ms
40s controller 2 stall install-before-records 100ms
40s controller 2 stall install-before-state 100ms
40s controller 2 stall install-before-reply 100ms
50s isolate host host5
60s heal
";

/// No other host has room for what ran on host 2. When that host is back, its guest starts by itself, and is stopped.
const STRAY: &str = "
2s host host2 power-cut
10s host host2 power-on
11s host host2 stall agent-before-stop 100ms
11s host host2 stall agent-after-stop 100ms
12s instance vm2a start host2
60s heal
";

#[test]
fn a_task_stands_at_every_stall_point() {
    let tight = Shape { instances_per_host: 1, room_for: Some(1), profile: Profile::Default, ..Run::of(8).shape };
    let mut stood = BTreeSet::new();
    for (shape, errands) in [(Run::of(8).shape, ERRANDS), (tight, STRAY)] {
        let nodes = stalls::Nodes { controllers: 1..=3, hosts: 3 };
        let script: Script = (stalls::everywhere("500ms", nodes) + errands).parse().unwrap();
        let shape = Shape { lifecycle: None, ..shape };
        let run = Run { shape, chaos: Millis(65_000), script: Some(script), ..Run::of(8) };
        let case = tempfile::NamedTempFile::new().unwrap();
        fs::write(&case, serde_json::to_string(&run).unwrap()).unwrap();
        let (held, said) = chaos(&["replay", "--json", case.path().to_str().unwrap()]);
        assert!(held, "{said}");
        let report: Value = serde_json::from_str(&said).unwrap();
        stood.extend(report["stood"].as_object().unwrap().keys().cloned());
    }
    let never = Failpoint::ALL.iter().map(Failpoint::to_string).filter(|point| !stood.contains(point));
    assert_eq!(never.collect::<Vec<_>>(), Vec::<String>::new());
}

#[test]
fn what_was_broken_once_stays_mended() {
    let cases = fs::read_dir(std::env::current_dir().expect("tests run in their package").join("seeds")).unwrap();
    let paths = cases.map(|case| case.unwrap().path());
    let cases = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|extension| extension == "json")));
    assert!(!cases.is_empty(), "there are cases");
    let cores = std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|scope| {
        for share in cases.chunks(cases.len().div_ceil(cores)) {
            scope.spawn(move || {
                for path in share {
                    let (held, said) = chaos(&["replay", path.to_str().unwrap()]);
                    assert!(held, "{}: {said}", path.display());
                }
            });
        }
    });
}

#[test]
fn a_case_that_is_none_is_an_error_and_no_verdict() {
    let ran = Command::new(env!("CARGO_BIN_EXE_quorumfence-chaos")).args(["replay", "nosuch.json"]).output().unwrap();
    assert_eq!(ran.status.code(), Some(2));
    let said = String::from_utf8(ran.stderr).unwrap();
    assert!(said.starts_with("error: nosuch.json cannot be read"), "{said}");
}

#[test]
fn an_argument_that_a_run_would_not_heed_is_refused() {
    for (words, why) in [
        ("run --seed 1 --script faults", "--script is for seeds of processes and of hosts"),
        ("run --world hosts --scenario told --script faults", "--script is for seeds of processes and of hosts"),
        ("run --seed 1 --lie host1", "--lie is for seeds of processes"),
        ("run --world hosts --seed 1 --lie host1", "--lie is for seeds of processes"),
        ("run --world processes --scenario told --lie host1", "--lie is for seeds of processes"),
    ] {
        let (held, said) = chaos(&words.split(' ').collect::<Vec<_>>());
        assert!(!held && said.starts_with(&format!("error: {why}")), "{words}: {said}");
    }
}

#[test]
fn what_holds_cannot_be_shrunk_and_no_case_is_written() {
    let out = std::env::temp_dir().join(format!("quorumfence-shrink-{}.json", std::process::id()));
    let ran = Command::new(env!("CARGO_BIN_EXE_quorumfence-chaos"))
        .args(["shrink", "--seed", "3", "--out", out.to_str().unwrap()])
        .output()
        .unwrap();
    assert_eq!(ran.status.code(), Some(2));
    assert_eq!(String::from_utf8(ran.stdout).unwrap(), "every promise held; there is nothing to shrink\n");
    assert!(!out.exists());
}

/// A person starts a guest on a second host. Nothing can be done about it, so S1 breaks whatever the seed is.
const GUILTY: &str = "
1s host host3 restart-agent
2s weather loss 5% duplicate 5% delay 100ms
3s clock 2 +900ms
5s instance vm1a start host2
6s controller 3 pause 1s
9s operator disarm
";

#[test]
fn a_case_that_breaks_a_promise_is_replayed_and_made_smaller() {
    let place = tempfile::tempdir().unwrap();
    let [case, small] = ["case", "small"].map(|name| place.path().join(name).to_str().unwrap().to_string());
    let run = Run { chaos: Millis(20_000), script: Some(GUILTY.parse().unwrap()), ..Run::of(8) };
    fs::write(&case, serde_json::to_string(&run).unwrap()).unwrap();
    let (held, said) = chaos(&["replay", &case]);
    assert!(!held && said.contains("S1 is broken at "), "{said}");
    let (done, said) = chaos(&["shrink", "--case", &case, "--out", &small]);
    assert!(done, "{said}");
    let left: Run = serde_json::from_str(&fs::read_to_string(&small).unwrap()).unwrap();
    assert_eq!(left.script.unwrap().to_string(), "5s instance vm1a start host2\n");
}

/// A BMC obeys much later than the settings allow for, when its host is back. That breaks S4 however the moments are bent.
const TOO_LATE: &str = "
1s clock 2 +900ms
2s bmc host2 late 80s
5s isolate host host2
12s host host2 reboot
15s rejoin host host2
20s controller 3 pause 1s
";

#[test]
fn a_sweep_that_breaks_a_promise_names_the_seed_and_leaves_its_case_and_a_smaller_one() {
    let (known, cases) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let shape = json!({"controllers": 3, "hosts": 4, "instances_per_host": 1, "profile": "fast", "drift": [0, 0, 0], "snapshot_after": 400});
    let case =
        json!({"seed": 1, "shape": shape, "chaos": 100_000, "script": TOO_LATE.trim().lines().collect::<Vec<_>>()});
    fs::write(known.path().join("late.json"), case.to_string()).unwrap();
    let mut sweep = Command::new(env!("CARGO_BIN_EXE_quorumfence-chaos"));
    let ran = sweep
        .args(["sim", "--jobs", "1", "--around"])
        .arg(known.path())
        .arg("--cases")
        .arg(cases.path())
        .output()
        .unwrap();
    let said = String::from_utf8(ran.stdout).unwrap();
    assert_eq!(ran.status.code(), Some(1), "{said}");
    assert!(
        said.contains("seed 1: S4 is broken at ") && said.contains("again: quorumfence-chaos run --seed 1 "),
        "{said}"
    );
    let faults = ["seed-1.json", "seed-1-small.json"].map(|name| {
        let path = cases.path().join(name);
        let (held, said) = chaos(&["replay", path.to_str().unwrap()]);
        assert!(!held && said.contains("S4 is broken at "), "{name}: {said}");
        serde_json::from_str::<Run>(&fs::read_to_string(path).unwrap()).unwrap().script.unwrap().actions.len()
    });
    assert_eq!(faults, [6, 2]);
}

#[test]
fn what_the_world_declines_is_not_counted_and_a_repair_is_told_apart() {
    let script = "1s operator confirm-dead host1\n2s isolate controller 2\n3s rejoin controller 2\n";
    let run = Run { chaos: Millis(5000), script: Some(script.parse().unwrap()), ..Run::of(8) };
    let case = tempfile::NamedTempFile::new().unwrap();
    fs::write(&case, serde_json::to_string(&run).unwrap()).unwrap();
    let report: Value = serde_json::from_str(&chaos(&["replay", "--json", case.path().to_str().unwrap()]).1).unwrap();
    assert_eq!(
        json!([report["faults"], report["repairs"], report["leftOut"]]),
        json!([{"isolate controller": 1, "rejoin controller": 1}, 1, {"operator confirm-dead": 1}])
    );
}

#[test]
fn a_trace_tells_the_run_from_its_beginning_to_its_end() {
    let (held, said) = chaos(&["run", "--seed", "7", "--trace"]);
    assert!(held, "{said}");
    let lines: Vec<&str> = said.lines().collect();
    assert!(lines[0].starts_with("seed 7: ") && lines[1].ends_with("run seed 7 begins"), "{}", lines[..2].join("\n"));
    assert!(lines.iter().any(|line| line.contains("  fault: ")));
    assert!(lines.iter().any(|line| line.ends_with("everything is healed")));
    assert_eq!(lines.last(), Some(&"every promise held"));
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs several minutes"]
    fn every_promise_holds_under_further_fixed_seeds() {
        sweep(100 - TRANSIENT_SEEDS, &["--from", &(TRANSIENT_SEEDS + 1).to_string()]);
        sweep(20, &["--nova"]);
        sweep(50 - MONITORED_SEEDS, &["--monitors", "--from", &(MONITORED_SEEDS + 1).to_string()]);
        sweep(60 - FALLBACK_SEEDS, &["--fallbacks", "--from", &(FALLBACK_SEEDS + 1).to_string()]);
        sweep(60 - DEFINED_SEEDS, &["--defined", "--from", &(DEFINED_SEEDS + 1).to_string()]);
        sweep(
            60 - SEEDS_AROUND,
            &["--around", "seeds", "--around", "mutants", "--from", &(SEEDS_AROUND + 1).to_string()],
        );
    }

    #[test]
    #[ignore = "needs several minutes"]
    fn every_promise_holds_under_seeds_that_are_fresh() {
        sweep(SEEDS / 3, &["--fresh"]);
        forecasts_hold_without_a_needless_alarm(SEEDS / 6, &["--fresh"]);
        sweep(SEEDS / 3, &["--fresh", "--fallbacks"]);
        sweep(SEEDS / 3, &["--fresh", "--partial"]);
        sweep(SEEDS / 6, &["--fresh", "--lasting"]);
        sweep(SEEDS / 6, &["--fresh", "--lasting", "--nova"]);
        let said = sweep(SEEDS, &["--fresh", "--monitors"]);
        assert!(said.contains("\nkinds of faults that never happened: \n"), "{said}");
    }
}
