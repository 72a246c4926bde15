//! Raft state machine: applies entries in memory, persists them in one synced batch, then replies.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, LogState, RaftStateMachine};
use openraft::{EntryPayload, Instant, OptionalSend};
use prost::Message;
use quorumfence_machine::{Applied, ControllerId, LogIndex, Record, Reply, State, Version};
use quorumfence_proto::pb;
use quorumfence_storage::{Change, Committed, Error, Loaded, Records, Snapshots};
use sync_wrapper::SyncWrapper;

use super::Members;
use super::builder::{SnapshotBuilder, SnapshotView};
use super::jobs::Job;
use super::shared::Shared;
use crate::codec::{anchor, log_id_to_pb, row_from_value, row_to_stored, snapshot, stored_membership_to_pb};
use crate::trail::Trail;
use crate::types::{Answer, Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::{
    AppliedEntry, ApplyObserver, CodecError, EntryContent, Environment, Failpoint, OpenError, Runtime, Term, TooOld,
};

/// Entries in one synced batch: after a long absence the memory must not hold all answers at once.
const BATCH_ENTRIES_MAX: usize = 1024;

/// Apply backlog from which entries share a sync. On a slow disk, every further sync delays a fence by seconds.
const SHARED_SYNC_BACKLOG_MIN: u64 = 2;

/// Entries that are applied in memory, and neither durable nor answered.
struct Unsynced<E: Environment> {
    entries: usize,
    members_changed: bool,
    /// Wrapped, because openraft wants a state machine that threads can share, and its responders are not.
    answers: Vec<(SyncWrapper<ApplyResponder<Config<E>>>, Answer)>,
    /// The entry that they wait for, to share its sync.
    until: u64,
}

impl<E: Environment> Default for Unsynced<E> {
    fn default() -> Self {
        Self { entries: 0, members_changed: false, answers: Vec::new(), until: 0 }
    }
}

/// The state machine that openraft drives.
pub(crate) struct StateMachine<E: Environment> {
    shared: Arc<Shared>,
    records: Records<E::Kv>,
    snapshots: Snapshots<E::Files>,
    /// Where the newest snapshot ends that this process wrote or found.
    snapshot_end: Arc<AtomicU64>,
    applied: Option<LogId>,
    membership: StoredMembership,
    committed: Committed,
    unsynced: Unsynced<E>,
    speaks: Version,
    apply_observer: Option<Arc<dyn ApplyObserver>>,
}

impl<E: Environment> StateMachine<E> {
    /// Loads the state; repeats a snapshot installation that a crash interrupted.
    pub(crate) async fn open(
        records: Records<E::Kv>,
        snapshots: Snapshots<E::Files>,
        log: &LogState<Config<E>>,
        committed: Committed,
        speaks: Version,
        apply_observer: Option<Arc<dyn ApplyObserver>>,
    ) -> Result<Self, OpenError> {
        let loaded = match records.load() {
            Err(Error::InstallInterrupted) => {
                let snapshot = current(&snapshots)?.ok_or(OpenError::NoSnapshot)?;
                let rows = snapshot::rows(&snapshot.snapshot)?;
                let trail = Trail::open(snapshot::anchor(&snapshot.snapshot)?, &State::from_records(rows.clone()));
                install(&records, &snapshot.meta, &rows, &trail).await?;
                records.load()?
            }
            loaded => loaded?,
        };
        let found = snapshot::version(loaded.records.iter().map(|record| record.value.as_slice()));
        TooOld::check("the state in the database", found, speaks)?;
        let (applied, membership) = position(&loaded)?;
        // Behind a snapshot that is damaged or gone may lie an older one, from before the log's beginning. Openraft
        // takes that for a broken invariant and stops.
        let found = snapshots.current()?;
        let newest = found.snapshot.map(|snapshot| snapshot.index);
        let is_behind = applied.filter(|applied| log.last_log_id < Some(*applied));
        let begins = log.last_purged_log_id.max(is_behind).map(|id| id.index);
        if applied.is_some() && (!found.skipped.is_empty() || newest < begins) {
            // A restored database has no snapshot yet, and its log has never had an entry.
            let is_restored = found.skipped.is_empty() && newest.is_none() && log.last_log_id.is_none();
            if !is_restored {
                tracing::warn!("the newest snapshot is damaged or gone; another one is written in its place");
            }
            publish(&snapshots, &loaded).await?;
        }
        let rows = loaded.records.iter().map(|record| row_from_value(&record.value)).collect::<Result<Vec<_>, _>>()?;
        let members = Members::of(&membership);
        let state = State::from_records(rows);
        let trail = Trail::open(anchor(loaded.records.first().map(|record| record.value.as_slice()))?, &state);
        let shared = Arc::new(Shared::new(state, trail, index(applied.as_ref()), members));
        let (snapshot_end, unsynced) = Default::default();
        Ok(Self {
            shared,
            records,
            snapshots,
            snapshot_end,
            applied,
            membership,
            committed,
            unsynced,
            speaks,
            apply_observer,
        })
    }

    /// Reads the records as they are between two entries.
    pub(super) async fn view(&mut self) -> Result<Loaded, io::Error> {
        self.with_records(|records, _| records.load()).await
    }

    /// Reads the records on a thread that may block. Anything that keeps the database open MUST hold the job.
    async fn with_records<T: Send + 'static>(
        &mut self,
        reader: impl FnOnce(&Records<E::Kv>, Job) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, io::Error> {
        self.flush().await?;
        let job = self.shared.jobs().begin().ok_or_else(|| io::Error::other("this replica was shut down"))?;
        let records = self.records.clone();
        let reader = move || {
            let seen = reader(&records, job.clone());
            drop(records);
            drop(job);
            seen
        };
        Ok(E::Runtime::spawn_blocking(reader).await??)
    }

    pub(crate) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    fn apply_entry(&mut self, entry: &Entry) -> Answer {
        let at = LogIndex(entry.log_id.index);
        self.applied = Some(entry.log_id);
        let mut voters = BTreeSet::new();
        let Applied { reply, events } = match &entry.payload {
            EntryPayload::Blank => self.shared.apply(at, |_| Applied { reply: Ok(Reply::Done), events: Vec::new() }),
            EntryPayload::Normal(proposal) => self.shared.apply(at, |state| state.apply(at, &proposal.command)),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                voters = membership.voter_ids().map(ControllerId).collect();
                let events = self.shared.apply(at, |state| {
                    for (id, node) in membership.nodes() {
                        state.apply_address(ControllerId(*id), &node.addr);
                    }
                    state.apply_voters(at, &voters)
                });
                Applied { reply: Ok(Reply::Done), events }
            }
        };
        if let Some(apply_observer) = &self.apply_observer {
            let said = match &entry.payload {
                EntryPayload::Blank => EntryContent::Blank,
                EntryPayload::Normal(proposal) => EntryContent::Command(&proposal.command),
                EntryPayload::Membership(_) => EntryContent::Voters(&voters),
            };
            let term = Term(*entry.log_id.leader_id);
            self.shared.read(|state| {
                apply_observer.applied(&AppliedEntry { at, term, entry: said, events: &events, state });
            });
        }
        Answer { at, reply }
    }

    /// Persists the applied entries and replies to them. MUST be called before the records are read or replaced.
    async fn flush(&mut self) -> Result<(), Error> {
        let unsynced = std::mem::take(&mut self.unsynced);
        if unsynced.entries == 0 {
            return Ok(());
        }
        E::pass(Failpoint::ApplyBeforePersist).await;
        self.persist(unsynced.members_changed).await?;
        E::pass(Failpoint::ApplyBeforeAnswers).await;
        for (responder, answer) in unsynced.answers {
            responder.into_inner().send(answer);
        }
        Ok(())
    }

    /// Writes what changed since the last call, with the position that it belongs to.
    async fn persist(&mut self, members_changed: bool) -> Result<(), Error> {
        let Some(applied) = &self.applied else { return Ok(()) };
        let mut change = Change {
            puts: Vec::new(),
            deletes: Vec::new(),
            applied: log_id_to_pb(applied).encode_to_vec(),
            membership: members_changed.then(|| stored_membership_to_pb(&self.membership).encode_to_vec()),
        };
        let anchor = self.shared.anchor();
        for (key, row) in self.shared.take_changes() {
            match row {
                Some(row) => change.puts.push(row_to_stored(&row, anchor)),
                None => change.deletes.push(quorumfence_proto::convert::record_key_bytes(&key)),
            }
        }
        self.records.commit(change).await?;
        if members_changed {
            self.shared.members.send_replace(Members::of(&self.membership));
        }
        self.shared.publish(index(Some(applied)));
        Ok(())
    }
}

type Config<E> = TypeConfig<<E as Environment>::Runtime>;

impl<E: Environment> RaftStateMachine<Config<E>> for StateMachine<E> {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = SnapshotBuilder<E>;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    /// Openraft calls this once per step of the commit index, whatever the backlog. With a sync for each, a disk slower
    /// than the quorum's would fall behind without bound. So a backlog shares the sync of its last entry, which is sure
    /// to come: openraft delivers everything that it has recorded as committed.
    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Config<E>>, io::Error>> + Unpin + OptionalSend,
    {
        E::pass(Failpoint::ApplyBeforeEntries).await;
        // A disk failure at the start of a snapshot reaches openraft only when the builder runs.
        self.records.refuse_if_stopped()?;
        let committed = self.committed.index();
        let waiting = committed.saturating_sub(index(self.applied.as_ref()).0);
        if self.unsynced.entries == 0 && waiting >= SHARED_SYNC_BACKLOG_MIN {
            self.unsynced.until = committed;
        }
        while let Some((entry, responder)) = entries.try_next().await? {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                TooOld::check("the log", proposal.version, self.speaks).map_err(io::Error::other)?;
            }
            let answer = self.apply_entry(&entry);
            self.unsynced.entries += 1;
            self.unsynced.members_changed |= matches!(entry.payload, EntryPayload::Membership(_));
            self.unsynced.answers.extend(responder.map(|responder| (responder.into(), answer)));
            if self.unsynced.entries == BATCH_ENTRIES_MAX {
                self.flush().await?;
            }
        }
        // Consensus acts on its members when this returns.
        if self.unsynced.members_changed || index(self.applied.as_ref()).0 >= self.unsynced.until {
            self.flush().await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<E> {
        let (began, took) = (Instant::now(), self.shared.snapshot_time.clone());
        let (snapshots, end) = (self.snapshots.clone(), Arc::clone(&self.snapshot_end));
        let snapshot_view = Some(self.with_records(SnapshotView::of).await).into();
        SnapshotBuilder { snapshot_view, snapshots, end, began, took }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> Result<(), io::Error> {
        let rows = snapshot::rows(&data).map_err(io::Error::other)?;
        let anchor = snapshot::anchor(&data).map_err(io::Error::other)?;
        let state = State::from_records(rows.clone());
        let trail = Trail::open(anchor, &state);
        self.flush().await?;
        let header = snapshot::header(meta, rows.len() as u64).encode_to_vec();
        // The file first: a crash while the records are replaced leaves it to install from again.
        self.snapshots.publish(index(meta.last_log_id.as_ref()).0, &header, &data).await?;
        self.snapshot_end.fetch_max(index(meta.last_log_id.as_ref()).0, Ordering::SeqCst);
        E::pass(Failpoint::InstallBeforeRecords).await;
        install(&self.records, meta, &rows, &trail).await?;
        E::pass(Failpoint::InstallBeforeState).await;
        self.shared.replace(state, trail, index(meta.last_log_id.as_ref()));
        if let Some(apply_observer) = &self.apply_observer {
            self.shared.read(|state| apply_observer.installed(index(meta.last_log_id.as_ref()), state));
        }
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.shared.members.send_replace(Members::of(&self.membership));
        self.shared.publish(index(self.applied.as_ref()));
        Ok(())
    }

    /// Builds a snapshot from the records if the newest file is damaged or gone. An older one ends before the log
    /// begins, so a follower that installed it would be sent it again for ever.
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let (snapshots, known) = (self.snapshots.clone(), self.snapshot_end.load(Ordering::SeqCst));
        let found = E::Runtime::spawn_blocking(move || current(&snapshots)).await?.map_err(io::Error::other)?;
        let end = index(found.as_ref().and_then(|found| found.meta.last_log_id.as_ref())).0;
        if end >= known {
            self.snapshot_end.fetch_max(end, Ordering::SeqCst);
            return Ok(found);
        }
        tracing::warn!(
            end = known,
            "the newest snapshot is damaged or gone, so the records are sent; look at the disk"
        );
        snapshot_of(&self.view().await?).map(Some).map_err(io::Error::other)
    }
}

async fn publish<F: quorumfence_storage::SnapshotFiles>(
    snapshots: &Snapshots<F>,
    view: &Loaded,
) -> Result<(), OpenError> {
    let made = snapshot_of(view)?;
    let header = snapshot::header(&made.meta, view.records.len() as u64).encode_to_vec();
    Ok(snapshots.publish(index(made.meta.last_log_id.as_ref()).0, &header, &made.snapshot).await?)
}

fn snapshot_of(view: &Loaded) -> Result<Snapshot, CodecError> {
    let (last_log_id, last_membership) = position(view)?;
    Ok(Snapshot { meta: SnapshotMeta { last_log_id, last_membership }, snapshot: snapshot::data(&view.records) })
}

async fn install<K: quorumfence_storage::Kv>(
    records: &Records<K>,
    meta: &SnapshotMeta,
    rows: &[Record],
    trail: &Trail,
) -> Result<(), Error> {
    let applied = meta.last_log_id.as_ref().map(|id| log_id_to_pb(id).encode_to_vec());
    let membership = stored_membership_to_pb(&meta.last_membership).encode_to_vec();
    records.install(snapshot::stored(rows, trail.anchor()), applied, membership).await
}

fn current<F: quorumfence_storage::SnapshotFiles>(snapshots: &Snapshots<F>) -> Result<Option<Snapshot>, OpenError> {
    let found = snapshots.current()?;
    for skipped in found.skipped {
        tracing::warn!(name = skipped.name, reason = skipped.reason, "a snapshot is damaged and is not used");
    }
    let Some(snapshot) = found.snapshot else { return Ok(None) };
    let header = pb::SnapshotHeader::decode(snapshot.meta.as_slice()).map_err(CodecError::from)?;
    Ok(Some(Snapshot { meta: snapshot::meta(header)?, snapshot: snapshot.data }))
}

pub(super) fn position(loaded: &Loaded) -> Result<(Option<LogId>, StoredMembership), CodecError> {
    let meta = snapshot::position(loaded.applied.as_deref(), loaded.membership.as_deref())?;
    Ok((meta.last_log_id, meta.last_membership))
}

fn index(id: Option<&LogId>) -> LogIndex {
    LogIndex(id.map_or(0, |id| id.index))
}
