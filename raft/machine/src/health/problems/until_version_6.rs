//! Why a guest is down under a cluster version without desired states. Only its state and its open requests can tell.

use crate::outcome::InstanceState;
use crate::state::Instance;

/// Explains a protected guest that has no process on its living owner.
pub(super) fn why_down_on_owner(guest: &Instance) -> Option<String> {
    let host = &guest.owner;

    let why = match (guest.state, guest.request_to_run()) {
        (InstanceState::Crashed, Some(start)) => format!("it crashed, and '{}' is pending on {host}", start.action),
        (InstanceState::Stopped, Some(start)) => format!("'{}' is pending on {host}", start.action),
        (InstanceState::Crashed | InstanceState::Stopped, None) if guest.tracking.crashes.is_parked => format!(
            "it crashed on {host} again after {} restart(s), and is parked; find out why, and run 'quorumfence \
                 instance start {}'",
            guest.tracking.crashes.restarts, guest.id
        ),
        (InstanceState::Crashed, None) => format!("it crashed or failed to start on {host}"),
        (InstanceState::Stopped, None) if guest.tracking.left_down => format!(
            "it died with {host} while evacuation was off; run 'quorumfence instance start', or 'stop' to leave it down"
        ),
        // Somebody has stopped it on purpose.
        (InstanceState::Stopped, None) => return None,
        (InstanceState::Migrated, _) => format!("it left {host} by live migration, and no host reports it"),
        (InstanceState::Running | InstanceState::Moving, _) => return None,
    };
    Some(why)
}
