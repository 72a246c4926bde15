//! Every scenario is told as it is written; together they show every event, every reason and every rule.
//!
//! `QUORUMFENCE_TEST_SCENARIO=WORD` plays only those whose name has that word.
//! `QUORUMFENCE_BLESS=1` rewrites the logs that differ. Read them as if a customer had written them.

#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod first_fence;
mod overload;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorumfence_sim::scenario::cover::{EVENTS, PARKINGS, REASONS, Shown};
use quorumfence_sim::scenario::{self, BLESS, RULES, Scenario};

/// Fewer scenarios than this is a loss that somebody should notice.
const SCENARIOS_MIN: usize = 60;

fn topics() -> PathBuf {
    std::env::current_dir().expect("tests run in their package").join("../scenarios")
}

/// Plays one scenario; returns what it shows, or how it is told otherwise.
fn play(scenario: &Scenario) -> Result<Shown, String> {
    let played = scenario.play().map_err(|error| format!("{}: {error:#}", scenario.name))?;
    if let Some(broken) = &played.broken {
        return Err(format!("{}: {broken}\n{}", scenario.name, played.log));
    }
    if let Some(difference) = scenario.difference(&played) {
        if std::env::var_os(BLESS).is_none_or(|value| value != "1") {
            return Err(format!("{}: {difference}", scenario.name));
        }
        scenario.bless(&played).unwrap();
    }
    let judged = |promise: &String| played.told.judged.get(promise.as_str()).is_some_and(|times| *times > 0);
    if let Some(promise) = scenario.promises.iter().find(|promise| !judged(promise)) {
        return Err(format!("{}: it is said to show {promise}, which it does not put to the test", scenario.name));
    }
    let mut shown = Shown::default();
    shown.take(&played.told, scenario.scene.founding);
    Ok(shown)
}

#[test]
fn every_scenario_is_told_as_it_is_written_and_together_they_show_every_event_and_reason() {
    let mut scenarios = scenario::all(&topics()).unwrap();
    scenarios.extend(scenarios.iter().filter_map(Scenario::upgraded).collect::<Vec<_>>());
    assert!(scenarios.len() >= SCENARIOS_MIN, "{} stories", scenarios.len());
    let only = std::env::var("QUORUMFENCE_TEST_SCENARIO").ok();
    if let Some(word) = &only {
        scenarios.retain(|scenario| scenario.name.contains(word));
        assert!(!scenarios.is_empty(), "no scenario has '{word}' in its name");
    }
    let next = AtomicUsize::new(0);
    let results = Mutex::new((Shown::default(), Vec::new()));
    std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..cores {
            scope.spawn(|| {
                while let Some(scenario) = scenarios.get(next.fetch_add(1, Ordering::SeqCst)) {
                    let played = play(scenario);
                    let mut results = results.lock().unwrap();
                    match played {
                        Ok(shown) => results.0.add(shown),
                        Err(why) => results.1.push(why),
                    }
                }
            });
        }
    });
    let (shown, differences) = results.into_inner().unwrap();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    if only.is_some() {
        // Only all scenarios together show every event.
        return;
    }
    let missing = |all: &[&'static str], shown: &BTreeSet<&'static str>| -> Vec<&'static str> {
        all.iter().copied().filter(|kind| !shown.contains(kind)).collect()
    };
    assert_eq!(
        missing(&Vec::from_iter(EVENTS.split(' ')), &shown.events),
        Vec::<&str>::new(),
        "events without a scenario"
    );
    assert_eq!(missing(REASONS, &shown.reasons), Vec::<&str>::new(), "reasons without a scenario");
    assert_eq!(missing(PARKINGS, &shown.parkings), Vec::<&str>::new(), "parkings without a scenario");
}

#[test]
fn a_word_that_changed_is_found() {
    let mut scenario = scenario::all(&topics()).unwrap().remove(0);
    let expect = scenario.expect.clone().unwrap();
    let played = scenario.play().unwrap();
    assert_eq!(scenario.difference(&played), None);
    scenario.expect = Some(expect.replacen("votes", "thinks", 1));
    let difference = scenario.difference(&played).unwrap();
    assert!(difference.starts_with("the logs differ at line "), "{difference}");
    assert!(difference.contains("thinks") && difference.contains("votes"), "{difference}");
    scenario.expect = Some(expect.lines().take(3).map(|line| format!("{line}\n")).collect());
    assert!(scenario.difference(&played).unwrap().starts_with("the logs differ at line 4\n"));
}

#[test]
fn a_missed_deadline_fails_a_scenario_whose_log_is_as_written() {
    let mut scenario = Scenario::read(&topics().join("fencing/cut-off-host-is-powered-off-first")).unwrap();
    let deadline = "from = '> isolate host host2'\nto = 'host host2 lost'\nmax = '100ms'";
    scenario.deadlines = vec![toml::from_str(deadline).unwrap()];
    let played = scenario.play().unwrap();
    assert_eq!(scenario.difference(&played), None);
    let broken = played.broken.unwrap();
    assert!(broken.promise == "story" && broken.why.ends_with("at most 0.100 s are allowed"), "{broken}");
}

/// S1 rests on true lists as S2 rests on a BMC that does not lie. Where neither host tells of a move, the checker says so.
#[test]
fn a_move_that_two_stale_hypervisors_hide_is_detected() {
    let mut scenario = Scenario::read(&topics().join("recovery/a-stale-list-names-a-guest-that-has-left")).unwrap();
    scenario.script = format!("1s hypervisor host3 stale\n{}", scenario.script).parse().unwrap();
    let played = scenario.play().unwrap();
    assert_eq!(played.broken.map(|broken| broken.promise), Some("S1"), "{}", played.log);
}

#[test]
fn every_rule_has_its_scenarios_or_a_sentence() {
    let scenarios = scenario::all(&topics()).unwrap();
    let mut told: BTreeMap<u8, BTreeSet<String>> = BTreeMap::new();
    for scenario in &scenarios {
        for rule in &scenario.rules {
            told.entry(*rule).or_default().insert(scenario.name.clone());
        }
    }
    let page = fs::read_to_string(topics().join("README.md")).unwrap();
    let mut rules = Vec::new();
    for line in page.lines().filter(|line| line.starts_with("| ")) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [rule, text] = cells[..] else { continue };
        let Ok(rule) = rule.parse::<u8>() else { continue };
        let named: BTreeSet<String> =
            text.split('`').skip(1).step_by(2).filter(|word| word.contains('/')).map(String::from).collect();
        assert_eq!(named, told.remove(&rule).unwrap_or_default(), "rule {rule}: the table and the scenarios differ");
        assert!(!named.is_empty() || text.ends_with('.'), "rule {rule} has neither a scenario nor a sentence");
        rules.push(rule);
    }
    assert_eq!(rules, (1..=RULES).collect::<Vec<u8>>());
}
