//! The steps by which one certificate authority takes the place of another.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Actor, LogIndex};

/// An authority as the log holds it. The machine looks into none of it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SealedAuthority {
    /// What people know it by.
    pub fingerprint: String,
    /// Its certificate.
    pub certificate: String,
    /// Its key, which only the cluster key opens.
    pub sealed_key: Vec<u8>,
}

/// One step of a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthorityStep {
    /// The next authority signs from here on, and the old one is trusted beside it.
    Begin {
        /// The next one.
        next: SealedAuthority,
        /// The certificate by which the old one vouches for it, and the old one's own.
        bridge: String,
        /// The entry that changed the authority last, as the proposer knew it: there it found the old one.
        after: Option<LogIndex>,
        /// People who showed a good certificate. Who founded the cluster never joined, and is to be waited for all the same.
        people: Vec<Actor>,
    },
    /// Members showed a certificate of the next authority. Idempotent.
    Shown {
        /// The entry that began the rotation.
        begun: LogIndex,
        /// Who did.
        members: Vec<Actor>,
    },
    /// The old authority is trusted no more.
    Retire,
}

/// How far the authority that signs has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AuthorityStage {
    /// The old one is trusted beside it.
    Beside,
    /// No other one is trusted.
    Alone,
}

impl fmt::Display for AuthorityStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin { next, .. } => write!(f, "let authority {} sign", next.fingerprint),
            Self::Shown { members, .. } => write!(f, "note that {} member(s) renewed", members.len()),
            Self::Retire => f.write_str("retire the old authority"),
        }
    }
}

impl fmt::Display for AuthorityStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Beside => "signs, and the old one is trusted beside it",
            Self::Alone => "alone is trusted",
        })
    }
}
