//! Rules, start orders and restores on real libvirt daemons.

use super::crash::{linux, wait_for_agent};
use super::drain::connected;
use crate::site::{Site, guest, has, until};

const URI: &str = "qemu+tcp://{host}/system";

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_pair_stays_apart_and_a_broken_rule_is_shown() {
    let site = Site::armed();
    site.start(1, "db1", &guest("db1", ""));
    site.start(2, "db2", &guest("db2", ""));
    // Without the rule, host2 would be the target: it has more free memory.
    site.start(3, "web", &guest("web", "").replace(">24<", ">64<"));
    site.says("whatif host1", "host2");
    site.run("rule set pair apart db1 db2");
    site.kill(1);
    site.runs_on("db1", &[3]);
    has(&site.run("rule list"), "kept");

    site.boot(1);
    site.wait_for_admission(1);
    site.run("host maintenance on host1 --reason test");
    site.says("whatif host3", "would start on host2, breaking rule pair");
    site.says("instance move db1 --dry-run", "breaking rule pair");
    site.run("rule set pair apart db1 db2 --hard");
    site.says("instance show db1", "host2 would break rule pair");
    site.run("rule set pair apart db1 db2");
    site.kill(3);
    site.runs_on("db1", &[2]);
    site.says("status", "pair");
    has(&site.run("rule list"), "BROKEN");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn an_application_starts_after_its_database_has_answered() {
    let site = Site::armed();
    site.start(1, "db", &linux(&site, "db", 1, ""));
    site.start(1, "app", &guest("app", ""));
    wait_for_agent(&site, "db");
    site.run("instance set app --priority 1000");
    site.run("rule set stack order app --after db --wait-for-agent --wait-timeout 10m");
    site.kill(1);
    let host = site.runs_on("db", &[2, 3]);
    // A guest that is paused while it boots cannot answer, however slow this machine is.
    site.sh(host, "virsh suspend db");
    site.says("instance show app", "stack");
    for target in [2, 3] {
        assert!(!site.sh(target, "virsh list --name").contains("app"));
    }
    site.sh(host, "virsh resume db");
    until(|| site.sh(host, "virsh domtime db || true"), |said| said.starts_with("Time"));
    site.runs_on("app", &[2, 3]);
    assert_eq!(site.events("timed out"), 0);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn guests_go_back_on_request_and_by_themselves() {
    let site = connected(Site::armed());
    for name in ["web", "mail"] {
        site.start(1, name, &guest(name, ""));
    }
    site.start(2, "native", &guest("native", ""));
    let drain = format!("host drain host1 --to host2 --uri {URI}");
    site.run(&drain);
    let (code, said) = site.attempt(&format!("host restore host1 --uri {URI}"));
    has(&said, "maintenance");
    assert_ne!(code, 0);

    site.run("host maintenance off host1");
    has(&site.run(&format!("host restore host1 --uri {URI} --dry-run")), "web would move to host1");
    site.runs_on("web", &[2]);
    has(&site.run(&format!("host restore host1 --uri {URI}")), "has got 2 guest(s) back");
    has(&site.sh(1, "virsh domstate web --reason"), "running (migrated)");

    site.run(&format!("segment set demo --restore-after 10s --restore-uri {URI}"));
    site.run(&drain);
    site.run("host maintenance off host1");
    for name in ["web", "mail"] {
        site.runs_on(name, &[1]);
    }
    site.runs_on("native", &[2]);
}
