//! Name string optimized for map lookups: a controller looks each host up a dozen times a second.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A name that compares, hashes and prints like its text. Most comparisons need not follow the pointer to the text.
#[derive(Clone)]
pub(super) struct Name {
    /// The first sixteen bytes of the text as a big-endian number, padded with zeros.
    head: (u64, u64),
    /// The whole text. The `Box` keeps the pointer thin, so that a name is no larger than a `String`.
    text: Arc<Box<str>>,
}

impl Name {
    pub(super) fn new(text: &str) -> Self {
        Self { head: (eight_bytes_at(text, 0), eight_bytes_at(text, 8)), text: Arc::new(text.into()) }
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }
}

/// Returns eight bytes of a text as a big-endian number. Bytes past the end of the text count as zero.
fn eight_bytes_at(text: &str, offset: usize) -> u64 {
    let bytes = std::array::from_fn(|index| text.as_bytes().get(offset + index).copied().unwrap_or(0));
    u64::from_be_bytes(bytes)
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let order = self.head.cmp(&other.head);
        // No name contains a zero byte, so a head that ends in one holds the whole text.
        let is_whole_text = self.head.1.to_be_bytes().ends_with(&[0]);
        if order.is_ne() || is_whole_text {
            return order;
        }
        self.text.cmp(&other.text)
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Name {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Name {}

impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_compare_like_their_texts_around_the_prefix_boundaries() {
        let lengths = [0, 6, 7, 8, 14, 15, 16, 17];
        let texts = lengths.map(|length| ["", "-", "a", "z", "az", "za"].map(|end| "m".repeat(length) + end)).concat();
        for (one, other) in texts.iter().flat_map(|one| texts.iter().map(move |other| (one, other))) {
            let (first, second) = (Name::new(one), Name::new(other));
            assert_eq!(
                (first.partial_cmp(&second), first == second),
                (Some(one.cmp(other)), one == other),
                "{one} {other}"
            );
        }
        assert_eq!(format!("{:?}", Name::new("host1")), "\"host1\"");
    }
}
