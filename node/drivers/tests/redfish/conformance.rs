//! The conformance suite, with sessions and with Basic authentication.

use quorumfence_drivers::fencing::Device;
use quorumfence_drivers::fencing::conformance::{self, Bench, ImpairedBench, Impairment, Obedience, Order};
use quorumfence_drivers::fencing::sequence::{ensure_on, read_off_twice};
use quorumfence_machine::{Outcome, Power, Refusal, SystemUuid};
use serde_json::{Value, json};

use crate::no_session_stays_open;
use crate::peers::{Peer, Setup, SetupBench, TIMEOUT, USER, order_within, prove, uuid};

/// The mock, whose answers can be late or missing. TCP neither doubles nor shuffles them.
struct MockBench {
    bmc: Peer,
    habits: Value,
    bench: SetupBench,
}

async fn bench(bmc: &Peer) -> SetupBench {
    SetupBench { setup: Setup::of("redfish", bmc).enrol().await, machine: (**bmc).clone(), identity: Some(uuid()) }
}

async fn the_mock_conforms(habits: Value) {
    let bmc = Peer::redfish_mock(habits.clone()).await;
    let mock = MockBench { bench: bench(&bmc).await, bmc, habits };
    conformance::all(&mock.bench).await;
    no_session_stays_open(&mock.bmc).await;
    conformance::a_wrong_password_is_tried_once(&mock).await;
    conformance::a_late_answer_is_not_taken_for_a_fresh_one(&mock).await;
    conformance::silence_is_unknown_within_the_deadline(&mock).await;
    conformance::silence_after_the_first_reading_is_unknown(&mock).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_mock_conforms_with_sessions() {
    the_mock_conforms(json!({ "basic": false, "slots": 8 })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_mock_conforms_with_basic_authentication() {
    the_mock_conforms(json!({ "sessions": "absent" })).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn sushy_emulator_conforms() {
    let bmc = Peer::sushy("files").await;
    conformance::all(&bench(&bmc).await).await;
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_slow_machine_of_sushy_emulator_is_switched_off_and_on() {
    let bmc = Peer::sushy("shipped").await;
    let (device, order) = (Setup::of("redfish", &bmc).enrol().await.device(), order_within(TIMEOUT * 2));
    assert!(prove(&device, order).await.ordered);
    assert_eq!(read_off_twice(&device, order).await, Outcome::Observed(Power::Off));
    assert_eq!(ensure_on(&device, order, true.into()).await, Outcome::Observed(()));
    assert_eq!(read_off_twice(&device, order).await, Outcome::Observed(Power::On));
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn sushy_emulator_refuses_a_wrong_password() {
    let bmc = Peer::sushy("files").await;
    let (outcome, _) = Setup::of("redfish", &bmc).account(USER, "guessed").discovery_error().await;
    assert_eq!(outcome, Outcome::Refused(Refusal::Credentials));
}

impl Bench for MockBench {
    type Device = Device;

    fn device(&self) -> Device {
        self.bench.device()
    }

    fn device_with_wrong_password(&self) -> Option<Device> {
        self.bench.device_with_wrong_password()
    }

    fn machine(&self) -> Option<SystemUuid> {
        self.bench.machine()
    }

    fn switch(&self, power: Power) {
        self.bench.switch(power);
    }

    fn truth(&self) -> Power {
        self.bench.truth()
    }

    fn obedience(&self, obedience: Obedience) {
        self.bench.obedience(obedience);
    }

    fn orders(&self) -> Vec<Order> {
        self.bench.orders()
    }
}

impl ImpairedBench for MockBench {
    fn impairment(&self, impairment: Impairment) {
        let mut habits = self.habits.clone();
        match impairment {
            Impairment::Clear => {}
            Impairment::Silent => habits["faults"] = json!({ "all": "hang" }),
            Impairment::Late(time) => habits["delay_seconds"] = json!({ "all": time.as_secs_f64() }),
            Impairment::Doubled | Impairment::Lossy | Impairment::Shuffled => panic!("TCP hides {impairment:?}"),
        }
        self.bmc.habits(habits);
    }

    fn logins(&self) -> usize {
        self.bmc.lines("logins").len()
    }
}
