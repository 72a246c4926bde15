//! Entry cache: the newest log entries, in memory.
//!
//! Each is read again within milliseconds: once for every follower, and once to be applied.

use std::collections::VecDeque;

/// Capacity in encoded bytes. Thousands of typical entries fit; a follower further behind is served from the database.
const BYTES_MAX: usize = 256 << 10;

/// Entries with consecutive indexes.
pub(super) struct EntryCache<T> {
    /// The index of the first one.
    first: u64,
    /// Each with its encoded length.
    entries: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T: Clone> EntryCache<T> {
    pub(super) fn new() -> Self {
        Self { first: 0, entries: VecDeque::new(), bytes: 0 }
    }

    /// Caches a written entry. A non-consecutive one, as after a truncation, replaces the whole cache.
    pub(super) fn push(&mut self, index: u64, entry: T, bytes: usize) {
        if index != self.first + self.entries.len() as u64 {
            *self = Self { first: index, ..Self::new() };
        }
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;
        while self.bytes > BYTES_MAX
            && let Some((_, bytes)) = self.entries.pop_front()
        {
            self.bytes -= bytes;
            self.first += 1;
        }
    }

    /// Returns the entries of `start..end`; `None` unless all are here. The caller knows where the log ends.
    pub(super) fn get(&self, start: u64, end: u64) -> Option<Vec<T>> {
        let place = |index: u64| usize::try_from(index.checked_sub(self.first)?).ok();
        let (start, end) = (place(start)?, place(end)?);
        (end <= self.entries.len()).then(|| self.entries.range(start..end).map(|(entry, _)| entry.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pushed(entries: &[(u64, char, usize)]) -> EntryCache<char> {
        let mut cache = EntryCache::new();
        entries.iter().for_each(|(index, entry, bytes)| cache.push(*index, *entry, *bytes));
        cache
    }

    #[test]
    fn a_range_is_returned_whole_or_not_at_all() {
        let cache = pushed(&[(5, 'a', 1), (6, 'b', 1), (7, 'c', 1)]);
        let got = [(5, 8), (6, 7), (4, 6), (7, 9)].map(|(start, end)| cache.get(start, end));
        assert_eq!(got, [Some(vec!['a', 'b', 'c']), Some(vec!['b']), None, None]);
    }

    #[test]
    fn what_was_cut_off_is_never_returned_for_what_replaced_it() {
        let cache = pushed(&[(5, 'a', 1), (6, 'b', 1), (7, 'c', 1), (6, 'x', 1)]);
        let got = [(6, 7), (5, 7), (6, 8)].map(|(start, end)| cache.get(start, end));
        assert_eq!(got, [Some(vec!['x']), None, None]);
    }

    #[test]
    fn the_oldest_go_when_there_is_no_room() {
        let cache = pushed(&[(1, 'a', 1), (2, 'b', BYTES_MAX - 1), (3, 'c', 1)]);
        assert_eq!([cache.get(1, 4), cache.get(2, 4)], [None, Some(vec!['b', 'c'])]);
        assert_eq!(pushed(&[(1, 'a', BYTES_MAX + 1)]).get(1, 2), None);
    }
}
