//! Wrapper for fields that a later cluster version added to replicated types.

use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

/// A field that is left out of the digest while it has its default value, so that older releases compute the same
/// digest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Added<T>(pub T);

impl<T: Default + PartialEq> Added<T> {
    /// Returns whether the field has its default value.
    pub fn is_unset(&self) -> bool {
        self.0 == T::default()
    }

    /// Returns the value, unless it is the default.
    pub fn into_set(self) -> Option<T> {
        if self.is_unset() { None } else { Some(self.0) }
    }
}

impl<T: Default + PartialEq + Hash> Hash for Added<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if !self.is_unset() {
            self.0.hash(state);
        }
    }
}

impl<T> Deref for Added<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Added<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
