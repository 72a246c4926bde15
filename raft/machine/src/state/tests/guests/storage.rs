//! Identities of stores, stale locks and cancelled starts.

use std::collections::BTreeSet;

use super::*;
use crate::added::Added;
use crate::health::problems::ProblemKind;
use crate::outcome::{Outcome, Refusal};
use crate::policy::what_if;
use crate::store::{StartConditions, StorageReport, Store, StoreReading, StoreStatus};
use crate::token::Token;

const MOUNT: &str = "nas:/vm on /srv";

fn file(path: &str, mount: &str) -> GuestFile {
    GuestFile { kind: StateKind::Disk, path: path.into(), mount: mount.into(), is_remote: mount.contains(':') }
}

fn reading(identity: &str, address: &str) -> StoreReading {
    StoreReading { client_address: address.into(), ..StoreReading::identified(identity.into()) }
}

/// Returns the report of a host whose guest has a disk on [`MOUNT`].
fn report(boot_number: u8, state: InstanceState, reading: StoreReading) -> AgentReport {
    let disk = file("/srv/db", MOUNT);
    let stores = [(disk.store().unwrap(), reading)].into();
    let details = GuestDetails { files: vec![disk], ..GuestDetails::default() };
    let mut report = list(boot_number, &[boot_number % 10], state, &details);
    let host = Arc::make_mut(report.details.as_mut().unwrap());
    host.offer(Resource::Mount, [MOUNT.into()]);
    *host.storage = Some(StorageReport { stores, ..StorageReport::default() });
    report
}

fn site_with(readings: [StoreReading; 3]) -> Rig {
    let mut rig = site();
    for (number, reading) in (1..).zip(readings) {
        send(&mut rig, number, report(number, InstanceState::Running, reading));
    }
    rig
}

fn conditions(rig: &Rig) -> StartConditions {
    rig.state.guest_record(&host(2), instance(1)).unwrap().conditions.0
}

/// Fences host 1, and orders the start of its guest on host 2.
fn assign(rig: &mut Rig) -> Token {
    let token = rig.fence(1);
    let to = Destination::Host { host: host(2), boot: boot(2) };
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    first(rig).assignment().unwrap().token
}

#[test]
fn a_file_belongs_to_its_export_its_folder_or_its_device() {
    for (path, mount, folder) in [
        ("/srv/a/db", MOUNT, "/srv"),
        ("/x on /y/db", "nas:/a on /b on /x on /y", "/x on /y"),
        ("/srv/a/db", "gfs2 on /srv", "/srv/a"),
        ("/srv/a", "gfs2 on /srv/a", "/srv/a"),
        ("/db", "", "/"),
    ] {
        assert_eq!(file(path, mount).store(), Some(Store::Folder { path: folder.into(), mount: mount.into() }));
    }
    assert_eq!(file("/dev/vg/a", "").store(), Some(Store::Device("/dev/vg/a".into())));
    assert_eq!(file("(pci)", "").store(), None);
}

#[test]
fn a_guest_goes_only_where_its_storage_is_the_same_or_cannot_be_checked() {
    for (second, is_target) in [
        (reading("a", ""), true),
        (reading("b", ""), false),
        (StoreReading::with_problem(StoreStatus::Reached, "no WWID"), false),
        (StoreReading::with_problem(StoreStatus::Unchecked, "denied"), true),
        (StoreReading::with_problem(StoreStatus::Missing, "why"), false),
        (StoreReading::with_problem(StoreStatus::Failed, "why"), false),
        (StoreReading { status: StoreStatus::ReadOnly, ..reading("a", "") }, false),
    ] {
        let rig = site_with([reading("a", ""), second.clone(), reading("c", "")]);
        let destination = what_if(&rig.state, &[host(1)].into())[0].guests[0].1.clone();
        assert_eq!(matches!(destination, Some(Destination::Host { .. })), is_target, "{second:?}");
        let problems = rig.state.guest_problems();
        let is_pinned = problems.iter().any(|found| found.instance == instance(1) && found.kind == ProblemKind::Pinned);
        assert_eq!(is_pinned, !is_target, "{second:?}");
    }
}

#[test]
fn storage_identity_of_a_guest_changes_only_when_it_starts() {
    let mut rig = site_with([reading("a", ""), reading("a", ""), reading("a", "")]);
    for (state, found, expected) in [
        (InstanceState::Running, StoreReading::with_problem(StoreStatus::Failed, "why"), "a"),
        (InstanceState::Running, reading("b", ""), "a"),
        (InstanceState::Stopped, reading("b", ""), "a"),
        (InstanceState::Running, reading("b", ""), "b"),
    ] {
        send(&mut rig, 1, report(1, state, found));
        assert_eq!(conditions(&rig).stores[0].identity, expected);
    }
}

#[test]
fn a_stopped_guest_keeps_its_mount_from_cluster_version_5_on() {
    for (version, kept) in [(4, ""), (5, MOUNT)] {
        let mut rig = Rig::green();
        rig.ok(Change::ClusterUpgrade { to: Version(version) });
        for (state, mount) in [(InstanceState::Running, MOUNT), (InstanceState::Stopped, "")] {
            let details = GuestDetails { files: vec![file("/srv/db", mount)], ..GuestDetails::default() };
            send(&mut rig, 1, list(1, &[1], state, &details));
        }
        assert_eq!(first(&rig).details.as_ref().unwrap().files, [file("/srv/db", kept)]);
    }
}

#[test]
fn cluster_version_4_stores_no_readings_and_cancels_no_start() {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: Version(4) });
    let report = report(1, InstanceState::Running, reading("a", ""));
    let storable = rig.state.storable(&report).into_owned();
    assert_eq!(rig.refused(Change::AgentReport { host: host(1), report }), Rejected::NeedsVersion(Version(5)));
    send(&mut rig, 1, storable);
    assign(&mut rig);
    assert!(matches!(rig.refused(request(GuestAction::Destroy)), Rejected::Conflict(_)));
}

#[test]
fn locks_are_stale_only_after_a_proof_and_while_no_living_host_has_their_address() {
    let readings = [reading("a", "192.0.2.1"), reading("a", "192.0.2.2"), reading("a", "192.0.2.3")];
    let mut rig = site_with(readings.clone());
    rig.decide(1);
    assert_eq!(conditions(&rig).dead_clients, BTreeSet::new(), "there is no proof yet");
    for (number, boot_number) in [(3, 3), (1, 11)] {
        let mut rig = site_with(readings.clone());
        assign(&mut rig);
        assert_eq!(conditions(&rig).dead_clients, ["192.0.2.1".into()].into());
        send(&mut rig, number, report(boot_number, InstanceState::Stopped, readings[0].clone()));
        assert_eq!(conditions(&rig).dead_clients, BTreeSet::new(), "host {number} lives at that address");
    }
}

#[test]
fn a_stop_during_a_start_waits_for_the_targets_answer_or_its_fence() {
    for (outcome, expected) in [
        (Some(Outcome::Refused(Refusal::Hypervisor)), (host(1), InstanceState::Stopped, None)),
        (Some(Outcome::Observed(InstanceState::Running)), (host(2), InstanceState::Running, Some(false))),
        (None, (host(1), InstanceState::Stopped, None)),
    ] {
        let mut rig = site();
        let token = assign(&mut rig);
        rig.ok(request(GuestAction::Destroy));
        assert!(conditions(&rig).is_cancelled && first(&rig).assignment().is_some());
        if let Some(outcome) = outcome {
            rig.ok(Change::RecoveryResult { instance: instance(1), token, outcome, reason: Added::default() });
        } else {
            rig.fence(2);
        }
        let guest = first(&rig);
        assert_eq!((guest.owner.clone(), guest.state, guest.requested_power()), expected);
        assert_eq!(guest.recovery, None);
    }
}
