//! Join commands: roles, joining members, and the revocation or renewal of their certificates.

use serde::{Deserialize, Serialize};

use crate::id::{HostId, PersonId};

/// What a join token admits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// A controller node.
    Controller,
    /// A host's agent.
    Agent,
    /// A person who may change everything.
    Operator,
    /// A person with read-only access.
    ReadOnly,
}

/// What becomes of certificates that were signed so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CertificatesEnd {
    /// They are revoked.
    Refused,
    /// They are renewed at once. They stay valid until they expire, so that no heartbeat is lost.
    Renewed,
}

/// Who joins with a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Joiner {
    /// A controller that listens at an address, `host:port`.
    Controller {
        /// Where its peers reach it.
        address: String,
    },
    /// The agent of a host.
    Agent {
        /// The host.
        host: HostId,
    },
    /// A person who may change everything.
    Operator {
        /// The name recorded in the history.
        name: PersonId,
    },
    /// A person with read-only access.
    Reader {
        /// The person's name.
        name: PersonId,
    },
}
