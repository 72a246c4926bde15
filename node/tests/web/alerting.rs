//! From a defect to a page: Prometheus scrapes a controller and evaluates the shipped rules, and Alertmanager delivers.

use std::path::Path;

use crate::lab::{free_address, write};
use crate::protection::{green, stop_bmc};
use crate::receiver::{Receiver, cached};

/// Returns the shipped rules with a short wait for the alert about findings.
fn impatient_rules() -> String {
    let rules = include_str!("../../../deploy/monitoring/alerts.yaml");
    let (before, after) = rules.split_once("- alert: QuorumfenceNeedsPerson").expect("it is shipped");
    format!("{before}- alert: QuorumfenceNeedsPerson{}", after.replacen("for: 10m", "for: 2s", 1))
}

#[test]
#[ignore = "needs Prometheus and Alertmanager"]
fn a_finding_pages_with_its_runbook_and_its_acceptance_resolves_the_alert() {
    let (mut site, pager) = (green(1), Receiver::start());
    let [metrics, prometheus, alertmanager] = [(); 3].map(|()| free_address());
    write(&site.lab.path("c1/controller.d/metrics.toml"), &format!("metrics_listen = '{metrics}'"));
    site.lab.signal(site.controllers[&1], rustix::process::Signal::HUP);
    write(&site.lab.path("alerts.yaml"), &impatient_rules());
    let config = format!(
        "{{global: {{scrape_interval: 1s, evaluation_interval: 1s}}, rule_files: [alerts.yaml],
          alerting: {{alertmanagers: [{{static_configs: [{{targets: ['{alertmanager}']}}]}}]}},
          scrape_configs: [{{job_name: lab, static_configs: [{{targets: ['{metrics}']}}]}}]}}"
    );
    write(&site.lab.path("prometheus.yaml"), &config);
    let config = format!(
        "{{route: {{receiver: pager, group_by: [alertname], group_wait: 0s, group_interval: 1s}},
          receivers: [{{name: pager, webhook_configs: [{{url: '{}'}}]}}]}}",
        pager.url
    );
    write(&site.lab.path("alertmanager.yaml"), &config);
    let line = format!(
        "--config.file=alertmanager.yaml --storage.path=silences --web.listen-address={alertmanager} --cluster.listen-address="
    );
    // Debian's build reads its templates from /usr/share, and the package is only unpacked.
    let script = format!(r#"mount --bind "$0/share" /usr/share && exec "$0/bin/prometheus-alertmanager" {line}"#);
    let unpacked = cached("prometheus-alertmanager/usr").display().to_string();
    let arguments = ["--map-root-user", "--mount", "sh", "-c", &script, &unpacked];
    site.lab.start_program(Path::new("unshare"), &arguments, "alertmanager", &[]);
    let line = format!("--config.file=prometheus.yaml --storage.tsdb.path=series --web.listen-address={prometheus}");
    site.lab.start_program(&cached("prometheus/usr/bin/prometheus"), &crate::site::words(&line), "prometheus", &[]);

    stop_bmc(&mut site, 2);
    let page = pager.until("QuorumfenceNeedsPerson").pop().expect("a request").json();
    let annotations = &page["alerts"][0]["annotations"];
    assert_eq!(annotations["runbook"], "/usr/share/doc/quorumfence/deploy/docs/findings.md#unfenceable", "{page}");
    site.must("finding accept unfenceable host2 --reason ordered");
    pager.until(r#""status":"resolved""#);
}
