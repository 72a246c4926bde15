//! The driver's options, host names, and the power-restore policy.

use quorumfence_drivers::fencing::conformance::Order;
use quorumfence_drivers::fencing::sequence::read_once;
use quorumfence_drivers::order::FenceDevice;
use quorumfence_machine::{Outcome, Power, Refusal};
use serde_json::json;

use crate::peers::{Maker, PASSWORD, Peer, Setup, TIMEOUT, USER, assert_says, fence, order_within, prove};

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn a_host_name_is_stored_as_it_is_and_resolved_for_the_login() {
    let bmc = Maker::Openipmi.start().await;
    let port = bmc.address().port();
    let setup = Setup::new("ipmi", &format!("LocalHost:{port}")).account(USER, PASSWORD).enrol().await;
    assert_eq!(setup.config.address, format!("localhost:{port}"));
    assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered);
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_given_cipher_suite_is_the_only_one_that_is_tried() {
    let bmc = Peer::ipmi_with_habits(json!({})).await;
    let setup = Setup::of("ipmi", &bmc);
    assert_eq!(setup.clone().option("cipher_suite", "3").discover().await.map(|found| found.power), Ok(Power::On));
    assert_eq!(bmc.read("refusals"), "");
    let (outcome, message) = setup.option("cipher_suite", "17").discovery_error().await;
    assert_eq!((outcome, bmc.lines("logins").len()), (Outcome::Refused(Refusal::Insecure), 1));
    assert_says(&message, "does not offer cipher suite 17");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_switches_only_for_administrators_needs_the_privilege_option() {
    let bmc = Peer::ipmi_with_habits(json!({ "control_privilege": 4 })).await;
    let setup = Setup::of("ipmi", &bmc).enrol().await;
    let operator = setup.device();
    assert_eq!(fence(&operator, order_within(TIMEOUT)).await, Outcome::Refused(Refusal::Privilege));
    assert_says(&operator.notes().error.expect("a cause"), "--option privilege=administrator");
    assert_eq!(bmc.state(), (Power::On, vec![]));
    assert!(bmc.lines("logins").iter().all(|privilege| privilege == "3"), "{:?}", bmc.lines("logins"));

    prove(&setup.option("privilege", "administrator").device(), order_within(TIMEOUT)).await;
    assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_kg_is_given_as_text_or_in_hexadecimal_and_a_missing_one_is_named() {
    for suite in [3, 17] {
        let bmc = Maker::Pyghmi { suite, kg: Some("key") }.start().await;
        let (outcome, message) = Setup::of("ipmi", &bmc).discovery_error().await;
        assert_eq!(outcome, Outcome::Refused(Refusal::Credentials));
        assert_says(&message, "Kg");
        for kg in ["key", "0x6b6579"] {
            bmc.switch(Power::On);
            let setup = Setup::of("ipmi", &bmc).secret("kg", kg).enrol().await;
            assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered, "{kg} in suite {suite}");
        }
    }
}

#[test]
fn options_that_the_driver_cannot_use_are_refused() {
    let setup = || Setup::new("ipmi", "127.0.0.1").account(USER, PASSWORD);
    assert_says(&setup().option("cipher_suite", "0").config_error(), "use 17 or 3");
    assert_says(&setup().option("privilege", "user").config_error(), "use operator or administrator");
    assert_says(&setup().option("lanplus", "1").config_error(), "no option lanplus");
    assert_says(&setup().secret("kg", &"k".repeat(21)).config_error(), "longer than the 20 bytes");
    let in_clear = setup().option("kg", "planted").config_error();
    assert_says(&in_clear, "kg is a secret");
    assert!(!in_clear.contains("planted"), "{in_clear}");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_restore_policy_is_noted_and_is_not_taken_for_the_power() {
    let bmc = Peer::ipmi_with_habits(json!({})).await;
    let device = Setup::of("ipmi", &bmc).enrol().await.device();
    for (bits, policy) in [(0, Some("always-off")), (1, Some("last-state")), (2, Some("always-on")), (3, None)] {
        bmc.habits(json!({ "restore_policy": bits }));
        for power in [Power::On, Power::Off] {
            bmc.switch(power);
            let read = read_once(&device, order_within(TIMEOUT)).await.power;
            assert_eq!((read, device.notes().restore_policy), (Outcome::Observed(power), policy));
        }
    }
}
