//! Blocklist attempt: reads Ceph's blocklist, changes it under a permit if that is needed, and commits what it then reads.
//! Leader only.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::{BlocklistSession, Listing};
use quorumfence_machine::{
    Actor, BlocklistGoal, BlocklistReading, BlocklistWork, CephAccess, Change, FallbackStep, HostStep, LogIndex, Millis,
};
use quorumfence_raft::{Clock, Runtime};

use super::log;
use crate::controller::Shared;
use crate::environment::{Devices, Environment};

/// How often the entries are read that a proof rests on.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// Ceph misses a dead metadata server after 15 s. An attempt asks once a second, this often, before it fails.
const METADATA_READINGS: u32 = 25;

/// Carries out one attempt. Ends early, and changes nothing, when a permit is not granted.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: BlocklistWork) {
    log::wait_for_cluster_time(&shared, work.not_before).await;
    let mut attempt = Attempt { shared: &shared, work: &work, as_of: work.as_of };
    let reading = match attempt.carry_out().await {
        Ok(Some(reading)) => reading,
        Ok(None) => return,
        Err(why) => BlocklistReading::Failed(why),
    };
    log::report_result(&shared, attempt.change(FallbackStep::Read { as_of: attempt.as_of, reading })).await;
}

pub(in crate::controller) async fn open<E: Environment>(
    shared: &Shared<E>,
    access: &CephAccess,
) -> Result<Box<dyn BlocklistSession>, String> {
    shared.devices.blocklists().ok_or("this controller has no driver for Ceph")?.open(access).await
}

struct Attempt<'a, E: Environment> {
    shared: &'a Shared<E>,
    work: &'a BlocklistWork,
    /// The entry that its readings follow: its permit, once it has one.
    as_of: LogIndex,
}

impl<E: Environment> Attempt<'_, E> {
    /// Returns `None` if it got no permit.
    async fn carry_out(&mut self) -> Result<Option<BlocklistReading>, String> {
        let BlocklistWork { goal, access, addresses, is_intact, .. } = self.work;
        let mut session = open(self.shared, access).await?;
        let mut found = self.read(&mut *session).await?;
        while *is_intact && found == Some(BlocklistReading::Listed) {
            E::Runtime::sleep(WATCH_INTERVAL).await;
            found = self.read(&mut *session).await?;
        }
        // Entries that are there already become a proof only under a permit, which checks the brakes.
        let is_settled = match goal {
            BlocklistGoal::Add => false,
            BlocklistGoal::Resolve => found.is_some(),
            BlocklistGoal::Keep => found == Some(BlocklistReading::Listed),
            BlocklistGoal::Remove => found == Some(BlocklistReading::Absent),
        };
        if is_settled {
            return Ok(found);
        }
        if *goal == BlocklistGoal::Add && found != Some(BlocklistReading::Listed) {
            self.wait_until_no_metadata_server(&mut *session).await?;
        }
        let Some(until) = self.obtain_permit().await else { return Ok(None) };
        let adds = matches!(goal, BlocklistGoal::Add | BlocklistGoal::Keep);
        for address in addresses {
            let left = until - self.shared.clock.now();
            if left == Millis::ZERO {
                return Err("its permit ended".into());
            }
            let change = if adds { session.add(address) } else { session.remove(address) };
            // A session goes on sending until it is dropped.
            E::Runtime::timeout(left.into(), change).await.map_err(|_| "Ceph did not answer within the permit")??;
        }
        let wanted = if adds { BlocklistReading::Listed } else { BlocklistReading::Absent };
        let found = self.read(&mut *session).await?.filter(|found| *found == wanted);
        found.map(Some).ok_or_else(|| "Ceph accepted the change, and its blocklist does not show it".into())
    }

    /// A listed metadata server restarts and takes its rank again without end, which keeps CephFS down for everybody.
    async fn wait_until_no_metadata_server(&self, session: &mut dyn BlocklistSession) -> Result<(), String> {
        for _ in 0..METADATA_READINGS {
            if session.metadata_servers().await?.is_disjoint(&self.work.addresses) {
                return Ok(());
            }
            E::Runtime::sleep(Duration::from_secs(1)).await;
        }
        Err("Ceph still hears a metadata server on the host, which an entry would cut off; power the host off by hand"
            .into())
    }

    /// Returns `None` if only some of the addresses are listed, or not for long.
    async fn read(&self, session: &mut dyn BlocklistSession) -> Result<Option<BlocklistReading>, String> {
        let entries = session.list().await?;
        let mut listings = self.work.addresses.iter().map(|address| entries.get(address));
        Ok(if listings.clone().all(|listing| listing == Some(&Listing::Lasting)) {
            Some(BlocklistReading::Listed)
        } else {
            listings.all(|listing| listing.is_none()).then_some(BlocklistReading::Absent)
        })
    }

    /// Returns until when orders may be sent, on this controller's clock.
    async fn obtain_permit(&mut self) -> Option<Millis> {
        let Shared { replica, clock, .. } = self.shared;
        let executor = replica.id();
        let life = replica.read(|state| state.settings().permit_life);
        let until = clock.now() + life;
        let grant = self.change(FallbackStep::Permit { as_of: self.as_of, goal: self.work.goal, executor, life });
        match replica.propose(Actor::Controller(executor), None, grant).await {
            Ok((permit, _)) => {
                self.as_of = permit;
                Some(until)
            }
            Err(error) => {
                tracing::warn!(host = %self.work.host, %error, "no permit was obtained, so Ceph's blocklist is not changed");
                None
            }
        }
    }

    fn change(&self, step: FallbackStep) -> Change {
        Change::Host { host: self.work.host.clone(), step: HostStep::Fallback(step) }
    }
}
