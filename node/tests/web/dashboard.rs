//! The Grafana dashboard: Prometheus evaluates each of its queries on what a real cluster exports after an incident.

use std::net::TcpListener;
use std::process::Command;

use serde_json::{Value, json};

use crate::http::Http;
use crate::lab::{free_address, write};
use crate::site::{Site, words};

#[test]
#[ignore = "needs promtool"]
fn every_query_finds_data_in_a_real_scrape() {
    let mut site = Site::armed(3);
    let (leader, address, receiver) =
        (site.leader(), free_address(), TcpListener::bind("127.0.0.1:0").expect("a port"));
    write(&site.lab.path(&format!("c{leader}/controller.d/metrics.toml")), &format!("metrics_listen = '{address}'"));
    site.lab.signal(site.controllers[&leader], rustix::process::Signal::HUP);
    site.must(&format!("notify set chat --protocol slack --url http://{}", receiver.local_addr().expect("an address")));
    site.cut_power(2);
    site.lab.eventually(&words("event list"), |ran| ran.out.contains("recovery of host2 finished"));
    let http = Http::new(&format!("http://{address}"), ("accept", "*/*".into()), None);
    // The problems of hosts come with the next verdict.
    http.until("/metrics", "host_problem{");
    let scrape = http.until("/metrics", "bmc_reachable{").text;
    let series = scrape.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        Some(json!({"series": format!("{name}{{job=\"lab\",instance=\"c\",{labels}"), "values": format!("{value}x10")}))
    });
    let dashboard: Value =
        serde_json::from_str(include_str!("../../../deploy/monitoring/dashboard.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let checks = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("queries")).map(|target| {
        let (query, legend) = (target["expr"].as_str().expect("a query").replace("$job", "lab"), &target["legendFormat"]);
        // A label that the legend names must be on the result.
        let label = legend.as_str().and_then(|legend| legend.strip_prefix("{{")?.strip_suffix("}}")).unwrap_or("none");
        let labelled = if label == "none" { query } else { format!("({query}) unless on ({label}) vector(1)") };
        json!({"expr": format!("count({labelled}) > bool 0"), "eval_time": "10m", "exp_samples": [{"labels": "{}", "value": 1}]})
    });
    let checks = Vec::from_iter(checks);
    assert!(checks.len() >= panels.len() && panels.len() > 10);
    let tests =
        json!({"tests": [{"interval": "1m", "input_series": Vec::from_iter(series), "promql_expr_test": checks}]});
    write(&site.lab.path("queries.json"), &tests.to_string());
    let promtool = std::env::var("QUORUMFENCE_TEST_PROMTOOL").unwrap_or_else(|_| "promtool".into());
    let ran = Command::new(promtool)
        .args(["test", "rules"])
        .arg(site.lab.path("queries.json"))
        .output()
        .expect("promtool runs");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()));
}
