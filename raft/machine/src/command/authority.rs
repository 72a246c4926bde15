//! CA rotation commands: the steps that replace the certificate authority.

use serde::{Deserialize, Serialize};

use crate::command::Actor;
use crate::token::LogIndex;

/// A certificate authority as stored in the log. It is opaque to the state machine.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SealedAuthority {
    /// The fingerprint that operators identify it by.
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
        /// The next authority's certificate cross-signed by the old one, and the old one's own.
        bridge: String,
        /// The last entry that changed the authority, as the proposer saw it when it read the old one.
        after: Option<LogIndex>,
        /// Users who presented a valid certificate. The cluster's founder never joined, but must be waited for too.
        people: Vec<Actor>,
    },
    /// Members presented a certificate of the next authority. Idempotent.
    Shown {
        /// The entry that began the rotation.
        begun: LogIndex,
        /// The members that presented one.
        members: Vec<Actor>,
    },
    /// The old authority is trusted no more.
    Retire,
}

/// The stage of a CA rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AuthorityStage {
    /// The new authority signs, and the old one is still trusted.
    Beside,
    /// Only the new authority is trusted.
    Alone,
}
