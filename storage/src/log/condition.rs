//! The condition of a running log: whether its disk works, and whether it is an old copy.

use openraft::RaftTypeConfig;

use super::{DurableLog, get_meta, put_meta};
use crate::error::Error;
use crate::key::{peers, rolled_back};
use crate::kv::{Batch, Column, Kv};
use crate::store::Store;

impl<C: RaftTypeConfig, K: Kv, E> DurableLog<C, K, E> {
    /// Stores what this node knows about the logs of the others, and syncs it as an entry would be.
    pub async fn save_peers(&self, encoded: &[u8]) -> Result<(), Error> {
        let mut batch = Batch::default();
        put_meta(&mut batch, &peers::KEY, encoded);
        self.write_durably(batch).await
    }

    /// Returns what [`Self::save_peers`] has stored last, or no bytes.
    pub fn saved_peers(&self) -> Result<Vec<u8>, Error> {
        let saved = get_meta(&self.store()?, &peers::KEY, "notes about peers", |bytes| Ok(bytes.to_vec()))?;
        Ok(saved.unwrap_or_default())
    }

    /// Returns the free space of the disk, as [`Kv::free_bytes`] does.
    pub async fn free_bytes(&self) -> Result<Option<u64>, Error> {
        self.store()?.free_bytes().await
    }

    /// Returns how many syncs have ended so far; `None` unless another is under way.
    pub fn syncs_ended_if_busy(&self) -> Option<u64> {
        self.store().ok()?.syncs_ended_if_busy()
    }

    /// Notes for good that this log lacks entries which its node had acknowledged.
    pub async fn mark_rolled_back(&self) -> Result<(), Error> {
        let mut batch = Batch::default();
        put_meta(&mut batch, &rolled_back::KEY, &[]);
        self.write_durably(batch).await
    }

    /// Returns whether [`Self::mark_rolled_back`] was ever called on this database.
    pub fn is_rolled_back(&self) -> Result<bool, Error> {
        Ok(self.store()?.get(Column::Meta, &rolled_back::KEY)?.is_some())
    }

    async fn write_durably(&self, batch: Batch) -> Result<(), Error> {
        let store = self.store()?;
        store.write(batch)?;
        store.sync().await
    }

    fn store(&self) -> Result<Store<K>, Error> {
        let shared = self.shared.upgrade().ok_or_else(|| Error::Stopped { reason: "the log is closed".into() })?;
        Ok(shared.store.clone())
    }
}
