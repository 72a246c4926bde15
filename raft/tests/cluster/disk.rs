//! Group commit, with many concurrent proposals and with a disk slower than the quorum's.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorumfence_machine::{Change, LogIndex, Millis, Rejected, Segment, State};
use quorumfence_raft::{Expect, Options, ProposeError, Rocks};
use quorumfence_storage::{Batch, Column, Error, Kv, Pair, Pairs, Range};
use tokio::sync::RwLock;
use tokio::task::JoinSet;

use crate::group::{DEADLINE, Group, create, eventually, has_segment, operator};

/// Entries that are committed one by one while a disk stands still.
const ENTRIES: usize = 40;

/// A database whose syncs are counted, and can be held up.
#[derive(Clone)]
pub(crate) struct Disk {
    rocks: Rocks,
    pub(crate) syncs: Arc<Syncs>,
}

#[derive(Default)]
pub(crate) struct Syncs {
    done: AtomicUsize,
    /// They wait while somebody holds it for writing.
    gate: RwLock<()>,
}

impl From<Rocks> for Disk {
    fn from(rocks: Rocks) -> Self {
        Self { rocks, syncs: Arc::default() }
    }
}

impl Kv for Disk {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.rocks.get(column, key)
    }

    fn scan(&self, column: Column, range: &Range) -> Result<Vec<Pair>, Error> {
        self.rocks.scan(column, range)
    }

    fn stream(&self, column: Column) -> Result<Pairs, Error> {
        self.rocks.stream(column)
    }

    fn write(&self, batch: Batch) -> Result<(), Error> {
        self.rocks.write(batch)
    }

    async fn sync(&self) -> Result<(), Error> {
        drop(self.syncs.gate.read().await);
        self.syncs.done.fetch_add(1, Ordering::SeqCst);
        self.rocks.sync().await
    }
}

fn creation(name: &str) -> Change {
    Change::SegmentCreate { segment: Segment { id: name.parse().unwrap(), ..Segment::default() } }
}

/// Has the followers commit entries one by one, without waiting for the leader's answers.
async fn commit_apart(group: &Group, (leader, follower): (u64, u64)) -> JoinSet<LogIndex> {
    let mut answers = JoinSet::new();
    for number in 0..ENTRIES {
        let (replica, name) = (group.replica(leader).clone(), format!("s{number}"));
        let change = creation(&name);
        answers.spawn_local(async move { replica.propose(operator(), None, change).await.unwrap().0 });
        eventually("it is committed", || async { has_segment(group.replica(follower), &name) }).await;
    }
    answers
}

#[tokio::test(flavor = "local")]
async fn what_was_committed_while_a_disk_stood_still_shares_one_sync_and_is_answered_after_it() {
    let call_deadline = Millis(DEADLINE.as_secs() * 1000);
    let mut group = Group::bootstrap_with(3, Options { call_deadline, ..Options::default() }).await;
    let (leader, follower) = group.leader_and_follower().await;
    create(group.replica(leader), "before").await;
    let syncs = Arc::clone(&group.running[&leader].syncs);
    let held = syncs.gate.write().await;
    let mut answers = commit_apart(&group, (leader, follower)).await;
    assert!(answers.try_join_next().is_none(), "nothing is answered before its sync");

    // The lock is fair: only the syncs that wait at this moment get through.
    let before = syncs.done.load(Ordering::SeqCst);
    drop(held);
    let held = syncs.gate.write().await;
    let first = answers.join_next().await.unwrap().unwrap();
    let last = format!("s{}", ENTRIES - 1);
    eventually("the others are applied in one go", || async { has_segment(group.replica(leader), &last) }).await;
    assert!(answers.try_join_next().is_none(), "they are not durable yet");
    assert_eq!(*group.replica(leader).applied().borrow(), first);

    drop(held);
    let at = answers.join_all().await.into_iter().max().unwrap();
    let needed = syncs.done.load(Ordering::SeqCst) - before;
    assert!(needed <= 4, "{needed} syncs, where two are the log's and two the records'");
    let digest = group.digest_at(at).await;
    group.stop(leader).await;
    group.start(leader, Expect::Existing).await;
    assert_eq!(group.replica(leader).read(State::digest), digest);
}

#[tokio::test]
async fn each_of_a_crowd_gets_its_own_answer_although_the_first_ones_hang_up() {
    let group = Group::bootstrap_with(3, Options::default()).await;
    let leader = group.leader().await;
    create(leader, "s13").await;
    let propose = |number: usize| Box::pin(leader.propose(operator(), None, creation(&format!("s{number}"))));
    // No other task runs meanwhile: five go by themselves, and the sixth begins the group of all others.
    let mut proposals: Vec<_> = (0..20).map(propose).collect();
    assert!(proposals.iter_mut().all(|proposal| proposal.now_or_never().is_none()));
    drop(proposals.drain(..10));
    for (number, answer) in (10..).zip(join_all(proposals).await) {
        match answer {
            Err(ProposeError::Rejected(Rejected::SegmentExists(_))) => assert_eq!(number, 13),
            answer => assert!(answer.is_ok() && number != 13, "s{number}: {answer:?}"),
        }
    }
    let missing: Vec<_> = (0..20).filter(|number| !has_segment(leader, &format!("s{number}"))).collect();
    assert_eq!(missing, [5, 6, 7, 8, 9], "what was given up before its group left is not written");
}

#[tokio::test(flavor = "local")]
async fn a_request_that_is_repeated_while_a_disk_is_slow_is_one_entry() {
    let call_deadline = Millis(DEADLINE.as_secs() * 1000);
    let group = Group::bootstrap_with(1, Options { call_deadline, ..Options::fast() }).await;
    let leader = group.leader().await;
    let before = create(leader, "before").await;
    assert!(!leader.waits_for_slow_disk());
    let held = group.running[&1].syncs.gate.write().await;
    let propose = || leader.propose(operator(), Some(quorumfence_machine::RequestId([7; 16])), creation("slow"));
    for _ in 0..3 {
        tokio::time::timeout(std::time::Duration::from_millis(50), propose()).await.expect_err("no sync has ended");
    }
    eventually("it waits for its disk", || async { leader.waits_for_slow_disk() }).await;

    drop(held);
    let (at, _) = propose().await.unwrap();
    assert_eq!((at.0, leader.status().last_log), (before.0 + 1, Some(at)));
}
