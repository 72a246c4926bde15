//! Migrations of which the log knows only one end.

use super::*;
use crate::added::Added;
use crate::command::Verdict;
use crate::definitions::DefinitionReport;
use crate::desired::OutageCause;
use crate::outcome::InstanceState::{Crashed, Migrated, Moving, Running, Stopped};
use crate::time::Millis;

fn report(rig: &mut Rig, report: DefinitionReport) {
    rig.ok(Change::Definitions { host: host(1), boot: boot(1), report });
}

/// Has host1 report that its guest has been leaving for this many seconds.
fn report_leaving(rig: &mut Rig, seconds: u64) {
    let leaving = Added([(instance(1), Millis(seconds * 1000))].into());
    report(rig, DefinitionReport { leaving, ..DefinitionReport::default() });
}

/// Returns the report of host2, with its own guest and one that is on its way in.
fn receiving(guest: u8) -> AgentReport {
    let mut report = running(2, &[2, guest]);
    report.instances.iter_mut().filter(|row| row.id == instance(guest)).for_each(|row| row.state = Moving);
    report
}

#[track_caller]
fn is_left_to_a_person(rig: &Rig, number: u8) {
    let guest = rig.state.instance(&instance(number)).unwrap();
    assert_eq!((guest.state, &guest.recovery), (Migrated, &None));
    assert_eq!(rig.state.outage_of(guest.id).unwrap().cause, OutageCause::LostInMigration);
    let problems = rig.state.guest_problems();
    let problem = problems.iter().find(|problem| problem.instance == guest.id).unwrap();
    assert_eq!(problem.kind, ProblemKind::Down);
    assert!(problem.text.contains("in the middle of a migration"), "{}", problem.text);
}

/// Has a host that is up list its own guest again, in an inventory from after the last entry.
fn list_again(rig: &mut Rig, number: u8) {
    repeat(rig, number, running(number, &[number]));
}

#[test]
fn a_guest_that_was_leaving_for_an_unknown_host_starts_only_on_an_operators_word() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    rig.fence(1);
    list_again(&mut rig, 2);
    list_again(&mut rig, 3);
    is_left_to_a_person(&rig, 1);
    assert_eq!(rig.state.incident_of_guest(instance(1)), rig.state.incident_of_host(&host(1)));

    rig.ok(request(GuestAction::Start));
    assert!(first(&rig).recovery.is_some());
}

#[test]
fn such_a_guest_can_be_left_down_or_turn_up_on_a_host() {
    let lost = || {
        let mut rig = site();
        report_leaving(&mut rig, 0);
        rig.fence(1);
        rig
    };
    let mut stopped = lost();
    stopped.ok(request(GuestAction::Shutdown));
    assert_eq!(stopped.state.guest_problems(), []);

    let mut found = lost();
    send(&mut found, 2, running(2, &[1, 2]));
    assert_eq!((&first(&found).owner, found.state.guest_problems()), (&host(2), vec![]));
}

#[test]
fn such_a_guest_is_not_started_again_after_its_hosts_reboot() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    desired::reboot_in_order(&mut rig, list(11, &[1], Stopped, &GuestDetails::default()));
    list_again(&mut rig, 2);
    list_again(&mut rig, 3);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_guest_is_recovered_if_its_migration_had_failed() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    report(&mut rig, DefinitionReport { stayed: Added([instance(1)].into()), ..DefinitionReport::default() });
    rig.fence(1);
    assert!(first(&rig).recovery.is_some());
}

/// Returns the report of host1 after its guest has migrated away.
fn departed() -> AgentReport {
    list(1, &[1], Migrated, &GuestDetails::default())
}

#[test]
fn the_death_of_a_host_with_an_unfinished_copy_does_not_start_a_guest_that_was_leaving() {
    for (has_departed, source_dies) in [(true, false), (true, true), (false, true)] {
        let mut rig = site();
        send(&mut rig, 2, receiving(1));
        report_leaving(&mut rig, 0);
        if has_departed {
            send(&mut rig, 1, departed());
        }
        if source_dies {
            rig.fence(1);
        }
        rig.fence(2);
        let as_of = Some(rig.state.cluster().unwrap().applied);
        if !source_dies {
            rig.ok(Change::AgentReport { host: host(1), report: AgentReport { as_of, ..departed() } });
        }
        list_again(&mut rig, 3);
        assert_eq!((first(&rig).state, &first(&rig).recovery), (Migrated, &None));
        let problems = rig.state.guest_problems();
        assert!(problems.iter().any(|problem| problem.instance == instance(1) && problem.kind == ProblemKind::Down));

        rig.ok(request(GuestAction::Start));
        assert!(first(&rig).recovery.is_some() || first(&rig).requested_power() == Some(true));
    }
}

/// Has a host list its guests again, in an inventory from after the last entry.
fn repeat(rig: &mut Rig, number: u8, report: AgentReport) {
    let report = AgentReport { as_of: Some(rig.state.cluster().unwrap().applied), ..report };
    rig.ok(Change::AgentReport { host: host(number), report });
}

#[test]
fn a_host_that_dies_with_an_unfinished_copy_has_lost_the_guest_only_if_the_cluster_had_sent_it_there() {
    for (target, has_returned) in [(None, false), (Some(2), false), (Some(2), true), (Some(3), false)] {
        let mut rig = site();
        if let Some(target) = target {
            rig.ok(request(drain::migrate(target, &[])));
            drain::answer(&mut rig, target, "");
            drain::answer(&mut rig, 1, "");
        }
        if has_returned {
            repeat(&mut rig, 1, running(1, &[1]));
        }
        send(&mut rig, 2, receiving(1));
        send(&mut rig, 1, departed());
        rig.fence(2);
        repeat(&mut rig, 1, departed());
        list_again(&mut rig, 3);
        assert_eq!(first(&rig).recovery.is_some(), target == Some(2) && !has_returned, "{target:?} {has_returned}");
    }
}

/// Returns a site whose guest has left during an ordered migration to host2, which has died. Its source has not answered.
fn with_an_unanswered_migration() -> Rig {
    let mut rig = site();
    rig.ok(request(drain::migrate(2, &[])));
    drain::answer(&mut rig, 2, "");
    send(&mut rig, 2, receiving(1));
    send(&mut rig, 1, departed());
    rig.fence(2);
    repeat(&mut rig, 1, departed());
    list_again(&mut rig, 3);
    rig
}

#[test]
fn an_order_explains_a_departure_only_once_its_source_has_seen_it_succeed() {
    for failure in ["", "it has left while the agent was not watching"] {
        let mut rig = with_an_unanswered_migration();
        assert_eq!(first(&rig).recovery, None);
        let token = first(&rig).tracking.requests[0].token;
        let results = vec![RequestResult { instance: instance(1), token, failure: failure.into() }];
        let details = Added(Some(Arc::new(HostDetails { results, ..HostDetails::default() })));
        send(&mut rig, 1, AgentReport { details, ..departed() });
        assert_eq!(first(&rig).recovery.is_some(), failure.is_empty());
        assert_eq!(rig.state.may_have_left(first(&rig)), !failure.is_empty());
    }

    let mut rig = with_an_unanswered_migration();
    rig.fence(1);
    list_again(&mut rig, 3);
    assert_eq!((first(&rig).state, &first(&rig).recovery), (Migrated, &None));
    assert!(rig.state.may_have_left(first(&rig)));
}

#[test]
fn a_stop_that_waits_for_a_guests_start_follows_that_guest_to_another_host() {
    let mut rig = site();
    let token = rig.fence(1);
    let to = Destination::Host { host: host(3), boot: boot(3) };
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    rig.ok(request(GuestAction::Destroy));
    pass_on(&mut rig);
    assert_eq!((&first(&rig).recovery, first(&rig).requested_power()), (&None, Some(false)));
}

#[test]
fn an_inventory_from_before_a_departure_by_hand_does_not_show_where_the_guest_has_died() {
    let mut rig = site();
    send(&mut rig, 2, running(2, &[1, 2]));
    send(&mut rig, 1, departed());
    rig.fence(2);
    repeat(&mut rig, 1, departed());
    list_again(&mut rig, 3);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_guest_that_is_started_again_on_its_owner_has_not_left() {
    let mut rig = site();
    send(&mut rig, 1, list(1, &[1], Moving, &GuestDetails::default()));
    rig.fence(1);
    assert!(first(&rig).recovery.is_some());
}

fn guard_location(rig: &Rig) -> Location {
    rig.state.custody(&host(1), boot(1), &[instance(1)]).guests[&instance(1)].location.clone()
}

#[test]
fn a_refused_start_does_not_bring_back_a_guest_that_has_migrated_away() {
    let mut rig = site();
    send(&mut rig, 1, departed());
    repeat(&mut rig, 1, list(1, &[1], Crashed, &GuestDetails::default()));
    assert_eq!((first(&rig).state, guard_location(&rig)), (Migrated, Location::Migrated));
}

#[test]
fn the_guard_refuses_a_guest_that_has_crashed_while_it_was_leaving() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    assert_eq!(guard_location(&rig), Location::Here);
    send(&mut rig, 1, list(1, &[1], Crashed, &GuestDetails::default()));
    assert_eq!(guard_location(&rig), Location::Migrated);
}

/// Has the guest of host1, which is not heard, run on host2 and leave from there.
fn pass_on(rig: &mut Rig) {
    send(rig, 2, running(2, &[1, 2]));
    repeat(rig, 2, passed_on());
}

fn passed_on() -> AgentReport {
    let mut report = running(2, &[1, 2]);
    report.instances[0].state = Migrated;
    report
}

#[test]
fn a_guest_that_another_host_has_passed_on_is_neither_recovered_nor_started_after_a_reboot() {
    let mut fenced = site();
    pass_on(&mut fenced);
    fenced.fence(1);
    is_left_to_a_person(&fenced, 1);
    fenced.ok(request(GuestAction::Start));
    assert!(first(&fenced).recovery.is_some());

    let mut rebooted = site();
    pass_on(&mut rebooted);
    desired::reboot_in_order(&mut rebooted, list(11, &[1], Stopped, &GuestDetails::default()));
    is_left_to_a_person(&rebooted, 1);
}

#[test]
fn the_news_that_a_guest_was_passed_on_ends_its_recovery() {
    let mut rig = site();
    rig.fence(1);
    assert!(first(&rig).recovery.is_some());
    pass_on(&mut rig);
    is_left_to_a_person(&rig, 1);

    // The dead owner's inventory raises a claim. One more report settles it, and starts nothing.
    send(&mut rig, 2, passed_on());
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_guest_that_was_passed_on_back_to_its_owner_is_protected_again_by_the_next_inventory() {
    let mut rig = site();
    pass_on(&mut rig);
    assert!(rig.state.unlisted().contains_key(&host(1)));
    send(&mut rig, 1, running(1, &[1]));
    rig.fence(1);
    assert!(first(&rig).recovery.is_some());
}

#[test]
fn a_guest_that_leaves_a_host_before_that_host_owns_it_is_not_recovered() {
    for becomes_owner in [true, false] {
        let mut rig = site();
        send(&mut rig, 2, running(2, &[1, 2]));
        let leaving = Added([(instance(1), Millis(0))].into());
        let report = DefinitionReport { leaving, ..DefinitionReport::default() };
        rig.ok(Change::Definitions { host: host(2), boot: boot(2), report });
        if becomes_owner {
            send(&mut rig, 1, departed());
            list_both_again(&mut rig);
            assert_eq!(first(&rig).owner, host(2));
        }
        rig.fence(2);
        if !becomes_owner {
            send(&mut rig, 1, departed());
        }
        list_again(&mut rig, 3);
        assert_eq!((first(&rig).state, &first(&rig).recovery), (Migrated, &None));
    }
}

/// Has host2 list host1's guest beside its own, in an inventory from after the last entry.
fn list_both_again(rig: &mut Rig) {
    repeat(rig, 2, running(2, &[1, 2]));
}

#[test]
fn a_host_that_ran_the_guest_of_a_silent_source_must_list_it_again_before_its_own_death_starts_the_guest() {
    for has_stayed in [true, false] {
        let mut rig = site();
        report_leaving(&mut rig, 0);
        list_both_again(&mut rig);
        assert!(rig.state.may_have_left(first(&rig)));
        rig.fence(1);
        assert_eq!((&first(&rig).owner, first(&rig).state, &first(&rig).recovery), (&host(2), Running, &None));
        if has_stayed {
            list_both_again(&mut rig);
        }
        rig.fence(2);
        assert_eq!(first(&rig).recovery.is_some(), has_stayed);
    }
}

#[test]
fn a_report_that_omits_a_leaving_guest_does_not_make_it_stay() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    report(&mut rig, DefinitionReport::default());
    rig.fence(1);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_silent_host_that_lists_a_guest_from_an_earlier_migration_is_not_its_target() {
    let mut rig = site();
    send(&mut rig, 2, receiving(1));
    report_leaving(&mut rig, 0);
    rig.fence(1);
    is_left_to_a_person(&rig, 1);
    let why = &rig.state.guest_problems()[0].text;
    assert!(why.contains("host2 last reported an unfinished copy of it"), "{why}");

    list_again(&mut rig, 2);
    list_again(&mut rig, 3);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn an_unfinished_copy_does_not_make_its_host_the_target_however_new_it_is() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    send(&mut rig, 2, receiving(1));
    send(&mut rig, 2, running(2, &[2]));
    rig.fence(1);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_note_ends_when_another_host_owns_the_guest_but_not_by_an_inventory_from_before_its_last_move() {
    let mut rig = site();
    let before = Some(rig.state.cluster().unwrap().applied);
    report_leaving(&mut rig, 0);
    for (from, to) in [(1, 2), (2, 1)] {
        let mut left = running(from, &[1, 2]);
        left.instances.truncate(from.into());
        left.instances[0].state = Migrated;
        send(&mut rig, from, left);
        // The migration is over, so its source no longer reports it.
        report(&mut rig, DefinitionReport::default());
        send(&mut rig, to, running(to, &[1, 2][..to.into()]));
        assert_eq!(first(&rig).owner, host(to));
    }
    assert!(!rig.state.may_have_left(first(&rig)));

    report_leaving(&mut rig, 1);
    rig.ok(Change::AgentReport { host: host(2), report: AgentReport { as_of: before, ..running(2, &[1, 2]) } });
    assert!(rig.state.may_have_left(first(&rig)));
}

#[test]
fn a_leaving_guest_that_crashes_is_neither_restarted_nor_recovered() {
    let mut rig = site();
    report_leaving(&mut rig, 0);
    send(&mut rig, 1, list(1, &[1], Crashed, &GuestDetails::default()));
    assert_eq!(rig.state.outage_of(instance(1)).unwrap().cause, OutageCause::LostInMigration);
    assert!(!rig.state.awaits_start(first(&rig)));
    rig.fence(1);
    is_left_to_a_person(&rig, 1);
}

#[test]
fn a_new_guest_is_named_if_its_host_dies_while_it_starts_or_arrives() {
    let mut rig = site();
    let mut untagged = receiving(7);
    untagged.instances[1].ha_enabled = false;
    send(&mut rig, 2, untagged);
    send(&mut rig, 2, receiving(7));
    assert_eq!(rig.state.guest_problems(), []);
    rig.fence(2);
    list_again(&mut rig, 1);
    list_again(&mut rig, 3);
    is_left_to_a_person(&rig, 7);

    send(&mut rig, 1, running(1, &[1, 7]));
    let found = rig.state.instance(&instance(7)).unwrap();
    assert_eq!((&found.owner, found.state, &*found.definition), (&host(1), Running, "<domain/>"));
    assert!(rig.state.outage_of(found.id).is_none());
}

#[test]
fn a_new_guest_whose_arrival_fails_is_named_only_if_its_source_may_be_a_silent_host() {
    let mut with_a_definition = receiving(7);
    with_a_definition.instances[1].state = Stopped;
    for (is_silent, afterwards) in [(false, running(2, &[2])), (true, running(2, &[2])), (true, with_a_definition)] {
        let mut rig = site();
        for number in 1..=3 {
            rig.vote_all(number, Verdict::Alive { boot: boot(number) });
        }
        send(&mut rig, 2, receiving(7));
        if is_silent {
            rig.fence(1);
        }
        send(&mut rig, 2, afterwards);
        assert_eq!(rig.state.instance(&instance(7)).is_some(), is_silent);
        if is_silent {
            is_left_to_a_person(&rig, 7);
        }
    }
}
