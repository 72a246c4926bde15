//! Drain plans, and requests for live migrations.

use std::sync::Arc;

use super::{Rig, boot, first, host, instance, list, request, running, send, site};
use crate::added::Added;
use crate::command::Change;
use crate::guest::{GuestAction, GuestDetails, GuestFile, HostDetails, Migration, RequestResult, StateKind};
use crate::outcome::InstanceState;
use crate::policy::{DrainStep, plan_drain};
use crate::reply::Rejected;
use crate::segment::Platform;
use crate::time::{ClusterTime, Millis};

pub(super) fn migrate(to: u8, copy_files: &[&str]) -> GuestAction {
    GuestAction::Migrate(Box::new(Migration {
        to: host(to),
        uri: format!("qemu+ssh://{}/system", host(to)),
        copy_files: copy_files.iter().map(ToString::to_string).collect(),
        timeout: Millis(60_000),
        tls: false,
        allow_unsafe: false,
        // The state machine must not believe these two.
        requested_at: ClusterTime(u64::MAX),
        target_ready: true,
        is_offline: Added(false),
        is_released: Added(false),
    }))
}

fn uses(rig: &mut Rig, number: u8, kind: StateKind, path: &str) {
    let files = vec![GuestFile { kind, path: path.into(), mount: String::new(), is_remote: path.starts_with("/nfs") }];
    send(
        rig,
        number,
        list(number, &[number], InstanceState::Running, &GuestDetails { files, ..GuestDetails::default() }),
    );
}

fn plan(rig: &Rig) -> Vec<DrainStep> {
    plan_drain(&rig.state, &host(1), |_| None).unwrap().into_iter().map(|(_, step)| step).collect()
}

fn moves(to: u8, files: &[&str]) -> DrainStep {
    DrainStep::Move { to: host(to), copy_files: files.iter().map(ToString::to_string).collect() }
}

pub(super) fn answer(rig: &mut Rig, number: u8, failure: &str) {
    let token = first(rig).tracking.requests[0].token;
    let results = vec![RequestResult { instance: instance(1), token, failure: failure.into() }];
    let mut report = running(number, &[number]);
    *report.details = Some(Arc::new(HostDetails { results, ..HostDetails::default() }));
    send(rig, number, report);
}

fn due_on(rig: &Rig) -> Vec<u8> {
    (1..=3).filter(|number| !rig.state.custody(&host(*number), boot(*number), &[]).requests.is_empty()).collect()
}

#[test]
fn a_migration_waits_for_its_target_then_for_its_source_and_ends_with_the_move() {
    let mut rig = site();
    rig.ok(request(migrate(2, &[])));
    answer(&mut rig, 3, "");
    assert_eq!(due_on(&rig), [2]);
    answer(&mut rig, 2, "");
    assert_eq!((due_on(&rig), plan(&rig)), (vec![1], vec![DrainStep::UnderWay(host(2))]));
    assert!(matches!(rig.refused(request(migrate(3, &[]))), Rejected::Conflict(_)));
    send(&mut rig, 2, running(2, &[1, 2]));
    send(&mut rig, 1, running(1, &[]));
    assert_eq!((&first(&rig).owner, first(&rig).migration(), plan(&rig)), (&host(2), None, vec![]));
}

#[test]
fn a_migration_ends_when_its_target_refuses_or_its_source_is_fenced() {
    let mut rig = site();
    rig.ok(request(migrate(2, &[])));
    answer(&mut rig, 2, "exists");
    assert_eq!((due_on(&rig), first(&rig).tracking.failure.as_str()), (vec![], "exists"));
    rig.ok(request(migrate(3, &[])));
    rig.fence(1);
    assert_eq!((first(&rig).migration(), first(&rig).recovery.is_some()), (None, true));
    assert!(matches!(rig.refused(request(migrate(3, &[]))), Rejected::Conflict(_)));
}

#[test]
fn a_failed_migration_is_not_given_as_the_reason_why_a_recovery_waits() {
    let mut rig = site();
    rig.ok(request(migrate(2, &[])));
    answer(&mut rig, 2, "exists");
    rig.fence(1);
    assert_eq!(rig.state.guest_problems()[0].text, "is down: it is waiting for a target");
}

#[test]
fn only_local_writable_files_are_copied() {
    let mut rig = site();
    for (kind, path) in [
        (StateKind::Media, "/a"),
        (StateKind::Disk, "/dev/a"),
        (StateKind::Device, "(pci)"),
        (StateKind::Tpm, "/nfs/a"),
    ] {
        uses(&mut rig, 1, kind, path);
        assert!(matches!(&plan(&rig)[..], [DrainStep::Blocked(why)] if why.contains(path)), "{path}");
    }
    uses(&mut rig, 1, StateKind::Disk, "/a");
    assert_eq!(plan(&rig), [moves(2, &["/a"])]);
    assert!(matches!(rig.refused(request(migrate(2, &[]))), Rejected::Conflict(_)));
    uses(&mut rig, 1, StateKind::Disk, "/nfs/a");
    assert_eq!(plan(&rig), [moves(2, &[])]);
    assert!(matches!(rig.refused(request(migrate(2, &["/nfs/a"]))), Rejected::Conflict(_)));
}

#[test]
fn a_host_where_another_guest_has_or_gets_the_same_path_is_no_target() {
    let mut rig = site();
    (1..=2).for_each(|number| uses(&mut rig, number, StateKind::Disk, "/a"));
    assert_eq!(plan(&rig), [moves(3, &["/a"])]);
    rig.ok(Change::InstanceRequest { instance: instance(2), action: migrate(3, &["/a"]) });
    assert!(matches!(rig.refused(request(migrate(3, &["/a"]))), Rejected::Conflict(_)));
}

#[test]
fn drain_plan_does_not_overbook_a_targets_memory() {
    let (mut rig, mut report) = (site(), running(1, &[1, 4, 5]));
    report.instances.iter_mut().for_each(|row| row.memory_mib = report.memory_mib / 2);
    send(&mut rig, 1, report);
    let full = format!("{} has too little free memory; {} has too little free memory", host(2), host(3));
    assert_eq!(plan(&rig), [moves(2, &[]), moves(3, &[]), DrainStep::Blocked(full)]);
}

#[test]
fn a_migration_uri_has_a_known_transport_and_no_parameters() {
    for uri in ["qemu+ssh://root@a.example:22/system", "qemu+tls://a-mig/system"] {
        assert_eq!(Migration::check_uri(uri), Ok(()));
    }
    for rest in [
        "ext://a/system",
        "ssh://a/system?command=/system",
        "ssh://-a/system",
        "ssh://a@-b/system",
        "ssh:///system",
        "tcp://a:b/system",
    ] {
        assert!(Migration::check_uri(&format!("qemu+{rest}")).is_err(), "{rest}");
    }
}

#[test]
fn a_nova_host_and_an_older_cluster_version_are_refused_with_what_to_do() {
    let nova = crate::state::tests::openstack::evacuation::cloud(Platform::Nova);
    for (rig, advice) in [(nova, "openstack server migrate"), (Rig::green(), "quorumfence cluster upgrade")] {
        let refusal = plan_drain(&rig.state, &host(1), |_| None).unwrap_err().to_string();
        assert!(refusal.contains(advice), "{refusal}");
    }
}
