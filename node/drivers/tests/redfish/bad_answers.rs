//! Answers that are not Redfish, and links that lead away from the enrolled address.

use std::time::Duration;

use quorumfence_drivers::fencing::sequence::OffOrder;
use quorumfence_drivers::order::{FenceDevice, FenceSession};
use quorumfence_machine::{Doubt, Outcome, Power};
use serde_json::json;

use crate::peers::{Peer, SHORT_TIMEOUT, Setup, TIMEOUT, assert_says, fence, order_within};
use crate::{enrolled, no_session_stays_open, requests};

/// The machine is off and each body holds the word Off, so only the fault stands between the driver and a proof.
async fn is_explained_and_is_no_proof(fault: &str, doubt: Doubt, words: &str) -> Peer {
    let (bmc, setup) = enrolled(json!({ "faults": { "system": fault } })).await;
    bmc.switch(Power::Off);
    let answer = if doubt == Doubt::Timeout { SHORT_TIMEOUT } else { TIMEOUT };
    let one_try = OffOrder { deadline: Duration::ZERO, answer, ..order_within(TIMEOUT) };
    assert_eq!(fence(&setup.device(), one_try).await, Outcome::Unknown(doubt));
    let error = setup.device().discover(TIMEOUT, answer).await.expect_err("the enrolment fails");
    assert_eq!(error.outcome, Outcome::Unknown(doubt));
    assert_says(&error.message, words);
    no_session_stays_open(&bmc).await;
    bmc
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn html_instead_of_json_is_no_proof() {
    is_explained_and_is_no_proof("html", Doubt::Garbled, "with HTML instead of JSON").await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_endless_answer_is_no_proof() {
    is_explained_and_is_no_proof("endless", Doubt::Garbled, "is over 1048576 bytes").await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_answer_that_trickles_without_end_is_no_proof() {
    is_explained_and_is_no_proof("drip", Doubt::Timeout, "no complete answer").await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_request_that_hangs_is_no_proof() {
    is_explained_and_is_no_proof("hang", Doubt::Timeout, "no complete answer").await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_redirect_loop_is_no_proof() {
    let bmc = is_explained_and_is_no_proof("loop", Doubt::Garbled, "more than 4 times").await;
    assert_eq!(requests(&bmc, "system"), 2 * 5);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_web_server_that_is_not_redfish_gets_no_password() {
    let bmc = Peer::redfish_mock(json!({ "faults": { "all": "html" } })).await;
    let (outcome, message) = Setup::of("redfish", &bmc).discovery_error().await;
    assert_eq!(outcome, Outcome::Unknown(Doubt::Garbled));
    assert_says(&message, "check that Redfish is enabled");
    assert_eq!(bmc.lines("requests"), ["root none"]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_tls_handshake_that_hangs_is_a_timeout() {
    let (_bmc, setup) = enrolled(json!({ "handshake_seconds": 100 })).await;
    assert_eq!(fence(&setup.device(), order_within(SHORT_TIMEOUT)).await, Outcome::Unknown(Doubt::Timeout));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_is_gone_is_unreachable() {
    let (bmc, setup) = enrolled(json!({})).await;
    drop(bmc);
    assert_eq!(fence(&setup.device(), order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Unreachable));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_redirect_to_another_server_is_never_followed() {
    let (bmc, setup) = enrolled(json!({})).await;
    for kind in ["root", "login", "systems", "system"] {
        bmc.habits(json!({ "faults": { kind: "elsewhere" } }));
        let (outcome, message) = setup.discovery_error().await;
        assert_eq!(outcome, Outcome::Unknown(Doubt::Garbled), "{kind}");
        assert_says(&message, "not at the enrolled address");
    }
    bmc.habits(json!({ "faults": { "order": "elsewhere", "logout": "elsewhere" } }));
    let device = setup.device();
    let Outcome::Observed(mut session) = device.open(TIMEOUT).await else { panic!("{:?}", device.notes()) };
    assert_eq!(session.power_off(&true.into(), TIMEOUT).await, Outcome::Unknown(Doubt::Garbled));
    session.close().await;
    assert_eq!((bmc.read("elsewhere"), bmc.state()), (String::new(), (Power::On, vec![])));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_link_to_another_server_is_never_followed() {
    for (link, is_enrolled) in [("system", false), ("target", false), ("sessions", true)] {
        let bmc = Peer::redfish_mock(json!({ "links_elsewhere": [link] })).await;
        let found = Setup::of("redfish", &bmc).discover().await;
        assert_eq!((found.is_ok(), bmc.read("elsewhere")), (is_enrolled, String::new()), "{link}: {found:?}");
    }
}
