//! Evidence: when this controller looks at which host, and what it saw.
//!
//! Heartbeats come by themselves (`controller/attendance.rs`). The rest is asked for, and here is decided when: a plan
//! is pure and says what is due; a look carries one question out. To add a probe: a file here and a line in `watch.rs`.

pub(crate) mod bmc;
pub(crate) mod network;

use std::ops::ControlFlow;

use quorumfence_machine::{Host, HostId, State};

/// Hosts that a slow schedule comes by in one tick: heartbeats wait meanwhile. Ten thousand are passed in five seconds.
const STRIDE: usize = 512;

/// Visits hosts in a circle from `first` on, until one has to wait for room or a stride is gone. Returns where to go on; `None` after
/// a whole round.
///
/// A schedule that began with the first host each time would never come to the last, where a round takes longer than its interval.
fn go_round(state: &State, first: Option<HostId>, mut visit: impl FnMut(&Host) -> ControlFlow<()>) -> Option<HostId> {
    let first = first.or_else(|| Some(state.hosts().next()?.id.clone()))?;
    let next =
        state.hosts_around(&first).enumerate().find(|(passed, host)| *passed == STRIDE || visit(host).is_break());
    next.map(|(_, host)| host.id.clone())
}
