//! The cluster key after a restore. The backup and the saved directory may be from either side of a rotation.

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{KeyRotation, KeyStage, Record, State};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::sealed::{describe_unreadable, sealed_values};

/// Refuses a state from after a rotation that these keys have missed.
pub(super) fn require(state: &State, keys: &ClusterKey) -> Result<(), Failure> {
    let needed = state.key_rotation().and_then(|rotation| rotation.key);
    let Some(missing) = needed.filter(|key| keys.only(*key).is_none()) else { return Ok(()) };
    let message = format!(
        "the secrets are encrypted with cluster key {missing}, and this directory has only the older key {}, so nothing \
         was written; use a directory that was saved after that rotation, or a backup from before it. If that key is \
         lost, add --lose-secrets",
        keys.id()
    );
    Err(Failure::new(Exit::Conflict, message))
}

/// Refuses a state with secrets that these keys do not open. Its first key has no fingerprint there, so each is tried.
pub(super) fn require_secrets(state: &State, keys: &ClusterKey) -> Result<(), Failure> {
    let Some(which) = describe_unreadable(&sealed_values(state), keys) else { return Ok(()) };
    let message = format!(
        "this directory's cluster key does not open {which}, so nothing was written; copy both cluster.key and \
         cluster.key.history from one of this cluster's controllers. If they are lost, add --lose-secrets"
    );
    Err(Failure::new(Exit::Conflict, message))
}

/// Returns a state in which the restored controller encrypts everything with the newer key of the two. A key that was
/// only being distributed is given up, and so is one that is lost: no controller could ever hand it over.
pub(super) fn continued(state: &State, keys: &ClusterKey) -> State {
    let earlier = keys.earlier();
    let of_backup = state.key_rotation().and_then(|rotation| rotation.key);
    let of_backup = of_backup.filter(|key| keys.only(*key).is_some() && !earlier.contains(key));
    let key = of_backup.or_else(|| (!earlier.is_empty()).then(|| keys.id()));
    let mut records = state.records();
    records.retain(|record| !matches!(record, Record::KeyRotation(_)));
    // Also in a backup of an earlier cluster version: later backups must name the key, and the rest follows the upgrade.
    if key.is_some() {
        let rotation = KeyRotation { key, next: None, stage: KeyStage::Resealing, ready: [].into() };
        records.push(Record::KeyRotation(rotation));
    }
    State::from_records(records)
}
