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
    let page = [
        include_str!("../../../deploy/docs/operations/monitoring.md"),
        include_str!("../../../deploy/docs/setup/settings.md"),
    ];
    let page = page.concat();
    let metrics = CONTROLLER.iter().chain(&AGENT).map(|name| name.trim_start_matches("quorumfence_"));
    let names = metrics.chain(Controller::KEYS.iter().chain(Agent::KEYS).copied());
    let missing: Vec<&str> = names.filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "monitoring.md and settings.md in deploy/docs lack {missing:?}");
}

/// Replaces Prometheus' templates: `{{ $value }}` with `N`, and `{{ $labels.host }}` with `HOST`.
fn with_placeholders(annotation: &str) -> String {
    let mut text = String::new();
    let mut rest = annotation.trim_matches('"');
    while let Some((before, template)) = rest.split_once("{{ $") {
        let (variable, after) = template.split_once(" }}").expect("a template is closed");
        text += before;
        text += &variable.strip_prefix("labels.").unwrap_or("N").to_uppercase();
        rest = after;
    }
    text + rest
}

/// Returns the manual's entry for each alert: its name, its summary and its action.
fn runbooks(rules: &str) -> String {
    let mut page = String::new();
    for line in rules.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("- alert: ") {
            page += &format!("\n### {name}\n\n");
        } else if let Some(summary) = line.strip_prefix("summary: ") {
            page += &with_placeholders(summary);
        } else if let Some(action) = line.strip_prefix("action: ") {
            page += &format!(" {}\n", with_placeholders(action).replace('\'', "`"));
        }
    }
    page
}

/// `QUORUMFENCE_BLESS=1` writes that part of the page.
#[test]
fn the_manual_has_the_runbook_of_every_alert() {
    const HEADING: &str = "\n## Alerts\n";
    let rules = std::fs::read_to_string(folder().join("alerts.yaml")).expect("it comes with the product");
    let path = folder().join("../docs/findings.md");
    let page = std::fs::read_to_string(&path).expect("it comes with the product");
    let (findings, alerts) = page.split_once(HEADING).expect("the page ends with the alerts");
    if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(&path, format!("{findings}{HEADING}{}", runbooks(&rules))).expect("the page can be written");
    } else {
        assert_eq!(alerts, runbooks(&rules), "alerts.yaml changed; read the difference and bless it");
    }
    for name in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        // This one links to the entry of its finding.
        if name != "QuorumfenceNeedsPerson" {
            assert!(rules.contains(&format!("/findings.md#{}\n", name.to_lowercase())), "{name} has no link");
        }
    }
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
