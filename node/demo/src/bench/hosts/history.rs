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
struct Told {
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
    told: Arc<Mutex<Told>>,
    follower: JoinSet<()>,
}

impl History {
    /// Begins with the first event that is kept.
    pub(super) async fn follow(controller: Channel) -> Result<Self, Failure> {
        let mut history = Self { told: Arc::default(), follower: JoinSet::new() };
        history.follow_anew(controller).await?;
        Ok(history)
    }

    /// Goes on over another connection.
    pub(super) async fn follow_anew(&mut self, controller: Channel) -> Result<(), Failure> {
        self.follower.shutdown().await;
        let request =
            pb::EventListRequest { from: lock(&self.told).next, follow: true, known_version: Version::NEWEST.0 };
        let rows = ClusterClient::new(controller).event_list(request).await?.into_inner();
        self.follower.spawn(listen(rows, Arc::clone(&self.told)));
        Ok(())
    }

    /// Waits until so many hosts were admitted.
    pub(super) async fn all_are_admitted(&mut self, hosts: u64, bar: &ProgressBar) -> Result<(), Failure> {
        self.reach("admitted", hosts, bar, |told| told.admitted).await
    }

    /// Waits until all of these hosts are lost, and returns when each was.
    pub(super) async fn all_are_lost(
        &mut self,
        hosts: impl Iterator<Item = &HostId> + Clone,
        bar: &ProgressBar,
    ) -> Result<BTreeMap<HostId, Instant>, Failure> {
        let count = |told: &Told| hosts.clone().filter(|host| told.lost.contains_key(*host)).count() as u64;
        self.reach("lost", hosts.clone().count() as u64, bar, count).await?;
        Ok(lock(&self.told).lost.clone())
    }

    /// Returns the hosts that were lost at any time.
    pub(super) fn ever_lost(&self) -> BTreeSet<HostId> {
        lock(&self.told).ever_lost.clone()
    }

    /// Waits until this many fences are decided, or the storm limit trips.
    pub(super) async fn all_are_decided(&mut self, hosts: u64, bar: &ProgressBar) -> Result<(), Failure> {
        let count = |told: &Told| if told.fences.brake_is_closed { hosts } else { told.fences.decided };
        self.reach("decided on", hosts, bar, count).await
    }

    /// Returns what was decided so far.
    pub(super) fn fences(&self) -> Fences {
        lock(&self.told).fences
    }

    async fn reach(
        &mut self,
        what: &str,
        wanted: u64,
        bar: &ProgressBar,
        count: impl Fn(&Told) -> u64,
    ) -> Result<(), Failure> {
        let count = async || match self.follower.try_join_next() {
            Some(_) => Err(Failure::new(Exit::Failed, "the controller that told of the hosts ended")),
            None => Ok(count(&lock(&self.told))),
        };
        super::reach(what, wanted, bar, count).await
    }
}

async fn listen(mut rows: Streaming<pb::EventRecord>, told: Arc<Mutex<Told>>) {
    while let Ok(Some(row)) = rows.message().await {
        let Ok(record) = EventRecord::try_from(row) else { return };
        lock(&told).hear(record);
    }
}

impl Told {
    fn hear(&mut self, EventRecord { sequence, event, .. }: EventRecord) {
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
            self.fences.brake_is_closed = true;
        }
    }
}

fn lock(told: &Mutex<Told>) -> MutexGuard<'_, Told> {
    told.lock().expect("nothing panics while it holds what was told")
}
