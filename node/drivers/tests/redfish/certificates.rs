//! Certificate checks: the password goes only to a BMC whose certificate is pinned or comes from a trusted CA.

use std::process::Command;

use quorumfence_drivers::fencing::conformance::Order;
use quorumfence_drivers::order::{FenceDevice, FenceSession};
use quorumfence_machine::{Outcome, Power, Refusal};
use serde_json::json;

use crate::peers::{PASSWORD, Peer, Setup, TIMEOUT, USER, assert_says, fence, order_within, prove};
use crate::{enrolled, requests};

/// Gives the BMC a new certificate: self-signed, or for these names and from a new CA.
fn replace_certificate(bmc: &Peer, names: Option<&str>) {
    let made = Command::new("fixtures/redfish/certificate.sh").arg(&bmc.0).args(names).output().expect("a fixture");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
}

/// Returns the certificate's SHA-256 as openssl prints it, in upper case with colons.
fn printed_fingerprint(bmc: &Peer) -> String {
    let mut command = Command::new("openssl");
    command.args(["x509", "-noout", "-fingerprint", "-sha256", "-in"]).arg(bmc.0.join("certificate.pem"));
    let line = String::from_utf8(command.output().expect("openssl is installed").stdout).expect("text");
    line.trim().split_once('=').expect("a fingerprint").1.into()
}

fn stored_fingerprint(bmc: &Peer) -> String {
    printed_fingerprint(bmc).replace(':', "").to_lowercase()
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn enrolment_pins_the_certificate_that_it_sees() {
    let (bmc, setup) = enrolled(json!({})).await;
    assert_eq!(setup.config.options["fingerprint"], stored_fingerprint(&bmc));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_fingerprint_is_taken_as_openssl_prints_it_and_a_wrong_one_gets_no_request() {
    let bmc = Peer::redfish_mock(json!({})).await;
    let (outcome, _) = Setup::of("redfish", &bmc).option("fingerprint", &"ab".repeat(32)).discovery_error().await;
    assert_eq!((outcome, bmc.read("requests")), (Outcome::Refused(Refusal::Certificate), String::new()));
    let setup = Setup::of("redfish", &bmc).option("fingerprint", &printed_fingerprint(&bmc)).enrol().await;
    assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_changed_certificate_gets_no_credentials_until_it_is_pinned() {
    for auth in ["session", "basic"] {
        let (bmc, setup) = enrolled(json!({})).await;
        let setup = setup.option("auth", auth);
        replace_certificate(&bmc, None);
        let (device, fingerprint) = (setup.device(), stored_fingerprint(&bmc));
        assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Refused(Refusal::Certificate), "{auth}");
        assert_says(&device.notes().error.expect("a cause"), &format!("--option fingerprint={fingerprint}"));
        assert_eq!(setup.discovery_error().await.0, Outcome::Refused(Refusal::Certificate), "{auth}");
        assert_eq!(bmc.read("requests"), "", "{auth}");
        prove(&setup.option("fingerprint", &fingerprint).device(), order_within(TIMEOUT)).await;
        assert_eq!(bmc.state(), (Power::Off, vec![Order::Off]));
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_certificate_that_changes_within_a_session_gets_no_order() {
    let (bmc, setup) = enrolled(json!({})).await;
    let mut session = setup.open().await;
    assert_eq!(session.power(TIMEOUT).await, Outcome::Observed(Power::On));
    replace_certificate(&bmc, None);
    assert_eq!(session.power_off(&true.into(), TIMEOUT).await, Outcome::Refused(Refusal::Certificate));
    session.close().await;
    assert_eq!(bmc.lines("requests"), ["login password", "system token"]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_device_whose_certificate_is_not_stored_does_not_log_in() {
    let (bmc, mut setup) = enrolled(json!({})).await;
    setup.config.options.remove("fingerprint");
    let outcome = fence(&setup.device(), order_within(TIMEOUT)).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    assert_eq!(bmc.read("requests"), "");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_certificate_from_the_given_ca_is_accepted_for_an_address_or_a_name_and_is_not_pinned() {
    for (host, names) in [("127.0.0.1", "IP:127.0.0.1"), ("localhost", "DNS:localhost")] {
        let bmc = Peer::redfish_mock(json!({})).await;
        replace_certificate(&bmc, Some(names));
        let setup = Setup::new("redfish", &format!("{host}:{}", bmc.address().port())).account(USER, PASSWORD);
        let setup = setup.option("ca", &bmc.read("ca.pem")).enrol().await;
        assert_eq!(setup.config.options.get("fingerprint"), None);
        assert!(prove(&setup.device(), order_within(TIMEOUT)).await.ordered, "{host}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_certificate_for_another_name_or_from_another_ca_gets_no_request() {
    let bmc = Peer::redfish_mock(json!({})).await;
    replace_certificate(&bmc, Some("DNS:bmc.invalid"));
    let setup = Setup::of("redfish", &bmc).option("ca", &bmc.read("ca.pem"));
    assert_eq!(setup.discovery_error().await.0, Outcome::Refused(Refusal::Certificate), "another name");
    for names in [Some("IP:127.0.0.1"), None] {
        replace_certificate(&bmc, names);
        let (outcome, message) = setup.discovery_error().await;
        assert_eq!(outcome, Outcome::Refused(Refusal::Certificate), "{names:?}");
        assert_says(&message, "its certificate is not accepted");
    }
    assert_eq!(requests(&bmc, "root"), 0);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_certificate_of_version_1_or_with_a_short_key_is_pinned() {
    let script = "openssl req -newkey rsa:$0 -nodes -subj /CN=bmc -keyout key.pem >request.pem; \
                  openssl x509 -req -in request.pem -signkey key.pem >certificate.pem; cat certificate.pem key.pem >server.pem";
    for bits in ["2048", "1024"] {
        let bmc = Peer::redfish_mock(json!({})).await;
        let renew =
            || assert!(Command::new("sh").args(["-ec", script, bits]).current_dir(&bmc.0).status().unwrap().success());
        renew();
        let device = Setup::of("redfish", &bmc).enrol().await.device();
        assert!(prove(&device, order_within(TIMEOUT)).await.ordered, "{bits}");
        renew();
        assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Refused(Refusal::Certificate), "{bits}");
    }
}
