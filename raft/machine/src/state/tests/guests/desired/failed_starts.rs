//! A guest whose owner cannot start it: its retries, and when it leaves.

use super::*;
use crate::added::Added;
use crate::guest::{CanStart, GuestFile, Migration, RecordFacts, Resource, StartAnswer, StateKind};
use crate::store::{StorageReport, StoreReading, StoreStatus};

const MOUNT: &str = "nas:/vm on /srv/vm";
const LOCKED: &str = "Failed to get \"write\" lock";

fn disk() -> GuestFile {
    GuestFile { kind: StateKind::Disk, path: "/srv/vm/a".into(), mount: MOUNT.into(), is_remote: true }
}

/// Returns the report of a host that lists the guest in a state, or answers about it.
fn report_of(boot_number: u8, state: Option<InstanceState>, store: StoreStatus, can_start: CanStart) -> AgentReport {
    let mut details = GuestDetails { files: vec![disk()], ..GuestDetails::default() };
    *details.notes.record = Some(Box::new(RecordFacts::default()));
    let mut report = list(boot_number, &[1][..usize::from(state.is_some())], state.unwrap_or(Stopped), &details);
    let host = host_details(&mut report);
    host.offer(Resource::Mount, [MOUNT.to_string()]);
    let stores = [(disk().store().unwrap(), StoreReading::with_problem(store, ""))].into();
    host.storage = Added(Some(StorageReport { stores, ..StorageReport::default() }));
    let answers = [(instance(1), StartAnswer { fingerprint: 0, can_start })].into();
    *host.start_checks = Some(StartChecks { answers, ..StartChecks::default() });
    report
}

fn target_says(rig: &mut Rig, number: u8, can_start: CanStart) {
    let report = report_of(number, None, StoreStatus::Reached, can_start);
    rig.ok(Change::AgentReport { host: host(number), report });
}

fn owner_lists(boot_number: u8, state: InstanceState, store: StoreStatus) -> AgentReport {
    report_of(boot_number, Some(state), store, CanStart::Yes)
}

/// host1 has rebooted, and host2 could start its guest.
fn rebooted() -> Rig {
    let mut rig = site();
    send(&mut rig, 1, owner_lists(1, Running, StoreStatus::Reached));
    target_says(&mut rig, 2, CanStart::Yes);
    reboot_in_order(&mut rig, owner_lists(11, Stopped, StoreStatus::Failed));
    rig
}

/// Fails each start on the guest's owner for some seconds, or until the reconciler gives the guest up. Returns the times
/// of the starts, and the target.
fn fail_starts(rig: &mut Rig, failing: &AgentReport, failure: &str, seconds: u64) -> (Vec<u64>, Option<ReconcileStep>) {
    let owner = (1..=3).find(|number| host(*number) == first(rig).owner).unwrap();
    let mut starts = Vec::new();
    for second in 0..seconds {
        for _ in 0..2 {
            for step in rig.reconcile() {
                if matches!(step, ReconcileStep::GiveUp(_)) {
                    return (starts, Some(step));
                }
                if step == ReconcileStep::Start {
                    starts.push(second);
                    answer_with(rig, owner, failing.clone(), failure);
                }
            }
        }
        rig.clock += 1000;
    }
    (starts, None)
}

fn fail_after_reboot(rig: &mut Rig, failure: &str, seconds: u64) -> (Vec<u64>, Option<ReconcileStep>) {
    fail_starts(rig, &owner_lists(11, Crashed, StoreStatus::Failed), failure, seconds)
}

/// Lets the owner release the guest, and the target define it.
fn complete_move(rig: &mut Rig, from: u8, released: AgentReport, to: u8) {
    answer_with(rig, from, released, "");
    answer_with(rig, to, owner_lists(to, Stopped, StoreStatus::Reached), "");
    assert_eq!(first(rig).owner, host(to));
}

#[test]
fn the_owner_gives_a_guest_up_after_a_start_that_fails_90_s_into_a_targets_yes() {
    let mut rig = rebooted();
    let outcome = fail_after_reboot(&mut rig, "no disk", 600);
    assert_eq!(outcome, (vec![0, 5, 10, 15, 23, 35, 53, 80, 90], Some(ReconcileStep::GiveUp(host(2)))));
    assert_eq!(
        rig.state.custody(&host(1), boot(11), &[instance(1)]).guests[&instance(1)].location,
        Location::Undecided
    );

    complete_move(&mut rig, 1, owner_lists(11, Crashed, StoreStatus::Failed), 2);
    assert_eq!(rig.reconcile(), [ReconcileStep::Start]);
    answer_with(&mut rig, 2, owner_lists(2, Running, StoreStatus::Reached), "");
    let incidents =
        Vec::from_iter(rig.state.recorded_incidents().map(|incident| (incident.cause, incident.ended.is_some())));
    assert_eq!((incidents, desired(&rig).outage_cause()), (vec![(IncidentCause::FailedStart, true)], None));
}

#[test]
fn retries_back_off_to_three_minutes_and_make_no_events() {
    let mut rig = rebooted();
    target_says(&mut rig, 2, CanStart::No("no disk".into()));
    fail_after_reboot(&mut rig, "no disk", 10);
    let last_event = rig.state.last_event();
    let (starts, step) = fail_after_reboot(&mut rig, "no disk", 3600);
    let longest_pause = starts.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert_eq!((longest_pause, step, rig.state.last_event()), (Some(180), None, last_event));
    assert!(rig.state.guest_problems()[0].text.ends_with("it fails to start on host1 (no disk)"));

    send(&mut rig, 1, owner_lists(11, Crashed, StoreStatus::Reached));
    assert!(wait_for_step(&mut rig, 100).0 <= 5, "the storage is back");
}

#[test]
fn a_yes_counts_only_from_its_last_beginning() {
    let mut rig = rebooted();
    assert_eq!(fail_after_reboot(&mut rig, "no disk", 60).1, None);
    target_says(&mut rig, 2, CanStart::No("no disk".into()));
    target_says(&mut rig, 2, CanStart::Yes);
    let (starts, step) = fail_after_reboot(&mut rig, "no disk", 600);
    assert_eq!((starts.last(), step), (Some(&90), Some(ReconcileStep::GiveUp(host(2)))));
}

#[test]
fn a_lock_a_brake_or_an_unanswered_start_moves_no_guest() {
    assert_eq!(fail_after_reboot(&mut rebooted(), LOCKED, 600).1, None);

    let mut rig = rebooted();
    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("disks".into()) });
    assert_eq!(fail_after_reboot(&mut rig, "no disk", 600).1, None);

    let mut rig = rebooted();
    fail_after_reboot(&mut rig, "no disk", 85);
    assert_eq!(wait_for_step(&mut rig, 100).1, [ReconcileStep::Start]);
    assert_eq!(wait_for_step(&mut rig, 600).1, NO_STEP);
    let refusal = rig.refused(request(GuestAction::Migrate(Box::new(Migration::offline(host(2))))));
    assert!(refusal.to_string().ends_with("it is being started"), "{refusal}");
}

#[test]
fn a_guest_that_ran_in_this_boot_on_failed_storage_does_not_leave() {
    for (store, may_leave) in [(StoreStatus::Failed, false), (StoreStatus::Reached, true)] {
        let mut rig = site();
        send(&mut rig, 1, owner_lists(1, Running, StoreStatus::Reached));
        target_says(&mut rig, 2, CanStart::Yes);
        let crashed = owner_lists(1, Crashed, store);
        send(&mut rig, 1, crashed.clone());
        assert_eq!(fail_starts(&mut rig, &crashed, "no bridge", 600).1.is_some(), may_leave);
        let by_hand = rig.apply(request(GuestAction::Migrate(Box::new(Migration::offline(host(2))))));
        assert_eq!(by_hand.reply.is_ok(), may_leave, "{by_hand:?}");
    }
}

#[test]
fn a_guest_that_no_host_can_start_stays_after_its_second_move() {
    let mut rig = rebooted();
    fail_after_reboot(&mut rig, "bad XML", 600);
    complete_move(&mut rig, 1, owner_lists(11, Crashed, StoreStatus::Failed), 2);
    target_says(&mut rig, 3, CanStart::Yes);
    let on_second = owner_lists(2, Crashed, StoreStatus::Reached);
    assert_eq!(fail_starts(&mut rig, &on_second, "bad XML", 600).1, Some(ReconcileStep::GiveUp(host(3))));
    complete_move(&mut rig, 2, on_second, 3);

    // The end of a maintenance makes the cluster forget a host's refusals.
    rig.ok(Change::HostMaintenance { host: host(2), reason: None });
    assert_eq!(fail_starts(&mut rig, &owner_lists(3, Crashed, StoreStatus::Reached), "bad XML", 1000).1, None);
}

#[test]
fn a_move_that_its_target_never_answers_is_called_off() {
    let mut rig = rebooted();
    fail_after_reboot(&mut rig, "no disk", 600);
    answer_with(&mut rig, 1, owner_lists(11, Crashed, StoreStatus::Failed), "");
    assert_eq!(wait_for_step(&mut rig, 600), (120, vec![ReconcileStep::Start]));
    assert_eq!(due(&rig), [GuestAction::Restart]);
}

#[test]
fn an_operators_failed_start_changes_nothing_and_a_fence_recovers_the_guest() {
    let mut rig = rebooted();
    fail_after_reboot(&mut rig, "no disk", 1);
    rig.ok(request(GuestAction::Start));
    answer_with(&mut rig, 1, owner_lists(11, Stopped, StoreStatus::Failed), "no disk");
    assert_eq!(intent_and_outage(&rig), (Intent::FoundRunning, Some(OutageCause::HostBoot)));
    rig.fence(1);
    assert!(first(&rig).recovery.is_some());
}
