//! Checker tests: a violation of each promise is detected.

use quorumfence_machine::{Record, State};

use crate::host::Presence;
use crate::scenario::Scenario;
use crate::violation::Violation;

/// Plays something wrong in a cluster in which all was well; returns what it is found guilty of.
fn judge(wrong: impl FnOnce(&mut Scenario)) -> Option<Violation> {
    let mut life = Scenario::new(0);
    wrong(&mut life);
    life.broken
}

/// Has the second host start the instance, whatever the log says.
fn start(life: &mut Scenario) {
    let boot = life.machines[1].boot.expect("it is up");
    life.run(1, boot);
}

#[test]
fn a_second_copy_is_found() {
    let [on, beside] = ["host2", "host1"].map(|name| name.parse().expect("it is a name"));
    assert_eq!(judge(start), Some(Violation::RunsTwice { on, beside }));
}

#[test]
fn a_start_before_the_proof_is_found() {
    let guilty = judge(|life| {
        life.power_off(0);
        start(life);
    });
    let [on, last] = ["host2", "host1"].map(|name| name.parse().expect("it is a name"));
    assert_eq!(guilty, Some(Violation::StartedBeforeProof { on, last }));
}

#[test]
fn an_instance_that_nobody_recovers_is_found() {
    assert_eq!(judge(Scenario::end), None);
    let guilty = judge(|life| {
        life.machines[0].copy = Presence::Absent;
        life.end();
    });
    assert_eq!(guilty, Some(Violation::Forgotten { is_explained: false }));
}

#[test]
fn a_log_that_never_falls_silent_is_found() {
    assert_eq!(judge(|life| life.fall_silent(|_| {})), None);
    assert_eq!(judge(|life| life.fall_silent(|life| life.maintain(0))), Some(Violation::NeverQuiet));
}

#[test]
fn a_state_that_contradicts_itself_is_found() {
    let guilty = judge(|life| {
        let rows = life.cluster.state.records().into_iter();
        life.cluster.state = State::from_records(rows.filter(|row| !matches!(row, Record::Host(_))));
        life.maintain(0);
    });
    assert!(matches!(guilty, Some(Violation::Flawed(_))), "{guilty:?}");
}
