//! Measures the time from the decision of a fence to its proof, through a Redfish BMC for which no option is set.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/cli/lab.rs"]
mod lab;

use std::fs;
use std::time::Duration;

use serde_json::json;

use self::lab::{Lab, write};

/// The UUID that the mock reports.
const MACHINE: &str = "33221100-5544-7766-8899-aabbccddeeff";

const SLOW_SECONDS: u32 = 4;

/// A fence that takes longer has failed.
const PROOF_SECONDS_MAX: u32 = 300;

#[derive(Debug, Clone, Copy)]
enum Case {
    PowerCut,
    AlwaysSlow,
    SlowSinceTheFailure,
}

fn main() {
    for (case, name) in [
        (Case::PowerCut, "a dead host, whose BMC answers at once"),
        (Case::AlwaysSlow, "a hung host, whose BMC always takes 4 s"),
        (Case::SlowSinceTheFailure, "a hung host, whose BMC takes 4 s since the failure"),
    ] {
        println!("{name}: {:.2} s", measure(case).as_secs_f64());
    }
}

fn measure(case: Case) -> Duration {
    let (mut lab, controller) = Lab::with_one_controller();
    // The wait for a silent host ends before the decision, so it is not part of the figure.
    lab.must(&words("segment create rack --check-interval 1s"));
    let agent = start_host(&mut lab, &controller, "host1", MACHINE);
    start_host(&mut lab, &controller, "host2", "22222222-1111-4111-8111-111111111111");
    let port = start_bmc(&mut lab);
    set_delay(&lab, if matches!(case, Case::AlwaysSlow) { SLOW_SECONDS } else { 0 });
    let device = format!("--driver redfish --address 127.0.0.1:{port} --user fence --password-file password");
    lab.must(&words(&format!("host device add host1 {device}")));
    lab.eventually(&words("host show host1"), |ran| ran.out.contains("yes, proven"));
    lab.must(&words("arm --reason benchmark --despite two-hosts"));

    lab.kill(agent);
    match case {
        Case::PowerCut => write(&lab.path("bmc/power"), "0"),
        Case::AlwaysSlow => {}
        Case::SlowSinceTheFailure => set_delay(&lab, SLOW_SECONDS),
    }
    for _ in 0..PROOF_SECONDS_MAX {
        if let Some(proven) = time_of(&lab, "host host1 fenced") {
            assert_eq!(fs::read_to_string(lab.path("bmc/power")).unwrap(), "0");
            return proven - time_of(&lab, "fence host1 decided").unwrap();
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    panic!("no proof came:\n{}", lab.must(&words("event list")));
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}

/// Starts and enrols a host without guests, and returns its agent's process.
fn start_host(lab: &mut Lab, controller: &str, host: &str, machine: &str) -> u32 {
    let token = lab.must(&words("token create --role agent"));
    lab.must(&words(&format!("agent join --token {token} --controller {controller} --host {host} --data-dir {host}")));
    write(&lab.path("empty.xml"), "<node/>");
    write(&lab.path(&format!("{host}.uuid")), machine);
    let config = format!(
        "data_dir = '{host}'\nhost = '{host}'\nhypervisor = 'test:///proc/self/cwd/empty.xml'\n\
         system_uuid_file = '{host}.uuid'\nboot_id_file = '{host}.uuid'\n"
    );
    write(&lab.path(&format!("{host}.toml")), &config);
    let agent = lab.start(&words(&format!("agent run --config {host}.toml")), host);
    lab.eventually(&["host", "show", host], |ran| ran.out.contains(" MiB"));
    lab.must(&words(&format!("host enrol {host} --segment rack --wait")));
    agent
}

/// Starts the Redfish mock, and returns its port.
fn start_bmc(lab: &mut Lab) -> String {
    fs::create_dir(lab.path("bmc")).unwrap();
    write(&lab.path("bmc/power"), "1");
    write(&lab.path("password"), "0perator\n");
    let script = std::env::current_dir().unwrap().join("drivers/fixtures/redfish/mock_bmc.py");
    lab.start_program("python3".as_ref(), &["-B", script.to_str().unwrap(), "bmc"], "bmc", &[]);
    let port = || fs::read_to_string(lab.path("bmc/port")).unwrap_or_default();
    lab.eventually(&["status"], |_| !port().is_empty());
    port().trim().into()
}

/// Sets the time of each answer. The System has a Chassis, as a real one does, which every Off must agree with.
fn set_delay(lab: &Lab, seconds: u32) {
    let habits = json!({
        "delay_seconds": { "all": seconds },
        "replace": { "Links": { "Chassis": [{ "@odata.id": "/redfish/v1/Chassis/1" }] } },
        "resources": { "/Chassis/1": { "PowerState": "truth" } },
    });
    write(&lab.path("bmc/habits"), &habits.to_string());
}

/// Returns the cluster's clock at the first event whose message begins with a text.
fn time_of(lab: &Lab, text: &str) -> Option<Duration> {
    let events = lab.items(&words("event list"));
    let event = events.as_array()?.iter().find(|event| event["message"].as_str().unwrap().starts_with(text))?;
    event["clusterClockMs"].as_u64().map(Duration::from_millis)
}
