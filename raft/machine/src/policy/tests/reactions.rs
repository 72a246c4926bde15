//! Reactions to partial failures: the conditions that the scenarios in `chaos/scenarios/partial` cannot stage.

use super::fleet::{FIRST, Fleet, machine, vm};
use super::{NOW, view};
use crate::added::Added;
use crate::command::{Change, Uncertainty, Verdict};
use crate::fallback::FencingPatch;
use crate::guest::{
    CanStart, GuestFile, HostDetails, RecordFacts, Resource, StartAnswer, StartChecks, StateKind, Uplink,
};
use crate::lifecycle::HostStep;
use crate::location::{PolicyChange, SegmentPatch};
use crate::outcome::InstanceState;
use crate::policy::{View, decide, judge};
use crate::reaction::{ReactionPatch, ReactionStage, ReactionStep};
use crate::segment::Segment;
use crate::state::tests_rig::{boot, host, instance};
use crate::state::{HostState, Settings};
use crate::store::{NetworkDisk, StorageReport, Store, StoreReading, StoreStatus};
use crate::time::{ClusterTime, Millis};

const BRIDGE: &str = "bridge br0";
const MOUNT: &str = "nas:/vm on /srv";

fn file() -> GuestFile {
    GuestFile { kind: StateKind::Disk, path: "/srv/db".into(), mount: MOUNT.into(), is_remote: true }
}

fn pool() -> Store {
    Store::Ceph(Default::default())
}

/// Returns four hosts that say yes to everything, with a guest in Ceph on host1 and a guest without disks on host2.
fn fleet() -> Fleet {
    let mut target = machine(9000);
    let yes = |guest| (instance(guest), StartAnswer { fingerprint: 0, can_start: CanStart::Yes });
    let answers = [yes(FIRST), yes(FIRST + 1)].into();
    *target.details.start_checks = Some(StartChecks { answers, ..StartChecks::default() });
    let stores = [pool(), file().store().unwrap()].map(|store| (store, StoreReading::identified("one".into()))).into();
    *target.details.storage = Some(StorageReport { stores, ..StorageReport::default() });
    target.details.offer(Resource::Mount, [MOUNT.into()]);

    let mut guests = vec![vm(1, 64), vm(2, 64)];
    for guest in &mut guests {
        let uplinks = [(BRIDGE.into(), Uplink::External)].into();
        *guest.details.notes.record = Some(Box::new(RecordFacts { uplinks, ..RecordFacts::default() }));
    }
    guests[0].details.network_disks.push(NetworkDisk { store: pool(), image: "db".into(), is_written: true });

    let mut fleet = Fleet::new(vec![target; 4], guests);
    let patch = SegmentPatch {
        reactions: Added(ReactionPatch { failures: "uplink,storage,frozen".parse().ok(), wait: Some(Millis(60_000)) }),
        fencing: Added(FencingPatch { bmc_heartbeat: Some(true), ..FencingPatch::default() }),
        ..SegmentPatch::default()
    };
    fleet.rig.ok(Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch }));
    fleet
}

impl Fleet {
    fn tell(&mut self, number: u8, change: impl FnOnce(&mut HostDetails)) {
        change(&mut self.machines[usize::from(number - 1)].details);
        self.report(number);
        self.react(0);
    }

    /// host1 loses all storage, and host2 sees that its guest has stopped writing.
    fn lose_storage(&mut self) {
        self.tell(1, |details| {
            let readings = details.storage.as_mut().unwrap().stores.values_mut();
            readings.for_each(|reading| reading.status = StoreStatus::Failed);
        });
        self.tell(2, |details| details.failure_signs.still_guests = [instance(FIRST)].into());
    }

    /// Lets time pass, and applies the leader's steps of reactions and of their drains.
    fn react(&mut self, seconds: u64) {
        self.rig.clock += seconds * 1000;
        for _ in 0..10 {
            let mut view = View { leading: Some((NOW, ClusterTime(self.rig.clock))), ..View::default() };
            self.numbers().for_each(|number| view.heard(&host(number), boot(number), NOW, Millis(2500)));
            let is_step = |change: &Change| {
                matches!(change, Change::Host { step: HostStep::Reaction(_), .. } | Change::Placement(_))
            };
            let Some(change) = decide(&self.rig.state, &view, NOW).changes.into_iter().find(is_step) else { return };
            self.rig.ok(change);
        }
        panic!("the leader comes to no end");
    }

    fn stage(&self, number: u8) -> &'static str {
        let Some(reaction) = self.rig.state.host(&host(number)).unwrap().reaction() else { return "none" };
        match reaction.stage {
            ReactionStage::Waiting => "waiting",
            ReactionStage::Stopping(_) => "stopping",
            ReactionStage::Draining(_) => "draining",
            ReactionStage::Fencing(_) => "fencing",
            ReactionStage::GivenUp(_) => "given up",
        }
    }

    fn is_lost(&self, number: u8) -> bool {
        matches!(self.rig.state.host(&host(number)).unwrap().state, HostState::Lost { .. })
    }
}

#[test]
fn one_target_must_say_yes_for_the_whole_wait() {
    let mut fleet = fleet();
    let answer = |fleet: &mut Fleet, number, can_start| {
        fleet.tell(number, |details| {
            details.start_checks.as_mut().unwrap().answers.get_mut(&instance(FIRST)).unwrap().can_start = can_start;
        });
    };
    answer(&mut fleet, 3, CanStart::Unknown("why".into()));
    answer(&mut fleet, 4, CanStart::No("why".into()));
    fleet.lose_storage();
    fleet.react(40);
    answer(&mut fleet, 2, CanStart::No("why".into()));
    let hurry = Change::Host { host: host(1), step: HostStep::Reaction(ReactionStep::Hurry) };
    assert!(fleet.rig.refused(hurry).to_string().contains("no other host says that it could run"));
    answer(&mut fleet, 3, CanStart::Yes);
    fleet.react(59);
    assert_eq!(fleet.stage(1), "waiting");
    fleet.react(1);
    assert_eq!(fleet.stage(1), "stopping");
}

#[test]
fn a_guest_is_not_stopped_if_it_writes_is_paused_or_no_witness_has_read_its_disks() {
    let changes: [fn(&mut Fleet); 3] = [
        |fleet| fleet.tell(1, |details| details.failure_signs.active_guests = [instance(FIRST)].into()),
        |fleet| fleet.tell(2, |details| details.failure_signs.still_guests.clear()),
        |fleet| {
            fleet.vm(FIRST).details.notes.is_paused = true;
            fleet.report(1);
        },
    ];
    for change in changes {
        let mut fleet = fleet();
        fleet.lose_storage();
        change(&mut fleet);
        fleet.react(600);
        assert_eq!(fleet.row(FIRST).tracking.requests, []);
    }
}

#[test]
fn maintenance_holds_an_eviction_back_only_while_its_guest_still_runs() {
    let mut fleet = fleet();
    fleet.lose_storage();
    fleet.react(60);
    fleet.rig.ok(Change::HostMaintenance { host: host(1), reason: Some("repair".into()) });
    fleet.react(0);
    let requests = |fleet: &Fleet| fleet.rig.state.custody(&host(1), boot(1), &[instance(FIRST)]).requests.len();
    assert_eq!(requests(&fleet), 0);
    fleet.vm(FIRST).state = InstanceState::Stopped;
    fleet.report(1);
    assert_eq!(requests(&fleet), 1);
}

/// Returns a fleet whose host1 is lost for a guest on a file.
fn about_to_fence() -> Fleet {
    let mut fleet = fleet();
    fleet.vm(FIRST).details.files.push(file());
    fleet.report(1);
    fleet.lose_storage();
    fleet.react(60);
    fleet
}

#[test]
fn a_guest_on_a_file_is_never_merely_stopped_and_heartbeats_do_not_end_its_hosts_fence() {
    let mut fleet = about_to_fence();
    assert_eq!(fleet.row(FIRST).tracking.requests, []);
    fleet.rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert_eq!((fleet.stage(1), fleet.is_lost(1)), ("fencing", true));
}

#[test]
fn storage_that_returns_before_the_power_off_calls_the_fence_off() {
    let mut fleet = about_to_fence();
    fleet.tell(1, |details| {
        let readings = details.storage.as_mut().unwrap().stores.values_mut();
        readings.for_each(|reading| reading.status = StoreStatus::Reached);
    });
    fleet.rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert_eq!((fleet.stage(1), fleet.is_lost(1)), ("none", false));
}

#[test]
fn a_cancelled_fence_is_not_begun_again_until_an_operator_asks() {
    let mut fleet = about_to_fence();
    fleet.rig.ok(Change::Host { host: host(1), step: HostStep::Cancel { reason: "test".into() } });
    fleet.react(0);
    fleet.rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    fleet.react(600);
    assert_eq!((fleet.stage(1), fleet.is_lost(1)), ("given up", false));
    fleet.rig.ok(Change::Host { host: host(1), step: HostStep::Reaction(ReactionStep::Hurry) });
    fleet.react(0);
    assert_eq!(fleet.stage(1), "fencing");
}

#[test]
fn one_host_is_handled_at_a_time_and_within_the_storm_limit() {
    let mut fleet = fleet();
    fleet.rig.ok(Change::SettingsSet { settings: Settings { storm_fences_max: 1, ..Settings::default() } });
    fleet.lose_storage();
    fleet.tell(2, |details| details.failure_signs.lost_uplinks = [BRIDGE.into()].into());
    fleet.react(60);
    assert_eq!((fleet.stage(1), fleet.stage(2)), ("stopping", "waiting"));

    fleet.tell(1, |details| details.storage.as_mut().unwrap().stores.clear());
    assert_eq!((fleet.stage(1), fleet.stage(2)), ("none", "waiting"));
    fleet.react(600);
    assert_eq!(fleet.stage(2), "draining");
}

#[test]
fn a_frozen_host_is_fenced_only_while_the_disks_of_all_its_guests_are_watched() {
    let mut fleet = fleet();
    fleet.vm(FIRST + 1).host = 1;
    fleet.report(2);
    fleet.report(1);
    fleet.rig.vote_all(1, Verdict::CannotTell(Uncertainty::Frozen));
    let watch = |fleet: &mut Fleet, guests: &[u8]| {
        fleet.tell(2, |details| details.failure_signs.still_guests = guests.iter().copied().map(instance).collect());
    };
    watch(&mut fleet, &[FIRST]);
    fleet.react(600);
    assert_eq!(fleet.stage(1), "waiting");
    watch(&mut fleet, &[FIRST, FIRST + 1]);
    assert_eq!(fleet.stage(1), "fencing");
    watch(&mut fleet, &[FIRST]);
    assert_eq!(fleet.stage(1), "waiting");
}

#[test]
fn a_silent_libvirt_is_expected_only_until_a_stalled_qemu_is_overdue() {
    let mut fleet = fleet();
    fleet.lose_storage();
    fleet.react(60);
    let is_expected_after = |millis| {
        fleet.rig.state.host(&host(1)).unwrap().is_stopping_stalled_guests(ClusterTime(fleet.rig.clock + millis))
    };
    assert_eq!([20_000, 30_000].map(is_expected_after), [true, false]);
}

#[test]
fn a_failed_migration_off_a_lost_uplink_is_tried_once_more_with_another_target() {
    let mut fleet = fleet();
    fleet.tell(1, |details| details.failure_signs.lost_uplinks = [BRIDGE.into()].into());
    fleet.react(60);
    let mut targets = Vec::new();
    for _ in 0..2 {
        assert_eq!(fleet.stage(1), "draining");
        let drain = fleet.rig.state.host(&host(1)).unwrap().open_relocation().unwrap();
        targets.push(drain.guests[0].to.clone());
        fleet.end_migration(FIRST, "connection refused");
        fleet.react(0);
    }
    assert_ne!(targets[0], targets[1]);
    assert_eq!(fleet.stage(1), "given up");
}

#[test]
fn a_host_is_frozen_only_if_its_timer_has_stopped_with_its_agent_and_no_process_responds() {
    let mut fleet = fleet();
    let Change::HostEnrol { host: name, mut enrolment } = fleet.rig.enrolment(2, 1) else { unreachable!() };
    enrolment.ping = Some("192.0.2.2".into());
    fleet.rig.ok(Change::HostEnrol { host: name.clone(), enrolment });
    // Its last heartbeat was 100 s ago. The timer is read now, and has run down for so many seconds.
    let verdict = |run_down: Option<u64>, responded: Option<Millis>| {
        let mut view = view([0, 100_000, 0]);
        view.heard(&host(4), boot(4), NOW, Millis(2500));
        view.read_timer(&name, NOW - Millis(100_000), Some(Millis(400)), &Settings::default());
        view.read_timer(&name, NOW, run_down.map(|seconds| Millis(seconds * 1000)), &Settings::default());
        let observed = view.hosts.get_mut(&name).unwrap();
        observed.ping = Some(NOW);
        observed.responded = responded;
        judge(&fleet.rig.state, &view, NOW).into_iter().find(|vote| vote.host == name).unwrap().verdict
    };
    assert_eq!(verdict(Some(100), None), Verdict::CannotTell(Uncertainty::Frozen));
    let others = [verdict(Some(1), None), verdict(Some(60), None), verdict(None, None), verdict(Some(100), Some(NOW))];
    assert_eq!(others, [Verdict::CannotTell(Uncertainty::AgentSilent); 4]);
}
