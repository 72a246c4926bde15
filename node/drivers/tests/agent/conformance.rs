//! The conformance suite with four of Debian's fence agents.

use quorumfence_drivers::fencing::conformance::{self, Order};
use quorumfence_drivers::fencing::sequence::{OffOrder, ensure_on, read_off_twice};
use quorumfence_drivers::order::FenceDevice;
use quorumfence_machine::{Doubt, Outcome, Power};
use serde_json::json;

use crate::fake::Fake;
use crate::peers::{
    Machine, Maker, PASSWORD, Peer, SHORT_TIMEOUT, Setup, SetupBench, TIMEOUT, USER, assert_says, fence, order_within,
    prove,
};

/// fence_dummy has a status file in place of a machine, and records no orders. This copies between the two.
const AROUND_DUMMY: &str = r#"
if [ "$(cat power)" = 1 ]; then printf on; else printf off; fi >status
{ cat input; echo "status_file=$PWD/status"; } | /usr/sbin/fence_dummy
code=$?
if [ "$action" != status ]; then
    echo "$action" >>orders
    [ -e jammed ] || grep -c on status >power
fi
exit $code
"#;

async fn conforms(setup: Setup, machine: &Machine) {
    conformance::all(&SetupBench { setup: setup.enrol().await, machine: machine.clone(), identity: None }).await;
}

fn ipmilan(bmc: &Peer) -> Setup {
    Setup::of("agent", bmc).agent("fence_ipmilan").option("lanplus", "1").option("cipher", "3")
}

fn outlet(pdu: &Peer, plug: &str) -> Setup {
    let setup = Setup::new("agent", &pdu.address().to_string()).agent("fence_apc_snmp");
    setup.secret("community", PASSWORD).option("plug", plug)
}

#[tokio::test]
async fn fence_dummy_conforms() {
    let fake = Fake::new(AROUND_DUMMY);
    conforms(fake.setup(), &fake).await;
}

#[tokio::test]
async fn fence_dummy_switches_its_status_file() {
    let files = Fake::new("");
    files.write("status", "on");
    let setup = Setup::new("agent", "").agent("fence_dummy").option("status_file", &files.path("status"));
    let (device, order) = (setup.enrol().await.device(), order_within(TIMEOUT));
    assert!(prove(&device, order).await.ordered);
    assert_eq!((read_off_twice(&device, order).await, &*files.read("status")), (Outcome::Observed(Power::Off), "off"));
    assert_eq!((ensure_on(&device, order, true.into()).await, &*files.read("status")), (Outcome::Observed(()), "on"));
}

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn fence_ipmilan_conforms_with_ipmi_sim() {
    let bmc = Maker::Openipmi.start().await;
    conforms(ipmilan(&bmc).option("privlvl", "operator"), &bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn fence_ipmilan_with_a_wrong_password_logs_in_once_and_proves_nothing() {
    let bmc = Peer::ipmi_with_habits(json!({})).await;
    bmc.switch(Power::Off);
    let device = ipmilan(&bmc).account(USER, "guessed").device();
    assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Unreachable));
    let cause = device.notes().error.expect("a cause");
    assert_says(&cause, "fence_ipmilan status failed with exit code 1");
    assert_eq!((cause.contains("guessed"), bmc.lines("logins").len()), (false, 1), "{cause}");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn fence_redfish_conforms_with_sushy_emulator() {
    let bmc = Peer::sushy("files").await;
    let setup = Setup::of("agent", &bmc).agent("fence_redfish").option("ssl_insecure", "1");
    conforms(setup.option("systems_uri", "/redfish/v1/Systems/33221100-5544-7766-8899-aabbccddeeff"), &bmc).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn fence_apc_snmp_conforms_with_snmpsim() {
    let pdu = Peer::pdu().await;
    conforms(outlet(&pdu, "2"), &pdu.machine("2")).await;
    assert_eq!(["1", "3"].map(|plug| pdu.machine(plug).state()), [(Power::On, vec![]), (Power::On, vec![])]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn two_outlets_at_one_address_are_switched_separately() {
    let pdu = Peer::pdu().await;
    let (first, third, order) = (outlet(&pdu, "1"), outlet(&pdu, "host3"), order_within(TIMEOUT));
    let powers = || ["1", "2", "3"].map(|plug| pdu.machine(plug).truth());
    for (setup, target) in [(&first, "plug=1"), (&third, "plug=host3")] {
        assert_eq!(setup.discover().await.expect("enrolled").target, target);
    }
    prove(&first.device(), order).await;
    assert_eq!(powers(), [Power::Off, Power::On, Power::On]);
    assert_eq!(read_off_twice(&third.device(), order).await, Outcome::Observed(Power::On));
    prove(&third.device(), order).await;
    assert_eq!(ensure_on(&first.device(), order, true.into()).await, Outcome::Observed(()));
    assert_eq!(powers(), [Power::On, Power::On, Power::Off]);
    let orders = ["1", "2", "3"].map(|plug| pdu.machine(plug).orders());
    assert_eq!(orders, [vec![Order::Off, Order::Other], vec![], vec![Order::Off]]);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_outlet_that_the_pdu_lacks_is_never_off() {
    let pdu = Peer::pdu().await;
    for plug in ["9", "host9"] {
        let outcome = fence(&outlet(&pdu, plug).device(), order_within(TIMEOUT)).await;
        assert_eq!(outcome, Outcome::Unknown(Doubt::Unreachable), "{plug}");
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_pdu_that_ignores_a_wrong_community_is_never_off() {
    let pdu = Peer::pdu().await;
    pdu.machine("1").switch(Power::Off);
    let device = outlet(&pdu, "1").secret("community", "guessed").device();
    let outcome = fence(&device, order_within(TIMEOUT)).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    assert!(!format!("{:?}", device.notes()).contains("guessed"), "{:?}", device.notes());
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_off_that_can_mean_unknown_counts_only_after_on_and_an_order() {
    let pdu = Peer::pdu().await;
    for (plug, expected) in [("1", Outcome::Observed(true)), ("9", Outcome::Unknown(Doubt::Ambiguous))] {
        // With this version the agent reads a missing outlet as off.
        let device = outlet(&pdu, plug).option("snmp_version", "2c").device();
        let order = OffOrder { doubts_off: device.off_can_mean_unknown(), ..order_within(TIMEOUT) };
        assert_eq!(fence(&device, order).await.map(|proof| proof.ordered), expected, "{plug}");
    }
}

#[tokio::test]
async fn a_known_agent_that_its_interpreter_cannot_run_is_not_off() {
    let fake = Fake::new("exec python3 missing.py");
    std::fs::rename(fake.path("fence_fake"), fake.path("fence_ipmilan")).unwrap();
    let device = Setup::new("agent", "").agent(&fake.path("fence_ipmilan")).device();
    assert_eq!(read_off_twice(&device, order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Unreachable));
    assert_says(&device.notes().error.expect("a cause"), "exit code 2");
}

#[tokio::test]
async fn an_order_gets_more_time_than_a_reading() {
    let fake = Fake::new("if grep -q action=off input; then sleep 3; touch off; elif [ -e off ]; then exit 2; fi");
    let order = OffOrder { answer: SHORT_TIMEOUT, ..order_within(TIMEOUT) };
    assert!(prove(&fake.setup().device(), order).await.ordered);
}

#[tokio::test]
async fn a_doubtful_off_after_an_order_that_failed_is_no_proof() {
    let fake = Fake::new("if grep -q action=off input; then touch broken; exit 1; elif [ -e broken ]; then exit 2; fi");
    let order = OffOrder { doubts_off: true, ..order_within(TIMEOUT) };
    assert_eq!(fence(&fake.setup().device(), order).await, Outcome::Unknown(Doubt::Unreachable));
}
