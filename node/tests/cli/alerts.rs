//! Alert rules: the shipped alerts use metrics that the processes export.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use quorumfence_node_server::config::{Agent, Controller, File};

use super::watching::{AGENT, CONTROLLER};

fn folder() -> PathBuf {
    std::env::current_dir()
        .expect("tests run in their package")
        .parent()
        .expect("the package lies in the repository")
        .join("deploy/monitoring")
}

#[test]
fn alerts_ask_for_nothing_that_is_not_told() {
    let text = std::fs::read_to_string(folder().join("alerts.yaml")).expect("it comes with the product");
    let is_of_a_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let words = text.split(|character| !is_of_a_name(character)).filter(|word| word.starts_with("quorumfence_"));
    let asked: BTreeSet<&str> = words.collect();
    assert!(asked.len() >= 10, "{asked:?}");
    let unknown: Vec<&&str> = asked.iter().filter(|name| !CONTROLLER.contains(name) && !AGENT.contains(name)).collect();
    assert!(unknown.is_empty(), "nobody tells {unknown:?}");
}

#[test]
fn every_metric_and_every_key_can_be_looked_up() {
    let page = [include_str!("../../../deploy/docs/operations/monitoring.md"), include_str!("../../../deploy/docs/setup/settings.md")];
    let page = page.concat();
    let metrics = CONTROLLER.iter().chain(&AGENT).map(|name| name.trim_start_matches("quorumfence_"));
    let names = metrics.chain(Controller::KEYS.iter().chain(Agent::KEYS).copied());
    let missing: Vec<&str> = names.filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "monitoring.md and settings.md in deploy/docs lack {missing:?}");
}

#[test]
fn every_alert_has_its_runbook_and_every_runbook_its_alert() {
    let rules = std::fs::read_to_string(folder().join("alerts.yaml")).expect("it comes with the product");
    let alerts: BTreeSet<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    // The runbook of this one is that of its finding.
    let alerts = &alerts - &BTreeSet::from(["QuorumfenceNeedsPerson"]);
    let page = include_str!("../../../deploy/docs/findings.md");
    assert_eq!(alerts, page.lines().filter_map(|line| line.strip_prefix("### ")).collect());
    assert!(alerts.iter().all(|name| rules.contains(&format!("/findings.md#{}\n", name.to_lowercase()))));
}

#[test]
#[ignore = "needs promtool"]
fn every_trouble_has_its_alert_and_a_cluster_that_is_well_has_none() {
    let promtool = std::env::var("QUORUMFENCE_TEST_PROMTOOL").unwrap_or_else(|_| "promtool".into());
    let tested = Command::new(promtool).current_dir(folder()).args(["test", "rules", "alerts.test.yaml"]).output();
    let tested = tested.expect(
        "promtool runs; 'deploy/packages.sh test' puts it below ~/.cache/quorumfence/promtool, and \
         QUORUMFENCE_TEST_PROMTOOL names it",
    );
    let told = [tested.stdout, tested.stderr].concat();
    assert!(tested.status.success(), "{}", String::from_utf8_lossy(&told));
}
