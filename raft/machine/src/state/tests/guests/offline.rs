//! The migration of a stopped guest.

use super::state_copies::{restores, upload, with_tpm};
use super::*;
use crate::added::Added;
use crate::guest::Migration;
use crate::policy::{DrainStep, plan_move};
use crate::store::StorageReport;

fn report(number: u8, guests: &[u8], state: InstanceState, results: Vec<RequestResult>) -> AgentReport {
    let details = if guests == [1] { with_tpm("") } else { GuestDetails::default() };
    let mut report = list(number, guests, state, &details);
    let storage = Added(Some(StorageReport::default()));
    *report.details =
        Some(Arc::new(HostDetails { results, storage, restores_state: Added(true), ..HostDetails::default() }));
    report
}

/// Returns a site whose first guest is stopped and has a TPM. Host 3 has an agent of 0.2.0.
fn stopped() -> Rig {
    let mut rig = site();
    send(&mut rig, 1, report(1, &[1], InstanceState::Stopped, Vec::new()));
    send(&mut rig, 2, report(2, &[2], InstanceState::Running, Vec::new()));
    rig
}

fn move_to(number: u8) -> Change {
    // The state machine must not believe that it is released.
    request(GuestAction::Migrate(Box::new(Migration { is_released: Added(true), ..Migration::offline(host(number)) })))
}

fn requested() -> Rig {
    let mut rig = stopped();
    rig.ok(upload(&rig, 1, 7));
    rig.ok(move_to(2));
    rig
}

fn answer(rig: &mut Rig, number: u8, failure: &str) {
    let token = first(rig).tracking.requests[0].token;
    let results = vec![RequestResult { instance: instance(1), token, failure: failure.into() }];
    let state = if number == 1 { InstanceState::Stopped } else { InstanceState::Running };
    send(rig, number, report(number, &[number], state, results));
}

fn location(rig: &Rig, number: u8) -> Location {
    rig.state.guest_record(&host(number), instance(1)).unwrap().ownership.location
}

#[test]
fn a_stopped_guest_is_released_and_then_defined_and_nobody_may_start_it_in_between() {
    let mut rig = requested();
    answer(&mut rig, 2, "");
    assert_eq!([location(&rig, 1), location(&rig, 2)], [Location::Undecided, Location::Elsewhere(host(1))]);
    assert_eq!(restores(&rig, 2), []);
    answer(&mut rig, 1, "");
    assert_eq!(location(&rig, 1), Location::Undecided);
    assert_eq!(restores(&rig, 2), [(7, false)]);
    let token = first(&rig).tracking.requests[0].token;
    let mut defined = report(2, &[1], InstanceState::Stopped, Vec::new());
    let details = Arc::make_mut(defined.details.as_mut().unwrap());
    details.results = vec![RequestResult { instance: instance(1), token, failure: String::new() }];
    send(&mut rig, 2, defined);
    assert_eq!([location(&rig, 1), location(&rig, 2)], [Location::Elsewhere(host(2)), Location::Here]);
    assert_eq!((first(&rig).state, first(&rig).migration()), (InstanceState::Stopped, None));

    // Host 2 may remember that the guest once left it by live migration, or crashed there.
    send(&mut rig, 2, report(2, &[1], InstanceState::Migrated, Vec::new()));
    assert_eq!((first(&rig).state, location(&rig, 2)), (InstanceState::Stopped, Location::Here));
    assert!(!differs(&rig.state, &host(2), &report(2, &[1], InstanceState::Crashed, Vec::new())));

    // A start that fails now is news.
    rig.ok(request(GuestAction::Start));
    let token = first(&rig).tracking.requests[0].token;
    let failed = vec![RequestResult { instance: instance(1), token, failure: "no disk".into() }];
    send(&mut rig, 2, report(2, &[1], InstanceState::Crashed, failed));
    assert_eq!(first(&rig).state, InstanceState::Crashed);
}

#[test]
fn failed_offline_migration_or_a_start_leaves_the_guest_with_its_owner() {
    let ends: [fn(&mut Rig); 4] = [
        |rig| answer(rig, 1, "it has a saved image"),
        |rig| [(1, ""), (2, "no room")].into_iter().for_each(|(number, failure)| answer(rig, number, failure)),
        |rig| _ = rig.ok(request(GuestAction::Start)),
        |rig| send(rig, 1, report(1, &[1], InstanceState::Running, Vec::new())),
    ];
    for end in ends {
        let mut rig = requested();
        end(&mut rig);
        assert_eq!((location(&rig, 1), first(&rig).migration()), (Location::Here, None));
    }
}

#[test]
fn a_stopped_guest_moves_only_with_its_state_and_to_an_agent_that_can_take_it() {
    let mut rig = stopped();
    let plan = |rig: &Rig| plan_move(&rig.state, first(rig), |_| None).unwrap();
    assert!(matches!(plan(&rig), DrainStep::Blocked(why) if why.contains("no current copy of its TPM state")));
    assert!(rig.refused(move_to(2)).to_string().contains("no current copy"));
    rig.ok(upload(&rig, 1, 7));
    assert_eq!(plan(&rig), DrainStep::Move { to: host(2), copy_files: Vec::new() });
    assert!(rig.refused(move_to(3)).to_string().contains("has an agent that is too old"));
}
