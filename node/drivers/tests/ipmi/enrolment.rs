//! Cipher suite discovery: it happens at enrolment and never again.

use std::time::Duration;

use quorumfence_drivers::fencing::conformance::Bench;
use quorumfence_drivers::fencing::ipmi::Bmc;
use quorumfence_drivers::fencing::{Discovery, Driver};
use quorumfence_drivers::order::{DeviceAccess, FenceDevice};
use quorumfence_machine::{Outcome, Power, Refusal, SystemUuid};

use crate::bench::{BmcBench, ProxiedBench};
use crate::peers::Maker;
use crate::proxy::OPEN_SESSION_REQUEST;

const TIMEOUT: Duration = Duration::from_secs(10);

async fn enrol(bench: &BmcBench) -> Discovery {
    let access = DeviceAccess { suite: None, ..bench.access() };
    Bmc::new(access).expect("usable").discover(TIMEOUT, TIMEOUT).await.expect("enrolled")
}

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn a_bmc_that_lacks_suite_17_is_enrolled_with_suite_3() {
    let bench = BmcBench::start(Maker::Openipmi).await;
    let expected = Discovery {
        target: String::new(),
        options: [("cipher_suite".into(), "3".into())].into(),
        identity: Some(SystemUuid(*b"\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff")),
        power: Power::On,
    };
    assert_eq!(enrol(&bench).await, expected);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_answers_17_with_3_is_asked_for_3() {
    let bench = BmcBench::start(Maker::Pyghmi { suite: 3, kg: None }).await;
    assert_eq!(enrol(&bench).await.options["cipher_suite"], "3");
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn a_bmc_that_has_suite_17_is_enrolled_with_it() {
    let bench = BmcBench::start(Maker::Pyghmi { suite: 17, kg: None }).await;
    assert_eq!(enrol(&bench).await.options["cipher_suite"], "17");
}

#[tokio::test]
#[ignore = "needs ipmi_sim"]
async fn a_stored_suite_that_is_gone_is_insecure_and_nothing_else_is_tried() {
    for (maker, stored) in
        [(Maker::Openipmi, 17), (Maker::Pyghmi { suite: 3, kg: None }, 17), (Maker::Pyghmi { suite: 17, kg: None }, 3)]
    {
        let bench = ProxiedBench::start(maker).await;
        let before = bench.proxy().count(OPEN_SESSION_REQUEST);
        let device = Bmc::new(DeviceAccess { suite: Some(stored), ..bench.access() }).expect("usable");
        let outcome = device.open(TIMEOUT).await.map(|session| session.suite());
        assert_eq!(outcome, Outcome::Refused(Refusal::Insecure), "{maker:?}");
        assert_eq!(bench.proxy().count(OPEN_SESSION_REQUEST), before + 1, "{maker:?}");
        assert_eq!(bench.truth(), Power::On);
    }
}
