//! Probes at enrolment, and changes of a host that is enrolled.

use std::net::{TcpListener, TcpStream};

use quorumfence_proto::pb;
use serde_json::{Value, json};

use super::{MACHINE, enrol, lab_with_a_host};
use crate::bmc::Bmc;
use crate::lab::Lab;
use crate::operating::{change, each_once, refused, words};
use crate::repeating::{named, operator};

/// Returns the segment, the first ping address, the first health endpoint and the BMCs of host1.
fn enrolment(lab: &Lab) -> Value {
    let host = &lab.items(&words("host show host1"))[0];
    let levels = host["levels"].as_array().expect("a list");
    let bmcs: Vec<&Value> = levels.iter().map(|level| &level["devices"][0]["address"]).collect();
    json!([host["segment"], host["ping"], host["health"], bmcs])
}

fn controller(lab: &Lab) -> String {
    lab.items(&words("member list"))[0]["address"].as_str().expect("an address").into()
}

#[test]
#[ignore = "needs ipmi_sim"]
fn enrolling_again_keeps_what_is_not_mentioned() {
    let lab = lab_with_a_host();
    let [first, second] = ["bmc1", "bmc2"].map(|name| Bmc::start(&lab.path(name), MACHINE));
    let health = format!("tcp://{}", controller(&lab));
    let more = ["--bmc", &second.address, "--ping", "127.0.0.1", "--health", &health];
    lab.eventually(&[&enrol(&first.address, "admin", "password")[..], &more].concat(), |ran| ran.code == 0);
    assert_eq!(
        change(&lab, "host enrol host1 --ping 127.0.0.2"),
        "host host1 enrolled; it keeps its 2 fencing level(s); ping address 127.0.0.1 removed; ping address 127.0.0.2 added"
    );
    lab.must(&enrol(&second.address, "admin", "password"));
    assert_eq!(enrolment(&lab), json!(["default", "127.0.0.2", health, [first.address, second.address]]));
    lab.must(&words("fence test host1"));

    lab.must(&[&enrol(&second.address, "admin", "password")[..], &["--no-bmc"]].concat());
    refused(&lab, "host set host1 --no-bmc", 2, "cannot be fenced");
    change(&lab, "segment create other");
    assert_eq!(change(&lab, "host set host1 --segment other"), "host host1: moved to segment other");
    assert_eq!(enrolment(&lab), json!(["other", "127.0.0.2", health, [second.address]]));
    change(&lab, "host set host1 --no-bmc --no-health --yes");
    assert_eq!(enrolment(&lab), json!(["other", "127.0.0.2", null, []]));
}

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn a_request_of_the_first_release_drops_nothing_and_a_retry_gets_its_first_answer() {
    let lab = lab_with_a_host();
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    lab.eventually(&enrol(&bmc.address, "admin", "password"), |ran| ran.code == 0);
    change(&lab, "host set host1 --ping 127.0.0.1 --ping 127.0.0.2");
    let mut client = operator(&lab, 1, &controller(&lab)).await;
    let request = |id| pb::HostEnrolRequest {
        mutation: Some(named(id)),
        host: "host1".into(),
        segment: "default".into(),
        ..Default::default()
    };
    client.host_enrol(pb::HostEnrolRequest { ping: Some("127.0.0.1".into()), ..request(1) }).await.expect("it answers");
    let pings = Some(pb::ProbeEdit { remove: vec!["127.0.0.1".into()], ..Default::default() });
    let removal = pb::HostEnrolRequest { pings, ..request(2) };
    let first = client.host_set(removal.clone()).await.expect("the host has it").into_inner();
    assert_eq!(client.host_set(removal).await.expect("it was answered").into_inner(), first);
    assert_eq!(enrolment(&lab), json!(["default", "127.0.0.2", null, [bmc.address]]));
}

#[test]
fn set_adds_and_removes_single_probes() {
    let lab = lab_with_a_host();
    refused(&lab, "host enrol host1", 2, "add --segment");
    change(&lab, "host enrol host1 --segment default --ping 127.0.0.1");
    assert_eq!(
        lab.items(&words("host set host1 --no-ping --dry-run"))[0]["events"][0],
        "ping address 127.0.0.1 removed"
    );
    each_once(
        &lab,
        &[
            "host set host1 --ping 127.0.0.2 --ping 127.0.0.3 --ping 127.0.0.3",
            "host set host1 --remove-ping 127.0.0.2",
        ],
    );
    refused(&lab, "host set host1 --remove-ping 127.0.0.2", 3, "has no ping address 127.0.0.2");
    let many: String = (4..=10).map(|last| format!(" --ping 127.0.0.{last}")).collect();
    refused(&lab, &format!("host set host1{many}"), 2, "127.0.0.10 is too many");
    refused(&lab, "host set host1", 2, "required");
    refused(&lab, "host set host1 --end-quarantine --no-ping", 2, "cannot be used with");
    assert_eq!(
        change(&lab, "host set host1 --no-ping --ping 127.0.0.4"),
        "host host1: ping address 127.0.0.1 removed; ping address 127.0.0.3 removed; ping address 127.0.0.4 added"
    );
}

#[test]
fn a_malformed_probe_is_refused_and_a_silent_one_needs_a_flag() {
    let lab = lab_with_a_host();
    let enrol = "host enrol host1 --segment default";
    for probe in ["--health nonsense", "--health tcp://127.0.0.1", "--ping 127.0.0.1:22", "--ping="] {
        refused(&lab, &format!("{enrol} {probe} --skip-probe-check"), 2, "is malformed: ");
    }
    // A listener whose backlog is full drops further connection attempts.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    rustix::net::listen(&listener, 0).expect("a shorter backlog");
    let address = listener.local_addr().expect("an address");
    let _waiting = TcpStream::connect(address).expect("one fits");
    let silent = format!("{enrol} --ping 127.0.0.1 --health tcp://{address}");
    refused(
        &lab,
        &silent,
        4,
        &format!("a probe from controller-1 failed, so nothing was changed: health endpoint tcp://{address}: "),
    );
    assert_eq!(enrolment(&lab), json!([null, null, null, []]));
    change(&lab, &format!("{silent} --skip-probe-check"));
    // It is not new any more, so it is not tried.
    change(&lab, &silent);
    assert_eq!(enrolment(&lab), json!(["default", "127.0.0.1", format!("tcp://{address}"), []]));
}
