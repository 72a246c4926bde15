//! Claims: the inventories and proofs that are needed to decide whether a guest died on a migration's target.

use super::{list, migration_with_source, owner, report, send_requested_inventories};
use crate::command::{Change, Uncertainty, Verdict};
use crate::outcome::InstanceState;
use crate::reply::Rejected;
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::state::{HostState, ProofClass, Settings, awaited_inventories, may_run_on};
use crate::time::Millis;
use crate::token::{LogIndex, Token};

fn is_recovered(rig: &Rig, number: u8) -> bool {
    rig.state.instance(&instance(number)).unwrap().recovery.is_some()
}

/// Has an agent join whose host nobody enrols.
fn join(rig: &mut Rig, number: u8, running: &[u8]) {
    rig.join(number);
    rig.report(number, number, running);
}

#[test]
fn guest_is_not_recovered_while_an_unadmitted_host_runs_it() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    join(&mut rig, 4, &[]);
    rig.fence(3);
    rig.report(2, 2, &[]);
    rig.report(1, 1, &[1]);
    rig.report(4, 4, &[2]);
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, is_recovered(&rig, 2)), (host(2), false));
    rig.report(4, 4, &[]);
    assert_eq!((owner(&rig, 2).0, is_recovered(&rig, 2)), (host(3), true), "no host has it any more");
}

#[test]
fn claim_is_resolved_when_the_last_awaited_host_is_fenced() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    rig.fence(3);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    assert!(!is_recovered(&rig, 2), "host 1 has not listed");
    let fence = rig.fence(1);
    assert!(is_recovered(&rig, 2));
    assert_ne!(
        rig.state.instance(&instance(2)).unwrap().recovery.as_ref().unwrap().fence,
        fence,
        "it died with host 3"
    );
}

#[test]
fn guest_still_on_its_source_is_recovered_under_the_sources_fence() {
    let mut rig = migration_with_source(InstanceState::Running);
    rig.fence(3);
    let fence = rig.fence(2);
    let row = rig.state.instance(&instance(2)).unwrap();
    assert_eq!((&row.owner, row.recovery.as_ref().unwrap().fence), (&host(2), fence));
}

#[test]
fn inventories_of_other_hosts_do_not_drop_a_claim_before_the_owner_reports() {
    let mut rig = migration_with_source(InstanceState::Running);
    rig.fence(3);
    rig.report(1, 1, &[1]);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    send_requested_inventories(&mut rig);
    assert!(is_recovered(&rig, 2));
}

#[test]
fn departure_reported_by_a_lost_owner_starts_no_recovery() {
    let mut rig = migration_with_source(InstanceState::Running);
    rig.fence(3);
    rig.lose(2);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    rig.report(1, 1, &[1]);
    assert!(!is_recovered(&rig, 2), "it may be dead, and another one have its guests");
}

#[test]
fn inventory_of_an_unenrolled_owner_resolves_a_claim() {
    let says = [InstanceState::Migrated, InstanceState::Stopped, InstanceState::Running];
    for (listed, before) in says.into_iter().flat_map(|listed| [(listed, true), (listed, false)]) {
        let mut rig = Rig::green();
        join(&mut rig, 4, &[5]);
        let row = |state| {
            let mut list = Rig::list(4, &[5]);
            list.instances[0].state = state;
            list
        };
        let mut coming = Rig::list(3, &[3, 5]);
        coming.instances[1].state = InstanceState::Moving;
        report(&mut rig, 3, coming);
        if before {
            report(&mut rig, 4, row(InstanceState::Migrated));
        }
        rig.fence(3);
        rig.report(1, 1, &[1]);
        assert!(!is_recovered(&rig, 5), "it may be elsewhere");
        report(&mut rig, 4, row(listed));
        send_requested_inventories(&mut rig);
        let has_left = listed == InstanceState::Migrated || (before && listed == InstanceState::Stopped);
        assert_eq!(is_recovered(&rig, 5), has_left, "{listed:?} {before}");
    }
}

#[test]
fn owner_that_still_runs_a_guest_ends_the_claims_of_two_dead_targets() {
    let mut rig = migration_with_source(InstanceState::Running);
    join(&mut rig, 4, &[]);
    rig.fence(3);
    report(&mut rig, 1, list(1, InstanceState::Moving, &[1]));
    rig.fence(1);
    let token = |rig: &Rig| rig.state.instance(&instance(2)).unwrap().token;
    let before = token(&rig);
    rig.report(2, 2, &[2]);
    assert_eq!(awaited_inventories(&rig.state).next(), None);
    rig.report(4, 4, &[]);
    assert_eq!((owner(&rig, 2), token(&rig)), ((host(2), InstanceState::Running), before), "nobody gives it to itself");
    assert!(before < Token(LogIndex(rig.index)));
}

#[test]
fn target_becomes_the_owner_with_an_inventory_from_after_the_departure() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    let left_at = LogIndex(rig.index);
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated), "it may have come back, and left for another host");
    assert_eq!(rig.state.unlisted(), [(host(3), left_at)].into());
    send_requested_inventories(&mut rig);
    assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
}

#[test]
fn claim_on_a_departed_guest_waits_for_third_hosts_that_may_run_it() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    rig.fence(3);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    assert!(!is_recovered(&rig, 2), "host 1 has not listed since");
    rig.report(1, 1, &[1, 2]);
    assert_eq!((owner(&rig, 2).0, is_recovered(&rig, 2)), (host(1), false));
}

#[test]
fn claim_waits_for_a_lost_host_until_it_is_fenced_or_reports_again() {
    for dies in [true, false] {
        let mut rig = migration_with_source(InstanceState::Migrated);
        rig.fence(3);
        rig.report(1, 1, &[1]);
        let lost_at = rig.lose(1);
        send_requested_inventories(&mut rig);
        assert!(!is_recovered(&rig, 2), "it may have gone there since");
        if dies {
            rig.ok(Change::FenceDecide { host: host(1), lost_at });
            let token = Token(LogIndex(rig.index));
            send_requested_inventories(&mut rig);
            assert!(!is_recovered(&rig, 2), "it is being fenced");
            let permit = rig.permit(token);
            rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
        } else {
            rig.vote_all(1, Verdict::Alive { boot: boot(1) });
            assert!(!is_recovered(&rig, 2), "it has not listed since it was heard again");
            send_requested_inventories(&mut rig);
        }
        assert!(is_recovered(&rig, 2), "dies: {dies}");
    }
}

/// Host 1 came up in another boot while it was fenced, and listed what ran there, before its power was read off.
fn proven_off_in_another_boot(rig: &mut Rig, running: &[u8]) -> Token {
    let token = rig.decide(1);
    rig.report(1, 11, running);
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![OFF] });
    token
}

#[test]
fn claim_does_not_wait_for_a_boot_that_is_proven_over() {
    for running in [&[][..], &[2]] {
        let mut rig = migration_with_source(InstanceState::Migrated);
        rig.ok(Change::SettingsSet {
            settings: Settings { proofs: [ProofClass::PowerOffVerified].into(), ..Settings::default() },
        });
        rig.fence(3);
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        assert!(!is_recovered(&rig, 2), "host 1 has not listed");
        proven_off_in_another_boot(&mut rig, running);
        send_requested_inventories(&mut rig);
        assert!(is_recovered(&rig, 2), "{running:?}");
        let late = Change::AgentReport { host: host(1), report: Rig::list(11, &[2]) };
        assert!(matches!(rig.refused(late), Rejected::WrongBoot(_)), "that boot has nothing to say any more");
        rig.vote_all(1, Verdict::Alive { boot: boot(11) });
        rig.clock += 60_000;
        let admit = Change::HostAdmit { host: host(1), boot: boot(11) };
        assert!(matches!(rig.refused(admit), Rejected::Held(_)), "nor is it admitted");
    }
}

#[test]
fn claim_waits_for_an_unenrolled_owner() {
    for back in [true, false] {
        let mut rig = Rig::green();
        join(&mut rig, 4, &[5]);
        rig.report(3, 3, &[3, 5]);
        rig.fence(3);
        assert!(!is_recovered(&rig, 5), "it may have gone back to its owner");
        assert!(rig.state.unlisted().contains_key(&host(4)));
        rig.report(4, 4, if back { &[5] } else { &[] });
        send_requested_inventories(&mut rig);
        assert_eq!(is_recovered(&rig, 5), !back);
    }
}

#[test]
fn confirming_a_never_admitted_owner_dead_lets_its_guest_recover() {
    let mut rig = Rig::green();
    join(&mut rig, 4, &[5]);
    rig.report(3, 3, &[3, 5]);
    rig.fence(3);
    let confirm = || Change::HostConfirmDead { host: host(4), reason: "sold".into(), boot: None };
    let Rejected::Invalid(words) = rig.refused(confirm()) else { panic!("nobody listens for it") };
    assert!(words.contains("'quorumfence host enrol host4'"), "{words}");
    rig.ok(rig.enrolment(4, 0));
    assert_eq!(rig.refused(confirm()), Rejected::HostLives(host(4)), "the controllers have not missed it yet");
    rig.vote_all(4, Verdict::Unreachable);
    let mut heard = Rig { state: rig.state.clone(), by: crate::state::tests::rig::operator(), ..rig };
    heard.vote(1, 4, Verdict::Alive { boot: boot(4) });
    assert!(matches!(heard.refused(confirm()), Rejected::Invalid(_)), "somebody hears it");
    rig.vote_all(4, Verdict::CannotTell(Uncertainty::NeverSeen));
    rig.ok(confirm());
    assert!(matches!(rig.state.host(&host(4)).unwrap().state, HostState::Fenced { .. }));
    send_requested_inventories(&mut rig);
    assert!(is_recovered(&rig, 5));
    join_without_agent(&mut rig);
    assert_eq!(
        rig.refused(Change::HostConfirmDead { host: host(5), reason: "sold".into(), boot: None }),
        Rejected::HostLives(host(5)),
        "its agent never listed anything"
    );
}

fn join_without_agent(rig: &mut Rig) {
    rig.join(5);
    rig.ok(rig.enrolment(5, 0));
    rig.vote_all(5, Verdict::CannotTell(Uncertainty::NeverSeen));
}

#[test]
fn target_takes_over_from_a_lost_owner_only_if_the_guest_had_departed() {
    for is_being_fenced in [false, true] {
        let mut rig = Rig::green();
        rig.report(3, 3, &[2, 3]);
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
        let lost_at = rig.lose(2);
        if is_being_fenced {
            rig.ok(Change::FenceDecide { host: host(2), lost_at });
        }
        assert_eq!(owner(&rig, 2).0, host(2), "the list with it is from before it left");
        send_requested_inventories(&mut rig);
        assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running), "being fenced: {is_being_fenced}");
    }
    for says in [InstanceState::Running, InstanceState::Stopped] {
        let mut rig = Rig::green();
        report(&mut rig, 2, list(2, says, &[]));
        rig.lose(2);
        rig.report(3, 3, &[2, 3]);
        send_requested_inventories(&mut rig);
        assert_eq!(owner(&rig, 2).0, host(2), "{says:?}: it may have it again");
    }
    let mut rig = Rig::green();
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    rig.lose(2);
    rig.report(3, 3, &[2, 3]);
    assert_eq!(owner(&rig, 2).0, host(2), "it was coming back");
}

#[test]
fn inventory_of_a_lost_hosts_new_boot_resolves_a_claim() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    rig.fence(3);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    report(&mut rig, 1, Rig::list(11, &[]));
    assert!(matches!(rig.state.host(&host(1)).unwrap().state, HostState::Lost { .. }));
    send_requested_inventories(&mut rig);
    report(&mut rig, 1, Rig::list(11, &[]));
    assert!(is_recovered(&rig, 2), "its boot that was lost is over");
}

#[test]
fn last_awaited_inventory_resolves_a_claim_even_from_a_third_host() {
    let mut rig = Rig::green();
    rig.report(3, 3, &[2, 3]);
    rig.fence(3);
    for _ in 0..2 {
        report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    }
    assert!(!is_recovered(&rig, 2), "host 1 has not listed since it left");
    rig.report(1, 1, &[1]);
    assert!(is_recovered(&rig, 2));
}

#[test]
fn stop_reported_by_a_lost_owner_does_not_drop_a_claim() {
    let mut rig = migration_with_source(InstanceState::Running);
    rig.fence(3);
    rig.lose(2);
    report(&mut rig, 2, list(2, InstanceState::Stopped, &[]));
    assert_eq!(awaited_inventories(&rig.state).count(), 1, "nobody knows");
    rig.vote_all(2, Verdict::Alive { boot: boot(2) });
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    send_requested_inventories(&mut rig);
    assert!(is_recovered(&rig, 2));
}

#[test]
fn before_version_7_only_the_arrival_of_a_registered_guest_is_recorded() {
    let mut rig = Rig::green();
    let mut announced = Rig::list(3, &[2, 3, 5]);
    for row in announced.instances.iter_mut().filter(|row| row.id != instance(3)) {
        (row.state, row.ha_enabled, row.definition) = (InstanceState::Moving, false, "".into());
    }
    let stored = rig.state.storable(&announced).into_owned();
    report(&mut rig, 3, stored);
    assert!(rig.state.instance(&instance(5)).is_none());
    let is_expected = |guest| rig.state.expects_arrival(&host(3), boot(3), instance(guest), Millis::ZERO);
    assert_eq!([2, 5].map(is_expected), [true, false]);
}

#[test]
fn an_announced_arrival_registers_no_guest_and_still_counts_once_its_source_has_registered_it() {
    let mut rig = Rig::green().upgraded();
    let mut announced = Rig::list(3, &[3, 5]);
    let row = &mut announced.instances[1];
    (row.state, row.ha_enabled, row.definition) = (InstanceState::Moving, false, "".into());
    report(&mut rig, 3, announced);
    assert!(rig.state.instance(&instance(5)).is_none());
    assert!(rig.state.expects_arrival(&host(3), boot(3), instance(5), Millis::ZERO));

    rig.report(2, 2, &[2, 5]);
    rig.fence(2);
    assert_eq!(owner(&rig, 5).0, host(2));
    assert_eq!(Vec::from_iter(may_run_on(&rig.state, instance(5)).map(|host| host.id.clone())), [host(3)]);
}

#[test]
fn a_guest_that_arrives_from_a_silent_source_is_owned_by_its_target_only_once_it_runs() {
    let arriving = || {
        let mut rig = Rig::green().upgraded();
        let mut coming = Rig::list(3, &[3, 5]);
        coming.instances[1].state = InstanceState::Moving;
        report(&mut rig, 3, coming);
        rig
    };

    let mut target_dies = arriving();
    target_dies.fence(3);
    let missing = target_dies.state.instance(&instance(5)).unwrap();
    assert_eq!((missing.state, &missing.recovery), (InstanceState::Migrated, &None), "it may still run on its source");

    let mut aborted = arriving();
    aborted.report(3, 3, &[3]);
    assert!(aborted.state.instance(&instance(5)).is_none(), "nobody has shut it down");

    let mut finished = arriving();
    finished.report(3, 3, &[3, 5]);
    assert_eq!(owner(&finished, 5), (host(3), InstanceState::Running));
}
