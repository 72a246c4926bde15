//! Recovery from the last surviving controller.

use std::sync::atomic::Ordering;

use quorumfence_machine::{
    AgentReport, BootId, Change, ControllerId, Device, Driver, Enrolment, Evidence, HostId, JoinTokenId, Joiner, Level,
    LogIndex, Millis, OffSeen, Outcome, Rejected, Reply, Role, Segment, SystemUuid, Token, Verdict, Vote,
};
use quorumfence_raft::offline::{Restoration, StorePaths, restore, survey, survivor};
use quorumfence_raft::{Backup, Clock, Expect, Options, ProposeError, SystemClock};

use crate::group::{Group, Member, create, eventually, eventually_some, identity, operator};

const BOOT: BootId = BootId([1; 16]);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_knows_what_was_acknowledged_although_it_had_not_applied_it() {
    // A next leader would apply everything.
    let unelecting = Options { election_min: Millis(30_000), election_max: Millis(60_000), ..Options::fast() };
    let mut group = Group::bootstrap_with(2, unelecting).await;
    group.running[&1].faults.commits_lost_to.store(2, Ordering::SeqCst);
    let first = create(group.replica(1), "first").await;
    group.join(3).await;
    let last = create(group.replica(1), "last").await;
    let matched = || group.replica(1).status().followers[&ControllerId(2)].matched;
    eventually("it has the entries", || async { matched() >= Some(last) }).await;
    let whole = Backup::read(&group.replica(1).backup().await.unwrap()).unwrap();
    for id in 1..=3 {
        group.stop(id).await;
    }

    let known = left_of(&group, 2).await;
    let applied = survey(&place(&group, 2), &identity(2), |_, _, _| {}).unwrap().applied;
    assert!(applied < Some(first), "it applied up to {applied:?}, so nothing is shown");
    assert_eq!((known.at, known.state.records()), (last, whole.state.records()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_permit_of_before_a_recovery_proves_anything() {
    let mut group = Group::bootstrap(1).await;
    enrol(group.replica(1)).await;
    let old = permitted(group.replica(1)).await;
    group.stop(1).await;
    let known = left_of(&group, 1).await;
    proves_nothing_after(&mut group, &known, old).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_permit_that_was_given_behind_a_backup_proves_anything_after_its_restoration() {
    let mut group = Group::bootstrap(1).await;
    enrol(group.replica(1)).await;
    let backup = Backup::read(&group.replica(1).backup().await.unwrap()).unwrap();
    let old = permitted(group.replica(1)).await;
    group.stop(1).await;
    proves_nothing_after(&mut group, &backup, old).await;
}

/// Begins again, and brings an old executor's word: at once, and when the same host is being fenced again.
async fn proves_nothing_after(group: &mut Group, known: &Backup, (old_token, old_permit): (Token, LogIndex)) {
    group.lose_disk(1).await;
    let restoration =
        Restoration { controller: group.peer(1), by: "ada".into(), reason: "a fire".into(), now: SystemClock.wall() };
    restore(&place(group, 1), known, &restoration).await.unwrap();
    group.start(1, Expect::Existing).await;
    let member = group.leader().await;

    assert_eq!(ask(member, off(old_token, old_permit)).await, Err(Rejected::NoParent(old_token.0)));
    assert_eq!(ask(member, grant(old_token)).await, Err(Rejected::NoParent(old_token.0)));
    let (token, permit) = permitted(member).await;
    assert!(token.0 > old_permit, "{token} could be taken for {old_token}");
    assert_eq!(ask(member, off(old_token, old_permit)).await, Err(Rejected::NoParent(old_token.0)));
    assert_eq!(ask(member, off(token, old_permit)).await, Err(Rejected::NoParent(old_permit)));
    assert_eq!(ask(member, off(token, permit)).await, Ok(Reply::Done));
}

fn place(group: &Group, id: u64) -> StorePaths {
    StorePaths { database: group.path(id).join("db"), snapshots: group.path(id).join("snapshots") }
}

async fn left_of(group: &Group, id: u64) -> Backup {
    eventually_some("the files are free", || async { survivor(&place(group, id), &identity(id)).ok() }).await
}

fn host() -> HostId {
    "host1".parse().unwrap()
}

async fn enrol(member: &Member) {
    let segment = Segment { minimum_healthy_percent: 0, ..Segment::default() };
    let device = Device {
        driver: Driver::Ipmi,
        address: "192.0.2.1:623".into(),
        user: "fence".into(),
        sealed_password: vec![1],
        suite: Some(3),
        identity: Some(SystemUuid([1; 16])),
        details: Default::default(),
    };
    let levels = vec![Level { devices: vec![device] }];
    let enrolment =
        Enrolment { segment: segment.id.clone(), ping: None, health: None, levels, more_probes: Default::default() };
    let (id, secret_hash): (JoinTokenId, _) = ("t1".parse().unwrap(), [1; 32]);
    for change in [
        Change::SegmentCreate { segment },
        Change::JoinTokenCreate { id: id.clone(), secret_hash, role: Role::Agent, life: Millis(600_000), uses: 1 },
        Change::Join { id, secret_hash, joiner: Joiner::Agent { host: host() } },
        Change::HostEnrol { host: host(), enrolment },
    ] {
        ask(member, change).await.unwrap();
    }
}

/// Admits the host and loses it, and returns its open fence with a permit.
async fn permitted(member: &Member) -> (Token, LogIndex) {
    let (armed_at, _) = member.propose(operator(), None, Change::Arm { reason: "ready".into() }).await.unwrap();
    let report = AgentReport {
        boot: BOOT,
        system_uuid: None,
        memory_mib: 1024,
        instances: Vec::new(),
        cannot_refuse: false,
        listed: Millis(0),
        as_of: Some(armed_at),
        details: Default::default(),
    };
    let vote = |verdict| Change::Votes {
        controller: ControllerId(1),
        votes: vec![Vote { host: host(), verdict, evidence: Evidence::default() }],
    };
    for change in [
        Change::AgentReport { host: host(), report },
        vote(Verdict::Alive { boot: BOOT }),
        Change::HostAdmit { host: host(), boot: BOOT },
    ] {
        ask(member, change).await.unwrap();
    }
    let (lost_at, _) = member.propose(operator(), None, vote(Verdict::Unreachable)).await.unwrap();
    let decided = ask(member, Change::FenceDecide { host: host(), lost_at }).await;
    let Ok(Reply::Fence(token)) = decided else { panic!("{decided:?}") };
    let granted = ask(member, grant(token)).await;
    let Ok(Reply::Permit(permit)) = granted else { panic!("{granted:?}") };
    (token, permit)
}

fn grant(token: Token) -> Change {
    Change::PermitGrant { token, executor: ControllerId(1), level: 0, life: Millis(20_000) }
}

fn off(token: Token, permit: LogIndex) -> Change {
    let seen = OffSeen { reads: 2, sessions: 2, ordered: true };
    Change::FenceResult { token, permit, outcomes: vec![Outcome::Observed(seen)] }
}

async fn ask(member: &Member, change: Change) -> Result<Reply, Rejected> {
    match member.propose(operator(), None, change).await {
        Ok((_, reply)) => Ok(reply),
        Err(ProposeError::Rejected(rejected)) => Err(rejected),
        Err(error) => panic!("{error}"),
    }
}
