//! Enrolment: finding the System, its identity and its reset types.

use quorumfence_drivers::fencing::Registration;
use quorumfence_drivers::fencing::conformance::Order;
use quorumfence_drivers::fencing::sequence::{Expected, IdentityCheck, OffOrder, read_once};
use quorumfence_drivers::order::FenceDevice;
use quorumfence_machine::{Outcome, Power, Refusal};
use serde_json::{Value, json};

use crate::peers::{PASSWORD, Peer, Setup, TIMEOUT, USER, assert_says, fence, order_within, prove, uuid};
use crate::{enrolled, no_session_stays_open, requests};

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_only_system_is_found_and_nothing_is_switched() {
    let bmc = Peer::redfish_mock(json!({})).await;
    let mut found = Setup::of("redfish", &bmc).discover().await.expect("enrolled");
    assert!(found.options.remove("fingerprint").is_some());
    let options = [("auth", "session"), ("system", "/redfish/v1/Systems/System.Embedded.1")];
    assert_eq!(found.options, options.map(|(name, value)| (name.into(), value.into())).into());
    assert_eq!((&*found.target, found.identity, found.power), ("system=System.Embedded.1", Some(uuid()), Power::On));
    assert_eq!(bmc.state(), (Power::On, vec![]));
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn no_system_is_guessed() {
    let bmc = Peer::redfish_mock(json!({})).await;
    let setup = Setup::of("redfish", &bmc);
    for (systems, setup, words) in [
        (2, setup.clone(), "several Systems (System.Embedded.1, HGX_Baseboard_0); name the host's with --option"),
        (2, setup.clone().option("system", "1"), "no System \"1\"; it has System.Embedded.1, HGX_Baseboard_0"),
        (1, setup.clone().option("system", "HGX_Baseboard_0"), "no System \"HGX_Baseboard_0\""),
        (0, setup, "lists no System"),
    ] {
        bmc.habits(json!({ "systems": systems }));
        let (outcome, message) = setup.discovery_error().await;
        assert_eq!(outcome, Outcome::Refused(Refusal::Unsupported));
        assert_says(&message, words);
    }
    assert_eq!(requests(&bmc, "system"), 0);
    no_session_stays_open(&bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn of_two_systems_only_the_named_one_is_switched() {
    for name in ["HGX_Baseboard_0", "/redfish/v1/Systems/HGX_Baseboard_0/"] {
        let bmc = Peer::redfish_mock(json!({ "systems": 2 })).await;
        let setup = Setup::of("redfish", &bmc).option("system", name).enrol().await;
        assert_eq!(fence(&setup.device(), order_within(TIMEOUT)).await, Outcome::Refused(Refusal::WrongMachine));
        prove(&setup.device(), OffOrder::within(Expected::Unknown, TIMEOUT)).await;
        assert_eq!([bmc.state(), bmc.machine("second").state()], [(Power::On, vec![]), (Power::Off, vec![Order::Off])]);
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_system_that_appears_after_enrolment_is_left_alone() {
    let (bmc, setup) = enrolled(json!({ "systems": 2 })).await;
    prove(&setup.device(), order_within(TIMEOUT)).await;
    assert_eq!([bmc.state(), bmc.machine("second").state()], [(Power::Off, vec![Order::Off]), (Power::On, vec![])]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_uuid_matches_in_upper_case_and_in_another_byte_order() {
    for named in ["33221100-5544-7766-8899-AABBCCDDEEFF", "00112233-4455-6677-8899-aabbccddeeff"] {
        let (_bmc, setup) = enrolled(json!({ "uuid": named })).await;
        assert_eq!(prove(&setup.device(), order_within(TIMEOUT)).await.identity, IdentityCheck::Matched, "{named}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_system_without_a_uuid_is_fenced_unless_it_had_one_at_enrolment() {
    for named in [Value::Null, json!("00000000-0000-0000-0000-000000000000"), json!("Not Available")] {
        let (bmc, setup) = enrolled(json!({ "uuid": named })).await;
        assert_eq!(setup.discover().await.map(|found| found.identity), Ok(None), "{named}");
        let outcome = fence(&setup.device(), OffOrder::within(Expected::Named(uuid()), TIMEOUT)).await;
        assert_eq!((outcome, bmc.orders()), (Outcome::Refused(Refusal::WrongMachine), vec![]), "{named}");
        assert_eq!(prove(&setup.device(), order_within(TIMEOUT)).await.identity, IdentityCheck::NotOffered, "{named}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn force_off_is_used_wherever_the_reset_types_are_listed() {
    for (listed, action_infos) in [("inline", 0), ("action_info", 1), ("nowhere", 0)] {
        let bmc = Peer::redfish_mock(json!({ "listed": listed })).await;
        let setup = Setup::of("redfish", &bmc).enrol().await;
        assert_eq!(requests(&bmc, "action_info"), action_infos, "{listed}");
        prove(&setup.device(), order_within(TIMEOUT)).await;
        assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]), "{listed}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_system_without_force_off_is_not_enrolled_and_gets_no_softer_order() {
    for listed in ["inline", "action_info"] {
        let (bmc, setup) = enrolled(json!({ "listed": listed, "reset_types": ["On", "GracefulShutdown"] })).await;
        let (outcome, message) = setup.discovery_error().await;
        assert_eq!(outcome, Outcome::Refused(Refusal::Unsupported));
        assert_says(&message, "does not offer ForceOff, only On, GracefulShutdown");
        let outcome = fence(&setup.device(), order_within(TIMEOUT)).await;
        assert!(!matches!(outcome, Outcome::Observed(_)), "{outcome:?}");
        assert_eq!(bmc.state(), (Power::On, vec![]));
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_restore_policy_is_noted() {
    let (bmc, setup) = enrolled(json!({})).await;
    let device = setup.device();
    for (given, noted) in [
        (json!("AlwaysOn"), Some("always-on")),
        (json!("AlwaysOff"), Some("always-off")),
        (json!("LastState"), Some("last-state")),
        (Value::Null, None),
    ] {
        bmc.habits(json!({ "replace": { "PowerRestorePolicy": given } }));
        let read = read_once(&device, order_within(TIMEOUT)).await.power;
        assert_eq!((read, device.notes().restore_policy), (Outcome::Observed(Power::On), noted));
    }
}

#[test]
fn configurations_that_cannot_work_are_refused() {
    let setup = || Setup::new("redfish", "127.0.0.1").account(USER, PASSWORD);
    assert_says(&setup().account(USER, "").config_error(), "needs --user and --password-file");
    assert_says(&setup().option("insecure", "1").config_error(), "no option insecure");
    assert_says(&setup().option("auth", "none").config_error(), "use session or basic");
    assert_says(&setup().option("fingerprint", "abcd").config_error(), "not a SHA-256");
    assert_says(&setup().option("ca", "no certificate").config_error(), "option ca cannot be used");
    assert_says(&setup().option("ca", "system").option("fingerprint", "ab").config_error(), "exclude each other");
    let address = Registration::find("redfish").expect("a driver of ours").address;
    assert_eq!(address("https://127.0.0.1/redfish/v1/").as_deref(), Ok("127.0.0.1:443"));
    assert_says(&address("http://127.0.0.1").expect_err("plain HTTP").0, "password in clear");
    assert_says(&address("127.0.0.1/redfish/v1/Systems/1").expect_err("a path").0, "--option system=ID");
}
