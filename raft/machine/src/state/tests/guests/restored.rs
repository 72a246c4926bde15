//! Guests after a restore of the cluster.

use super::*;
use crate::command::Verdict;
use crate::state::{Record, State};

/// Guest 1 ran on host 1. No host has reported since.
fn restored() -> Rig {
    let mut rig = site();
    restore(&mut rig);
    rig
}

fn restore(rig: &mut Rig) {
    let rows = rig.state.restored_hosts_and_guests(rig.state.cluster().unwrap().applied);
    let kept = rig.state.records().into_iter().filter(|record| !matches!(record, Record::Fence(_)));
    rig.state = State::from_records(kept.chain(rows));
}

fn defined(boot_number: u8, state: InstanceState, definition: &str) -> AgentReport {
    let mut report = list(boot_number, &[1], state, &GuestDetails::default());
    report.instances[0].definition = definition.into();
    report
}

fn is_down(rig: &Rig) -> bool {
    rig.state
        .guest_problems()
        .iter()
        .any(|problem| problem.instance == instance(1) && problem.text.starts_with("is down"))
}

fn admit(rig: &mut Rig, number: u8, report: AgentReport) {
    let boot = report.boot;
    rig.ok(Change::Disarm { reason: "restored".into() });
    send(rig, number, report);
    rig.vote_all(number, Verdict::Alive { boot });
    rig.ok(Change::HostAdmit { host: host(number), boot });
}

#[test]
fn a_leftover_definition_does_not_become_the_truth_and_the_guest_waits_for_every_host() {
    let mut rig = restored();
    send(&mut rig, 2, defined(2, InstanceState::Stopped, "<old/>"));
    assert_eq!((&first(&rig).owner, &*first(&rig).definition, is_down(&rig)), (&host(1), "<domain/>", true));
    assert_eq!([1, 2].map(|number| rig.state.host(&host(number)).unwrap().is_only_restored()), [true, false]);
    rig.vote_all(1, Verdict::Unreachable);
    rig.ok(Change::HostConfirmDead { host: host(1), reason: "burnt".into(), boot: None });
    assert_eq!(first(&rig).recovery, None);
    assert!(rig.refused(request(GuestAction::Start)).to_string().contains("instance confirm-disks"));
    assert!(rig.refused(request(GuestAction::ConfirmDisks)).to_string().contains("since the restore: host3."));

    send(&mut rig, 3, running(3, &[3]));
    rig.ok(request(GuestAction::ConfirmDisks));
    assert!(first(&rig).recovery.is_some() && !first(&rig).is_unconfirmed());
}

#[test]
fn a_running_copy_is_adopted_with_its_own_definition_also_after_a_reboot() {
    for boot_number in [2, 12] {
        let mut rig = restored();
        let report = defined(boot_number, InstanceState::Running, "<new/>");
        admit(&mut rig, 2, report);
        let guest = first(&rig);
        assert_eq!((&guest.owner, &*guest.definition, guest.state), (&host(2), "<new/>", InstanceState::Running));
        assert!(!guest.is_unconfirmed());
    }
}

#[test]
fn its_owner_starts_it_only_after_the_confirmation_and_from_its_own_definition() {
    let mut rig = restored();
    let mut report = defined(11, InstanceState::Crashed, "<new/>");
    Arc::make_mut(report.instances[0].details.as_mut().unwrap()).start_deferred = true;
    admit(&mut rig, 1, report);
    (2..=3).for_each(|number| send(&mut rig, number, running(number, &[number])));
    let offered = |rig: &Rig| {
        let record = rig.state.guest_record(&host(1), instance(1)).unwrap();
        (record.ownership.location, record.requests.len(), record.definition)
    };
    assert_eq!(offered(&rig), (Location::Undecided, 0, String::new()));
    rig.ok(request(GuestAction::ConfirmDisks));
    assert_eq!(offered(&rig), (Location::Here, 1, "<new/>".into()));
}

#[test]
fn a_second_restore_keeps_the_wish_to_run_and_a_stop_ends_it() {
    let mut rig = restored();
    restore(&mut rig);
    assert!(is_down(&rig));
    rig.ok(request(GuestAction::Shutdown));
    assert!(!is_down(&rig) && first(&rig).is_unconfirmed());
    (1..=3).for_each(|number| send(&mut rig, number, running(number, &[])));
    rig.ok(request(GuestAction::ConfirmDisks));
    assert_eq!(first(&rig).requested_power(), None);
}

#[test]
fn a_fence_from_before_the_backup_accounts_for_no_host() {
    let mut rig = site();
    rig.fence(1);
    restore(&mut rig);
    (2..=3).for_each(|number| send(&mut rig, number, running(number, &[number])));
    assert!(is_down(&rig));
    assert!(rig.refused(request(GuestAction::ConfirmDisks)).to_string().contains("since the restore: host1."));
}

#[test]
fn the_guard_stays_in_force_on_a_host_that_is_not_admitted_again_yet() {
    let mut rig = site();
    let update = |table: &GuardTable, rig: &Rig| {
        let custody = rig.state.custody(&host(2), boot(2), &[instance(1)]);
        table.updated(rig.state.cluster().unwrap().applied, boot(2), &custody, |_| true).unwrap_or(table.clone())
    };
    let before = update(&GuardTable::default(), &rig);
    restore(&mut rig);
    send(&mut rig, 2, defined(2, InstanceState::Stopped, "<old/>"));
    let after = update(&before, &rig);
    assert!(before.enforced && after.enforced);
    assert_eq!(after.guests[&instance(1)].location, Location::Elsewhere(host(1)));
}
