//! Guests with details: their definitions, targets, requests and copies.

mod check_timing;
pub(super) mod desired;
mod disks;
mod drain;
mod file_locks;
mod offline;
mod protect_all;
mod record;
mod restored;
mod state_copies;
mod storage;
mod unpaired;
mod until_version_6;

use std::sync::Arc;

use super::rig::{Rig, boot, host, instance};
use crate::agent::{CustodyMode, GuardTable, Location};
use crate::command::{AgentReport, Change, Destination, Move};
use crate::guest::{
    GuestAction, GuestDetails, GuestFile, HostDetails, Need, Placement, RequestResult, Resource, StateKind, TagChange,
};
use crate::health::problems::ProblemKind;
use crate::outcome::InstanceState;
use crate::policy::inventory::differs;
use crate::reply::Rejected;
use crate::segment::Segment;
use crate::state::{Instance, Obstacle, obstacle, pinned};
use crate::token::LogIndex;
use crate::version::Version;

fn list(boot_number: u8, guests: &[u8], state: InstanceState, details: &GuestDetails) -> AgentReport {
    let mut report = Rig::list(boot_number, guests);
    *report.details = Some(Arc::default());
    for row in &mut report.instances {
        (row.state, *row.details) = (state, Some(Arc::new(details.clone())));
    }
    report
}

fn running(boot_number: u8, guests: &[u8]) -> AgentReport {
    list(boot_number, guests, InstanceState::Running, &GuestDetails { booted: true, ..GuestDetails::default() })
}

/// Applies a report that is news, after which it must be none.
#[track_caller]
fn send(rig: &mut Rig, number: u8, mut report: AgentReport) {
    report.as_of = Some(rig.state.cluster().unwrap().applied);
    assert!(differs(&rig.state, &host(number), &report));
    rig.ok(Change::AgentReport { host: host(number), report: report.clone() });
    assert!(!differs(&rig.state, &host(number), &report));
}

fn site() -> Rig {
    site_under(Version::NEWEST)
}

fn site_under(version: Version) -> Rig {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: version });
    (1..=3).for_each(|number| send(&mut rig, number, running(number, &[number])));
    rig
}

fn first(rig: &Rig) -> &Instance {
    rig.state.instance(&instance(1)).unwrap()
}

fn request(action: GuestAction) -> Change {
    Change::InstanceRequest { instance: instance(1), action }
}

#[test]
fn older_cluster_versions_take_a_report_only_without_its_details() {
    let (mut rig, mut report) = (Rig::green(), running(1, &[1]));
    assert_eq!(
        rig.refused(Change::AgentReport { host: host(1), report: report.clone() }),
        Rejected::NeedsVersion(Version(4))
    );
    report.strip_details();
    assert_eq!(report, Rig::list(1, &[1]));
}

#[test]
fn omitted_definition_is_kept_and_is_requested_when_its_digest_changes() {
    let mut rig = site();
    for (digest, sent, stored, is_wanted) in
        [(0, "", "<domain/>", false), (1, "", "<domain/>", true), (1, "<new/>", "<new/>", false)]
    {
        let mut report = list(1, &[1], InstanceState::Running, &GuestDetails { digest, ..GuestDetails::default() });
        report.instances[0].definition = sent.into();
        send(&mut rig, 1, report);
        assert_eq!(&*first(&rig).definition, stored);
        assert_eq!(rig.state.custody(&host(1), boot(1), &[]).definitions_wanted.contains(&instance(1)), is_wanted);
        assert_eq!(pinned(first(&rig), &Placement::default()), is_wanted.then_some(Obstacle::DefinitionOutdated));
    }
}

#[test]
fn a_declared_path_frees_a_guest_for_the_hosts_that_have_its_mount() {
    let (mut rig, mount) = (site(), "gfs2 on /srv/vm".to_string());
    let file = GuestFile { kind: StateKind::Disk, path: "/srv/vm/a".into(), mount: mount.clone(), is_remote: false };
    send(
        &mut rig,
        1,
        list(1, &[1], InstanceState::Running, &GuestDetails { files: vec![file], ..GuestDetails::default() }),
    );
    let declared = |path: &str| Placement { shared_storage: [path.into()].into(), ..Placement::default() };
    assert_eq!(["/srv/v", "/srv/vm"].map(|path| pinned(first(&rig), &declared(path)).is_some()), [true, false]);

    let mut report = running(3, &[3]);
    Arc::make_mut(report.details.as_mut().unwrap()).offer(Resource::Mount, [mount.clone()]);
    send(&mut rig, 3, report);
    let on = |number| obstacle(&rig.state, &Segment::default(), first(&rig), rig.state.host(&host(number)).unwrap());
    assert_eq!([on(2), on(3)], [Some(Obstacle::Lacks(Need { resource: Resource::Mount, name: mount })), None]);
}

#[test]
fn invalid_overcommit_or_shared_storage_path_is_refused() {
    for (percent, path) in [(9, "/a"), (1001, "/a"), (100, "/"), (100, "srv"), (100, "/a/../b"), (100, "/a\r")] {
        let change = Change::SegmentPlacement {
            segment: Segment::default().id,
            overcommit_percent: Some(percent),
            shared_storage: Some([path.into()].into()),
        };
        assert!(matches!(site().refused(change), Rejected::Invalid(_)), "{percent} {path}");
    }
}

#[test]
fn a_request_replaces_or_includes_the_earlier_one_and_ends_with_its_result() {
    let mut rig = site();
    let tag = |enabled, priority| GuestAction::Tag(TagChange { enabled, priority, ..TagChange::default() });
    for action in [GuestAction::Start, tag(Some(true), None), GuestAction::Destroy, tag(None, Some(7))] {
        rig.ok(request(action));
    }
    let open = first(&rig).tracking.requests.clone();
    assert_eq!(
        Vec::from_iter(open.iter().map(|open| open.action.clone())),
        [GuestAction::Destroy, tag(Some(true), Some(7))]
    );
    let results = vec![RequestResult { instance: instance(1), token: open[0].token, failure: "busy".into() }];
    for (number, left, failure) in [(2, 2, ""), (1, 1, "busy")] {
        let mut report = running(number, &[number]);
        *report.details = Some(Arc::new(HostDetails { results: results.clone(), ..HostDetails::default() }));
        send(&mut rig, number, report);
        assert_eq!((first(&rig).tracking.requests.len(), first(&rig).tracking.failure.as_str()), (left, failure));
    }
}

#[test]
fn a_guest_that_was_to_stop_is_not_recovered_until_it_is_started() {
    let mut rig = site();
    rig.ok(request(GuestAction::Shutdown));
    rig.fence(1);
    assert_eq!((first(&rig).state, &first(&rig).recovery), (InstanceState::Stopped, &None));
    rig.ok(request(GuestAction::Start));
    assert!(first(&rig).recovery.is_some());
    rig.ok(request(GuestAction::Shutdown));
    assert_eq!((first(&rig).state, &first(&rig).recovery), (InstanceState::Stopped, &None));
}

#[test]
fn a_copy_that_was_booted_is_stopped_although_it_looked_like_a_migration_at_first() {
    let mut rig = site();
    let token = rig.fence(1);
    let to = Destination::Host { host: host(2), boot: boot(2) };
    rig.ok(Change::RecoveryPlan { token, moves: vec![Move { instance: instance(1), to }] });
    send(&mut rig, 2, running(2, &[1, 2]));
    send(&mut rig, 1, list(11, &[1], InstanceState::Moving, &GuestDetails::default()));
    assert_eq!(rig.state.strays(&instance(1)), []);
    send(&mut rig, 1, running(11, &[1]));
    assert_eq!(rig.state.strays(&instance(1))[0].host, host(1));
    assert_eq!(rig.state.guest_problems()[0].kind, ProblemKind::RunsTwice);
}

#[test]
fn owners_copy_survives_when_two_returning_hosts_run_a_guest() {
    let mut rig = site();
    rig.fence(1);
    rig.fence(2);
    send(&mut rig, 1, running(11, &[2]));
    assert_eq!(rig.state.strays(&instance(2)), []);
    send(&mut rig, 2, running(12, &[2]));
    assert_eq!(Vec::from_iter(rig.state.strays(&instance(2)).into_iter().map(|copy| copy.host)), [host(1)]);
}

#[test]
fn the_guard_comes_into_force_with_the_first_arm_and_no_lagging_controller_ends_that() {
    let mut rig = Rig::disarmed().upgraded();
    let mut after = |change| {
        rig.ok(change);
        rig.state.custody(&host(1), boot(1), &[instance(1), instance(2)])
    };
    let observing = after(Change::Disarm { reason: "twice".into() });
    after(Change::Arm { reason: "ready".into() });
    let guarding = after(Change::Disarm { reason: "work".into() });
    assert_eq!((observing.mode, guarding.mode), (CustodyMode::Observe, CustodyMode::Guard));

    assert_eq!(GuardTable::default().updated(LogIndex(5), boot(1), &observing, |_| true), None);
    let table = GuardTable::default().updated(LogIndex(9), boot(1), &guarding, |_| true).unwrap();
    assert_eq!(table.updated(LogIndex(5), boot(1), &observing, |_| true), None);
    let rebooted = table.updated(LogIndex(9), boot(11), &rig.state.custody(&host(1), boot(11), &[]), |_| true).unwrap();
    let locations = Vec::from_iter(rebooted.guests.into_values().map(|known| known.location));
    assert_eq!(locations, [Location::Undecided, Location::Elsewhere(host(2))]);
}

#[test]
fn state_kinds_parse_as_none_or_a_list_of_known_names() {
    assert_eq!(StateKind::parse_list(" None"), Ok([].into()));
    assert_eq!(StateKind::parse_list("tpm, NVRAM"), Ok([StateKind::Tpm, StateKind::Nvram].into()));
    for wrong in ["", ",", "none,tpm", "tmp"] {
        assert!(StateKind::parse_list(wrong).is_err(), "{wrong}");
    }
}
