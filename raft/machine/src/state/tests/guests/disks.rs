//! Who may write a disk, stale records, leftovers and snapshot records.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::Platform;
use crate::added::Added;
use crate::agent::DiskQuestion;
use crate::command::Verdict;
use crate::definitions::{Comparison, DefinitionPatch, DefinitionReport, SnapshotRecords};
use crate::event::Event;
use crate::findings::FindingChange;
use crate::guest::{GuestEvent, RecordFacts};
use crate::health::protection::Code;
use crate::lifecycle::StopKind;
use crate::location::PolicyChange;
use crate::outcome::InstanceState::{Running, Stopped};
use crate::outcome::{Outcome, Refusal};
use crate::policy::{DiskIndex, DrainStep, plan_move};
use crate::token::Token;

fn disk(name: &str) -> GuestFile {
    GuestFile {
        kind: StateKind::Disk,
        path: format!("{name} on the nbd server nas"),
        mount: String::new(),
        is_remote: true,
    }
}

/// Returns the report of a boot that lists the first guest on one disk.
fn on_disk(boot_number: u8, state: InstanceState, name: &str) -> AgentReport {
    let digest = crate::agent::disk_key(name);
    let details = GuestDetails {
        digest,
        booted: state == Running,
        disks_digest: Added(Some(digest)),
        exclusive_disks: Added(vec![disk(name)]),
        ..GuestDetails::default()
    };
    let mut report = list(boot_number, &[1], state, &details);
    report.instances[0].definition = name.into();
    report
}

fn site_on_base() -> Rig {
    let mut rig = site();
    send(&mut rig, 1, on_disk(1, Running, "base"));
    rig
}

/// Returns the host of the guest that keeps another from writing `base` on a host.
fn writer(rig: &Rig, asker: u8) -> Option<crate::id::HostId> {
    let question = DiskQuestion { instance: instance(9), disks: vec![disk("other"), disk("base")] };
    rig.state.disk_writer(&host(asker), &question).map(|writer| writer.host)
}

fn assign(rig: &mut Rig, fence: Token, number: u8) -> Token {
    let to = Destination::Host { host: host(number), boot: boot(number) };
    rig.ok(Change::RecoveryPlan { token: fence, moves: vec![Move { instance: instance(1), to }] });
    first(rig).assignment().unwrap().token
}

/// Fences host1, and starts its guest on host2.
fn recover(rig: &mut Rig) {
    let fence = rig.fence(1);
    assign(rig, fence, 2);
    send(rig, 2, on_disk(2, Running, "base"));
}

fn comparison(rig: &Rig, number: u8) -> Option<Comparison> {
    rig.state.departure(&host(number), instance(1)).map(|departure| departure.comparison.clone())
}

fn other_paths(rig: &Rig, number: u8) -> Option<BTreeSet<String>> {
    Some(rig.state.departure(&host(number), instance(1))?.other_disks()?.paths.clone())
}

fn accept_stale_record(rig: &mut Rig) {
    let code = Code::StaleRecord.name().into();
    let subject = instance(1).to_string();
    rig.ok(Change::Finding(FindingChange::Accept { code, subject, reason: "seen".into(), lasts: None }));
}

fn opt_in(rig: &mut Rig, patch: DefinitionPatch) {
    rig.ok(Change::Policy(PolicyChange::Definitions { segment: Segment::default().id, patch }));
}

fn report_beside(rig: &mut Rig, number: u8, report: DefinitionReport) {
    rig.ok(Change::Definitions { host: host(number), boot: boot(number), report });
}

fn with_snapshot(rig: &mut Rig) {
    let records = SnapshotRecords { has_snapshots: true, names: "the snapshot s1".into() };
    report_beside(rig, 1, DefinitionReport { records: [(instance(1), records)].into(), ..DefinitionReport::default() });
}

#[test]
fn a_disk_is_taken_while_its_guest_runs_elsewhere_or_may_be_about_to() {
    let mut rig = site_on_base();
    assert_eq!([writer(&rig, 1), writer(&rig, 2)], [None, Some(host(1))]);

    let mut stopped = site_on_base();
    send(&mut stopped, 1, on_disk(1, Stopped, "base"));
    assert_eq!(writer(&stopped, 2), None);
    desired::announce(&mut stopped, 5, Some(StopKind::Agent));
    assert_eq!(writer(&stopped, 2), Some(host(1)));

    let fence = rig.fence(1);
    assert_eq!([writer(&rig, 1), writer(&rig, 3)], [Some(host(1)), Some(host(1))]);
    assign(&mut rig, fence, 2);
    assert_eq!([writer(&rig, 1), writer(&rig, 2)], [Some(host(2)), Some(host(2))]);
}

#[test]
fn the_list_follows_a_guests_disks_and_drops_a_deleted_guest() {
    let (mut rig, mut index) = (site_on_base(), DiskIndex::default());
    let mut users = |rig: &Rig, name: &str| {
        index.update(&rig.state);
        let list = index.list_for(&rig.state, &host(3));
        assert_eq!(list.digest, rig.state.disk_orders(&host(3), &[], &index).list_digest);
        let question = DiskQuestion { instance: instance(9), disks: vec![disk(name)] };
        Vec::from_iter(list.users(&question).into_iter().map(|user| (user.instance, user.host)))
    };
    assert_eq!([users(&rig, "base"), users(&rig, "overlay")], [vec![(instance(1), host(1))], vec![]]);
    send(&mut rig, 1, on_disk(1, Stopped, "overlay"));
    assert_eq!([users(&rig, "base"), users(&rig, "overlay")], [vec![], vec![(instance(1), host(1))]]);
    send(&mut rig, 1, running(1, &[]));
    assert_eq!(users(&rig, "overlay"), []);
}

#[test]
fn a_duplicate_whose_start_was_refused_does_not_block_the_original() {
    let mut rig = site_on_base();
    let mut refused = on_disk(2, InstanceState::Crashed, "base");
    refused.instances[0].id = instance(7);
    send(&mut rig, 2, refused);
    let question = DiskQuestion { instance: instance(1), disks: vec![disk("base")] };
    assert_eq!(rig.state.disk_writer(&host(1), &question), None);
}

#[test]
fn the_cluster_starts_no_duplicate_by_itself_nor_on_a_backing_file() {
    let mut rig = site();
    let mut on_overlay = on_disk(1, Running, "overlay");
    let backing = GuestFile { kind: StateKind::Media, ..disk("base") };
    Arc::make_mut(on_overlay.instances[0].details.as_mut().unwrap()).files.push(backing);
    send(&mut rig, 1, on_overlay);
    let duplicate = |boot, state| {
        let mut report = on_disk(boot, state, "base");
        report.instances[0].id = instance(7);
        Arc::make_mut(report.instances[0].details.as_mut().unwrap()).autostart = true;
        report
    };
    send(&mut rig, 2, duplicate(2, InstanceState::Moving));
    send(&mut rig, 2, duplicate(2, InstanceState::Crashed));
    rig.fence(2);
    rig.clock += 600_000;
    send(&mut rig, 2, duplicate(12, Stopped));
    rig.vote_all(2, Verdict::Alive { boot: boot(12) });
    rig.ok(Change::HostAdmit { host: host(2), boot: boot(12) });
    assert!(!rig.state.desired_state(&instance(7)).unwrap().should_run());

    rig.ok(Change::InstanceRequest { instance: instance(7), action: GuestAction::Start });
    let conflict = rig.state.guest_record(&host(2), instance(7)).unwrap().conditions.conflict.clone();
    assert!(conflict.unwrap().contains("undefine the one that is a duplicate"));
}

#[test]
fn a_host_that_is_back_before_the_recovery_supplies_the_record() {
    let mut rig = site_on_base();
    rig.fence(1);
    send(&mut rig, 1, on_disk(11, Stopped, "overlay"));
    assert_eq!((&*first(&rig).definition, comparison(&rig, 1)), ("overlay", None));
}

#[test]
fn a_start_on_the_old_disks_is_called_off_if_it_can_be() {
    let mut rig = site_on_base();
    let fence = rig.fence(1);
    let token = assign(&mut rig, fence, 2);
    send(&mut rig, 1, on_disk(11, Stopped, "overlay"));
    let conflict = rig.state.guest_record(&host(2), instance(1)).unwrap().conditions.conflict.clone();
    assert!(conflict.unwrap().contains("has reported other disks"));

    let mut too_late = rig.clone();
    too_late.ok(Change::RecoveryResult {
        instance: instance(1),
        token,
        outcome: Outcome::Observed(Running),
        reason: Added::default(),
    });
    send(&mut too_late, 2, on_disk(2, Running, "base"));
    assert_eq!(other_paths(&too_late, 1), Some([disk("overlay").path].into()));

    let outcome = Outcome::Refused(Refusal::Hypervisor);
    rig.ok(Change::RecoveryResult { instance: instance(1), token, outcome, reason: Added::default() });
    assert_eq!((&*first(&rig).definition, comparison(&rig, 1)), ("overlay", None));
}

#[test]
fn other_disks_after_the_recovery_change_nothing_until_a_person_has_chosen() {
    let mut rig = site_on_base();
    recover(&mut rig);
    send(&mut rig, 1, on_disk(11, Stopped, "overlay"));
    assert_eq!((&*first(&rig).definition, other_paths(&rig, 1)), ("base", Some([disk("overlay").path].into())));

    send(&mut rig, 2, on_disk(2, Running, "overlay"));
    assert_eq!(comparison(&rig, 1), Some(Comparison::Same));
    send(&mut rig, 1, running(11, &[]));
    assert_eq!(rig.state.definitions_on(&host(1)), None);
}

/// Recovers the guest from a stale record, has a person accept that, and recovers the guest on host1 again.
fn back_after_a_stale_record() -> Rig {
    let mut rig = site_on_base();
    recover(&mut rig);
    send(&mut rig, 1, on_disk(11, Stopped, "overlay"));
    accept_stale_record(&mut rig);
    rig.clock += 600_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(11) });
    let fence = rig.fence(2);
    let to = Destination::Host { host: host(1), boot: boot(11) };
    rig.ok(Change::RecoveryPlan { token: fence, moves: vec![Move { instance: instance(1), to }] });
    send(&mut rig, 1, on_disk(11, Running, "base"));
    rig
}

#[test]
fn an_earlier_stale_record_does_not_hide_the_next() {
    let mut in_time = back_after_a_stale_record();
    let fence = in_time.fence(1);
    let mut too_late = in_time.clone();
    send(&mut in_time, 1, on_disk(21, Stopped, "second"));
    assert_eq!(&*first(&in_time).definition, "second");

    assign(&mut too_late, fence, 3);
    send(&mut too_late, 3, on_disk(3, Running, "base"));
    assert_eq!(too_late.state.finding_record("stale_record").unwrap().accepted.len(), 1);
    send(&mut too_late, 1, on_disk(21, Stopped, "second"));
    assert_eq!(other_paths(&too_late, 1), Some([disk("overlay").path, disk("second").path].into()));
    assert_eq!(too_late.state.finding_record("stale_record"), None);
}

#[test]
fn a_guest_that_ends_on_other_disks_before_its_migration_is_confirmed_needs_a_person() {
    let mut rig = site_on_base();
    send(&mut rig, 2, on_disk(2, Running, "base"));
    assert_eq!(comparison(&rig, 2), Some(Comparison::Open));
    send(&mut rig, 2, on_disk(2, InstanceState::Crashed, "overlay"));
    assert_eq!(other_paths(&rig, 2), Some([disk("overlay").path].into()));

    let fence = rig.fence(1);
    assign(&mut rig, fence, 3);
    let conflict = |rig: &Rig| rig.state.guest_record(&host(3), instance(1)).unwrap().conditions.conflict.clone();
    assert!(conflict(&rig).unwrap().contains("it last ran on host2, on other disks"));
    accept_stale_record(&mut rig);
    assert_eq!(conflict(&rig), None);
}

#[test]
fn a_host_that_was_last_heard_during_a_migration_has_newer_disks_unless_they_are_its_old_ones() {
    for (left_there, expected) in [("overlay", Some([disk("overlay").path].into())), ("old", None)] {
        let mut rig = site_on_base();
        let mut incoming = on_disk(2, InstanceState::Moving, "base");
        let edits =
            RecordFacts { pending_edits: "disks".into(), dormant_disks: vec![disk("old")], ..Default::default() };
        *Arc::make_mut(incoming.instances[0].details.as_mut().unwrap()).notes.record = Some(Box::new(edits));
        send(&mut rig, 2, incoming);
        rig.fence(1);
        send(&mut rig, 2, on_disk(2, InstanceState::Crashed, left_there));
        assert_eq!(other_paths(&rig, 2), expected);
    }
}

#[test]
fn the_disks_of_an_earlier_stay_on_a_dead_target_call_a_person_and_stop_no_start() {
    let mut rig = site_on_base();
    recover(&mut rig);
    send(&mut rig, 1, on_disk(11, Stopped, "base"));
    rig.clock += 600_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(11) });
    rig.ok(Change::HostAdmit { host: host(1), boot: boot(11) });
    send(&mut rig, 2, on_disk(2, Running, "overlay"));
    let fence = rig.fence(2);
    let to = Destination::Host { host: host(1), boot: boot(11) };
    rig.ok(Change::RecoveryPlan { token: fence, moves: vec![Move { instance: instance(1), to }] });
    let fence = rig.fence(1);
    send(&mut rig, 1, on_disk(21, Stopped, "base"));
    assert_eq!(other_paths(&rig, 1), Some([disk("base").path].into()));

    assign(&mut rig, fence, 3);
    assert_eq!(rig.state.guest_record(&host(3), instance(1)).unwrap().conditions.conflict, None);
}

#[test]
fn other_disks_of_an_incoming_guest_count_if_its_host_reboots_and_not_after_a_refused_start() {
    for (next_boot, expected) in [(12, Some([disk("overlay").path].into())), (2, None)] {
        let mut rig = site_on_base();
        let mut incoming = on_disk(2, InstanceState::Moving, "overlay");
        *Arc::make_mut(incoming.instances[0].details.as_mut().unwrap()).notes.record = Some(Box::default());
        send(&mut rig, 2, incoming);
        send(&mut rig, 2, on_disk(next_boot, Stopped, "overlay"));
        assert_eq!(other_paths(&rig, 2), expected);
    }
}

#[test]
fn a_migration_back_that_fails_does_not_bring_the_owners_old_disks_back() {
    let mut rig = site_on_base();
    send(&mut rig, 2, on_disk(2, Running, "overlay"));
    let mut incoming = on_disk(1, InstanceState::Moving, "overlay");
    let edits = RecordFacts { pending_edits: "disks".into(), dormant_disks: vec![disk("base")], ..Default::default() };
    *Arc::make_mut(incoming.instances[0].details.as_mut().unwrap()).notes.record = Some(Box::new(edits));
    send(&mut rig, 2, on_disk(2, InstanceState::Moving, "overlay"));
    send(&mut rig, 1, incoming);
    send(&mut rig, 1, on_disk(1, Stopped, "base"));
    assert_eq!(&*first(&rig).definition, "overlay");
}

#[test]
fn a_snapshot_on_the_new_host_is_no_stale_record() {
    let mut rig = site_on_base();
    recover(&mut rig);
    send(&mut rig, 2, on_disk(2, Running, "overlay"));
    send(&mut rig, 1, on_disk(11, Stopped, "base"));
    assert_eq!(comparison(&rig, 1), Some(Comparison::Same));
}

#[test]
fn a_target_that_died_with_its_order_is_compared_too() {
    let mut rig = site_on_base();
    let fence = rig.fence(1);
    assign(&mut rig, fence, 2);
    rig.fence(2);
    send(&mut rig, 2, on_disk(12, Stopped, "overlay"));
    assert_eq!(other_paths(&rig, 2), Some([disk("overlay").path].into()));
}

#[test]
fn a_leftover_of_a_recovery_stays_guarded_without_protection() {
    let mut rig = site_on_base();
    recover(&mut rig);
    send(&mut rig, 1, on_disk(11, Stopped, "base"));
    let mut opted_out = on_disk(2, Running, "base");
    opted_out.instances[0].ha_enabled = false;
    send(&mut rig, 2, opted_out);
    let is_guarded = |number| rig.state.guest_record(&host(number), instance(1)).unwrap().ownership.protected;
    assert_eq!([1, 2, 3].map(is_guarded), [true, false, false]);
}

#[test]
fn a_leftover_is_set_aside_only_on_opt_in_and_beside_a_persistent_definition() {
    let mut rig = site_on_base();
    let is_ordered = |rig: &Rig, number| {
        !rig.state.disk_orders(&host(number), &[instance(1)], &DiskIndex::default()).set_aside.is_empty()
    };
    assert!(!is_ordered(&rig, 2));
    opt_in(&mut rig, DefinitionPatch { set_aside: Some(true), ..DefinitionPatch::default() });
    assert_eq!([is_ordered(&rig, 1), is_ordered(&rig, 2)], [false, true]);
    let mut transient = on_disk(1, Running, "base");
    Arc::make_mut(transient.instances[0].details.as_mut().unwrap()).transient = true;
    send(&mut rig, 1, transient);
    assert!(!is_ordered(&rig, 2));
}

#[test]
fn a_snapshot_blocks_a_move_until_its_records_may_follow() {
    let mut rig = site_on_base();
    with_snapshot(&mut rig);
    let DrainStep::Blocked(why) = plan_move(&rig.state, first(&rig), |_| None).unwrap() else { panic!("it moves") };
    assert!(why.contains("the snapshot s1") && why.contains("--move-snapshots on"), "{why}");
    opt_in(&mut rig, DefinitionPatch { move_snapshots: Some(true), ..DefinitionPatch::default() });
    assert!(matches!(plan_move(&rig.state, first(&rig), |_| None), Ok(DrainStep::Move { .. })));
}

#[test]
fn a_recovery_names_the_records_that_it_leaves_behind() {
    let mut rig = site_on_base();
    with_snapshot(&mut rig);
    recover(&mut rig);
    let what = GuestEvent::RecordsLeftBehind(format!("the snapshot s1 on {}", host(1)));
    let expected = Event::InstanceChanged { instance: instance(1), host: host(2), what };
    assert!(rig.state.events_from(0).any(|record| record.event == expected));
}

#[test]
fn a_guest_that_its_owner_has_let_go_of_moves_only_if_it_is_defined_elsewhere() {
    let mut rig = site_on_base();
    send(&mut rig, 1, on_disk(1, Stopped, "base"));
    let mut empty = running(1, &[]);
    *Arc::make_mut(empty.details.as_mut().unwrap()).restores_state = true;
    send(&mut rig, 1, empty);
    let obstacle = |rig: &Rig| {
        crate::state::guest::migration::offline::offline_obstacle(&rig.state, &Segment::default(), first(rig))
    };
    assert_eq!(obstacle(&rig).as_deref(), Some("its host lacks its definition; start it first"));
    report_beside(&mut rig, 2, DefinitionReport { leftovers: [instance(1)].into(), ..DefinitionReport::default() });
    assert_eq!(obstacle(&rig), None);
}

#[test]
fn an_unprotected_transient_guest_leaves_no_row() {
    for (is_protected, is_transient, stays) in [(false, true, false), (true, true, true), (false, false, true)] {
        let mut rig = site();
        let mut report = list(1, &[8], Running, &GuestDetails { transient: is_transient, ..GuestDetails::default() });
        report.instances[0].ha_enabled = is_protected;
        send(&mut rig, 1, report);
        send(&mut rig, 1, running(1, &[]));
        assert_eq!(rig.state.instance(&instance(8)).is_some(), stays);
    }
}

#[test]
fn a_guest_that_was_too_busy_to_be_read_keeps_its_record() {
    let mut rig = site_on_base();
    let before = first(&rig).clone();
    let stalled = GuestDetails { stall: Added("its QEMU does not answer".into()), ..GuestDetails::default() };
    let mut report = list(1, &[1], Running, &stalled);
    let unread = &mut report.instances[0];
    (unread.memory_mib, unread.ha_enabled, unread.definition) = (0, false, "".into());
    let completed = rig.state.with_stored_records(&report).unwrap();
    send(&mut rig, 1, completed);
    let guest = first(&rig);
    assert_eq!((guest.ha_enabled, &guest.definition, guest.memory_mib), (true, &before.definition, before.memory_mib));
    assert!(!guest.tracking.definition_outdated && !guest.details.as_ref().unwrap().stall.is_empty());
}

#[test]
fn an_agent_that_has_listed_nothing_learns_which_guests_are_protected() {
    let custody = site().state.custody(&host(1), boot(1), &[]);
    assert_eq!(Vec::from_iter(custody.guests.keys().copied()), [instance(1)]);
}

#[test]
fn options_are_refused_for_nova_and_end_with_their_segment() {
    let mut rig = site();
    let patch = DefinitionPatch { set_aside: Some(true), move_snapshots: None };
    for (name, platform) in [("rack", Platform::Libvirt), ("cloud", Platform::Nova)] {
        let segment = Segment { id: name.parse().unwrap(), platform, ..Segment::default() };
        rig.ok(Change::SegmentCreate { segment: segment.clone() });
        rig.apply(Change::Policy(PolicyChange::Definitions { segment: segment.id.clone(), patch }));
        assert_eq!(rig.state.definition_options(&segment.id).set_aside, !platform.is_nova());
        rig.ok(Change::SegmentDelete { segment: segment.id });
        assert_eq!(rig.state.segment_definitions().count(), 0);
    }
}
