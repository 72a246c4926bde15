//! Power orders: what vendors answer, which states count, and the permit.

use std::time::Duration;

use quorumfence_drivers::fencing::conformance::{Obedience, Order};
use quorumfence_drivers::fencing::sequence::{OffOrder, OffStep, ensure_off, ensure_on, read_off_twice};
use quorumfence_drivers::order::{FenceDevice, FenceSession, SendDeadline};
use quorumfence_machine::{Doubt, Outcome, Power, Refusal};
use serde_json::json;
use tokio::time::Instant;

use crate::peers::{Peer, SHORT_TIMEOUT, Setup, TIMEOUT, assert_says, eventually, fence, order_within, prove};
use crate::{enrolled, no_session_stays_open, requests};

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn each_status_of_success_is_followed_by_readings() {
    for status in [200, 202, 204] {
        let (bmc, setup) = enrolled(json!({ "accepted": status })).await;
        bmc.obedience(Obedience::Ignores);
        let order = OffOrder { settle: Duration::from_millis(300), ..order_within(TIMEOUT) };
        assert_eq!(fence(&setup.device(), order).await, Outcome::Unknown(Doubt::NoEffect), "{status}");
        bmc.obedience(Obedience::Follows);
        assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered, "{status}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_machine_that_goes_off_just_before_the_order_is_proven_off_whatever_the_vendor_answers() {
    for status in [409, 400, 204] {
        let (bmc, setup) = enrolled(json!({ "already": status })).await;
        let goes_off = |step, _| {
            if step == OffStep::OffSent {
                bmc.switch(Power::Off);
            }
        };
        let outcome = ensure_off(&setup.device(), order_within(TIMEOUT), || async { true }, goes_off).await;
        assert_eq!((outcome.map(drop), bmc.orders()), (Outcome::Observed(()), vec![Order::Off]), "{status}");
        no_session_stays_open(&bmc).await;
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_answer_for_already_off_is_no_proof_while_the_machine_is_on() {
    for status in [409, 400] {
        let (bmc, setup) = enrolled(json!({ "faults": { "order": status } })).await;
        let device = setup.device();
        assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Ambiguous));
        assert_says(&device.notes().error.expect("a cause"), &format!("with {status}"));
        assert_eq!(bmc.truth(), Power::On);
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_order_that_a_busy_bmc_rejected_is_sent_again() {
    for status in [400, 503] {
        let (bmc, setup) = enrolled(json!({ "faults": { "order": status } })).await;
        let recovers = async {
            eventually("the first order arrives", || requests(&bmc, "order") > 0).await;
            bmc.habits(json!({}));
        };
        let device = setup.device();
        let (proof, ()) = tokio::join!(prove(&device, order_within(TIMEOUT)), recovers);
        assert_eq!((proof.ordered, bmc.state()), (true, (Power::Off, vec![Order::Off])), "{status}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn powering_off_is_waited_out() {
    let (bmc, setup) = enrolled(json!({ "powering_off_seconds": 2 })).await;
    let proof = prove(&setup.device(), order_within(TIMEOUT)).await;
    assert!(proof.first_off_after >= Duration::from_secs(2), "{proof:?}");
    assert_eq!(bmc.orders(), [Order::Off]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn no_power_state_but_off_is_a_proof() {
    let (bmc, setup) = enrolled(json!({})).await;
    bmc.switch(Power::Off);
    let states = json!(["PoweringOff", "PoweringOn", "Paused", "Unknown", "off", "", null, 0, false]);
    let replaced = states.as_array().expect("a list").iter().map(|state| json!({ "replace": { "PowerState": state } }));
    for habits in replaced.chain([json!({ "omit": ["PowerState"] })]) {
        bmc.habits(habits.clone());
        let order = OffOrder { settle: Duration::from_millis(200), ..order_within(TIMEOUT) };
        assert_eq!(fence(&setup.device(), order).await, Outcome::Unknown(Doubt::NoEffect), "{habits}");
        let device = setup.device();
        let evidence = read_off_twice(&device, OffOrder { deadline: Duration::ZERO, ..order }).await;
        assert_eq!(evidence, Outcome::Unknown(Doubt::Ambiguous), "{habits}");
        assert_says(&device.notes().error.expect("a cause"), "neither On nor Off");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_system_that_offers_only_force_on_is_switched_on_with_it() {
    for listed in ["inline", "action_info"] {
        let (bmc, setup) = enrolled(json!({ "listed": listed, "reset_types": ["ForceOn", "ForceOff"] })).await;
        bmc.switch(Power::Off);
        let outcome = ensure_on(&setup.device(), order_within(TIMEOUT), true.into()).await;
        assert_eq!((outcome, bmc.read("orders")), (Outcome::Observed(()), "ForceOn\n".into()), "{listed}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn redirects_that_add_a_slash_are_followed_with_the_same_method() {
    for status in [301, 302, 307, 308] {
        let bmc = Peer::redfish_mock(json!({ "slash_redirect": status })).await;
        prove(&Setup::of("redfish", &bmc).enrol().await.device(), order_within(TIMEOUT)).await;
        assert_eq!((bmc.state(), requests(&bmc, "order")), ((Power::Off, vec![Order::Off]), 2), "{status}");
        no_session_stays_open(&bmc).await;
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_is_slow_in_every_step_is_fenced() {
    let (bmc, setup) = enrolled(json!({ "handshake_seconds": 0.5, "delay_seconds": { "all": 1, "login": 4 } })).await;
    let order = OffOrder { login: Duration::from_secs(10), answer: Duration::from_secs(3), ..order_within(TIMEOUT) };
    prove(&setup.device(), order).await;
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_order_whose_answer_never_comes_is_settled_by_reading() {
    let (bmc, setup) = enrolled(json!({ "delay_seconds": { "order": 100 } })).await;
    assert!(prove(&setup.device(), OffOrder { answer: SHORT_TIMEOUT, ..order_within(TIMEOUT) }).await.ordered);
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_permit_that_ends_during_the_tls_handshake_sends_no_order() {
    let (bmc, setup) = enrolled(json!({})).await;
    let mut session = setup.open().await;
    assert_eq!(session.power(TIMEOUT).await, Outcome::Observed(Power::On));
    bmc.habits(json!({ "handshake_seconds": 1 }));
    let ends = Instant::now() + Duration::from_millis(500);
    let permit = SendDeadline::new(move || Instant::now() < ends);
    assert_eq!(session.power_off(&permit, TIMEOUT).await, Outcome::Refused(Refusal::PermitEnded));
    session.close().await;
    no_session_stays_open(&bmc).await;
    assert_eq!((requests(&bmc, "order"), bmc.truth()), (0, Power::On));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_permit_that_ends_with_a_redirect_sends_no_second_order() {
    let (bmc, setup) = enrolled(json!({ "slash_redirect": 308 })).await;
    let (mut session, logs) = (setup.open().await, (*bmc).clone());
    let permit = SendDeadline::new(move || !logs.read("requests").contains("order"));
    assert_eq!(session.power_off(&permit, TIMEOUT).await, Outcome::Refused(Refusal::PermitEnded));
    session.close().await;
    assert_eq!((requests(&bmc, "order"), bmc.state()), (1, (Power::On, vec![])));
}
