//! Table with a secondary index, so that one host's report needs no scan of ten thousand rows.
//!
//! The index maps each *group*, such as "the guests of host1", to the keys of its rows. It is derived from the rows,
//! and is not stored, digested or compared.
//!
//! The table cannot see what a caller does with a mutable reference. So the row that was last written is *lent*: it is
//! taken out of the index, and put back when another row is written. Invariant: the index is exact for all other rows,
//! and queries examine the lent row directly. [`Indexed::take_writes`] puts it back at the end of each entry.

use std::collections::BTreeMap;
use std::iter;
use std::ops::Deref;

use super::table::Table;

/// A row that can be found by more than its key.
pub(super) trait Grouped<G> {
    /// Returns the groups that the row is in. The result must depend on nothing but the row.
    fn groups(&self) -> impl Iterator<Item = G>;
}

/// Dereferences to a [`Table`] for reads; all writes go through this type.
#[derive(Debug, Clone)]
pub(super) struct Indexed<K, V, G> {
    table: Table<K, V>,
    /// The keys are sorted. Most groups have very few, for which a tree would be large.
    groups: BTreeMap<G, Vec<K>>,
    /// The key of the row that was last written, which is missing from `groups`.
    lent: Option<K>,
    writes: Writes<K, G>,
}

/// The rows that were written, and the groups that they were in before or after that. Both lists may repeat an item.
#[derive(Debug, Clone)]
pub(super) struct Writes<K, G> {
    pub(super) keys: Vec<K>,
    pub(super) groups: Vec<G>,
}

impl<K, G> Default for Writes<K, G> {
    fn default() -> Self {
        Self { keys: Vec::new(), groups: Vec::new() }
    }
}

impl<K: Ord + Clone, V: Grouped<G> + Clone, G: Ord + Clone> Indexed<K, V, G> {
    /// Returns the rows of a group, in the order of their keys.
    pub(super) fn group(&self, group: &G) -> impl Iterator<Item = &V> + use<'_, K, V, G> {
        let mut indexed = self.groups.get(group).into_iter().flatten().peekable();
        let mut lent = self.lent_key_in(group);
        // The lent key is merged into the sorted keys of the index.
        let keys = iter::from_fn(move || {
            let Some(lent_key) = lent else { return indexed.next() };
            match indexed.peek() {
                Some(&key) if key < lent_key => indexed.next(),
                Some(_) | None => lent.take(),
            }
        });
        keys.map(|key| self.table.get(key).expect("a row leaves the index before it leaves the table"))
    }

    /// Returns how many rows a group has, without reading them.
    pub(super) fn count(&self, group: &G) -> usize {
        let indexed = match self.groups.get(group) {
            Some(keys) => keys.len(),
            None => 0,
        };
        if self.lent_key_in(group).is_some() { indexed + 1 } else { indexed }
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.lend(key).get_mut(key)
    }

    pub(super) fn insert(&mut self, key: K, row: V) {
        self.lend(&key).insert(key, row);
    }

    pub(super) fn load(&mut self, key: K, row: V) {
        self.lend(&key).load(key, row);
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        self.lend(key).remove(key)
    }

    pub(super) fn take_changed(&mut self) -> Vec<(K, Option<&V>)> {
        self.table.take_changed()
    }

    /// Returns the keys of the rows that the present entry has written. A key may repeat.
    pub(super) fn written(&self) -> impl Iterator<Item = &K> {
        self.writes.keys.iter()
    }

    /// Returns what was written since the last call.
    pub(super) fn take_writes(&mut self) -> Writes<K, G> {
        if let Some(lent) = self.lent.take() {
            self.add_to_index(&lent);
        }
        std::mem::take(&mut self.writes)
    }

    /// Returns the key of the lent row, if that row exists and belongs to the group.
    fn lent_key_in(&self, group: &G) -> Option<&K> {
        let key = self.lent.as_ref()?;
        let row = self.table.get(key)?;
        if row.groups().any(|own| own == *group) { Some(key) } else { None }
    }

    /// Makes this row the lent one, and returns the table so that the caller can write the row.
    fn lend(&mut self, key: &K) -> &mut Table<K, V> {
        if self.lent.as_ref() == Some(key) {
            return &mut self.table;
        }
        if let Some(previous) = self.lent.replace(key.clone()) {
            self.add_to_index(&previous);
        }
        // This must precede the write, while the row still names the groups under which it was indexed.
        self.remove_from_index(key);
        self.writes.keys.push(key.clone());
        &mut self.table
    }

    fn add_to_index(&mut self, key: &K) {
        let Some(row) = self.table.get(key) else { return };
        for group in row.groups() {
            self.writes.groups.push(group.clone());
            let keys = self.groups.entry(group).or_insert_with(|| Vec::with_capacity(1));
            if let Err(place) = keys.binary_search(key) {
                keys.insert(place, key.clone());
            }
        }
    }

    fn remove_from_index(&mut self, key: &K) {
        let Some(row) = self.table.get(key) else { return };
        for group in row.groups() {
            let keys = self.groups.get_mut(&group).expect("every row is indexed at this moment");
            if let Ok(place) = keys.binary_search(key) {
                keys.remove(place);
            }
            if keys.is_empty() {
                self.groups.remove(&group);
            }
            self.writes.groups.push(group);
        }
    }
}

impl<K, V, G> Deref for Indexed<K, V, G> {
    type Target = Table<K, V>;

    fn deref(&self) -> &Table<K, V> {
        &self.table
    }
}

impl<K, V, G> Default for Indexed<K, V, G> {
    fn default() -> Self {
        Self { table: Table::default(), groups: BTreeMap::new(), lent: None, writes: Writes::default() }
    }
}

impl<K: PartialEq, V: PartialEq, G> PartialEq for Indexed<K, V, G> {
    fn eq(&self, other: &Self) -> bool {
        self.table == other.table
    }
}

impl<K: Eq, V: Eq, G> Eq for Indexed<K, V, G> {}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const DIVISORS: [u8; 3] = [2, 3, 5];

    impl Grouped<u8> for u8 {
        fn groups(&self) -> impl Iterator<Item = u8> {
            DIVISORS.into_iter().filter(|divisor| self.is_multiple_of(*divisor))
        }
    }

    proptest! {
        #[test]
        fn index_agrees_with_a_full_scan(steps in vec((0..5_u8, 0..6_u8, any::<u8>()), 0..40)) {
            let (mut indexed, mut plain) = (Indexed::<u8, u8, u8>::default(), BTreeMap::new());
            for (step, key, row) in steps {
                let before = (indexed.clone(), plain.clone());
                match step {
                    0 => indexed.get_mut(&key).into_iter().chain(plain.get_mut(&key)).for_each(|known| *known = row),
                    1 => prop_assert_eq!(indexed.remove(&key), plain.remove(&key)),
                    4 => drop(indexed.take_writes()),
                    _ => {
                        if step == 2 { indexed.insert(key, row) } else { indexed.load(key, row) }
                        plain.insert(key, row);
                    }
                }
                prop_assert_eq!(indexed == before.0, plain == before.1);
                for divisor in DIVISORS {
                    let found: Vec<&u8> = plain.values().filter(|row| row.is_multiple_of(divisor)).collect();
                    prop_assert_eq!(indexed.count(&divisor), found.len());
                    prop_assert_eq!(indexed.group(&divisor).collect::<Vec<_>>(), found);
                }
            }
        }
    }
}
