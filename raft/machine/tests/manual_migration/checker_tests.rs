//! Checker tests: a violation of each promise is detected.

use quorumfence_machine::{Record, State, Version};

use crate::host::Presence;
use crate::scenario::Scenario;
use crate::violation::Violation;

/// Plays something wrong in a cluster in which all was well; returns the violation that is detected.
fn judge(wrong: impl FnOnce(&mut Scenario)) -> Option<Violation> {
    let mut scenario = Scenario::new(0, Version::NEWEST);
    wrong(&mut scenario);
    scenario.broken
}

/// Has the second host start the instance, whatever the log says.
fn start(scenario: &mut Scenario) {
    let boot = scenario.machines[1].boot.expect("it is up");
    scenario.run(1, boot);
}

#[test]
fn a_second_copy_is_found() {
    let [on, beside] = ["host2", "host1"].map(|name| name.parse().expect("it is a name"));
    assert_eq!(judge(start), Some(Violation::RunsTwice { on, beside }));
}

#[test]
fn a_copy_beside_one_outside_the_cluster_is_found() {
    let violation = judge(|scenario| {
        scenario.move_out();
        start(scenario);
    });
    assert_eq!(violation, Some(Violation::RunsOutsideToo { on: "host2".parse().expect("it is a name") }));
}

#[test]
fn a_start_before_the_proof_is_found() {
    let violation = judge(|scenario| {
        scenario.power_off(0);
        start(scenario);
    });
    let [on, last] = ["host2", "host1"].map(|name| name.parse().expect("it is a name"));
    assert_eq!(violation, Some(Violation::StartedBeforeProof { on, last }));
}

#[test]
fn a_guest_that_nobody_recovers_is_found() {
    assert_eq!(judge(Scenario::end), None);
    let violation = judge(|scenario| {
        scenario.machines[0].copy = Presence::Absent;
        scenario.end();
    });
    assert_eq!(violation, Some(Violation::Forgotten { is_explained: false }));
}

#[test]
fn a_log_that_never_falls_silent_is_found() {
    assert_eq!(judge(|scenario| scenario.run_until_quiet(|_| {})), None);
    assert_eq!(
        judge(|scenario| scenario.run_until_quiet(|scenario| scenario.maintain(0))),
        Some(Violation::NeverQuiet)
    );
}

#[test]
fn a_state_that_contradicts_itself_is_found() {
    let violation = judge(|scenario| {
        let rows = scenario.cluster.state.records().into_iter();
        scenario.cluster.state = State::from_records(rows.filter(|row| !matches!(row, Record::Host(_))));
        scenario.maintain(0);
    });
    assert!(matches!(violation, Some(Violation::Flawed(_))), "{violation:?}");
}
