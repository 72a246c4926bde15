//! State machine records, made durable before their effects are acknowledged.

use std::fmt;

use crate::codec::{corrupt, seal, unseal};
use crate::error::Error;
use crate::key::{applied, installing, membership, record};
use crate::kv::{Batch, Column, Kv, Pairs, Range};
use crate::store::Store;

/// Large enough that a replica of usual size is installed in one go, small enough that a batch never holds up the disk.
const INSTALL_BATCH_BYTES: usize = 1 << 20;

/// One stored fact of the state machine; only the state machine knows what it means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The ordinal of the record's kind. MUST NOT be 0: that one belongs to this crate.
    pub kind: u8,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

/// The effects of one or more applied entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub puts: Vec<Record>,
    /// Kind and key of records that are gone. A key MUST NOT be in `puts` too.
    pub deletes: Vec<(u8, Vec<u8>)>,
    /// The id of the last entry whose effects are in this change.
    pub applied: Vec<u8>,
    /// The membership, when an entry of this change set it.
    pub membership: Option<Vec<u8>>,
}

/// All records as of one point in time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loaded {
    pub applied: Option<Vec<u8>>,
    pub membership: Option<Vec<u8>>,
    /// By kind, then by key.
    pub records: Vec<Record>,
}

/// All records as of one point in time, each read when it is taken. They keep the database open.
pub struct Streamed {
    pub applied: Option<Vec<u8>>,
    pub membership: Option<Vec<u8>>,
    first: Option<Record>,
    rest: Pairs,
}

impl Iterator for Streamed {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = |(key, sealed): (Vec<u8>, Vec<u8>)| match decode(&key, &sealed)? {
            Stored::Record(record) => Ok(record),
            Stored::Applied(_) | Stored::Membership(_) | Stored::Installing => {
                Err(corrupt(Column::Records, &key, "it stands behind a record".to_owned()))
            }
        };
        self.first.take().map(Ok).or_else(|| Some(self.rest.next()?.and_then(record)))
    }
}

impl fmt::Debug for Streamed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Streamed").field("applied", &self.applied).finish_non_exhaustive()
    }
}

/// One value of the records column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stored {
    /// A fact of the state machine.
    Record(Record),
    /// The id of the last entry whose effects the records hold.
    Applied(Vec<u8>),
    /// The membership as of that entry.
    Membership(Vec<u8>),
    /// A crash interrupted the installation of a snapshot: the records are incomplete until it is repeated.
    Installing,
}

/// The state machine's part of the database.
#[derive(Debug, Clone)]
pub struct Records<K> {
    store: Store<K>,
}

impl<K: Kv> Records<K> {
    /// Returns the records in `store`.
    pub fn new(store: Store<K>) -> Records<K> {
        Records { store }
    }

    /// Returns all records with the position up to which they are applied.
    ///
    /// [`Error::InstallInterrupted`] means that the caller has to call [`Records::install`] again, with the snapshot
    /// that it published before.
    pub fn load(&self) -> Result<Loaded, Error> {
        let mut streamed = self.stream()?;
        let (applied, membership) = (streamed.applied.take(), streamed.membership.take());
        Ok(Loaded { applied, membership, records: streamed.collect::<Result<_, _>>()? })
    }

    /// Returns the same without holding it all at once. What is committed after the call is not in it.
    pub fn stream(&self) -> Result<Streamed, Error> {
        let rest = self.store.stream(Column::Records)?;
        let mut streamed = Streamed { applied: None, membership: None, first: None, rest };
        // Their keys sort before those of all records.
        while streamed.first.is_none()
            && let Some((key, sealed)) = streamed.rest.next().transpose()?
        {
            match decode(&key, &sealed)? {
                Stored::Installing => return Err(Error::InstallInterrupted),
                Stored::Applied(bytes) => streamed.applied = Some(bytes),
                Stored::Membership(bytes) => streamed.membership = Some(bytes),
                Stored::Record(record) => streamed.first = Some(record),
            }
        }
        Ok(streamed)
    }

    /// Returns [`Error::Stopped`] once a write or a sync has failed, the log's too.
    pub fn refuse_if_stopped(&self) -> Result<(), Error> {
        self.store.refuse_if_stopped()
    }

    /// Makes a change durable, all of it or nothing.
    ///
    /// Replies to the applied entries MUST wait for the return.
    pub async fn commit(&self, change: Change) -> Result<(), Error> {
        let mut batch = Batch::default();
        for put in change.puts {
            put_record(&mut batch, &put);
        }
        for (kind, own) in change.deletes {
            batch.delete(Column::Records, record::key(kind, &own));
        }
        put_sealed(&mut batch, &applied::KEY, &change.applied);
        if let Some(bytes) = change.membership {
            put_sealed(&mut batch, &membership::KEY, &bytes);
        }
        self.store.write(batch)?;
        self.store.sync().await
    }

    /// Replaces all records by those of a snapshot.
    ///
    /// The records go in several batches behind a marker, so a crash in the middle is seen by the next
    /// [`Records::load`]. The snapshot itself MUST be published before, so that it can be installed again.
    pub async fn install(
        &self,
        records: impl IntoIterator<Item = Record, IntoIter: Send> + Send,
        applied_to: Option<Vec<u8>>,
        members: Vec<u8>,
    ) -> Result<(), Error> {
        self.wipe().await?;
        let mut batch = Batch::default();
        let mut bytes = 0;
        for put in records {
            bytes += put.key.len() + put.value.len();
            put_record(&mut batch, &put);
            if bytes >= INSTALL_BATCH_BYTES {
                self.store.write(std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        if let Some(bytes) = applied_to {
            put_sealed(&mut batch, &applied::KEY, &bytes);
        }
        put_sealed(&mut batch, &membership::KEY, &members);
        batch.delete(Column::Records, installing::KEY);
        self.store.write(batch)?;
        self.store.sync().await
    }

    async fn wipe(&self) -> Result<(), Error> {
        let mut batch = Batch::default();
        put_sealed(&mut batch, &installing::KEY, &[]);
        batch.delete(Column::Records, applied::KEY);
        batch.delete(Column::Records, membership::KEY);
        for (key, _) in self.store.scan(Column::Records, &Range { from: record::FIRST.to_vec(), ..Range::all() })? {
            batch.delete(Column::Records, key);
        }
        self.store.write(batch)?;
        self.store.sync().await
    }
}

/// Verifies and decodes a pair of the records column.
pub(crate) fn decode(key: &[u8], sealed: &[u8]) -> Result<Stored, Error> {
    let value = unseal(Column::Records, key, sealed)?.to_vec();
    if key == installing::KEY {
        Ok(Stored::Installing)
    } else if key == applied::KEY {
        Ok(Stored::Applied(value))
    } else if key == membership::KEY {
        Ok(Stored::Membership(value))
    } else if let Some((kind, own)) = record::split(key) {
        Ok(Stored::Record(Record { kind, key: own.to_vec(), value }))
    } else {
        Err(corrupt(Column::Records, key, "no stored kind has this key".to_owned()))
    }
}

fn put_record(batch: &mut Batch, put: &Record) {
    put_sealed(batch, &record::key(put.kind, &put.key), &put.value);
}

fn put_sealed(batch: &mut Batch, key: &[u8], payload: &[u8]) {
    batch.put(Column::Records, key, seal(Column::Records, key, payload));
}
