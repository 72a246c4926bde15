//! Who joins a cluster, and what becomes of their certificates.

use serde::{Deserialize, Serialize};

use crate::{HostId, PersonId};

/// What a join token admits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// A controller node.
    Controller,
    /// A host's agent.
    Agent,
    /// A person who may change everything.
    Operator,
    /// A person who may look at everything and change nothing.
    ReadOnly,
}

/// What becomes of certificates that were signed so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CertificatesEnd {
    /// Nobody lets their bearer in.
    Refused,
    /// Their bearer gets another one at once. They stay good until they end, so that nobody misses a heartbeat.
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
        /// What stands in the history.
        name: PersonId,
    },
    /// A person who may only look.
    Reader {
        /// How others call them.
        name: PersonId,
    },
}
