//! Periodic tests of this controller's disk and of its links to the other members (rule 62 in deploy/docs/safety.md).
//!
//! Heartbeats do not show either: they are small, touch no disk, and travel only from the leader over old connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join3;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::protection::{LinkTest, QuorumTests};
use quorumfence_machine::{ControllerId, Millis, WallMillis};
use quorumfence_raft::{Clock, MembershipError, Peer, Runtime};

use super::Shared;
use crate::environment::Environment;

/// Time between two tests of a link that works.
const LINK_INTERVAL: Millis = Millis(5000);

/// Time between two tests of the disk. On a slow disk each delays the entries behind it.
const DISK_INTERVAL: Millis = Millis(10_000);

/// A disk hangs if its test takes this long. Syncs of 2 s, one behind the other, stay below it.
const DISK_HANGS_AFTER: Millis = Millis(8000);

/// How often failing links are tested again, and new members and addresses are picked up.
const TICK: Millis = Millis(500);

/// Causes that are logged for one outage of a link. Some errors never have the same words twice.
const CAUSES_MAX: usize = 8;

/// The results so far.
#[derive(Debug, Default)]
pub(crate) struct Results {
    /// The durations of the last two syncs.
    syncs: [Millis; 2],
    /// When the test of the disk began that is under way.
    disk_busy_since: Option<Millis>,
    free_bytes: Option<u64>,
    disk_failure: Option<String>,
    links: BTreeMap<ControllerId, Link>,
}

#[derive(Debug, Default)]
struct Link {
    reported: Option<LinkTest>,
    has_just_failed: bool,
    logged_causes: BTreeSet<String>,
}

impl Results {
    pub(super) fn report(&self, now: Millis, wall: WallMillis) -> QuorumTests {
        // Any disk has one slow sync now and then.
        let sync_time = self.disk_hangs_for(now).unwrap_or(self.syncs[0].min(self.syncs[1]));
        let links = self.links.iter().filter_map(|(id, link)| Some((*id, link.reported.clone()?))).collect();
        QuorumTests { wall, sync_time, free_bytes: self.free_bytes, disk_failure: self.disk_failure.clone(), links }
    }

    pub(super) fn disk_hangs_for(&self, now: Millis) -> Option<Millis> {
        let waited = now - self.disk_busy_since?;
        (waited > DISK_HANGS_AFTER).then_some(waited)
    }

    pub(super) fn last_sync_time(&self) -> Millis {
        self.syncs[1]
    }
}

impl Link {
    /// Takes the result of a test, and returns whether it is news for the log.
    fn record(&mut self, test: LinkTest) -> bool {
        let had_failed = std::mem::replace(&mut self.has_just_failed, test.failure().is_some());
        if matches!(test, LinkTest::Failed(_)) && !had_failed {
            // One failure may be a lost packet or a restart.
            return false;
        }
        match self.reported.insert(test).failure() {
            Some(why) => self.logged_causes.len() < CAUSES_MAX && self.logged_causes.insert(why.into()),
            None => !std::mem::take(&mut self.logged_causes).is_empty(),
        }
    }
}

/// Tests until the controller stops. The replica holds its votes from this call on, until it has asked about its store.
pub(super) fn run<E: Environment>(shared: Arc<Shared<E>>) -> impl Future<Output = ()> {
    let store_check = shared.replica.check_store_before_voting();
    async move {
        let links = async {
            store_check.await;
            check_links(&shared).await;
        };
        tokio::select! {
            biased;
            () = shared.stop.stopped() => {}
            _ = join3(check_disk(&shared), links, record_moves(&shared)) => {}
        }
    }
}

async fn check_disk<E: Environment>(shared: &Shared<E>) {
    loop {
        shared.local().quorum_tests.disk_busy_since = Some(shared.clock.now());
        let free_bytes = shared.replica.free_bytes().await;
        let sync_time = shared.replica.check_sync().await;
        {
            let results = &mut shared.local().quorum_tests;
            results.disk_busy_since = None;
            match (sync_time, free_bytes) {
                (Ok(time), Ok(free_bytes)) => {
                    results.syncs = [results.syncs[1], time];
                    results.free_bytes = free_bytes;
                    results.disk_failure = None;
                }
                (Err(why), _) | (_, Err(why)) => results.disk_failure = Some(why),
            }
        }
        E::Runtime::sleep(DISK_INTERVAL.into()).await;
    }
}

/// Each link has its own pace, so that a dead member does not delay the tests of the others.
async fn check_links<E: Environment>(shared: &Shared<E>) {
    let mut under_way = BTreeSet::new();
    let mut tests = FuturesUnordered::new();
    loop {
        let status = shared.replica.status();
        let others =
            Vec::from_iter(status.voters.into_iter().chain(status.learners).filter(|peer| peer.id != status.id));
        shared.local().quorum_tests.links.retain(|id, _| others.iter().any(|peer| peer.id == *id));
        for peer in others {
            if under_way.insert(peer.id) {
                tests.push(check_link(shared, peer).boxed());
            }
        }
        tokio::select! {
            biased;
            Some(id) = tests.next(), if !tests.is_empty() => drop(under_way.remove(&id)),
            () = E::Runtime::sleep(TICK.into()) => {}
        }
    }
}

/// Tests one link, and waits until its next test is due.
async fn check_link<E: Environment>(shared: &Shared<E>, peer: Peer) -> ControllerId {
    let test = match shared.replica.check_link(&peer).await {
        _ if shared.replica.has_gone_back(peer.id) => LinkTest::GoneBack,
        Ok(took) => LinkTest::Passed(took),
        Err(why) => LinkTest::Failed(why),
    };
    let is_news = shared.local().quorum_tests.links.entry(peer.id).or_default().record(test.clone());
    if is_news {
        match test.failure() {
            Some(why) => tracing::warn!(%peer, why, "cannot work with another controller"),
            None => tracing::info!(%peer, "another controller is reached again"),
        }
    }
    let pause = if test.failure().is_some() { TICK } else { LINK_INTERVAL };
    E::Runtime::sleep(pause.into()).await;
    peer.id
}

async fn record_moves<E: Environment>(shared: &Shared<E>) {
    loop {
        match shared.replica.record_moves().await {
            Ok(()) | Err(MembershipError::NotLeader(_) | MembershipError::InProgress) => {}
            Err(error) => tracing::warn!(%error, "a controller's new address is not in the log yet; retrying"),
        }
        E::Runtime::sleep(TICK.into()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_of_an_outage_is_logged_once_and_a_single_failure_is_not() {
        let mut link = Link::default();
        let news = ["", "a", "", "a", "a", "b", "a", "", ""].map(|why| {
            link.record(if why.is_empty() { LinkTest::Passed(Millis(1)) } else { LinkTest::Failed(why.into()) })
        });
        assert_eq!(news, [false, false, false, false, true, true, false, true, false]);
    }

    #[test]
    fn a_disk_is_slow_after_two_slow_syncs_or_one_that_does_not_end() {
        let shown = |syncs: [u64; 2], disk_busy_since| {
            let results = Results { syncs: syncs.map(Millis), disk_busy_since, ..Results::default() };
            results.report(Millis(60_000), WallMillis(0)).sync_time.0
        };
        assert_eq!([shown([2, 1500], None), shown([1600, 1500], None)], [2, 1500]);
        assert_eq!([shown([2, 2], Some(Millis(59_000))), shown([2, 2], Some(Millis(40_000)))], [2, 20_000]);
    }
}
