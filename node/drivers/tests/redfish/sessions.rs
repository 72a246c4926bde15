//! Sessions: when they are used, and that each is closed.

use std::time::Duration;

use quorumfence_drivers::fencing::conformance::Order;
use quorumfence_drivers::fencing::sequence::{Expected, OffOrder};
use quorumfence_drivers::order::{FenceDevice, FenceSession};
use quorumfence_machine::{Doubt, Outcome, Power, Refusal, SystemUuid};
use serde_json::json;

use crate::peers::{
    PASSWORD, Peer, SHORT_TIMEOUT, Setup, TIMEOUT, USER, assert_says, eventually, fence, order_within, prove,
};
use crate::{enrolled, no_session_stays_open, requests};

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_proof_takes_two_sessions_one_after_the_other() {
    let (bmc, setup) = enrolled(json!({ "slots": 1 })).await;
    prove(&setup.device(), order_within(TIMEOUT)).await;
    let first = ["login password", "system token", "order token", "system token", "logout token"];
    let second = ["login password", "system token", "logout token"];
    assert_eq!(bmc.lines("requests"), [&first[..], &second].concat());
    assert_eq!(bmc.read("sessions"), "0");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn basic_authentication_is_used_where_there_are_no_sessions_or_the_operator_chooses_it() {
    for (sessions, auth) in [("absent", None), ("refused", None), ("offered", Some("basic"))] {
        let bmc = Peer::redfish_mock(json!({ "sessions": sessions })).await;
        let setup = auth.into_iter().fold(Setup::of("redfish", &bmc), |setup, auth| setup.option("auth", auth));
        let setup = setup.enrol().await;
        assert_eq!(setup.config.options["auth"], "basic", "{sessions}");
        prove(&setup.device(), order_within(TIMEOUT)).await;
        assert_eq!((bmc.truth(), bmc.read("logins")), (Power::Off, String::new()), "{sessions}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_wrong_password_costs_one_login_at_enrolment_and_is_not_shown() {
    for sessions in ["offered", "absent"] {
        let bmc = Peer::redfish_mock(json!({ "sessions": sessions })).await;
        let (outcome, message) = Setup::of("redfish", &bmc).account(USER, "guessed").discovery_error().await;
        assert_eq!((outcome, bmc.lines("logins").len()), (Outcome::Refused(Refusal::Credentials), 1), "{sessions}");
        assert!(!message.contains("guessed"), "{message}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_debug_output_of_a_device_holds_no_password() {
    let (_bmc, setup) = enrolled(json!({})).await;
    let shown = format!("{:?} {:?} {:?}", setup.config, setup.device(), setup.open().await);
    assert!(!shown.contains(PASSWORD), "{shown}");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_without_a_free_slot_or_basic_authentication_is_busy_and_is_waited_for() {
    let (bmc, setup) = enrolled(json!({ "slots": 1, "basic": false })).await;
    let (held, device) = (setup.open().await, setup.device());
    assert_eq!(device.open(TIMEOUT).await.map(drop), Outcome::Unknown(Doubt::Busy));
    assert_says(&device.notes().error.expect("a cause"), "RAC0218");
    let frees_the_slot = async {
        eventually("five more logins are refused", || bmc.lines("logins").len() >= 7).await;
        held.close().await;
    };
    tokio::join!(prove(&device, order_within(TIMEOUT)), frees_the_slot);
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_session_is_closed_however_the_login_names_it() {
    for location in ["path", "url", "body", "elsewhere"] {
        let (bmc, setup) = enrolled(json!({ "location": location })).await;
        let session = setup.open().await;
        assert_eq!(bmc.read("sessions"), "1", "{location}");
        session.close().await;
        no_session_stays_open(&bmc).await;
        assert_eq!(bmc.read("elsewhere"), "", "{location}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_dropped_session_is_closed() {
    let (bmc, setup) = enrolled(json!({})).await;
    let session = setup.open().await;
    assert_eq!(bmc.read("sessions"), "1");
    drop(session);
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_session_of_a_cancelled_sequence_is_closed() {
    let (bmc, setup) = enrolled(json!({ "faults": { "system": "hang" } })).await;
    let device = setup.device();
    tokio::select! {
        outcome = fence(&device, order_within(TIMEOUT)) => panic!("the sequence ended: {outcome:?}"),
        () = eventually("the System is asked for", || requests(&bmc, "system") == 1) => {}
    }
    no_session_stays_open(&bmc).await;
    assert_eq!(requests(&bmc, "logout"), 1);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn sessions_are_closed_after_errors() {
    let (bmc, setup) = enrolled(json!({})).await;
    let other = OffOrder::within(Expected::Named(SystemUuid([7; 16])), TIMEOUT);
    assert_eq!(fence(&setup.device(), other).await, Outcome::Refused(Refusal::WrongMachine));
    no_session_stays_open(&bmc).await;
    for (faults, outcome) in [
        (json!({ "system": 500 }), Outcome::Unknown(Doubt::Garbled)),
        (json!({ "system": 401 }), Outcome::Unknown(Doubt::Garbled)),
        (json!({ "system": 404 }), Outcome::Refused(Refusal::Unsupported)),
        (json!({ "order": 403 }), Outcome::Refused(Refusal::Privilege)),
    ] {
        bmc.habits(json!({ "faults": faults }));
        assert_eq!(fence(&setup.device(), order_within(TIMEOUT)).await, outcome, "{faults}");
        no_session_stays_open(&bmc).await;
    }
    assert_eq!(requests(&bmc, "logout"), requests(&bmc, "login"));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_session_whose_login_is_answered_after_the_deadline_is_closed() {
    let (bmc, setup) = enrolled(json!({ "delay_seconds": { "login": 2 } })).await;
    let outcome = setup.device().open(Duration::from_millis(300)).await.map(drop);
    assert_eq!(outcome, Outcome::Unknown(Doubt::Timeout));
    eventually("the late session is deleted", || requests(&bmc, "logout") == 1).await;
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_logout_that_a_busy_bmc_rejected_is_sent_again() {
    let (bmc, setup) = enrolled(json!({ "faults": { "logout": 503 } })).await;
    drop(setup.open().await);
    eventually("the first logout arrives", || requests(&bmc, "logout") > 0).await;
    bmc.habits(json!({}));
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_logout_that_hangs_does_not_cost_the_proof() {
    let (bmc, setup) = enrolled(json!({ "faults": { "logout": "hang" } })).await;
    prove(&setup.device(), OffOrder { answer: SHORT_TIMEOUT, ..order_within(TIMEOUT) }).await;
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
}
