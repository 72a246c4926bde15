//! Log state shared between the writer and the readers.

use std::sync::{PoisonError, RwLock};

use openraft::RaftTypeConfig;
use openraft::alias::LogIdOf;
use openraft::entry::RaftEntry;

use super::bounds::LogBounds;
use super::entry_cache::EntryCache;
use super::{EntryCodec, put_meta};
use crate::codec::{corrupt, seal, unseal};
use crate::error::Error;
use crate::key::{entry, purged};
use crate::kv::{Batch, Column, Kv, Range};
use crate::store::Store;

const INDEX_BYTES: usize = 8;

/// The database and the bounds of its log.
///
/// The lock makes a write and its new bounds atomic for readers. It is held for calls that do not wait for the disk
/// and never across an await.
pub(super) struct Shared<C: RaftTypeConfig, K> {
    pub(super) store: Store<K>,
    bounds: RwLock<LogBounds<C>>,
    /// Locked only while the lock on the bounds is held.
    cache: RwLock<EntryCache<C::Entry>>,
}

impl<C: RaftTypeConfig<Entry: Clone>, K: Kv> Shared<C, K> {
    pub(super) fn new(store: Store<K>, bounds: LogBounds<C>) -> Self {
        Shared { store, bounds: RwLock::new(bounds), cache: RwLock::new(EntryCache::new()) }
    }

    pub(super) fn with_bounds<T>(&self, reader: impl FnOnce(&LogBounds<C>) -> T) -> T {
        reader(&self.bounds.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the entries of `start..end` that the log holds, at most `limit`.
    ///
    /// What lies before the first or behind the last entry is left out; a hole between them is an error.
    pub(super) fn read<E: EntryCodec<C>>(&self, start: u64, end: u64, limit: u64) -> Result<Vec<C::Entry>, Error> {
        let bounds = self.bounds.read().unwrap_or_else(PoisonError::into_inner);
        let (first, next) = bounds.present();
        let start = start.max(first);
        let end = end.min(next).min(start.saturating_add(limit));
        if start >= end {
            return Ok(Vec::new());
        }
        if let Some(entries) = self.cache.read().unwrap_or_else(PoisonError::into_inner).get(start, end) {
            return Ok(entries);
        }
        let range = Range { from: entry::key(start).into(), to: Some(entry::key(end).into()), limit: usize::MAX };
        let pairs = self.store.scan(Column::Log, &range)?;
        drop(bounds);
        let mut expected = start;
        let mut entries = Vec::with_capacity(pairs.len());
        for (key, sealed) in pairs {
            let found = entry::index(&key);
            if found != Some(expected) {
                return Err(Error::Hole { expected, found });
            }
            entries.push(decode::<C, E>(expected, &sealed)?);
            expected += 1;
        }
        if expected < end {
            return Err(Error::Hole { expected, found: None });
        }
        Ok(entries)
    }

    /// Appends entries.
    pub(super) fn append<E: EntryCodec<C>>(&self, entries: impl Iterator<Item = C::Entry>) -> Result<(), Error> {
        let mut batch = Batch::default();
        let mut written = Vec::new();
        for entry in entries {
            let key = entry::key(entry.index());
            let sealed = seal(Column::Log, &key, &encode::<C, E>(&entry));
            written.push((entry, sealed.len()));
            batch.put(Column::Log, key, sealed);
        }
        let mut bounds = self.bounds.write().unwrap_or_else(PoisonError::into_inner);
        let Some(first) = written.first().map(|(entry, _)| entry.index()) else {
            return Ok(());
        };
        let next = bounds.next().unwrap_or(first);
        for (expected, found) in (next..).zip(written.iter().map(|(entry, _)| entry.index())) {
            if found != expected {
                return Err(Error::NotConsecutive { expected, found });
            }
        }
        self.store.write(batch)?;
        bounds.first.get_or_insert(first);
        bounds.last = written.last().map(|(entry, _)| entry.log_id());
        let mut cache = self.cache.write().unwrap_or_else(PoisonError::into_inner);
        written.into_iter().for_each(|(entry, bytes)| cache.push(entry.index(), entry, bytes));
        Ok(())
    }

    /// Deletes all entries after `last`.
    pub(super) fn truncate_after<E: EntryCodec<C>>(&self, last: Option<u64>) -> Result<(), Error> {
        let kept = match last {
            Some(index) => self.read::<E>(index, index + 1, 1)?.first().map(|entry| entry.log_id()),
            None => None,
        };
        let mut bounds = self.bounds.write().unwrap_or_else(PoisonError::into_inner);
        let (first, next) = bounds.present();
        let from = last.map_or(first, |index| index + 1).max(first);
        if from >= next {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.delete_range(Column::Log, entry::key(from), entry::key(next));
        self.store.write(batch)?;
        if from == first {
            bounds.first = None;
            bounds.last = bounds.purged.clone();
        } else {
            bounds.last = kept;
        }
        Ok(())
    }

    /// Returns whether this entry is the last that was purged: what it did is in the records.
    pub(super) fn has_purged_last(&self, id: &LogIdOf<C>) -> bool {
        let bounds = self.bounds.read().unwrap_or_else(PoisonError::into_inner);
        bounds.purged.as_ref() == Some(id)
    }

    /// Deletes all entries up to and with `upto`, and notes it in the same batch.
    pub(super) fn purge<E: EntryCodec<C>>(&self, upto: LogIdOf<C>) -> Result<(), Error> {
        let mut bounds = self.bounds.write().unwrap_or_else(PoisonError::into_inner);
        let already = bounds.purged.as_ref().is_some_and(|purged| purged.index() >= upto.index());
        if already {
            return Ok(());
        }
        let (first, next) = bounds.present();
        let rest = upto.index() + 1;
        let mut batch = Batch::default();
        put_meta(&mut batch, &purged::KEY, &E::encode_log_id(&upto));
        if first < rest.min(next) {
            // From the first entry, not from 0: a deleted range is read again by every scan that crosses it.
            batch.delete_range(Column::Log, entry::key(first), entry::key(rest.min(next)));
        }
        self.store.write(batch)?;
        if rest >= next {
            bounds.first = None;
            bounds.last = Some(upto.clone());
        } else {
            bounds.first = Some(first.max(rest));
        }
        bounds.purged = Some(upto);
        Ok(())
    }
}

/// Returns the payload of a log value.
fn encode<C: RaftTypeConfig, E: EntryCodec<C>>(entry: &C::Entry) -> Vec<u8> {
    [entry.index().to_be_bytes().as_slice(), &E::encode_entry(entry)].concat()
}

/// Decodes a log value, verifying its checksum and both its indexes against its key.
pub(crate) fn decode<C: RaftTypeConfig, E: EntryCodec<C>>(index: u64, sealed: &[u8]) -> Result<C::Entry, Error> {
    let key = entry::key(index);
    let payload = unseal(Column::Log, &key, sealed)?;
    let Some((stored, bytes)) = payload.split_first_chunk::<INDEX_BYTES>() else {
        return Err(corrupt(Column::Log, &key, "the index is missing".to_owned()));
    };
    let entry = E::decode_entry(bytes).map_err(|source| Error::Undecodable { what: "log entry", source })?;
    let (stored, own) = (u64::from_be_bytes(*stored), entry.index());
    if stored != index || own != index {
        return Err(corrupt(Column::Log, &key, format!("entry {index} says it is {stored} and {own}")));
    }
    Ok(entry)
}
