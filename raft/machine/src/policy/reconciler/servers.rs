//! The reconciler's steps for Nova's servers. The first line that applies gives the step:
//!
//! | the server | step |
//! | --- | --- |
//! | is not protected, or its user has deleted, moved or stopped it | Its record is dropped. |
//! | is not in Nova's list yet, or Nova is working on it | It is left alone. |
//! | is not listed as down | It is listed. |
//! | has crashed, has failed to start, or has been down for long | It is reported. |
//! | has ended with its host's boot, or has crashed unnoticed, and no brake holds | Nova is asked to start it. |
//!
//! Nova's own record decides about each start once more: `drivers/src/hypervisor/nova/restart.rs` leaves a server alone
//! that its user has stopped since.

use super::START_GRACE;
use crate::desired::{DesiredState, GuestOutage, OutageCause, ReconcileStep};
use crate::id::HostId;
use crate::openstack::restart::RestartEnding;
use crate::state::State;
use crate::time::{ClusterTime, Millis};

/// A controller's copy of Nova's list shows a change within this time.
const LIST_LAG: Millis = Millis(60_000);
/// The report of a crash has become a restart within this time.
const REPORT_TIME: Millis = Millis(10_000);
/// Time between two restarts of one server. An earlier report would be taken for a duplicate.
const RESTART_PAUSE: Millis = Millis(200_000);
/// Restarts in one outage. Each may leave an action and a fault in Nova.
const RESTARTS_MAX: u32 = 5;

/// What a controller's copy of Nova's list says about a server.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerStanding {
    /// The controller has no current list.
    Unknown,
    /// The list does not have it.
    Unlisted,
    /// Its tags and its segment's rules do not protect it.
    Unprotected,
    /// Nova is building, moving or deleting it.
    Busy,
    /// It is protected.
    Protected {
        /// Its name.
        name: String,
        /// The name of its compute service.
        host: HostId,
        /// Whether Nova has it in ERROR.
        is_in_error: bool,
    },
}

pub(super) fn due_step(
    state: &State,
    desired: &DesiredState,
    outage: &GuestOutage,
    standing: ServerStanding,
    clock: ClusterTime,
) -> Option<ReconcileStep> {
    let id = desired.instance;
    let host = state.host_of_server(desired)?;
    let is_list_current = clock.since(outage.noticed.max(outage.attempts.last)) >= LIST_LAG;
    let is_restarting = state.is_restarting_server(host, id);
    let ending = state.last_restart_ending(id, outage.noticed);
    let is_left_alone = is_left_alone(ending);

    let name = match standing {
        ServerStanding::Unprotected => return Some(ReconcileStep::DismissServer),
        ServerStanding::Unlisted if is_list_current => return Some(ReconcileStep::DismissServer),
        ServerStanding::Protected { host: compute, is_in_error: false, .. }
            if is_list_current && (is_left_alone || compute != host.compute_id()) =>
        {
            return Some(ReconcileStep::DismissServer);
        }
        ServerStanding::Protected { name, .. } => Some(name),
        ServerStanding::Busy => return None,
        ServerStanding::Unknown | ServerStanding::Unlisted => None,
    };
    if !host.service.servers.down.contains_key(&id) {
        return name.map(ReconcileStep::ListServer);
    }

    let is_after_boot = outage.cause == OutageCause::HostBoot;
    let is_overdue = clock.since(outage.noticed) >= START_GRACE;
    let has_failed = ending.is_some() && !is_left_alone;
    if (!is_after_boot || has_failed || is_overdue) && state.incident_of_guest(id).is_none() {
        return Some(ReconcileStep::Report);
    }
    if is_restarting || is_left_alone || !state.may_restart(&host.id, is_after_boot) {
        return None;
    }
    let start_at = time_of_next_start(outage, ending)?;
    if start_at <= clock { Some(ReconcileStep::Start) } else { None }
}

/// Returns whether a restart has found that somebody else has stopped, started or moved the server.
pub(crate) fn is_left_alone(last_ending: Option<RestartEnding>) -> bool {
    matches!(last_ending, Some(RestartEnding::LeftAlone | RestartEnding::Gone))
}

/// Returns when Nova is next asked to start a server, or `None` if that is left to a person.
pub(crate) fn time_of_next_start(outage: &GuestOutage, last_ending: Option<RestartEnding>) -> Option<ClusterTime> {
    let attempts = &outage.attempts;
    if outage.cause != OutageCause::HostBoot {
        // The report of a crash asks for its restart. Only one that the agent has not seen happen has no report.
        let is_unreported = outage.cause == OutageCause::Crash && attempts.asked == 0 && last_ending.is_none();
        return is_unreported.then(|| outage.noticed.after(REPORT_TIME));
    }
    match attempts.asked {
        0 => Some(outage.noticed),
        1..RESTARTS_MAX => Some(attempts.last.after(RESTART_PAUSE)),
        RESTARTS_MAX.. => None,
    }
}
