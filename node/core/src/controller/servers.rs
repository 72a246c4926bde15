//! Nova's word on an evacuated server, for the agent of the host that it has left.

use quorumfence_drivers::order::Whereabouts;
use quorumfence_machine::{HostId, InstanceId, Location, Outcome, Ownership};

use super::Shared;
use super::executor::Cloud;
use crate::environment::Environment;

/// Asks Nova about a server that the log has as evacuated from a host. Without a clear answer it stays so: the host
/// then neither starts nor stops it.
pub(super) async fn confirm<E: Environment>(
    shared: &Shared<E>,
    host: &HostId,
    server: InstanceId,
    ownership: &mut Ownership,
) {
    if !*ownership.belongs_to_nova || ownership.location != Location::Migrated {
        return;
    }
    let Some(nova) = Cloud::of(shared, host) else { return };
    // Read before Nova is asked: a call that had ended by then shows in its answer.
    let may_be_leaving = shared.replica.read(|state| state.may_be_evacuating(host, server));
    match nova.locate(server, host).await {
        Outcome::Observed(Whereabouts::Elsewhere(owner)) => ownership.location = Location::Elsewhere(owner),
        // After an evacuation that failed late, Nova has the server here and its guest runs on the target.
        Outcome::Observed(Whereabouts::Here)
            if !may_be_leaving && !shared.replica.read(|state| state.runs_server_elsewhere(host, server)) =>
        {
            ownership.location = Location::Unregistered;
        }
        Outcome::Observed(Whereabouts::Here | Whereabouts::Unsettled) | Outcome::Refused(_) | Outcome::Unknown(_) => {}
    }
}
