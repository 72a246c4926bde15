//! The demo's Masakari endpoint, for trying out clients.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::asking::{Api, stopped, text};

const ADDRESS: &str = "127.0.0.1:15868";

/// A running demo that is stopped on drop.
struct RunningDemo(Child);

impl RunningDemo {
    /// Returns once the demo has said where its cloud answers.
    fn open() -> Self {
        let mut demo = Command::new(env!("CARGO_BIN_EXE_quorumfence"));
        demo.args(["demo", "--embedded", "--hold"]).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut demo = Self(demo.spawn().expect("it starts"));
        let said = BufReader::new(demo.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
        let mut last = Vec::new();
        for line in said {
            assert!(!line.contains("the Masakari API is not served"), "the port is taken:\n{}", last.join("\n"));
            if line.contains(&format!("http://{ADDRESS}/v1")) {
                return demo;
            }
            last.push(line);
        }
        panic!("the demo ended before it said where to ask:\n{}", last.join("\n"));
    }
}

impl Drop for RunningDemo {
    fn drop(&mut self) {
        // It removes its files by itself.
        let asked = kill_process(Pid::from_child(&self.0), Signal::TERM);
        assert!(asked.is_ok() && self.0.wait().is_ok(), "a demo ends when it is asked to: {asked:?}");
    }
}

#[test]
fn a_demo_that_is_held_has_a_cloud_with_hosts_and_without_segments() {
    let _demo = RunningDemo::open();
    let api = Api::at(ADDRESS);
    assert_eq!(api.get("/v1/segments").body, json!({"segments": []}));
    let segment = api.segment("rack-7");
    let hosts: Vec<String> = (1..=8).map(|number| api.host(&segment, &format!("compute{number:02}"))).collect();
    let listed = api.get(&format!("/v1/segments/{segment}/hosts")).body;
    assert_eq!(listed["hosts"].as_array().map(Vec::len), Some(hosts.len()), "{listed}");
    // A host is not monitored until it is admitted. Reports within three minutes count as duplicates.
    let hears = (0..60).step_by(3).any(|minute| {
        let sent = api.post("/v1/notifications", &stopped("compute01", minute));
        assert_eq!(sent.status, 202, "{sent:?}");
        let settled = api.settled(&text(&sent.body["notification"]["notification_uuid"]));
        assert_eq!(settled["status"], "ignored", "{settled}");
        let hears = settled["message"] == "a quorum sees the host alive, so nothing is recovered";
        if !hears {
            std::thread::park_timeout(Duration::from_secs(1));
        }
        hears
    });
    assert!(hears, "its agent runs");
}
