//! Instances and where they belong.

use quorumfence_drivers::hypervisor::definition;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{Instance, InstanceId};
use tonic::Status;

use super::super::Node;
use crate::environment::Environment;

/// Returns all instances, by id. A copy: the stream to a slow reader must not hold up the state.
pub(super) fn list<E: Environment>(node: &Node<E>) -> impl Iterator<Item = Instance> + Send + use<E> {
    let instances: Vec<Instance> = node.controller.replica().read(|state| state.instances().cloned().collect());
    let key = node.cluster_key.clone();
    instances.into_iter().map(move |instance| shown(&key, instance))
}

/// Returns one instance, or that it is not known.
pub(super) fn show<E: Environment>(node: &Node<E>, id: InstanceId) -> Result<Instance, Status> {
    let found = node.controller.replica().read(|state| state.instance(&id).cloned());
    let found = found.ok_or_else(|| {
        Status::not_found(format!("instance {id} is not known; 'quorumfence instance list' shows the known ones"))
    })?;
    Ok(shown(&node.cluster_key, found))
}

/// Returns an instance as people may see it: its definition is open, and without the passwords of its consoles. One that does not
/// open is left out.
fn shown(key: &ClusterKey, instance: Instance) -> Instance {
    let opened = key.open_definition(instance.id, &instance.definition);
    let definition = opened.ok().and_then(|xml| definition::without_passwords(&xml).ok()).unwrap_or_default();
    Instance { definition: definition.into(), ..instance }
}
