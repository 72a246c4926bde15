//! Admission policy: the leader's decision that a new or returning host may run guests in its present boot.
//!
//! The replicated state knows the conditions of an admission, and checks them again when it applies one. The leader
//! adds what only it can see: the host's latest heartbeat, which may be newer than anything in the log.

use super::report::Decision;
use crate::command::Change;
use crate::id::BootId;
use crate::policy::View;
use crate::reason::Reason;
use crate::state::{Host, HostState, State, admission_waits_for, is_readmitted_in_place};
use crate::time::{ClusterTime, Millis};

/// How long the leader's last heartbeat from a host can delay its admission. A majority receives the host's heartbeats,
/// so a longer silence means that the leader's own connection is broken.
const HEARTBEAT_TTL: Millis = Millis(10_000);

/// Proposes a host's admission, or reports what the admission waits for.
pub(super) fn decide(
    state: &State,
    host: &Host,
    view: &View,
    now: Millis,
    clock: ClusterTime,
    decision: &mut Decision,
) {
    if !awaits_admission(state, host) {
        return;
    }
    let Some(facts) = &host.agent else {
        if matches!(host.state, HostState::Fenced { .. }) {
            decision.report.note(&host.id, Reason::WaitsForNewBoot);
        }
        return;
    };
    let reasons = admission_waits_for(state, host, clock);
    if !reasons.is_empty() {
        for reason in reasons {
            decision.report.note(&host.id, reason);
        }
    } else if boot_may_have_ended(state, host, facts.boot, view, now) {
        decision.report.note(&host.id, Reason::WaitsForNewBoot);
    } else {
        decision.propose(Change::HostAdmit { host: host.id.clone(), boot: facts.boot });
    }
}

fn awaits_admission(state: &State, host: &Host) -> bool {
    match host.state {
        HostState::New | HostState::Fenced { .. } => true,
        // A host that announced its reboot, or rebooted while the cluster was disarmed, returns without a fence.
        HostState::Lost { .. } => is_readmitted_in_place(state, host),
        HostState::Up { .. } | HostState::Fencing { .. } => false,
    }
}

/// Returns whether the leader has just heard another boot of the host, or has just stopped hearing the host.
fn boot_may_have_ended(state: &State, host: &Host, boot: BootId, view: &View, now: Millis) -> bool {
    let Some(observed) = view.hosts.get(&host.id) else { return false };
    let Some(heartbeat) = observed.heartbeat else { return false };
    let age = now - heartbeat.at;
    if age > HEARTBEAT_TTL {
        return false;
    }
    heartbeat.boot != boot || age > state.settings().suspect_after
}
