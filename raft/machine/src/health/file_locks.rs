//! Recovered guests that wait for the locks of their former host, and the words for that wait.

use crate::id::HostId;
use crate::state::{Instance, Proof, Stage, State};
use crate::time::{ClusterTime, Millis};

/// Returns a guest that is being started on a host while a file server may still keep its disks for its former host, and
/// for how much longer the server may do that.
pub(super) fn start_on<'a>(state: &'a State, target: &HostId, clock: ClusterTime) -> Option<(&'a Instance, Millis)> {
    let assigned =
        state.instances_in_recovery().filter(|guest| guest.assignment().is_some_and(|to| to.host == *target));
    assigned.filter_map(|guest| Some((guest, time_left(state, guest, clock)?))).max_by_key(|(_, left)| *left)
}

fn time_left(state: &State, guest: &Instance, clock: ClusterTime) -> Option<Millis> {
    let fence = state.fence(&guest.recovery.as_ref()?.fence)?;
    let life = guest.locked_files(state.host(&guest.owner)?).map(|(_, life)| life).max()?;
    let waited = clock.since(fence.control.proven);
    (waited < life).then(|| life - waited)
}

/// Explains a guest whose target has found its disk locked.
pub(super) fn why_locked(state: &State, guest: &Instance, target: &HostId) -> String {
    let wait = format!("it waits for a lock on its disk, and starts on {target} when that ends");
    let stage = guest.recovery.as_ref().and_then(|recovery| state.fence(&recovery.fence)).map(|fence| &fence.stage);
    if matches!(stage, Some(Stage::Proven { proof: Proof::Human { .. }, .. })) {
        // Whoever takes this lock for a stale one and removes it gets two writers.
        return format!(
            "{wait}; only an operator's confirmation says that {0} is off, so the guest may still run there. Do not remove \
             the lock, and check that {0} has no power",
            guest.owner
        );
    }
    format!("{wait}; a dead host's lock lasts about 60 s on CephFS, 90 s on NFS 4, and on NFS 3 until that host boots")
}
