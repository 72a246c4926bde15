//! Guests that their owner reports as migrated away, and that no host has listed as running since.

use super::{list, migration_with_source, owner, report, send_requested_inventories};
use crate::command::{AgentReport, Change, Verdict};
use crate::event::Event;
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::state::tests::recovery::{plan, to};
use crate::state::tests::rig::{Rig, boot, host, instance};
use crate::state::{HostState, awaited_inventories};
use crate::token::{LogIndex, Token};

/// Admits a fenced host again in its second boot. Returns the entry that reported it.
fn readmit(rig: &mut Rig, number: u8) -> LogIndex {
    let second = 10 + number;
    report(rig, number, Rig::list(second, &[]));
    let reported = LogIndex(rig.index);
    rig.vote_all(number, Verdict::Alive { boot: boot(second) });
    rig.clock += 60_000;
    rig.ok(Change::HostAdmit { host: host(number), boot: boot(second) });
    reported
}

#[test]
fn departed_guest_is_recovered_when_its_target_dies() {
    for says_so_before in [true, false] {
        let mut rig =
            migration_with_source(if says_so_before { InstanceState::Migrated } else { InstanceState::Running });
        assert_eq!(owner(&rig, 2).0, host(2));
        let token = rig.fence(3);
        assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)), "it may have gone back");
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        assert_eq!(owner(&rig, 2).0, host(2), "the others may have it");
        send_requested_inventories(&mut rig);
        assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
        rig.ok(plan(token, 2, to(1, 1)));
    }
}

#[test]
fn guest_that_migrated_to_a_third_host_is_not_recovered() {
    for late in [false, true] {
        let mut rig = migration_with_source(InstanceState::Running);
        let token = rig.fence(3);
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        if late {
            rig.lose(1);
            send_requested_inventories(&mut rig);
            assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated), "host 1 may have it");
            rig.vote_all(1, Verdict::Alive { boot: boot(1) });
        }
        rig.report(1, 1, &[1, 2]);
        send_requested_inventories(&mut rig);
        assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
        assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)));
    }
}

#[test]
fn departed_guest_is_not_marked_stopped_by_its_owners_later_inventories() {
    for later in [Rig::list(2, &[]), list(2, InstanceState::Stopped, &[])] {
        let mut rig = migration_with_source(InstanceState::Migrated);
        report(&mut rig, 2, later.clone());
        assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated));
        let token = rig.fence(3);
        report(&mut rig, 2, later);
        send_requested_inventories(&mut rig);
        rig.ok(plan(token, 2, to(1, 1)));
    }
    let mut rig = migration_with_source(InstanceState::Migrated);
    report(&mut rig, 2, Rig::list(2, &[2]));
    report(&mut rig, 2, Rig::list(2, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped), "it was back, and ended");
}

#[test]
fn departed_guest_is_not_recovered_when_its_source_dies() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    let token = rig.fence(2);
    assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)));
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn departed_guest_is_recovered_when_source_and_target_both_die() {
    for owner_first in [true, false] {
        let mut rig = migration_with_source(InstanceState::Migrated);
        let (first, second) = if owner_first { (2, 3) } else { (3, 2) };
        rig.fence(first);
        let token = rig.fence(second);
        send_requested_inventories(&mut rig);
        let fence =
            if owner_first { token } else { rig.state.instance(&instance(2)).unwrap().recovery.clone().unwrap().fence };
        rig.ok(plan(fence, 2, to(1, 1)));
        assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
    }
}

#[test]
fn guest_that_stopped_during_a_migration_stays_stopped_when_both_hosts_die() {
    for (first, second) in [(2, 3), (3, 2)] {
        let mut rig = migration_with_source(InstanceState::Stopped);
        rig.fence(first);
        let token = rig.fence(second);
        assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)));
        assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));
        if second == 2 {
            assert_eq!(awaited_inventories(&rig.state).count(), 0, "nothing is left to tell");
        }
    }
}

#[test]
fn claim_is_resolved_after_the_dead_target_is_readmitted() {
    for (told, is_recovered) in [(InstanceState::Migrated, true), (InstanceState::Stopped, false)] {
        let mut rig = migration_with_source(InstanceState::Running);
        let token = rig.fence(3);
        rig.ok(plan(token, 3, to(1, 1)));
        rig.report(1, 1, &[1, 3]);
        readmit(&mut rig, 3);
        assert_eq!(rig.state.host(&host(3)).unwrap().state, HostState::Up { boot: boot(13) });
        let death = rig.state.instance(&instance(2)).unwrap().may_have_died.clone().unwrap();
        assert!(death.on_its_way);
        report(&mut rig, 2, list(2, told, &[]));
        send_requested_inventories(&mut rig);
        assert_eq!(rig.state.instance(&instance(2)).unwrap().recovery.is_some(), is_recovered);
        assert_eq!(rig.state.instance(&instance(2)).unwrap().may_have_died, None);
        if is_recovered {
            rig.ok(plan(token, 2, to(1, 1)));
        }
    }
}

#[test]
fn departed_guest_is_recovered_when_its_target_reboots() {
    for boots in [&[13][..], &[13, 14]] {
        let mut rig = migration_with_source(InstanceState::Migrated);
        for number in boots {
            report(&mut rig, 3, Rig::list(*number, &[]));
        }
        let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
        rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
        let token = Token(LogIndex(rig.index));
        rig.ok(Change::FenceNewBoot { token, boot: boot(*boots.last().unwrap()) });
        rig.report(2, 2, &[]);
        send_requested_inventories(&mut rig);
        rig.ok(plan(token, 2, to(1, 1)));
    }
}

#[test]
fn guest_is_recovered_from_a_rebooted_target_after_a_late_inventory_changed_its_owner() {
    let mut rig = migration_with_source(InstanceState::Running);
    report(&mut rig, 3, Rig::list(13, &[]));
    rig.report(1, 1, &[1, 2]);
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running));
    report(&mut rig, 3, Rig::list(14, &[]));
    let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
    rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
    let token = Token(LogIndex(rig.index));
    rig.ok(Change::FenceNewBoot { token, boot: boot(14) });
    report(&mut rig, 1, list(1, InstanceState::Migrated, &[1]));
    send_requested_inventories(&mut rig);
    rig.ok(plan(token, 2, to(2, 2)));
}

#[test]
fn guest_is_recovered_when_its_migration_back_never_completes() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated), "it is not back yet");
    let token = rig.fence(3);
    rig.report(2, 2, &[]);
    send_requested_inventories(&mut rig);
    rig.ok(plan(token, 2, to(1, 1)));
}

/// Instance 2 left its owner for a host that nobody knows of, and is on its way from there to host 3.
fn on_its_way_from_elsewhere() -> Rig {
    let mut rig = Rig::green();
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    assert_eq!(rig.state.instance(&instance(2)).unwrap().left_at, Some(LogIndex(rig.index)));
    report(&mut rig, 3, list(3, InstanceState::Moving, &[3]));
    rig
}

#[test]
fn guest_incoming_from_an_unknown_host_is_not_recovered_while_that_host_may_run_it() {
    for reboots in [false, true] {
        let mut rig = on_its_way_from_elsewhere();
        let token = if reboots {
            report(&mut rig, 3, Rig::list(13, &[]));
            let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
            rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
            let token = Token(LogIndex(rig.index));
            rig.ok(Change::FenceNewBoot { token, boot: boot(13) });
            token
        } else {
            rig.fence(3)
        };
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)), "reboots: {reboots}");
        rig.fence(2);
        assert!(matches!(rig.refused(plan(token, 2, to(1, 1))), Rejected::NoAssignment(_)), "reboots: {reboots}");
        rig.report(1, 1, &[1, 2]);
        assert_eq!(owner(&rig, 2), (host(1), InstanceState::Running), "it was there");
    }
}

#[test]
fn departure_index_is_cleared_on_return_and_set_by_the_next_departure() {
    let mut rig = on_its_way_from_elsewhere();
    report(&mut rig, 2, Rig::list(2, &[2]));
    assert_eq!(rig.state.instance(&instance(2)).unwrap().left_at, None);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    let left_at = LogIndex(rig.index);
    report(&mut rig, 2, Rig::list(2, &[]));
    assert_eq!(rig.state.instance(&instance(2)).unwrap().left_at, Some(left_at), "it left once");
    let token = rig.fence(3);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    send_requested_inventories(&mut rig);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn claim_of_the_host_that_ran_a_guest_survives_the_death_of_a_later_target() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    report(&mut rig, 1, list(1, InstanceState::Moving, &[1]));
    let first = rig.fence(3);
    rig.recover(first, 3, 2);
    rig.fence(1);
    let proven = LogIndex(rig.index);
    readmit(&mut rig, 3);
    let death = rig.state.instance(&instance(2)).unwrap().may_have_died.clone().unwrap();
    assert_eq!((death.host, death.on_its_way), (host(3), false));
    let too_early = AgentReport { as_of: Some(LogIndex(proven.0 - 1)), ..Rig::list(2, &[3]) };
    report(&mut rig, 2, too_early);
    assert_eq!(rig.state.instance(&instance(2)).unwrap().recovery, None, "the other host was not proven dead then");
    rig.report(2, 2, &[3]);
    assert!(rig.state.instance(&instance(2)).unwrap().recovery.is_some());
}

#[test]
fn guest_is_recovered_under_the_fence_of_the_host_that_ran_it_not_of_a_later_target() {
    for back in [&[][..], &[3], &[3, 1], &[1, 3]] {
        let mut rig = Rig::green();
        rig.report(3, 3, &[2, 3]);
        report(&mut rig, 1, list(1, InstanceState::Moving, &[1]));
        let first = rig.fence(3);
        rig.recover(first, 3, 2);
        let last = rig.fence(1);
        let proven = LogIndex(rig.index);
        rig.recover(last, 1, 2);
        let over_at = back.iter().map(|number| readmit(&mut rig, *number)).last().unwrap_or(proven);
        let too_early = AgentReport { as_of: Some(LogIndex(over_at.0 - 1)), ..Rig::list(2, &[1, 3]) };
        report(&mut rig, 2, too_early);
        assert_eq!(rig.state.instance(&instance(2)).unwrap().recovery, None, "admitted: {back:?}");
        rig.report(2, 2, &[1, 3]);
        let fence = rig.state.instance(&instance(2)).unwrap().recovery.clone().unwrap().fence;
        assert_eq!((fence, first < last), (first, true));
        assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
    }
}

/// Instance 2 was on host 3, which says so still, and its owner says what it has since.
fn migration_back_with_owner(state: InstanceState) -> Rig {
    let mut rig = Rig::green();
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    rig.report(3, 3, &[2, 3]);
    report(&mut rig, 2, list(2, state, &[]));
    rig
}

#[test]
fn guest_that_migrated_back_is_recovered_only_if_it_departed_again() {
    for (gone_as, is_recovered) in [(InstanceState::Stopped, false), (InstanceState::Migrated, true)] {
        for owner_dies in [true, false] {
            let mut rig = migration_back_with_owner(InstanceState::Running);
            report(&mut rig, 2, list(2, gone_as, &[]));
            rig.fence(3);
            if owner_dies {
                rig.fence(2);
            } else {
                report(&mut rig, 2, list(2, gone_as, &[]));
            }
            send_requested_inventories(&mut rig);
            let row = rig.state.instance(&instance(2)).unwrap();
            assert_eq!(row.recovery.is_some(), is_recovered, "{gone_as:?}, its owner dies: {owner_dies}");
        }
    }
}

#[test]
fn guest_that_migrated_back_and_stopped_is_not_given_to_its_former_host() {
    let mut rig = migration_back_with_owner(InstanceState::Running);
    let seen = rig.state.instance(&instance(2)).unwrap().seen_as_of.unwrap();
    assert_eq!(rig.state.unlisted(), [(host(3), seen)].into(), "it is asked what is there now");
    assert!(rig.state.refreshes_inventory(&host(3), &AgentReport { as_of: Some(seen), ..Rig::list(3, &[2, 3]) }));
    let mut is_there = rig.state.clone();
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Stopped));

    std::mem::swap(&mut rig.state, &mut is_there);
    rig.report(3, 3, &[2, 3]);
    assert_eq!(rig.state.unlisted(), [].into());
    rig.report(2, 2, &[]);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "it went there once more");
}

#[test]
fn reboot_of_a_former_host_recovers_a_guest_only_if_it_departed_again() {
    for (gone_as, is_recovered) in [(InstanceState::Stopped, false), (InstanceState::Migrated, true)] {
        for boots in [&[13][..], &[13, 14]] {
            let mut rig = migration_back_with_owner(InstanceState::Running);
            report(&mut rig, 2, list(2, gone_as, &[]));
            for number in boots {
                report(&mut rig, 3, Rig::list(*number, &[]));
            }
            let HostState::Lost { at, .. } = rig.state.host(&host(3)).unwrap().state else { panic!("it is lost") };
            rig.ok(Change::FenceDecide { host: host(3), lost_at: at });
            let token = Token(LogIndex(rig.index));
            rig.ok(Change::FenceNewBoot { token, boot: boot(*boots.last().unwrap()) });
            rig.report(2, 2, &[]);
            send_requested_inventories(&mut rig);
            let row = rig.state.instance(&instance(2)).unwrap();
            assert_eq!(row.recovery.is_some(), is_recovered, "{gone_as:?}, {boots:?}");
        }
    }
}

#[test]
fn guest_still_migrating_back_is_recovered_when_its_source_dies() {
    let mut rig = migration_back_with_owner(InstanceState::Moving);
    let token = rig.fence(3);
    rig.report(2, 2, &[]);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn crossing_migrations_cause_no_inventory_requests() {
    let mut rig = Rig::green();
    let crossing = |boot_number, comes: u8, stays: u8| {
        let mut report = Rig::list(boot_number, &[comes, stays]);
        report.instances[0].state = InstanceState::Moving;
        report
    };
    for _ in 0..2 {
        report(&mut rig, 2, crossing(2, 3, 2));
        report(&mut rig, 3, crossing(3, 2, 3));
        assert_eq!(rig.state.unlisted(), [].into());
    }
}

#[test]
fn owners_stale_inventory_does_not_count_as_a_migration_back() {
    let mut rig = Rig::green();
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    let before = LogIndex(rig.index);
    rig.report(3, 3, &[2, 3]);
    report(&mut rig, 2, AgentReport { as_of: Some(before), ..Rig::list(2, &[2]) });
    let token = rig.fence(3);
    rig.report(2, 2, &[]);
    rig.ok(plan(token, 2, to(1, 1)));
}

#[test]
fn unknown_guest_is_registered_by_its_target_and_not_by_its_source() {
    let mut rig = Rig::green();
    let mut gone = list(2, InstanceState::Migrated, &[2]);
    gone.instances[0].id = instance(7);
    report(&mut rig, 2, gone);
    assert_eq!(rig.state.instance(&instance(7)), None);
    rig.report(3, 3, &[3, 7]);
    assert_eq!(owner(&rig, 7), (host(3), InstanceState::Running));
}

#[test]
fn completed_migration_changes_the_owner_and_the_source_is_then_ignored() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    rig.report(3, 3, &[2, 3]);
    let moved = Event::InstanceMoved { instance: instance(2), from: host(2), to: host(3) };
    assert_eq!(rig.last_event(), moved);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "what its old owner says of it means nothing");
}

#[test]
fn inventory_from_before_a_departure_does_not_make_its_host_the_owner() {
    for is_said in [true, false] {
        let mut rig = Rig::green();
        rig.report(2, 2, &[2]);
        rig.report(3, 3, &[2, 3]);
        if is_said {
            rig.report(2, 2, &[2]);
        }
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        assert_eq!(owner(&rig, 2).0, host(2), "{is_said}");
        rig.fence(3);
        let waits = |rig: &Rig| rig.state.instance(&instance(2)).unwrap().recovery.is_some();
        assert!(!waits(&rig), "host 1 has not listed since it left");
        send_requested_inventories(&mut rig);
        assert!(waits(&rig), "no host has it");
    }
}
