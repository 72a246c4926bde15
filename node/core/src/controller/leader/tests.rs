//! Cost of `decide` at ten thousand hosts. It blocks heartbeats and the apply loop, so it must be fast.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_machine::{
    Availability, CastVote, Change, ClusterTime, Decision, Destination, Evidence, Host, HostState, Instance,
    InstanceId, InstanceState, Label, LogIndex, Millis, Parking, Reason, Record, Recovery, RecoveryStage, Segment,
    State, Token, Verdict, View, decide,
};
use rustix::time::{ClockId, clock_gettime};

use crate::sample::{Log, ME, boot, enrolment, host, instance, report};

const HOSTS: u32 = 10_000;

/// Far above the real cost, even unoptimised, and far below that of a quadratic scan.
const CPU_BUDGET: Duration = Duration::from_millis(500);

/// Returns this thread's CPU time, which excludes other load on the machine.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).expect("less than a second"))
}

fn decide_soon(state: &State) -> Decision {
    let before = cpu_time();
    let decision = decide(state, &View::default(), Millis(0));
    let took = cpu_time() - before;
    assert!(took < CPU_BUDGET, "{took:?}");
    decision
}

fn id(number: u32) -> InstanceId {
    let mut bytes = [0; 16];
    bytes[..4].copy_from_slice(&number.to_be_bytes());
    InstanceId(bytes)
}

#[test]
fn a_brake_that_holds_thousands_of_hosts_is_looked_at_once() {
    let row = |number: u32| {
        let state = match number {
            0..4000 => HostState::Up { boot: boot(1) },
            _ => HostState::Lost { boot: boot(1), at: LogIndex(9) },
        };
        let verdict = if number < 4000 { Verdict::Alive { boot: boot(1) } } else { Verdict::Unreachable };
        let vote = CastVote { verdict, at: LogIndex(9), clock: ClusterTime(0), evidence: Evidence::default() };
        let (id, votes) = (host(&format!("h{number}")), [(ME, vote)].into());
        let enrolment = Some(enrolment(id.as_str(), "secret"));
        Record::Host(Host {
            id,
            agent_joined: true,
            service: Availability::default(),
            enrolment,
            agent: None,
            maintenance: None,
            state,
            votes,
            label: Label::default(),
            life: Default::default(),
        })
    };
    let state = State::from_records(Log::of(&[]).state.records().into_iter().chain((0..HOSTS).map(row)));
    let Decision { changes, report } = decide_soon(&state);
    let held = Reason::MinimumHealthy { healthy: 4000, hosts: 10_000, percent: 50 };
    assert_eq!(changes, []);
    assert_eq!(report.hosts.values().filter(|reasons| **reasons == [held.clone()]).count(), 6000);
}

#[test]
fn thousands_of_instances_that_wait_are_not_looked_for_on_every_host() {
    const WAITING: u32 = 5000;
    let fence = Token(LogIndex(9));
    let mut log = Log::of(&["dead"]);
    log.report("dead", report(1, vec![instance(1, InstanceState::Running)]));
    let dead = log.state.host(&host("dead")).expect("it joined").clone();
    let sample = log.state.instances().next().expect("it was reported").clone();
    let up = |number: u32| {
        let mut agent = dead.agent.clone();
        agent.iter_mut().for_each(|facts| facts.running = BTreeSet::from([id(2 * number), id(2 * number + 1)]));
        let (id, state) = (host(&format!("h{number}")), HostState::Up { boot: boot(1) });
        Record::Host(Host { id, agent, state, ..dead.clone() })
    };
    let waiting = |number: u32| {
        let stage = RecoveryStage::Waiting;
        let recovery = Some(Recovery { fence, stage, refusals: 0, not_before: ClusterTime(0) });
        Record::Instance(Instance { id: id(u32::MAX - number), recovery, ..sample.clone() })
    };
    let others = [
        Record::Host(Host { state: HostState::Fenced { token: fence }, ..dead.clone() }),
        Record::Segment(Segment { evacuation_enabled: false, ..Segment::default() }),
    ];
    let rows = log.state.records().into_iter().chain(others);
    let state = State::from_records(rows.chain((0..HOSTS).map(up)).chain((0..WAITING).map(waiting)));
    let Decision { changes, report } = decide_soon(&state);
    let why = Parking::EvacuationDisabled;
    let [Change::RecoveryPlan { token, moves }] = &changes[..] else { panic!("{changes:?}") };
    assert!(*token == fence && moves.iter().all(|step| step.to == Destination::Parked(why)));
    assert!(report.hosts[&host("dead")].contains(&Reason::Parked { instances: WAITING, why }), "{report:?}");
}
