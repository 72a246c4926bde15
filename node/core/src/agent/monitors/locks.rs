//! Removes the RBD locks that Nova's servers held on a host that is proven dead (rule 54 in deploy/docs/safety.md).

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use quorumfence_drivers::order::StorageAccess;
use quorumfence_machine::InstanceId;

use super::Shared;
use crate::agent::orders;
use crate::environment::AgentEnvironment;

/// Servers that are worked on at once. Each takes a process.
const SERVERS_MAX: usize = 4;

/// Tries each server of the custody once. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess) {
    let mut updates = shared.guests.custody.subscribe();
    let mut tried = BTreeSet::new();
    loop {
        let wanted = updates.borrow_and_update().1.stale_locks.clone();
        let new = Vec::from_iter(wanted.difference(&tried).copied());
        stream::iter(new).for_each_concurrent(SERVERS_MAX, |server| remove(shared, access, server)).await;
        tried = wanted;
        assert!(updates.changed().await.is_ok(), "the agent holds the sender");
    }
}

/// The custody may be old, so a quorum says which clients are dead.
async fn remove<E: AgentEnvironment>(shared: &Shared<E>, access: &dyn StorageAccess, server: InstanceId) {
    let Some(record) = orders::guest_record(shared, server).await else {
        return tracing::warn!(%server, "no quorum answers, so a dead host's locks on this server's disks stay");
    };
    if let Some(details) = record.details.as_ref().filter(|_| !record.conditions.dead_clients.is_empty()) {
        access.remove_locks(&details.network_disks, &record.conditions.dead_clients).await;
    }
}
