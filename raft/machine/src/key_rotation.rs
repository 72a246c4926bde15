//! Types for the rotation of the cluster key, which *seals* (encrypts) the secrets in the state.
//!
//! The log holds only fingerprints of keys, never a key. `state/key_rotation.rs` has the protocol, and
//! deploy/docs/decisions/0016-the-cluster-key-is-replaced-in-two-stages.md the reasons for it.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::guest::StateFileId;
use crate::id::{ControllerId, HostId, InstanceId, IntegrationId};
use crate::state::Digest;

/// The fingerprint of a cluster key. It is no secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub [u8; 8]);

/// The stage of a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyStage {
    /// Controllers store the next key. None seals with it yet.
    Distributing,
    /// Controllers seal with the new key, and the leader seals again what an older one sealed.
    Resealing,
    /// The state has nothing that an older key sealed.
    Finished,
}

/// The current rotation, or the last one that finished.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRotation {
    /// The key that seals new values; `None` stands for the cluster's original key.
    pub key: Option<KeyId>,
    /// The key that is being distributed.
    pub next: Option<KeyId>,
    /// The current stage.
    pub stage: KeyStage,
    /// The controllers that have done their part of this stage.
    pub ready: BTreeSet<ControllerId>,
}

/// One step of a rotation. Operators ask for the first, and controllers take the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyStep {
    /// Begins a rotation.
    Begin,
    /// A controller has generated and stored the next key.
    Offer { controller: ControllerId, key: KeyId },
    /// A controller has done its part of a stage.
    Ready { controller: ControllerId, key: KeyId, stage: KeyStage },
    /// Ends a stage for which all controllers are ready.
    Advance { key: KeyId, stage: KeyStage },
    /// Replaces sealed values by the same secrets under the new key.
    Reseal(Vec<Resealed>),
}

/// A value that was sealed again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    /// The place of the value in the state.
    pub place: SealedPlace,
    /// The [fingerprint](Self::fingerprint) of what it replaces. A value that has changed since stays as it is.
    pub was: u128,
    /// The new bytes.
    pub sealed: Vec<u8>,
}

/// Where the state holds sealed values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SealedPlace {
    /// The passwords and secret options of a host's fencing devices.
    Devices(HostId),
    /// A notification target.
    Target(IntegrationId),
    /// The key of the certificate authority.
    Authority,
    /// A guest's definition.
    Definition(InstanceId),
    /// A copy of a guest's TPM state or UEFI variables.
    StateCopy(StateFileId),
}

impl Resealed {
    /// Returns the fingerprint of a sealed value.
    pub fn fingerprint(sealed: &[u8]) -> u128 {
        Digest::of_bytes(sealed).0
    }

    /// Returns whether this is the new form of a sealed value.
    pub(crate) fn replaces(&self, sealed: &[u8]) -> bool {
        Self::fingerprint(sealed) == self.was
    }
}

impl KeyRotation {
    /// Returns the key that the present stage is about; `None` until one is offered, and after the end.
    pub fn subject(&self) -> Option<KeyId> {
        match self.stage {
            KeyStage::Distributing => self.next,
            KeyStage::Resealing => self.key,
            KeyStage::Finished => None,
        }
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}
