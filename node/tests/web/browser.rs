//! The console in Chromium. `browser.mjs` drives it, and this file sets the cluster up.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::lab::BINARY;
use crate::site::{GUEST, Site};

/// Plays one journey of the script. With `QUORUMFENCE_TEST_SCREENSHOTS=DIRECTORY` it saves each page there.
pub(crate) fn play(journey: &str, given: &Value) {
    let ran = Command::new("node").args(["tests/web/browser.mjs", journey, &given.to_string()]).output();
    let ran = ran.expect("'deploy/test.sh' installs Node.js");
    let said = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() && said.contains("The journey is complete."), "{said}");
}

#[test]
#[ignore = "needs Chromium"]
fn a_page_updates_by_itself() {
    let site = Site::start(1);
    play("update", &json!({"link": site.link(1), "program": BINARY, "context": site.lab.path("operator.toml")}));
}

struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        // It removes its files by itself.
        assert!(kill_process(Pid::from_child(&self.0), Signal::TERM).is_ok() && self.0.wait().is_ok());
    }
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs Chromium"]
    fn an_operator_enrols_a_host_arms_and_follows_its_death_and_a_reader_looks_on() {
        let mut site = Site::start(3);
        let follower = site.leader() % 3 + 1;
        play("empty", &json!({"link": site.link(follower)}));
        site.add_hosts();
        site.enrol(&[1, 3]);
        let (bmc, agent) = &site.hosts[&2];
        let given = json!({
            "link": site.link(follower),
            "readersLink": site.readers_link(site.leader()),
            "guest": GUEST,
            "bmc": bmc.address,
            "agent": agent,
            "powerFile": site.lab.path("bmc2/off"),
        });
        play("incident", &given);
    }

    #[test]
    #[ignore = "needs Chromium and ipmi_sim"]
    fn on_a_phone_an_operator_reads_an_incident_and_takes_its_next_step() {
        let mut site = crate::protection::green(1);
        site.must("segment set rack --check-interval 3s");
        let agent = site.hosts[&2].1;
        crate::protection::stop_bmc(&mut site, 2);
        play("phone", &json!({ "link": site.link(1), "agent": agent }));
    }

    #[test]
    #[ignore = "needs Chromium"]
    fn the_demos_buttons_break_a_fleet_that_heals() {
        let mut command = Command::new(BINARY);
        let command = command.args(["demo", "--embedded", "--hold"]).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut demo = Demo(command.spawn().expect("it starts"));
        let mut said = BufReader::new(demo.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
        let link =
            said.find(|line| line.contains("http://127.0.0.1:7422/login/") || line.contains("console is not served"));
        play("demo", &json!({"link": link.expect("the demo prints its link").trim()}));
    }
}
