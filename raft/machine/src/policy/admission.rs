//! Admission policy: which hosts may run instances again.

use super::report::{Decision, Reason};
use crate::{Change, ClusterTime, Host, HostState, Millis, State, View};

/// How long the leader's last heartbeat from a host can delay its admission. A majority receives the host's heartbeats,
/// so a longer silence means that the leader's own connection is broken.
const HEARTBEAT_TTL: Millis = Millis(10_000);

pub(super) fn decide(
    state: &State,
    host: &Host,
    view: &View,
    now: Millis,
    clock: ClusterTime,
    decision: &mut Decision,
) {
    match host.state {
        HostState::New | HostState::Fenced { .. } => {}
        HostState::Lost { .. } if crate::state::is_readmitted_in_place(state, host) => {}
        HostState::Up { .. } | HostState::Lost { .. } | HostState::Fencing { .. } => return,
    }
    let Some(boot) = host.agent.as_ref().map(|agent| agent.boot) else {
        if matches!(host.state, HostState::Fenced { .. }) {
            decision.report.note(&host.id, Reason::WaitsForNewBoot);
        }
        return;
    };
    let mut waits = crate::state::admission_waits_for(state, host, clock);
    let last_beat = view.hosts.get(&host.id).and_then(|observed| observed.heartbeat);
    let contradicts = last_beat.is_some_and(|beat| {
        let age = now - beat.at;
        age <= HEARTBEAT_TTL && (beat.boot != boot || age > state.settings().suspect_after)
    });
    if waits.is_empty() && contradicts {
        waits.push(Reason::WaitsForNewBoot);
    }
    if waits.is_empty() {
        decision.propose(Change::HostAdmit { host: host.id.clone(), boot });
    }
    for reason in waits {
        decision.report.note(&host.id, reason);
    }
}
