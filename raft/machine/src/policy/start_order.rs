//! Policy of start orders: the leader keeps their gates up to date.

use super::report::Decision;
use crate::{Change, ClusterTime, Host, Millis, PlacementChange, State};

/// Cluster time goes on from the last entry when the leader changes. While a guest waits, an entry is made this often, so
/// that changes of leader cannot put its timeout off for ever.
const CLOCK_INTERVAL: Millis = Millis(2000);

pub(super) fn decide(state: &State, healthy: &dyn Fn(&Host) -> bool, clock: ClusterTime, decision: &mut Decision) {
    let is_log_quiet = clock.since(state.clock()) >= CLOCK_INTERVAL;
    let outdated = state.start_orders().filter_map(|record| {
        let mut awaited = state.awaited(record.rule.start_order()?);
        let is_heard = awaited.all(|row| state.host(&row.owner).is_some_and(healthy));
        let keeps_time = is_log_quiet && !record.gate.waiting.is_empty();
        (keeps_time || state.next_gate(record, is_heard, clock) != record.gate)
            .then(|| (record.rule.id.clone(), is_heard))
    });
    let gates = Vec::from_iter(outdated);
    if !gates.is_empty() {
        decision.propose(Change::Placement(PlacementChange::Gates(gates)));
    }
}
