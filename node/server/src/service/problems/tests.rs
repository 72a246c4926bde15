#![expect(clippy::print_stdout, reason = "figures for the one who runs it")]

use quorumfence_machine::{
    Actor, Added, Announcement, Change, Evidence, FencingPatch, LogIndex, Maintenance, PolicyChange, Reason, Record,
    Refusal, Rejected, Segment, SegmentPatch, StopKind, Uncertainty, Verdict, Vote,
};
use quorumfence_node_core::controller::Readiness;
use quorumfence_node_core::sample::{Log, ME, boot, host, report};
use quorumfence_raft::SystemClock;

use super::*;

fn vote(log: &mut Log, name: &str, verdict: Verdict) {
    log.vote(vec![Vote { host: host(name), verdict, evidence: Evidence::default() }]);
}

fn admitted(names: &[&str]) -> Log {
    let mut log = Log::of(names);
    for (name, number) in names.iter().zip(1..) {
        log.report(name, report(number, Vec::new()));
        vote(&mut log, name, Verdict::Alive { boot: boot(number) });
        log.apply(Actor::Controller(ME), Change::HostAdmit { host: host(name), boot: boot(number) })
            .expect("it is heard");
    }
    log
}

fn after(seconds: u64) -> Now {
    // The sample's entries all fall into the first 900 ms.
    Now { cluster: ClusterTime(seconds * 1000 + 900), wall: WallMillis(seconds * 1000) }
}

/// Returns the problems of one host after some seconds: name, whole seconds, and whether a person is needed.
fn found(
    verdict: Verdict,
    seconds: u64,
    change: impl FnOnce(&mut Host, &mut HostHealth),
) -> Vec<(&'static str, Option<u64>, bool)> {
    let mut log = admitted(&["a"]);
    vote(&mut log, "a", verdict);
    let (mut host, mut health) = (log.state.hosts().next().unwrap().clone(), HostHealth::default());
    change(&mut host, &mut health);
    let problems = of_host(&log.state, &host, &health, after(seconds)).into_iter();
    problems.map(|found| (found.kind.name(), found.lasted.map(|time| time.0 / 1000), found.needs_person)).collect()
}

fn break_everything(host: &mut Host, health: &mut HostHealth) {
    host.enrolment.as_mut().unwrap().ping = Some("a.example".into());
    health.probes = vec![("a.example".into(), Outcome::Refused(Refusal::Privilege))];
    health.hypervisor_down_for = Some(Millis(31_000));
    let at = WallMillis(10_000);
    health.readiness = Some(Readiness { at, devices: Vec::new(), fenceable_at: None, unfenceable_since: Some(at) });
}

#[test]
fn silence_needs_a_person_once_the_cluster_should_have_acted() {
    let unclear = |why, seconds| found(Verdict::CannotTell(why), seconds, |_, _| {});
    // The sample's segment waits 3 s.
    assert_eq!(unclear(Uncertainty::Waiting, 2), [("silent", Some(2), false)]);
    assert_eq!(unclear(Uncertainty::NeverSeen, 200), [("silent", Some(200), true)]);
    assert_eq!(unclear(Uncertainty::AgentSilent, 31), [("degraded", Some(31), true)]);
}

#[test]
fn what_the_controller_observes_needs_a_person_except_in_maintenance() {
    let alive = Verdict::Alive { boot: boot(1) };
    assert_eq!(found(alive, 60, |_, _| {}), []);
    let expected = |needs| {
        [("hypervisor_down", Some(31), needs), ("unfenceable", Some(50), needs), ("probes_not_sent", None, needs)]
    };
    assert_eq!(found(alive, 60, break_everything), expected(true));
    let maintained = found(alive, 60, |host, health| {
        break_everything(host, health);
        host.maintenance = Some(Maintenance { reason: "disk".into(), since: LogIndex(9) });
    });
    assert_eq!(maintained, expected(false));
    let quarantined = found(alive, 60, |host, _| host.life.quarantined_until = Some(ClusterTime(7_200_000)));
    assert_eq!(quarantined, [("quarantined", Some(60), false)]);
}

#[test]
fn a_planned_reboot_needs_no_person_until_its_grace_ends() {
    let rebooting = |seconds| {
        found(Verdict::CannotTell(Uncertainty::Stopping), seconds, |host, health| {
            break_everything(host, health);
            health.probes.clear();
            host.life.announcement = Some(Announcement { boot: boot(1), sent: Millis(1), stop: Some(StopKind::Host) });
        })
    };
    assert_eq!(rebooting(890), [("rebooting", Some(890), false), ("unfenceable", Some(880), false)]);
    assert_eq!(rebooting(910), [("silent", Some(910), true), ("unfenceable", Some(900), true)]);
}

#[test]
fn the_advice_for_a_planned_stop_says_how_much_grace_is_left() {
    let mut log = admitted(&["a"]);
    vote(&mut log, "a", Verdict::CannotTell(Uncertainty::Stopping));
    let mut host = log.state.hosts().next().unwrap().clone();
    host.life.announcement = Some(Announcement { boot: boot(1), sent: Millis(1), stop: Some(StopKind::Host) });
    let advice =
        |host: &Host| of_host(&log.state, host, &HostHealth::default(), after(200))[0].message(&host.id).advice;
    assert!(advice(&host).ends_with(" The grace of a ends in 12 min."), "{}", advice(&host));
    host.maintenance = Some(Maintenance { reason: "disk".into(), since: LogIndex(9) });
    assert!(!advice(&host).contains("grace"));
}

#[test]
fn ten_thousand_lost_hosts_are_one_group() {
    let mut log = admitted(&["a"]);
    vote(&mut log, "a", Verdict::Unreachable);
    let first = log.state.hosts().next().unwrap();
    let hosts = (0..10_000).map(|at| Record::Host(Host { id: host(&format!("h{at:04}")), ..first.clone() }));
    let rest = [Record::Cluster(log.state.cluster().unwrap().clone()), Record::Segment(Segment::default())];
    let state = State::from_records(hosts.chain(rest));
    let began = SystemClock.now();
    let groups = grouped(&of_all(&state, &BTreeMap::new(), after(100)));
    println!("10000 lost hosts are grouped in {}", SystemClock.now() - began);
    let groups = Vec::from_iter(groups.iter().map(|group| (group.count, group.hosts.join(" "))));
    assert_eq!(groups, [(10_000, "h0000 h0001 h0002 h0003 h0004".into())]);
}

#[test]
fn as_many_losses_are_allowed_as_the_state_machine_fences() {
    let names = ["a", "b", "c", "d", "e", "f"];
    for (hosts, maintained) in [(1, 0), (2, 0), (3, 0), (3, 1), (4, 0), (5, 2), (6, 0), (6, 1)] {
        let mut log = admitted(&names[..hosts]);
        for name in &names[..maintained] {
            let change = Change::HostMaintenance { host: host(name), reason: Some("disk".into()) };
            log.apply(Actor::Controller(ME), change).expect("it is known");
        }
        let allowed = Segment::default().losses_allowed(log.state.hosts(), log.state.version());
        let first_held = names[maintained..hosts].iter().position(|name| {
            vote(&mut log, name, Verdict::PoweredOff);
            let decided =
                log.apply(Actor::Controller(ME), Change::FenceDecide { host: host(name), lost_at: log.last() });
            matches!(decided, Err(Rejected::Held(Reason::MinimumHealthy { .. })))
        });
        assert_eq!(Some(allowed), first_held, "{hosts} hosts, {maintained} in maintenance");
    }
}

#[test]
fn the_advice_names_a_cancelled_fence() {
    let mut log = admitted(&["a"]);
    vote(&mut log, "a", Verdict::CannotTell(Uncertainty::NeverSeen));
    let mut host = log.state.hosts().next().unwrap().clone();
    host.life.cancelled = true;
    let found = of_host(&log.state, &host, &HostHealth::default(), after(200));
    assert!(found[0].advice.starts_with("An operator cancelled its fence"), "{found:?}");
}

#[test]
fn a_host_without_a_device_is_unfenceable_only_if_it_has_no_fallback_either() {
    let is_unfenceable = |fencing: FencingPatch| {
        let mut log = admitted(&["a"]);
        let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
        let opt_in = Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch });
        log.apply(Actor::Controller(ME), opt_in).expect("the values are valid");
        vote(&mut log, "a", Verdict::CannotTell(Uncertainty::Waiting));
        let mut host = log.state.hosts().next().unwrap().clone();
        host.enrolment.as_mut().unwrap().levels.clear();
        let found = of_host(&log.state, &host, &HostHealth::default(), after(2));
        let has_problem = found.iter().any(|problem| problem.kind == ProblemKind::NoFencingDevice);
        assert_eq!(found[0].advice.starts_with("The cluster cannot fence it"), has_problem, "{found:?}");
        has_problem
    };
    let ceph = "0a1b2c3d-0000-4000-8000-00000000abcd".parse().ok();
    assert!(!is_unfenceable(FencingPatch { ceph, ..FencingPatch::default() }));
    assert!(is_unfenceable(FencingPatch { bmc_heartbeat: Some(true), ..FencingPatch::default() }));
    let undrilled = FencingPatch { watchdog: "/srv/mailboxes".parse().ok(), ..FencingPatch::default() };
    assert!(is_unfenceable(undrilled));
}

#[test]
fn ceph_fencing_adds_one_permit_to_the_bound() {
    let mut log = admitted(&["a"]);
    let time = |log: &Log| fallback_time(&log.state, log.state.hosts().next().unwrap(), &FallbackFaults::default());
    assert_eq!(time(&log), None);
    let fencing = FencingPatch { ceph: "0a1b2c3d-0000-4000-8000-00000000abcd".parse().ok(), ..FencingPatch::default() };
    let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
    let opt_in = Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch });
    log.apply(Actor::Controller(ME), opt_in).expect("the values are valid");
    assert_eq!(time(&log), Some(log.state.settings().permit_life + Millis(4000)));
}
