//! Grants: what ties a login by single sign-on to the configuration that allowed it.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A digest of a provider, a role and a group. A cookie thus stays short, whatever their names are.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Grant(String);

impl Grant {
    pub(crate) fn of(parts: &[&str]) -> Self {
        Self(hex::encode(&Sha256::digest(parts.join("\0"))[..16]))
    }
}
