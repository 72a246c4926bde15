//! Whom a cluster trusts that begins again: the members of before, or nobody.

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{
    Actor, AuthorityRecord, Certificates, Cluster, ClusterId, Host, LogIndex, Record, Rotation, State,
};
use quorumfence_node_pki::authority;
use quorumfence_node_pki::signer::Signer;

/// Whether a cluster that begins again is the same one to its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Heritage {
    /// They go on with the certificates that they have.
    SameCluster,
    /// It has another id and another authority, and all join again.
    NewCluster,
}

/// Returns the state with the later authority of the backup's and the directory's, which were saved at different times.
///
/// A rotation that is under way begins again `at` the first entry: nobody knows who has renewed.
pub(super) fn same_cluster(
    state: &State,
    signer: &Signer,
    key: &ClusterKey,
    at: LogIndex,
) -> Result<State, authority::Error> {
    let later = signer.authority(state, key)?;
    let rotation = later.bridge().map(|bridge| Rotation { bridge: bridge.into(), ..Rotation::default() });
    if let Some(old) = later.old() {
        tracing::warn!(%old, "an old authority is trusted again, even if it was retired since; run 'quorumfence authority retire'");
    }
    let mut records = state.records();
    if state.authority().is_some() || rotation.is_some() {
        records.retain(|record| !matches!(record, Record::Authority(_)));
        records.push(Record::Authority(AuthorityRecord { signer: later.seal(key)?, changed: at, rotation }));
    }
    Ok(State::from_records(records))
}

/// Returns the state of a cluster that no agent and no person has joined. Their names are free for them.
pub(super) fn new_cluster(state: &State, id: ClusterId) -> State {
    let mut records = state.records();
    records.retain(|record| !matches!(record, Record::Authority(_) | Record::Certificates(_)));
    for record in &mut records {
        if let Record::Cluster(Cluster { id: old, .. }) = record {
            *old = id;
        } else if let Record::Host(Host { agent_joined, .. }) = record {
            *agent_joined = false;
        }
    }
    // A name that stands in the history is taken, unless its record says otherwise.
    let people = state.certificates().filter(|row| matches!(row.of, Actor::Operator(_) | Actor::Reader(_)));
    records.extend(people.map(|row| Record::Certificates(Certificates::new(row.of.clone()))));
    State::from_records(records)
}
