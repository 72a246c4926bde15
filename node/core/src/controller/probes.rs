//! Probes: scheduling and execution of active host checks.
//!
//! Heartbeats arrive through `agent_session`; all other evidence is polled. Each probe has a pure `Scheduler` that
//! returns the due requests, and a `probe` function that runs one. A new probe needs a file here and a call in
//! `failure_detector.rs`.

pub(crate) mod bmc;
pub(crate) mod network;
pub(crate) mod trust;

use std::ops::ControlFlow;

use quorumfence_machine::{Host, HostId, State};

/// Hosts that a sweep visits per tick, during which heartbeats wait. Ten thousand take five seconds.
const STRIDE: usize = 512;

/// Visits hosts round-robin from `first`, until `visit` breaks or the stride is used up. Returns where to resume;
/// `None` after a full round.
///
/// Always starting at the first host would starve the last ones when a round outlasts its interval.
fn round_robin(
    state: &State,
    first: Option<HostId>,
    mut visit: impl FnMut(&Host) -> ControlFlow<()>,
) -> Option<HostId> {
    let first = first.or_else(|| Some(state.hosts().next()?.id.clone()))?;
    let next =
        state.hosts_around(&first).enumerate().find(|(passed, host)| *passed == STRIDE || visit(host).is_break());
    next.map(|(_, host)| host.id.clone())
}
