//! Offline reader of a whole database.
//!
//! A replica stops at the first damage. This reader reports each one and continues past it.

use openraft::RaftTypeConfig;
use openraft::alias::LogIdOf;

use crate::codec::corrupt;
use crate::error::Error;
use crate::format::{self, Identity, OpenError};
use crate::key::{committed, entry, purged, vote};
use crate::kv::{Column, Kv, Pair, Range};
use crate::log::{self, EntryCodec, get_meta};
use crate::records::{self, Stored};
use crate::store::{Fatal, Store};

/// Pairs read at once.
const SCAN_PAIRS: usize = 1024;
/// Keys tried after a damaged one: a damaged table block has far fewer entries, and the last block has no end.
const SKIPS_MAX: usize = 4096;

/// What the database says about the log beside its entries.
#[derive(Debug)]
pub struct Meta<C: RaftTypeConfig> {
    /// The last vote.
    pub vote: Result<Option<C::Vote>, Error>,
    /// The last entry that left the front of the log.
    pub purged: Result<Option<LogIdOf<C>>, Error>,
    /// The last entry that was noted as committed. It may be older than the truth.
    pub committed: Result<Option<LogIdOf<C>>, Error>,
}

/// Reads a database value by value, and writes nothing.
#[derive(Debug)]
pub struct Contents<K> {
    store: Store<K>,
}

impl<K: Kv> Contents<K> {
    /// Returns the contents of `kv`.
    pub fn new(kv: K) -> Contents<K> {
        Contents { store: Store::new(kv, Fatal::new(|_| {})) }
    }

    /// Returns the database's format once it has proved to be this node's.
    pub fn format(&self, identity: &Identity) -> Result<u32, OpenError> {
        format::recognise(&self.store, identity)
    }

    /// Returns what stands beside the entries.
    pub fn meta<C: RaftTypeConfig, E: EntryCodec<C>>(&self) -> Meta<C> {
        Meta {
            vote: get_meta(&self.store, &vote::KEY, "vote", E::decode_vote),
            purged: get_meta(&self.store, &purged::KEY, "purged log id", E::decode_log_id),
            committed: get_meta(&self.store, &committed::KEY, "committed log id", E::decode_log_id),
        }
    }

    /// Visits every entry from index `first` on, and reports damage and holes at their indexes.
    pub fn entries<C: RaftTypeConfig, E: EntryCodec<C>>(
        &self,
        first: u64,
        mut visit: impl FnMut(u64, Result<C::Entry, Error>),
    ) {
        let mut expected = first;
        // A gap after an unreadable key is not a hole: the entries may all be there.
        let mut is_blind = false;
        self.walk(Column::Log, next_entry, |found| {
            let (key, sealed) = match found {
                Ok(pair) => pair,
                Err(error) => {
                    is_blind = true;
                    return visit(expected, Err(error));
                }
            };
            let Some(index) = entry::index(&key) else {
                return visit(expected, Err(corrupt(Column::Log, &key, "no entry has this key".to_owned())));
            };
            if index != expected && !is_blind {
                visit(expected, Err(Error::Hole { expected, found: Some(index) }));
            }
            is_blind = false;
            visit(index, log::decode::<C, E>(index, &sealed));
            expected = index.saturating_add(1);
        });
    }

    /// Visits every value of the state machine.
    pub fn records(&self, mut visit: impl FnMut(Result<Stored, Error>)) {
        self.walk(Column::Records, next_kind, |found| {
            visit(found.and_then(|(key, sealed)| records::decode(&key, &sealed)));
        });
    }

    /// Visits every pair of a column. After a read error, `next` gives the key at which to resume.
    fn walk(
        &self,
        column: Column,
        next: impl Fn(&[u8]) -> Option<Vec<u8>>,
        mut visit: impl FnMut(Result<Pair, Error>),
    ) {
        let (mut from, mut limit, mut skips) = (Vec::new(), SCAN_PAIRS, 0);
        loop {
            match self.store.scan(column, &Range { from: from.clone(), to: None, limit }) {
                Ok(pairs) => {
                    let Some((last, _)) = pairs.last() else { return };
                    from = [last.as_slice(), &[0]].concat();
                    if skips > 0 {
                        (limit, skips) = (SCAN_PAIRS, 0);
                    }
                    pairs.into_iter().for_each(|pair| visit(Ok(pair)));
                }
                // Pair by pair up to the damage: a scan fails as a whole.
                Err(_) if limit > 1 => limit = 1,
                Err(error) => {
                    if skips == 0 {
                        visit(Err(error));
                    }
                    skips += 1;
                    match next(&from) {
                        Some(place) if skips <= SKIPS_MAX => from = place,
                        Some(_) | None => return,
                    }
                }
            }
        }
    }
}

/// Returns the key of the next log entry.
fn next_entry(place: &[u8]) -> Option<Vec<u8>> {
    let before = place.first_chunk().map_or(0, |key| u64::from_be_bytes(*key));
    before.checked_add(1).map(|index| entry::key(index).into())
}

/// Returns where the records of the next kind begin.
fn next_kind(place: &[u8]) -> Option<Vec<u8>> {
    let kind = place.first().copied().unwrap_or(0);
    kind.checked_add(1).map(|kind| vec![kind])
}
