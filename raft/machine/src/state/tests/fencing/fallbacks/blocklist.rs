//! Ceph fencing: which addresses are listed, for which guests that is a proof, and each wait for a late order.

mod guards;

use super::*;
use crate::command::AgentReport;
use crate::fallback::{
    BlocklistGoal as Goal, BlocklistReading as Reading, BlocklistStage, BlocklistWork, Blocklisting, CephUsage,
    GuestClients,
};
use crate::guest::GuestDetails;
use crate::reason::Reason;
use crate::store::NetworkDisk;
use crate::work::Work;

const PERMIT_LIFE: Millis = Millis(20_000);
const WAITS: Rejected = Rejected::Held(Reason::WaitsForPermits);

fn at(address: &str) -> GuestClients {
    GuestClients { is_seen: true, addresses: [address.into()].into(), ..GuestClients::default() }
}

/// Returns the report of a host whose agent has the address "agent", and whose guests each have one RBD image.
fn listing(boot_number: u8, guests: &[(u8, GuestClients)], mounts: &[&str]) -> AgentReport {
    let mut report = Rig::list(boot_number, &Vec::from_iter(guests.iter().map(|(number, _)| *number)));
    let store = Store::Ceph(CephPool::default());
    for row in &mut report.instances {
        let disk = NetworkDisk { store: store.clone(), image: row.name.clone(), is_written: true };
        *row.details = Some(GuestDetails { network_disks: Added(vec![disk]), ..GuestDetails::default() }.into());
    }
    let ceph = Added(CephUsage {
        guests: guests.iter().map(|(number, clients)| (instance(*number), clients.clone())).collect(),
        movable: ["floating".into()].into(),
        mounts: mounts.iter().map(ToString::to_string).collect(),
    });
    let reading = StoreReading { client_address: "agent".into(), ..StoreReading::identified(ceph_identity(FSID)) };
    let storage = Added(Some(StorageReport { stores: [(store, reading)].into(), ceph, ..StorageReport::default() }));
    *report.details = Some(HostDetails { storage, ..HostDetails::default() }.into());
    report
}

fn report(rig: &mut Rig, listing: &AgentReport) {
    rig.ok(Change::AgentReport { host: host(1), report: rig.state.storable(listing).into_owned() });
}

/// Host 1 has no fencing device, and runs these guests.
fn site(version: Version, guests: &[(u8, GuestClients)]) -> Rig {
    let mut rig = rig_at(version);
    rig.ok(ceph_fencing());
    rig.ok(rig.enrolment(1, 0));
    report(&mut rig, &listing(1, guests, &["/cephfs"]));
    rig
}

/// Returns the record of a host that is fenced by the blocklist alone.
pub(super) fn proven_record() -> Blocklisting {
    let mut rig = decided();
    prove(&mut rig);
    first(&rig).blocklisting().unwrap().clone()
}

fn decided() -> Rig {
    let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
    rig.decide(1);
    rig
}

fn work(rig: &Rig) -> Option<BlocklistWork> {
    rig.state.work().into_iter().find_map(|work| if let Work::Blocklist(work) = work { Some(work) } else { None })
}

fn goal(rig: &Rig) -> Option<Goal> {
    work(rig).map(|work| work.goal)
}

fn stage(rig: &Rig) -> Option<BlocklistStage> {
    first(rig).blocklisting().map(|record| record.stage)
}

fn permit(rig: &Rig, goal: Goal) -> Change {
    step(FallbackStep::Permit { as_of: work(rig).unwrap().as_of, goal, executor: ControllerId(1), life: PERMIT_LIFE })
}

fn read(rig: &Rig, reading: Reading) -> Change {
    step(FallbackStep::Read { as_of: work(rig).unwrap().as_of, reading })
}

fn prove(rig: &mut Rig) {
    rig.ok(permit(rig, Goal::Add));
    rig.ok(read(rig, Reading::Listed));
    assert!(first(rig).is_only_blocklisted());
}

fn may_still_write(rig: &Rig, guest: u8) -> bool {
    rig.state.may_still_write(rig.state.instance(&instance(guest)).unwrap()).is_some()
}

/// Returns the time from which an order of a permit that is granted now cannot arrive.
fn quiet_from(rig: &Rig) -> u64 {
    rig.clock + (PERMIT_LIFE + rig.state.settings().late_delivery).0
}

#[test]
fn the_addresses_of_guests_are_remembered_for_one_boot_and_none_is_listed_that_can_move() {
    let mut rig = site(Version::NEWEST, &[(1, at("second")), (4, at("floating")), (5, at("shared"))]);
    report_address(&mut rig, 2, FSID, "shared");
    report(&mut rig, &listing(1, &[(1, at("third"))], &[]));
    assert_eq!(addresses(&rig, 1).unwrap(), ["agent", "second", "third"]);
    report(&mut rig, &listing(11, &[(1, at("agent"))], &[]));
    assert_eq!(addresses(&rig, 1).unwrap(), ["agent"]);

    report_address(&mut rig, 2, FSID, "agent");
    assert!(addresses(&rig, 1).unwrap_err().contains("by the same address, agent"));
}

#[test]
fn a_host_whose_new_clients_would_have_a_movable_address_is_not_listed() {
    let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
    report_address(&mut rig, 1, FSID, "floating");
    assert!(addresses(&rig, 1).unwrap_err().contains("could move to another host"));
}

#[test]
fn a_guest_waits_unless_every_client_of_its_image_is_listed() {
    let locked = GuestClients { foreign_locks: ["elsewhere".into()].into(), ..at("agent") };
    for waiting in [GuestClients::default(), at("floating"), locked] {
        let alone = site(Version::NEWEST, &[(1, waiting.clone())]);
        assert_eq!(addresses(&alone, 1), Err("that would let none of its guests be recovered".into()));
        assert!(!alone.state.has_guest_for_blocklist(first(&alone)));

        let mut rig = site(Version::NEWEST, &[(1, waiting), (4, at("second"))]);
        assert_eq!(rig.state.guests_behind_blocklist(first(&rig), &[1, 4].map(instance)), [instance(4)].into());
        rig.decide(1);
        prove(&mut rig);
        assert_eq!([1, 4].map(|guest| may_still_write(&rig, guest)), [true, false]);
        report(&mut rig, &listing(11, &[], &[]));
        assert!(!may_still_write(&rig, 1), "its boot is over");
    }
}

#[test]
fn an_entry_that_version_5_has_ordered_is_seen_through() {
    let mut rig = site(Version(5), &[(1, at("second"))]);
    rig.decide(1);
    rig.ok(permit(&rig, Goal::Add));
    let mut rig = rig.upgraded();
    rig.ok(read(&rig, Reading::Listed));
    assert_eq!((stage(&rig), may_still_write(&rig, 1)), (Some(BlocklistStage::Proof), false));
}

#[test]
fn nothing_is_listed_without_a_decision_before_the_levels_have_failed_or_while_disarmed() {
    let mut rig = site(Version::NEWEST, &[(1, at("agent"))]);
    rig.ok(rig.enrolment(1, 1));
    rig.vouch(1);
    assert_eq!(goal(&rig), None);
    rig.decide(1);
    assert_eq!(goal(&rig), None);

    let mut rig = decided();
    let asked = permit(&rig, Goal::Add);
    rig.ok(Change::Disarm { reason: "stop".into() });
    assert!(matches!(rig.refused(asked), Rejected::NoParent(_)));
}

#[test]
fn only_a_reading_of_listed_after_the_last_permit_is_a_proof() {
    let mut rig = decided();
    rig.ok(read(&rig, Reading::Listed));
    assert_eq!(stage(&rig), Some(BlocklistStage::Untouched));
    let stale = read(&rig, Reading::Listed);
    rig.ok(permit(&rig, Goal::Add));
    assert!(matches!(rig.refused(stale), Rejected::NoParent(_)));
    rig.ok(read(&rig, Reading::Absent));
    assert_eq!(stage(&rig), Some(BlocklistStage::Ordered));
    prove(&mut rig);
    assert!(matches!(rig.refused(permit(&rig, Goal::Remove)), Rejected::NoParent(_)));
}

#[test]
fn entries_are_removed_only_when_no_earlier_order_can_arrive() {
    let mut rig = decided();
    let quiet = quiet_from(&rig);
    // This permit gets no answer.
    rig.ok(permit(&rig, Goal::Add));
    rig.clock += 1000;
    prove(&mut rig);
    report(&mut rig, &listing(11, &[], &[]));
    assert_eq!(work(&rig).map(|work| (work.goal, work.not_before.0)), Some((Goal::Remove, quiet)));

    rig.clock = quiet - 1;
    assert_eq!(rig.refused(permit(&rig, Goal::Remove)), WAITS);
    rig.ok(read(&rig, Reading::Absent));
    assert_eq!(stage(&rig), Some(BlocklistStage::Obsolete));
    rig.clock = quiet;
    rig.ok(read(&rig, Reading::Listed));
    rig.ok(permit(&rig, Goal::Remove));
    rig.ok(read(&rig, Reading::Absent));
    assert_eq!(stage(&rig), None);
}

#[test]
fn a_fence_that_was_held_back_goes_on_only_when_its_removal_cannot_arrive() {
    let mut rig = decided();
    rig.ok(permit(&rig, Goal::Add));
    rig.ok(Change::Disarm { reason: "stop".into() });
    assert_eq!(rig.refused(permit(&rig, Goal::Resolve)), WAITS);
    rig.clock = quiet_from(&rig);
    rig.ok(permit(&rig, Goal::Resolve));
    rig.ok(read(&rig, Reading::Failed("no answer".into())));
    rig.ok(Change::Arm { reason: "go on".into() });
    rig.clock = quiet_from(&rig) - 1;
    assert_eq!(rig.refused(permit(&rig, Goal::Add)), WAITS);
    rig.clock += 1;
    prove(&mut rig);
}

#[test]
fn no_guest_is_recovered_while_an_entry_is_missing() {
    let mut rig = decided();
    prove(&mut rig);
    assert!(work(&rig).unwrap().is_intact);
    rig.ok(permit(&rig, Goal::Keep));
    rig.ok(read(&rig, Reading::Absent));
    assert_eq!((may_still_write(&rig, 1), work(&rig).unwrap().is_intact), (true, false));
    rig.ok(read(&rig, Reading::Listed));
    assert!(!may_still_write(&rig, 1));
}

#[test]
fn failed_attempts_back_off_and_then_call_a_person() {
    let mut rig = decided();
    let settings = rig.state.settings();
    for attempt in 0..settings.attempts_per_level {
        assert_eq!(advance(&mut rig), []);
        rig.ok(read(&rig, Reading::Failed("refused".into())));
        rig.clock += settings.retry_pause.0 << attempt;
        assert_eq!(work(&rig).unwrap().not_before.0, rig.clock);
    }
    assert!(matches!(advance(&mut rig)[..], [Event::FenceNeedsHuman { .. }]));
    assert_eq!(goal(&rig), Some(Goal::Add));
    rig.ok(Change::HostConfirmDead { host: host(1), reason: "seen".into(), boot: None });
    advance(&mut rig);
    assert_eq!(stage(&rig), None);
}

#[test]
fn a_mount_is_missed_only_after_a_boot_under_an_entry_and_until_it_is_back() {
    let lost = |rig: &Rig| Vec::from_iter(first(rig).fallback_evidence().lost_mounts.clone());
    let mut rig = decided();
    report(&mut rig, &listing(11, &[], &[]));
    assert!(lost(&rig).is_empty());

    let mut rig = decided();
    prove(&mut rig);
    report(&mut rig, &listing(11, &[], &[]));
    assert_eq!(lost(&rig), ["/cephfs"]);
    report(&mut rig, &listing(11, &[], &["/cephfs"]));
    assert!(lost(&rig).is_empty());
}

#[test]
fn after_a_reboot_only_the_old_sessions_of_a_guest_may_lose_their_locks() {
    let clients = GuestClients { sessions: Added(["agent:0/7".into()].into()), ..at("agent") };
    let mut rig = site(Version::NEWEST, &[(1, clients)]);
    let dead = |rig: &Rig| rig.state.guest_record(&host(2), instance(1)).unwrap().conditions.0.dead_clients;
    assert_eq!(dead(&rig), [].into());
    report(&mut rig, &listing(11, &[], &[]));
    assert_eq!(dead(&rig), ["agent:0/7".into()].into());
}
