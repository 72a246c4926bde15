use quorumfence_machine::health::{History, Inputs};
use quorumfence_machine::{
    Actor, Added, Change, Evidence, FencingPatch, Millis, PolicyChange, Reason, Record, Rejected, Segment,
    SegmentPatch, State, Verdict, Vote,
};
use quorumfence_node_core::sample::{Log, ME, boot, host, report};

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

#[test]
fn ten_thousand_lost_hosts_are_one_group() {
    let mut log = admitted(&["a"]);
    vote(&mut log, "a", Verdict::Unreachable);
    let first = log.state.hosts().next().unwrap();
    let hosts = (0..10_000).map(|at| Record::Host(Host { id: host(&format!("h{at:04}")), ..first.clone() }));
    let rest = [Record::Cluster(log.state.cluster().unwrap().clone()), Record::Segment(Segment::default())];
    let state = State::from_records(hosts.chain(rest));
    let protection = Protection::of(
        state.into(),
        Inputs::default(),
        &Default::default(),
        &Default::default(),
        &Default::default(),
        &History::default(),
    );
    let groups = protection.host_problem_groups();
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
fn ceph_fencing_adds_one_permit_to_the_bound() {
    let mut log = admitted(&["a"]);
    let time = |log: &Log| fallback_time(&log.state, log.state.hosts().next().unwrap(), &FallbackFaults::default());
    assert_eq!(time(&log), None);
    let fencing = FencingPatch { ceph: "0a1b2c3d-0000-4000-8000-00000000abcd".parse().ok(), ..FencingPatch::default() };
    let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
    let opt_in = Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch });
    log.apply(Actor::Controller(ME), opt_in).expect("the values are valid");
    assert_eq!(time(&log), None, "it has no guest on Ceph");
    let mut older = log.state.cluster().unwrap().clone();
    older.version = quorumfence_machine::Version(5);
    log.state = State::from_records(log.state.records().into_iter().chain([Record::Cluster(older)]));
    assert_eq!(time(&log), Some(log.state.settings().permit_life + Millis(4000)));
}
