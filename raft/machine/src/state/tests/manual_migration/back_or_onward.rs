//! Guests that were migrating back to their owner, or on to a third host, when a host died.

use super::{list, migration_with_source, owner, report, send_requested_inventories};
use crate::command::{AgentReport, Change};
use crate::event::Event;
use crate::outcome::InstanceState;
use crate::state::HostState;
use crate::state::tests::rig::{OFF, Rig, boot, host, instance};
use crate::token::{LogIndex, Token};

/// Returns what a list says that was made before the log was at `as_of`.
fn as_of(as_of: LogIndex, list: AgentReport) -> AgentReport {
    AgentReport { as_of: Some(as_of), ..list }
}

fn fence_of(rig: &Rig, number: u8) -> Option<Token> {
    rig.state.instance(&instance(number)).unwrap().recovery.as_ref().map(|recovery| recovery.fence)
}

/// Instance 2 went to host 3, whose list of it is from before host 2 said so, and is on its way back to host 2.
fn on_its_way_back() -> Rig {
    let mut rig = migration_with_source(InstanceState::Running);
    let before = LogIndex(rig.index);
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    report(&mut rig, 3, as_of(before, Rig::list(3, &[3, 2])));
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated));
    rig
}

#[test]
fn guest_that_migrated_back_is_recovered_when_its_owner_dies() {
    let mut rig = on_its_way_back();
    let fence = rig.fence(2);
    report(&mut rig, 3, list(3, InstanceState::Migrated, &[3]));
    rig.report(1, 1, &[1]);
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(2), Some(fence)));
    let moved = |event: &Event| matches!(event, Event::InstanceMoved { .. });
    assert!(!rig.state.events_from(0).any(|row| moved(&row.event)), "it belonged to host 2 all the time");
}

#[test]
fn stale_inventory_does_not_take_a_guest_from_its_rebooted_owner() {
    let mut rig = on_its_way_back();
    let listed = LogIndex(rig.index);
    rig.report(2, 20, &[]);
    assert!(matches!(rig.state.host(&host(2)).unwrap().state, HostState::Lost { .. }), "it rebooted");
    report(&mut rig, 3, as_of(listed, Rig::list(3, &[3, 2])));
    assert_eq!(owner(&rig, 2).0, host(2));
    let HostState::Lost { at: lost_at, .. } = rig.state.host(&host(2)).unwrap().state else { panic!("it is lost") };
    rig.ok(Change::FenceDecide { host: host(2), lost_at });
    let HostState::Fencing { token } = rig.state.host(&host(2)).unwrap().state else { panic!("it is decided") };
    rig.ok(Change::FenceNewBoot { token, boot: boot(20) });
    report(&mut rig, 3, list(3, InstanceState::Migrated, &[3]));
    rig.report(2, 20, &[]);
    rig.report(1, 1, &[1]);
    send_requested_inventories(&mut rig);
    assert_eq!(fence_of(&rig, 2), Some(token));
}

#[test]
fn inventory_from_before_a_recovery_does_not_mark_the_guest_as_ended() {
    let ended = [InstanceState::Stopped, InstanceState::Crashed, InstanceState::Migrated];
    let lists = ended.map(|state| (list(3, state, &[3]), state));
    for (old, ended) in lists.into_iter().chain([(Rig::list(3, &[3]), InstanceState::Stopped)]) {
        let mut rig = migration_with_source(InstanceState::Running);
        let fence = rig.fence(2);
        let before = LogIndex(rig.index);
        rig.recover(fence, 2, 3);
        report(&mut rig, 3, as_of(before, old.clone()));
        assert_eq!(owner(&rig, 2), (host(3), InstanceState::Running));
        rig.report(3, 3, &[3, 2]);
        report(&mut rig, 3, old);
        assert_eq!(owner(&rig, 2), (host(3), ended), "it was asked for since");
    }
}

#[test]
fn guest_that_migrated_onward_is_recovered_when_the_second_target_dies() {
    let mut rig = Rig::green();
    rig.report(1, 1, &[1, 2]);
    report(&mut rig, 3, list(3, InstanceState::Moving, &[3]));
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    rig.report(1, 1, &[1, 2]);
    assert_eq!(owner(&rig, 2).0, host(1));
    let fence = rig.fence(3);
    report(&mut rig, 1, list(1, InstanceState::Migrated, &[1]));
    rig.report(2, 2, &[]);
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(3), Some(fence)));
}

#[test]
fn stale_inventory_after_the_proof_does_not_prevent_the_recovery() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    let before = LogIndex(rig.index);
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    let fence = rig.fence(2);
    report(&mut rig, 3, as_of(before, Rig::list(3, &[3, 2])));
    assert_eq!(owner(&rig, 2).0, host(3), "as far as anybody can tell");
    report(&mut rig, 3, list(3, InstanceState::Migrated, &[3]));
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(2), Some(fence)));
}

/// Instance 2 went to host 3 and is on its way back to host 2. The list of it on host 3 was made between.
fn listed_between() -> Rig {
    let mut rig = migration_with_source(InstanceState::Migrated);
    let between = LogIndex(rig.index);
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    report(&mut rig, 3, as_of(between, Rig::list(3, &[3, 2])));
    assert_eq!(owner(&rig, 2), (host(2), InstanceState::Migrated));
    rig
}

#[test]
fn guest_that_its_lost_owner_lists_again_is_recovered_under_the_owners_fence() {
    for is_decided in [false, true] {
        let mut rig = listed_between();
        let lost_at = rig.lose(2);
        if !is_decided {
            rig.report(2, 2, &[2]);
        }
        rig.ok(Change::FenceDecide { host: host(2), lost_at });
        let fence = Token(LogIndex(rig.index));
        if is_decided {
            rig.report(2, 2, &[2]);
        }
        assert_eq!(owner(&rig, 2), (host(2), InstanceState::Running), "its fence is decided: {is_decided}");
        let permit = rig.permit(fence);
        rig.ok(Change::FenceResult { token: fence, permit, outcomes: vec![OFF] });
        report(&mut rig, 3, list(3, InstanceState::Migrated, &[3]));
        send_requested_inventories(&mut rig);
        assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(2), Some(fence)));
    }
}

#[test]
fn last_inventory_of_a_dead_host_counts_when_it_arrives_after_the_proof() {
    let mut rig = listed_between();
    let before = LogIndex(rig.index);
    let fence = rig.fence(2);
    report(&mut rig, 2, as_of(before, Rig::list(2, &[2])));
    report(&mut rig, 3, as_of(before, list(3, InstanceState::Migrated, &[3])));
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(2), Some(fence)));
}

#[test]
fn guest_hidden_by_a_stale_inventory_is_recovered_after_its_dead_host_reboots() {
    let mut rig = migration_with_source(InstanceState::Migrated);
    let between = LogIndex(rig.index);
    report(&mut rig, 2, list(2, InstanceState::Moving, &[]));
    let before = LogIndex(rig.index);
    let fence = rig.fence(2);
    report(&mut rig, 2, as_of(before, Rig::list(2, &[2])));
    report(&mut rig, 3, as_of(between, Rig::list(3, &[3, 2])));
    assert_eq!(owner(&rig, 2).0, host(3), "as far as anybody can tell");
    report(&mut rig, 3, list(3, InstanceState::Migrated, &[3]));
    rig.report(2, 20, &[]);
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(2), Some(fence)));
}

#[test]
fn stale_inventory_of_an_intermediate_host_does_not_make_it_the_owner() {
    let mut rig = Rig::green();
    report(&mut rig, 1, list(1, InstanceState::Moving, &[1]));
    report(&mut rig, 2, list(2, InstanceState::Migrated, &[]));
    let ran_here = LogIndex(rig.index);
    rig.fence(2);
    report(&mut rig, 3, list(3, InstanceState::Moving, &[3]));
    let fence = rig.fence(3);
    report(&mut rig, 1, as_of(ran_here, Rig::list(1, &[1, 2])));
    for (number, boot_number) in [(2, 12), (3, 13), (3, 13)] {
        let now = LogIndex(rig.index);
        report(&mut rig, number, as_of(now, Rig::list(boot_number, &[])));
        assert_eq!(owner(&rig, 2).0, host(2), "host 1 may have let it go since");
    }
    report(&mut rig, 1, list(1, InstanceState::Migrated, &[1]));
    send_requested_inventories(&mut rig);
    assert_eq!((owner(&rig, 2).0, fence_of(&rig, 2)), (host(3), Some(fence)));
}
