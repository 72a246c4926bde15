//! Table: a map that tracks its changed rows, so that only those are written to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;

/// An ordered map of rows, with the keys of those that have changed since they were last taken for the disk.
///
/// A clone shares each row with the original until one of them changes it. Cloning must be cheap: assessments and dry
/// runs clone the whole state while they hold the lock that is needed to apply entries.
#[derive(Debug, Clone)]
pub(super) struct Table<K, V> {
    rows: BTreeMap<K, Arc<V>>,
    changed: BTreeSet<K>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

/// Two tables are equal when their rows are: what still has to be written is no part of the state.
impl<K: PartialEq, V: PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}

impl<K: Eq, V: Eq> Eq for Table<K, V> {}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.rows.get(key).map(Arc::as_ref)
    }

    /// Returns a row for writing. This marks the row as changed, even if the caller then changes nothing.
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let row = self.rows.get_mut(key)?;
        self.changed.insert(key.clone());
        Some(Arc::make_mut(row))
    }

    pub(super) fn insert(&mut self, key: K, row: V) {
        self.changed.insert(key.clone());
        self.rows.insert(key, Arc::new(row));
    }

    /// Inserts a row that was read from disk, without marking it as changed.
    pub(super) fn load(&mut self, key: K, row: V) {
        self.rows.insert(key, Arc::new(row));
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let row = self.rows.remove(key)?;
        self.changed.insert(key.clone());
        Some(Arc::unwrap_or_clone(row))
    }

    pub(super) fn contains(&self, key: &K) -> bool {
        self.rows.contains_key(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.rows.iter().map(|(key, row)| (key, row.as_ref()))
    }

    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.rows.values().map(Arc::as_ref)
    }

    pub(super) fn range(&self, keys: impl RangeBounds<K>) -> impl Iterator<Item = &V> {
        self.rows.range(keys).map(|(_, row)| row.as_ref())
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.rows.keys()
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn first_key(&self) -> Option<K> {
        self.rows.keys().next().cloned()
    }

    pub(super) fn last_key(&self) -> Option<K> {
        self.rows.keys().next_back().cloned()
    }

    /// Returns the changed keys with their rows, `None` for removed ones, and forgets that they changed.
    pub(super) fn take_changed(&mut self) -> Vec<(K, Option<&V>)> {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|key| (key.clone(), self.rows.get(&key).map(Arc::as_ref))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_its_rows_and_shares_those_that_did_not_change() {
        let mut table = Table::default();
        for key in 1..=3 {
            table.insert(key, "old");
        }
        let copy = table.clone();

        *table.get_mut(&1).unwrap() = "new";
        assert_eq!(table.remove(&2), Some("old"));

        assert_eq!(Vec::from_iter(table.iter()), [(&1, &"new"), (&3, &"old")]);
        assert_eq!(Vec::from_iter(copy.values()), [&"old"; 3]);
        assert!(std::ptr::eq(table.get(&3).unwrap(), copy.get(&3).unwrap()));
    }
}
