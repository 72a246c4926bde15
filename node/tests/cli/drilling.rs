//! `fence drill` against a real agent and BMC.

use serde_json::json;

use super::lab::write;
use super::operating::{change, refused, words};
use super::powering::{Site, boot};

#[test]
#[ignore = "needs ipmi_sim"]
fn a_drill_switches_the_host_off_and_on_and_is_recorded() {
    let mut site = Site::start(None);
    site.obey();
    let lab = &mut site.lab;
    assert!(lab.run(&words("doctor")).out.contains("of host host1 was never drilled"));
    refused(lab, "fence drill host1 --yes", 7, "it is not in maintenance");
    change(lab, "host maintenance on host1 --reason drill");
    refused(lab, "fence drill host1", 2, "needs a person to confirm");
    change(lab, "settings set --permit-life 12s");

    lab.start_printing(&words("fence drill host1 --yes"), "drill.out");
    lab.eventually(&words("event list"), |ran| ran.out.contains("host1 is powered off"));
    lab.eventually(&words("event list"), |ran| ran.out.contains("host1 is powered on"));
    boot(lab, 2);
    let printed = || std::fs::read_to_string(lab.path("drill.out")).expect("it is there");
    lab.eventually(&words("status"), |_| printed().contains("host host1 passed the drill"));

    let drill = &lab.items(&words("host device list host1"))[0]["drill"];
    assert!(["atMs", "offTookMs", "bootTookMs"].iter().all(|key| drill[key].as_u64() > Some(0)), "{drill}");
    assert!(!lab.run(&words("doctor")).out.contains("never drilled"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_bmc_that_switches_another_machine_fails_the_drill_and_is_distrusted() {
    let site = Site::start(None);
    let lab = &site.lab;
    // The BMC's power changes, and the host's agent lives on.
    write(&lab.path("bmc/obeys"), "");
    change(lab, "host maintenance on host1 --reason drill");
    change(lab, "settings set --permit-life 12s");
    refused(lab, "fence drill host1 --yes", 1, "the host kept running");
    let device = &lab.items(&words("host device list host1"))[0];
    assert_eq!(json!([device["trust"], device["drill"]]), json!(["distrusted", null]));
    assert!(!lab.path("bmc/off").exists(), "the other machine is on again");
}
