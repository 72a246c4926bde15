//! Event follower: tracks the simulated hosts through one controller's event stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use indicatif::ProgressBar;
use quorumfence_machine::{Event, EventRecord, HostId, Version};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use quorumfence_proto::pb::cluster_client::ClusterClient;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Streaming;
use tonic::transport::Channel;

use super::Fences;

/// Summary of the events so far.
#[derive(Debug, Default)]
struct Summary {
    /// The number of the next event.
    next: u64,
    admitted: u64,
    /// The lost hosts, and when each event arrived.
    lost: BTreeMap<HostId, Instant>,
    ever_lost: BTreeSet<HostId>,
    fences: Fences,
}

/// Follows the event stream until dropped.
#[derive(Debug)]
pub(super) struct History {
    summary: Arc<Mutex<Summary>>,
    follower: JoinSet<()>,
}

impl History {
    /// Begins with the first event that is kept.
    pub(super) async fn follow(controller: Channel) -> Result<Self, Failure> {
        let mut history = Self { summary: Arc::default(), follower: JoinSet::new() };
        history.resume(controller).await?;
        Ok(history)
    }

    /// Goes on over another connection.
    pub(super) async fn resume(&mut self, controller: Channel) -> Result<(), Failure> {
        self.follower.shutdown().await;
        let request =
            pb::EventListRequest { from: lock(&self.summary).next, follow: true, known_version: Version::NEWEST.0 };
        let rows = ClusterClient::new(controller).event_list(request).await?.into_inner();
        self.follower.spawn(listen(rows, Arc::clone(&self.summary)));
        Ok(())
    }

    /// Waits until so many hosts were admitted.
    pub(super) async fn all_are_admitted(&mut self, hosts: u64, bar: &ProgressBar) -> Result<(), Failure> {
        self.wait_for_count("admitted", hosts, bar, |summary| summary.admitted).await
    }

    /// Waits until all of these hosts are lost, and returns when each was.
    pub(super) async fn all_are_lost(
        &mut self,
        hosts: impl Iterator<Item = &HostId> + Clone,
        bar: &ProgressBar,
    ) -> Result<BTreeMap<HostId, Instant>, Failure> {
        let count = |summary: &Summary| hosts.clone().filter(|host| summary.lost.contains_key(*host)).count() as u64;
        self.wait_for_count("lost", hosts.clone().count() as u64, bar, count).await?;
        Ok(lock(&self.summary).lost.clone())
    }

    /// Returns the hosts that were lost at any time.
    pub(super) fn ever_lost(&self) -> BTreeSet<HostId> {
        lock(&self.summary).ever_lost.clone()
    }

    /// Waits until this many fences are decided, or the storm limit trips.
    pub(super) async fn all_are_decided(&mut self, hosts: u64, bar: &ProgressBar) -> Result<(), Failure> {
        let count = |summary: &Summary| if summary.fences.storm_limit_tripped { hosts } else { summary.fences.decided };
        self.wait_for_count("decided on", hosts, bar, count).await
    }

    /// Returns what was decided so far.
    pub(super) fn fences(&self) -> Fences {
        lock(&self.summary).fences
    }

    async fn wait_for_count(
        &mut self,
        what: &str,
        wanted: u64,
        bar: &ProgressBar,
        count: impl Fn(&Summary) -> u64,
    ) -> Result<(), Failure> {
        let count = async || match self.follower.try_join_next() {
            Some(_) => Err(Failure::new(Exit::Failed, "the controller's event stream ended")),
            None => Ok(count(&lock(&self.summary))),
        };
        super::wait_for_count(what, wanted, bar, count).await
    }
}

async fn listen(mut rows: Streaming<pb::EventRecord>, summary: Arc<Mutex<Summary>>) {
    while let Ok(Some(row)) = rows.message().await {
        let Ok(record) = EventRecord::try_from(row) else { return };
        lock(&summary).apply(record);
    }
}

impl Summary {
    fn apply(&mut self, EventRecord { sequence, event, .. }: EventRecord) {
        self.next = sequence + 1;
        if let Event::HostAdmitted { .. } = event {
            self.admitted += 1;
        } else if let Event::HostLost { host, .. } = event {
            self.ever_lost.insert(host.clone());
            self.lost.insert(host, Instant::now());
        } else if let Event::HostRegained { host } = event {
            self.lost.remove(&host);
        } else if let Event::FenceDecided { .. } = event {
            self.fences.decided += 1;
        } else if let Event::StormBrakeClosed { .. } = event {
            self.fences.storm_limit_tripped = true;
        }
    }
}

fn lock(summary: &Mutex<Summary>) -> MutexGuard<'_, Summary> {
    summary.lock().expect("nothing panics while it holds the summary")
}
