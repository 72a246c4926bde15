//! Table with a secondary index, so that one host's report needs no scan of ten thousand rows.
//!
//! The index follows from the rows. It is neither stored, nor digested, nor compared.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::Deref;

use super::table::Table;

/// A row that can be found by more than its key.
pub(super) trait Grouped<G> {
    /// Returns the groups that it is in. MUST depend on nothing but the row.
    fn groups(&self) -> impl Iterator<Item = G>;
}

/// Dereferences to a [`Table`] for reads; all writes go through this type.
#[derive(Debug, Clone)]
pub(super) struct Indexed<K, V, G> {
    table: Table<K, V>,
    groups: BTreeMap<G, BTreeSet<K>>,
    /// The row that was last borrowed mutably. Its changes cannot be observed, so it is indexed at the next borrow.
    lent: Option<K>,
}

impl<K: Ord + Clone, V: Grouped<G> + Clone, G: Ord> Indexed<K, V, G> {
    /// Returns the rows of a group, by key.
    pub(super) fn group(&self, group: &G) -> impl Iterator<Item = &V> + use<'_, K, V, G> {
        let mut filed = self.groups.get(group).into_iter().flatten().peekable();
        let mut lent = self.lent_of(group);
        let keys =
            iter::from_fn(move || filed.next_if(|key| lent.is_none_or(|lent| *key < lent)).or_else(|| lent.take()));
        keys.map(|key| self.table.get(key).expect("a row leaves the index before it leaves the table"))
    }

    /// Returns how many rows a group has, without reading them.
    pub(super) fn count(&self, group: &G) -> usize {
        self.groups.get(group).map_or(0, BTreeSet::len) + usize::from(self.lent_of(group).is_some())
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

    fn lent_of(&self, group: &G) -> Option<&K> {
        self.lent.as_ref().filter(|key| self.table.get(key).is_some_and(|row| row.groups().any(|of| of == *group)))
    }

    /// Indexes the row that was borrowed before, and returns the table for a change of this one.
    fn lend(&mut self, key: &K) -> &mut Table<K, V> {
        if self.lent.as_ref() == Some(key) {
            return &mut self.table;
        }
        if let Some(returned) = self.lent.replace(key.clone()) {
            for group in self.table.get(&returned).into_iter().flat_map(V::groups) {
                self.groups.entry(group).or_default().insert(returned.clone());
            }
        }
        for group in self.table.get(key).into_iter().flat_map(V::groups) {
            let keys = self.groups.get_mut(&group).expect("every row is filed at this moment");
            keys.remove(key);
            if keys.is_empty() {
                self.groups.remove(&group);
            }
        }
        &mut self.table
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
        Self { table: Table::default(), groups: BTreeMap::new(), lent: None }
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
        fn index_agrees_with_a_full_scan(steps in vec((0..4_u8, 0..6_u8, any::<u8>()), 0..40)) {
            let (mut indexed, mut plain) = (Indexed::<u8, u8, u8>::default(), BTreeMap::new());
            for (step, key, row) in steps {
                let before = (indexed.clone(), plain.clone());
                match step {
                    0 => indexed.get_mut(&key).into_iter().chain(plain.get_mut(&key)).for_each(|known| *known = row),
                    1 => prop_assert_eq!(indexed.remove(&key), plain.remove(&key)),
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
