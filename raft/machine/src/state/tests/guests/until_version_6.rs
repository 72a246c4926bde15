//! Guests that crash on a healthy host, under the last cluster version without desired states.

use std::sync::Arc;

use super::{first, list, request, running, send, site_under};
use crate::agent::Location;
use crate::command::Change;
use crate::guest::{GuestAction, GuestDetails, RequestResult};
use crate::lifecycle::HostStep;
use crate::monitor::{FaultKind, GuestFault};
use crate::outcome::InstanceState;
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::time::Millis;
use crate::version::Version;

fn site() -> Rig {
    site_under(Version(6))
}

fn report(rig: &mut Rig, state: InstanceState) {
    send(rig, 1, list(1, &[1], state, &GuestDetails::default()));
}

/// Returns the delays of the restarts that the agent is asked for.
fn due(rig: &Rig) -> Vec<u64> {
    let requests = rig.state.guest_record(&host(1), instance(1)).unwrap().requests;
    assert_eq!(rig.state.custody(&host(1), boot(1), &[]).requests.len(), requests.len());
    requests.iter().filter_map(|open| Some(open.action.crash_delay()?.0)).collect()
}

fn run_and_crash(rig: &mut Rig) -> Vec<u64> {
    send(rig, 1, running(1, &[1]));
    report(rig, InstanceState::Crashed);
    due(rig)
}

fn crashed_once() -> Rig {
    let mut rig = site();
    report(&mut rig, InstanceState::Crashed);
    assert_eq!(due(&rig), [0]);
    rig
}

/// Reports the result of the open request.
fn answer(rig: &mut Rig, state: InstanceState, failure: &str) {
    let mut report = list(1, &[1], state, &GuestDetails::default());
    let result =
        RequestResult { instance: instance(1), token: first(rig).tracking.requests[0].token, failure: failure.into() };
    Arc::make_mut(report.details.as_mut().unwrap()).results.push(result);
    send(rig, 1, report);
}

#[test]
fn a_guest_is_restarted_with_backoff_and_moved_only_once_its_host_has_stopped_it() {
    let mut rig = crashed_once();
    assert_eq!([(); 3].map(|()| run_and_crash(&mut rig)), [vec![10_000], vec![20_000], vec![]]);
    assert_eq!(first(&rig).tracking.requests[0].action, GuestAction::Evict);
    assert_eq!(rig.state.custody(&host(1), boot(1), &[instance(1)]).guests[&instance(1)].location, Location::Undecided);
    assert_eq!(first(&rig).recovery, None);
    answer(&mut rig, InstanceState::Stopped, "");
    assert!(first(&rig).is_relocated());
}

#[test]
fn a_guest_that_cannot_move_is_parked_and_an_operators_start_counts_anew() {
    let mut rig = crashed_once();
    for number in [2, 3] {
        rig.ok(Change::HostMaintenance { host: host(number), reason: Some("fans".into()) });
    }
    assert_eq!([(); 3].map(|()| run_and_crash(&mut rig)), [vec![10_000], vec![20_000], vec![]]);
    let text = &rig.state.guest_problems()[0].text;
    assert!(text.contains("it crashed on host1 again after 3 restart(s)"), "{text}");
    rig.ok(request(GuestAction::Start));
    assert_eq!(run_and_crash(&mut rig), [0]);
}

#[test]
fn a_guests_own_limit_overrides_the_setting() {
    let mut rig = site();
    send(
        &mut rig,
        1,
        list(1, &[1], InstanceState::Crashed, &GuestDetails { max_restarts: Some(0), ..GuestDetails::default() }),
    );
    assert_eq!(first(&rig).tracking.requests[0].action, GuestAction::Evict);
}

#[test]
fn restarts_of_an_hour_ago_do_not_count() {
    let mut rig = crashed_once();
    rig.clock += 3_600_000;
    assert_eq!(run_and_crash(&mut rig), [0]);
}

#[test]
fn a_restart_that_fails_or_does_not_last_counts_as_a_crash() {
    let mut rig = crashed_once();
    for (failure, delays) in [("no disk", vec![10_000]), ("", vec![20_000]), ("no disk", vec![])] {
        answer(&mut rig, InstanceState::Crashed, failure);
        assert_eq!(due(&rig), delays);
    }
    assert_eq!(first(&rig).tracking.requests[0].action, GuestAction::Evict);
}

#[test]
fn a_guest_that_was_stopped_starting_or_migrating_stays_down() {
    for before in [InstanceState::Stopped, InstanceState::Moving] {
        let mut rig = site();
        report(&mut rig, before);
        report(&mut rig, InstanceState::Crashed);
        assert_eq!(due(&rig), [0; 0], "{before:?}");
    }
    let mut rig = crashed_once();
    report(&mut rig, InstanceState::Stopped);
    assert_eq!(first(&rig).tracking.requests, [], "its owner destroyed it meanwhile");
}

#[test]
fn nothing_is_restarted_while_disarmed_or_in_maintenance() {
    let maintenance = Change::HostMaintenance { host: host(1), reason: Some("fans".into()) };
    for brake in [Change::Disarm { reason: "test".into() }, maintenance] {
        let mut rig = crashed_once();
        rig.ok(brake);
        assert_eq!((due(&rig), run_and_crash(&mut rig)), (vec![], vec![]));
        assert_eq!(first(&rig).tracking.requests, []);
    }
}

#[test]
fn a_crash_before_the_first_inventory_after_a_start_counts() {
    let mut rig = site();
    report(&mut rig, InstanceState::Stopped);
    rig.ok(request(GuestAction::Start));
    answer(&mut rig, InstanceState::Crashed, "");
    assert_eq!(due(&rig), [0]);
}

#[test]
fn a_crash_counts_if_only_the_agent_saw_the_guest_run() {
    for (since, delays) in [(Some(Millis(5000)), vec![0]), (None, vec![])] {
        let mut rig = site();
        report(&mut rig, InstanceState::Stopped);
        let mut crashed = list(1, &[1], InstanceState::Crashed, &GuestDetails::default());
        let monitors = &mut Arc::make_mut(crashed.details.as_mut().unwrap()).monitors;
        monitors.guests.insert(instance(1), GuestFault { kind: FaultKind::Crashed, since });
        send(&mut rig, 1, crashed);
        assert_eq!(due(&rig), delays, "{since:?}");
    }
}

#[test]
fn a_guest_whose_restart_fails_while_disarmed_is_parked() {
    let mut rig = crashed_once();
    rig.ok(Change::Disarm { reason: "test".into() });
    answer(&mut rig, InstanceState::Crashed, "no disk");
    let text = &rig.state.guest_problems()[0].text;
    assert!(text.contains("is parked") && text.ends_with("(no disk)"), "{text}");
}

#[test]
fn a_second_crash_counts_if_only_the_agent_saw_the_guest_run_again() {
    let crashed_at = |millis| {
        let mut crashed = list(1, &[1], InstanceState::Crashed, &GuestDetails::default());
        let monitors = &mut Arc::make_mut(crashed.details.as_mut().unwrap()).monitors;
        monitors.guests.insert(instance(1), GuestFault { kind: FaultKind::Crashed, since: Some(Millis(millis)) });
        crashed
    };
    let mut rig = site();
    rig.ok(Change::Disarm { reason: "test".into() });
    report(&mut rig, InstanceState::Crashed);
    rig.ok(Change::Arm { reason: "test".into() });
    // The monitors name the first crash a report later than the inventory did.
    send(&mut rig, 1, crashed_at(5000));
    assert_eq!(due(&rig), [0; 0]);
    send(&mut rig, 1, crashed_at(9000));
    assert_eq!(due(&rig), [0]);
}

#[test]
fn a_host_is_not_removed_while_a_protected_guest_waits_to_start_there() {
    let remove = || Change::Host { host: host(1), step: HostStep::Remove };
    let mut rig = crashed_once();
    let refusal = rig.refused(remove()).to_string();
    assert!(refusal.contains("waits to start on host1"), "{refusal}");
    rig.ok(request(GuestAction::Shutdown));
    rig.ok(remove());
}
