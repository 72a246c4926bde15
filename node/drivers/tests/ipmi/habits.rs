//! Habits of real BMCs: slow, busy, out of sessions, or careless about the specification.

use std::time::Duration;

use quorumfence_drivers::fencing::conformance::Order;
use quorumfence_drivers::fencing::sequence::{Expected, IdentityCheck, OffOrder, read_once};
use quorumfence_machine::{Doubt, Outcome, Power, Refusal};
use serde_json::{Value, json};

use crate::peers::{PASSWORD, Peer, SHORT_TIMEOUT, Setup, TIMEOUT, assert_says, fence, order_within, prove, uuid};

/// What rule 6 in deploy/docs/safety.md allows a login and an answer.
const LOGIN: Duration = Duration::from_secs(10);
const ANSWER: Duration = Duration::from_secs(3);

/// Returns a BMC that was enrolled while it was well, and has the habits from then on.
async fn enrolled(habits: Value) -> (Peer, Setup) {
    let bmc = Peer::ipmi_with_habits(json!({})).await;
    let setup = Setup::of("ipmi", &bmc).enrol().await;
    bmc.habits(habits);
    for log in ["logins", "refusals"] {
        bmc.write(log, "");
    }
    (bmc, setup)
}

async fn is_enrolled_checked_and_fenced(habits: Value) {
    let bmc = Peer::ipmi_with_habits(habits).await;
    let mut setup = Setup::of("ipmi", &bmc);
    let discovery = setup.device().discover(LOGIN, ANSWER).await.expect("enrolled");
    assert_eq!(discovery.options, [("cipher_suite".into(), "3".into())].into());
    setup.config.options = discovery.options;
    let order = OffOrder { login: LOGIN, answer: ANSWER, ..order_within(Duration::from_secs(30)) };
    assert_eq!(read_once(&setup.device(), order).await.power, Outcome::Observed(Power::On));
    let proof = prove(&setup.device(), order).await;
    assert_eq!((proof.ordered, proof.identity, bmc.truth()), (true, IdentityCheck::Matched, Power::Off));
    assert!(bmc.orders().iter().all(|order| *order == Order::Off), "{:?}", bmc.lines("orders"));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_whose_login_takes_over_a_second_is_enrolled_checked_and_fenced() {
    is_enrolled_checked_and_fenced(json!({ "login_seconds": 1.2 })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_whose_login_takes_four_seconds_is_enrolled_checked_and_fenced() {
    is_enrolled_checked_and_fenced(json!({ "login_seconds": 4 })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_is_slow_with_every_datagram_is_enrolled_checked_and_fenced() {
    is_enrolled_checked_and_fenced(json!({ "answer_seconds": 0.4 })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_login_that_takes_four_seconds_is_not_begun_twice() {
    let (bmc, setup) = enrolled(json!({ "login_seconds": 4 })).await;
    assert_eq!(read_once(&setup.device(), order_within(TIMEOUT)).await.power, Outcome::Observed(Power::On));
    assert_eq!(bmc.lines("logins").len(), 1);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_stalls_while_open_session_is_resent_is_not_taken_for_a_wrong_password() {
    let (_bmc, setup) = enrolled(json!({ "first_open_seconds": 2.5 })).await;
    assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_ignores_one_port_is_asked_from_another() {
    let (_bmc, setup) = enrolled(json!({ "dead_ports": 1 })).await;
    assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_with_wrong_checksums_under_a_valid_hmac_is_enrolled_checked_and_fenced() {
    is_enrolled_checked_and_fenced(json!({ "wrong_checksum": true })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_refuses_suite_17_with_an_unusual_status_is_enrolled_with_suite_3() {
    for status in [0x01, 0x09, 0x0a, 0x12] {
        is_enrolled_checked_and_fenced(json!({ "suite_status": status })).await;
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_whose_get_device_id_fails_is_enrolled_checked_and_fenced() {
    for code in [json!(0xc1), json!(0xd4), json!(0xff), Value::Null] {
        is_enrolled_checked_and_fenced(json!({ "device_id_code": code })).await;
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_whose_get_system_guid_fails_is_enrolled_and_fenced_without_an_identity() {
    for code in [json!(0xc1), json!(0xc9), json!(0xcc), json!(0xd4), json!(0xd5), json!(0xff), Value::Null] {
        let bmc = Peer::ipmi_with_habits(json!({ "guid_code": code })).await;
        let mut setup = Setup::of("ipmi", &bmc);
        let discovery = setup.device().discover(LOGIN, ANSWER).await.expect("enrolled");
        assert_eq!((discovery.identity, discovery.power), (None, Power::On), "{code}");
        setup.config.options = discovery.options;
        let proof = prove(&setup.device(), order_within(TIMEOUT)).await;
        assert_eq!((proof.identity, bmc.truth()), (IdentityCheck::NotOffered, Power::Off), "{code}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_is_too_busy_for_get_system_guid_is_not_enrolled_as_one_without_a_guid() {
    let bmc = Peer::ipmi_with_habits(json!({ "guid_code": 0xc0 })).await;
    assert_eq!(Setup::of("ipmi", &bmc).discovery_error().await.0, Outcome::Unknown(Doubt::Busy));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_no_longer_names_its_enrolled_machine_gets_no_order() {
    for (code, outcome) in [(0xc1, Outcome::Refused(Refusal::WrongMachine)), (0xff, Outcome::Unknown(Doubt::Garbled))] {
        let (bmc, setup) = enrolled(json!({ "guid_code": code })).await;
        assert_eq!(fence(&setup.device(), OffOrder::within(Expected::Named(uuid()), TIMEOUT)).await, outcome);
        assert_eq!(bmc.state(), (Power::On, vec![]));
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn one_refused_login_after_the_power_off_does_not_end_the_proof() {
    let (bmc, setup) = enrolled(json!({ "refusals_after_off": 1 })).await;
    assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered);
    assert_eq!(bmc.lines("refusals"), ["0xd4"]);
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_is_busy_or_out_of_sessions_for_nine_seconds_is_waited_for() {
    let case = async |habit: &str, refusal: &str| {
        let (bmc, setup) = enrolled(json!({ habit: 9 })).await;
        assert!(prove(&setup.device(), order_within(Duration::from_secs(30))).await.ordered, "{habit}");
        assert_eq!(bmc.lines("refusals").first().map(String::as_str), Some(refusal), "{habit}");
        assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]), "{habit}");
    };
    tokio::join!(case("busy_seconds", "0xc0"), case("full_seconds", "0x01"), case("full_seconds_after_off", "0x01"));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_stays_out_of_sessions_is_busy_and_proves_nothing() {
    let (bmc, setup) = enrolled(json!({ "full_seconds": 600 })).await;
    bmc.switch(Power::Off);
    assert_eq!(fence(&setup.device(), order_within(SHORT_TIMEOUT)).await, Outcome::Unknown(Doubt::Busy));
    let (outcome, message) = Setup::of("ipmi", &bmc).discovery_error().await;
    assert_eq!(outcome, Outcome::Unknown(Doubt::Busy));
    assert_says(&message, "no free session");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_mistyped_user_whose_refusal_has_no_tag_costs_one_login() {
    let bmc = Peer::ipmi_with_habits(json!({})).await;
    let setup = Setup::of("ipmi", &bmc).account("fenec", PASSWORD);
    let (outcome, message) = setup.discovery_error().await;
    assert_eq!((outcome, bmc.lines("logins").len()), (Outcome::Refused(Refusal::Credentials), 1));
    assert_says(&message, "does not know the user");
    let outcome = fence(&setup.device(), order_within(TIMEOUT)).await;
    assert_eq!((outcome, bmc.lines("logins").len()), (Outcome::Refused(Refusal::Credentials), 2));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_wrong_password_costs_one_login_at_a_bmc_whose_login_takes_over_a_second() {
    let (bmc, setup) = enrolled(json!({ "login_seconds": 1.2 })).await;
    let outcome = fence(&setup.account("fence", "guessed").device(), order_within(TIMEOUT)).await;
    assert_eq!((outcome, bmc.lines("logins").len()), (Outcome::Refused(Refusal::Credentials), 1));
}
