use std::collections::BTreeMap;

use quorumfence_machine::{ClusterTime, LogIndex, TargetAttempt, Token};

use super::messages::{Fault, Flavor, Image};
use super::*;
use crate::order::Disks;

const ID: &str = "0781c0b5-ff22-4c6d-9eba-f47c28ff4c49";

mod capacity;
mod consent;
mod endpoints;
mod inventory;
mod retries;
mod sharing;
mod troubles;

fn host(name: &str) -> HostId {
    name.parse().expect("a name")
}

pub(super) fn work() -> EvacuateWork {
    EvacuateWork {
        token: Token(LogIndex(41)),
        instance: ID.parse().expect("a UUID"),
        host: host("cmp-1"),
        last_migration: 7,
        harmless_to: 0,
        takes_disk: false,
        was_stopped: false,
        restore: None,
        rebuilds_disks: false,
        is_retry: false,
        not_before: ClusterTime(0),
        intent: None,
    }
}

pub(super) fn server(host: &str, vm_state: &str, task_state: Option<&str>) -> Server {
    Server {
        id: ID.into(),
        name: "vm1".into(),
        image: Image::None(String::new()),
        host: Some(host.into()),
        vm_state: Some(vm_state.into()),
        task_state: task_state.map(Into::into),
        flavor: Flavor::default(),
        metadata: BTreeMap::new(),
        power_state: Some(1),
        fault: None,
        tenant_id: String::new(),
        surroundings: None,
        root_device: None,
        volumes: Vec::new(),
        server_groups: None,
        zone: None,
        pinned_availability_zone: None,
        addresses: BTreeMap::new(),
        boots_from_volume: false,
        tags_unread: false,
    }
}

pub(super) fn migration(id: u64, status: &str) -> Migration {
    Migration {
        id,
        uuid: String::new(),
        instance_uuid: ID.into(),
        status: status.into(),
        kind: "evacuation".into(),
        source_compute: Some("Cmp-1".into()),
        dest_compute: None,
        created_at: None,
    }
}

#[test]
fn what_became_of_an_evacuation_is_told_by_its_migrations_and_where_the_server_is() {
    let here = server("CMP-1", "active", None);
    let broken = server("cmp-1", "error", None);
    let away = server("Cmp-2", "active", None);
    let seen = |server: &Server, migrations: &[Migration]| judge(&work(), server, migrations);
    let on = EvacuationStatus::Ended(Ending::On(host("cmp-2")));
    assert_eq!(seen(&here, &[]), EvacuationStatus::Untouched(Disks::Kept));
    assert_eq!(
        seen(&here, &[migration(7, "error")]),
        EvacuationStatus::Untouched(Disks::Kept),
        "it is of an earlier fence"
    );
    assert_eq!(
        seen(&server("cmp-1", "active", Some("rebuilding")), &[]),
        EvacuationStatus::Untouched(Disks::Kept),
        "its owner's rebuild was sent to the dead host"
    );
    for under_way in ["accepted", "pre-migrating", "done", "of a later release"] {
        assert_eq!(seen(&here, &[migration(8, under_way)]), EvacuationStatus::Moving, "{under_way}");
    }
    assert_eq!(seen(&broken, &[migration(8, "error")]), EvacuationStatus::Ended(Ending::NoHost(8)));
    assert_eq!(
        seen(&here, &[migration(8, "failed")]),
        EvacuationStatus::Ended(Ending::Failed(8)),
        "the other host did nothing"
    );
    assert_eq!(seen(&away, &[migration(8, "done")]), on);
    assert_eq!(seen(&away, &[]), on, "other hands moved it");
    assert_eq!(seen(&away, &[migration(8, "pre-migrating")]), EvacuationStatus::Moving);
    assert_eq!(seen(&server("cmp-2", "active", Some("spawning")), &[migration(8, "done")]), EvacuationStatus::Moving);
}

#[test]
fn a_guest_that_may_have_started_before_its_evacuation_failed_is_not_moved_again() {
    let seen = |migrations: &[Migration]| judge(&work(), &server("cmp-1", "error", None), migrations);
    assert_eq!(seen(&[migration(8, "failed")]), EvacuationStatus::Ended(Ending::Unclear));
    assert_eq!(seen(&[migration(8, "failed"), migration(9, "error")]), EvacuationStatus::Ended(Ending::Unclear));
    assert_eq!(
        seen(&[migration(6, "failed")]),
        EvacuationStatus::Ended(Ending::Unclear),
        "whoever tried it, and whenever"
    );
    let was_back = [migration(5, "failed"), migration(6, "completed"), migration(8, "error")];
    assert_eq!(seen(&was_back), EvacuationStatus::Ended(Ending::NoHost(8)), "it was moved away and back since");
}

#[test]
fn an_evacuation_that_reached_its_target_names_that_host() {
    let to = |id, status| Migration { dest_compute: Some("Cmp-2".into()), ..migration(id, status) };
    let broken = Server { fault: Some(Fault { message: "Unauthorized\n".into() }), ..server("cmp-1", "error", None) };
    let begun = TargetAttempt { migration: 8, target: host("cmp-2"), has_failed: false, fault: String::new() };
    let failed = TargetAttempt { has_failed: true, fault: "Unauthorized".into(), ..begun.clone() };
    assert_eq!(judge(&work(), &broken, &[to(8, "accepted")]), EvacuationStatus::Moving);
    assert_eq!(plain(&work(), &[to(8, "pre-migrating")]), Some(EvacuationStatus::Arriving(begun)));
    let stranded = EvacuationStatus::Ended(Ending::Stranded(failed.into()));
    assert_eq!(judge(&work(), &broken, &[to(8, "failed")]), stranded);
    assert_eq!(judge(&work(), &broken, &[to(8, "completed")]), stranded, "a starting source overwrote the failure");
    assert_eq!(judge(&work(), &broken, &[to(8, "failed"), to(9, "failed")]), EvacuationStatus::Ended(Ending::Unclear));

    let again = EvacuateWork { last_migration: 8, harmless_to: 8, ..work() };
    let left_rebuilding = server("cmp-1", "active", Some("rebuild_spawning"));
    assert_eq!(judge(&again, &left_rebuilding, &[to(8, "pre-migrating")]), EvacuationStatus::Untouched(Disks::Kept));
    assert_eq!(judge(&again, &broken, &[to(8, "failed")]), EvacuationStatus::Untouched(Disks::Kept));
}

#[test]
fn an_evacuation_whose_record_nova_never_updates_ends_when_the_server_is_elsewhere() {
    let untouched = [migration(8, "accepted")];
    assert_eq!(plain(&work(), &untouched), None);
    let seen = |host, task| judge(&work(), &server(host, "active", task), &untouched);
    assert_eq!(seen("cmp-1", None), EvacuationStatus::Moving);
    assert_eq!(seen("cmp-2", Some("rebuild_spawning")), EvacuationStatus::Moving);
    assert_eq!(seen("cmp-2", None), EvacuationStatus::Ended(Ending::On(host("cmp-2"))));
}

#[test]
fn only_a_live_migration_without_a_target_has_left_the_guest_where_it_was() {
    let live = |id, status| Migration { kind: "live-migration".into(), ..migration(id, status) };
    assert!(never_left(&[live(1, "completed"), live(2, "accepted")]));
    assert!(!never_left(&[live(1, "accepted"), live(2, "running")]));
    assert!(!never_left(&[Migration { dest_compute: Some("cmp-2".into()), ..live(1, "accepted") }]));
}

#[test]
fn an_evacuation_that_failed_is_not_over_while_nova_cleans_up_after_it() {
    let cleaning = server("cmp-1", "active", Some("rebuild_spawning"));
    assert_eq!(judge(&work(), &cleaning, &[migration(8, "failed")]), EvacuationStatus::Moving);
}

#[test]
fn what_was_stopped_is_not_moved_once_nova_takes_it_for_broken() {
    let again = EvacuateWork { last_migration: 8, harmless_to: 8, was_stopped: true, ..work() };
    let failed = [migration(8, "failed")];
    assert_eq!(
        judge(&again, &server("cmp-1", "error", None), &failed),
        EvacuationStatus::Ended(Ending::NoHost(8)),
        "it would start"
    );
    assert_eq!(judge(&again, &server("cmp-1", "stopped", None), &failed), EvacuationStatus::Untouched(Disks::Kept));
}

#[test]
fn a_host_whose_name_is_too_long_for_us_is_another_one_too() {
    let away = server(&"long.".repeat(20), "active", None);
    assert_eq!(judge(&work(), &away, &[migration(8, "done")]), EvacuationStatus::Ended(Ending::Unclear));
}

#[test]
fn a_host_without_room_is_no_reason_to_give_a_server_up() {
    let early = Fault { message: format!("Build of instance {ID} aborted: Insufficient compute resources") };
    let broken = Server { fault: Some(early), ..server("cmp-1", "error", None) };
    let member = Fault { message: "Anti-affinity instance group policy was violated".into() };
    let beside = Server { fault: Some(member), ..server("cmp-1", "error", None) };
    assert_eq!(judge(&work(), &beside, &[migration(8, "failed")]), EvacuationStatus::Ended(Ending::Failed(8)));
    let seen = |server: &Server, migrations: &[Migration]| judge(&work(), server, migrations);
    let mixed = [migration(8, "error"), migration(9, "failed")];
    assert_eq!(
        seen(&broken, &mixed),
        EvacuationStatus::Ended(Ending::Failed(9)),
        "it was broken before, and nothing was begun"
    );
    let twice = [migration(8, "failed"), migration(9, "failed")];
    assert_eq!(
        seen(&broken, &twice),
        EvacuationStatus::Ended(Ending::Unclear),
        "the last reason says nothing of the first"
    );
    let known = EvacuateWork { last_migration: 8, harmless_to: 8, ..work() };
    let after = [migration(8, "failed"), migration(9, "error")];
    assert_eq!(judge(&known, &server("cmp-1", "error", None), &after), EvacuationStatus::Ended(Ending::NoHost(9)));
}

#[test]
fn beside_somebody_elses_evacuation_nobody_calls() {
    let seen = |migrations: &[Migration]| judge(&work(), &server("cmp-1", "error", None), migrations);
    assert_eq!(
        seen(&[migration(8, "accepted"), migration(9, "failed")]),
        EvacuationStatus::Moving,
        "the last one is not all"
    );
}

#[test]
fn where_a_server_was_evacuated_from_before_does_not_matter() {
    let elsewhere = Migration { source_compute: Some("cmp-9".into()), ..migration(12, "done") };
    assert_eq!(
        judge(&work(), &server("cmp-1", "active", None), &[elsewhere]),
        EvacuationStatus::Untouched(Disks::Kept)
    );
}

#[test]
fn what_was_on_its_way_to_another_host_may_run_there() {
    let state = |task| {
        let found = instance(&server("cmp-1", "active", Some(task)), &Rules::default(), None, std::iter::empty());
        found.expect("it has a UUID").state
    };
    assert_eq!(["migrating", "resize_migrating"].map(state), [NovaState::Moving; 2]);
    assert_eq!(state("powering-off"), NovaState::Running, "its owner can stop it elsewhere");
    assert_eq!(["deleting", "soft-deleting"].map(state), [NovaState::Other; 2], "it is to be gone");
}

#[test]
fn an_evacuation_that_is_under_way_belongs_to_the_plan() {
    let last = |migrations: &[Migration]| {
        let found = instance(&server("cmp-1", "active", None), &Rules::default(), None, migrations.iter());
        found.expect("it has a UUID").last_migration
    };
    assert_eq!(last(&[]), 0);
    assert_eq!(last(&[migration(3, "error"), migration(5, "completed")]), 5);
    assert_eq!(last(&[migration(6, "accepted"), migration(3, "error"), migration(7, "error")]), 3);
}

#[test]
fn what_boots_from_a_volume_has_no_local_disk() {
    let parse = |image: &str| {
        let text = format!("{{\"id\":\"{ID}\",{image},\"OS-EXT-STS:vm_state\":\"paused\"}}");
        let server: Server = serde_json::from_str(&text).expect("a server");
        let found = instance(&server, &Rules::default(), None, std::iter::empty()).expect("it has a UUID");
        (found.has_local_disk, found.state)
    };
    assert_eq!(parse("\"image\":\"\",\"flavor\":{\"ephemeral\":0,\"swap\":512}"), (false, NovaState::Paused));
    assert_eq!(parse("\"image\":\"\",\"flavor\":{\"ephemeral\":20}"), (true, NovaState::Paused), "its second disk is");
    assert_eq!(parse("\"image\":{\"id\":\"155d900f\",\"links\":[]}"), (true, NovaState::Paused));
}

#[test]
fn each_state_of_a_server_has_its_row() {
    let table = [
        ("active", NovaState::Running),
        ("stopped", NovaState::Stopped),
        ("error", NovaState::Broken),
        ("paused", NovaState::Paused),
        ("suspended", NovaState::Paused),
        ("rescued", NovaState::Paused),
        ("resized", NovaState::Running),
        ("shelved", NovaState::Shelved),
        ("building", NovaState::Other),
    ];
    assert_eq!(table.map(|(name, _)| (name, state(&server("cmp-1", name, None)))), table);
}

#[test]
fn what_is_in_error_is_moved_where_that_is_wanted_and_its_guest_can_be_nowhere_else() {
    let taken_for = |migrations: &[Migration]| {
        [true, false].map(|ignore_instances_in_error_state| {
            let rules = Rules { ignore_instances_in_error_state, ..Rules::default() };
            state_of_broken(&server("cmp-1", "error", None), &host("cmp-1"), migrations, &rules)
        })
    };
    let live = |status, to: &str| Migration {
        kind: "live-migration".into(),
        dest_compute: Some(to.into()),
        ..migration(9, status)
    };
    for here in [vec![], vec![live("completed", "Cmp-1")], vec![live("reverted", "cmp-2")]] {
        assert_eq!(taken_for(&here), [NovaState::Broken, NovaState::Running], "{here:?}");
    }
    for status in ["error", "failed", "running", "completed"] {
        assert_eq!(taken_for(&[live(status, "cmp-2")]), [NovaState::Moving; 2], "{status}");
    }
    assert_eq!(taken_for(&[migration(8, "error")]), [NovaState::Running; 2], "it only lacked a host");
    assert_eq!(taken_for(&[migration(7, "failed"), migration(8, "error")]), [NovaState::Moving; 2]);
}

#[test]
fn no_tag_hides_that_a_server_was_on_its_way() {
    let rules = Rules { evacuate_all_instances: false, ..Rules::default() };
    let state =
        |task| instance(&server("cmp-1", "active", task), &rules, None, std::iter::empty()).map(|row| row.state);
    assert_eq!([None, Some("migrating")].map(state), [NovaState::NotOptedIn, NovaState::Moving].map(Some));
}

#[test]
fn only_one_evacuation_that_is_done_spares_the_question_for_the_server() {
    let to = |id, status| Migration { dest_compute: Some("Cmp-2".into()), ..migration(id, status) };
    let check = |migrations: &[Migration], expect| assert_eq!(plain(&work(), migrations), expect, "{migrations:?}");
    check(&[to(7, "done"), to(8, "done")], Some(EvacuationStatus::Ended(Ending::On(host("cmp-2")))));
    check(&[to(8, "done"), to(9, "accepted")], None);
    for unclear in [&[][..], &[to(7, "done")], &[to(8, "completed")], &[to(8, "failed")], &[migration(8, "done")]] {
        check(unclear, None);
    }
    check(&[to(8, "failed"), to(9, "done")], None);
}

#[test]
fn a_server_that_an_operator_has_evacuated_to_a_named_host_has_left() {
    let named = |id, status| Migration { dest_compute: Some("cmp-2".into()), ..migration(id, status) };
    // The conductor has given the operator's order the record of an earlier one that failed.
    let records = [named(8, "done"), named(9, "accepted")];
    let status = judge(&work(), &server("cmp-2", "active", None), &records);
    assert_eq!(status, EvacuationStatus::Ended(Ending::On(host("cmp-2"))));
}

#[test]
fn the_last_migration_is_the_latest_whichever_cell_has_numbered_it() {
    let at = |id, day: &str| Migration { created_at: Some(format!("2027-01-{day}T00:00:00")), ..migration(id, "done") };
    assert_eq!(reading::newest(&[at(900, "01"), at(3, "02"), at(2, "02")]).map(|last| last.id), Some(3));
}
