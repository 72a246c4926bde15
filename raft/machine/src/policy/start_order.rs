//! Policy of start orders: the leader keeps their gates up to date.
//!
//! A start order makes some guests wait for others, and its gate records whether they may start yet. The stages of a
//! gate are in `state/placement/start_order.rs`.

use super::report::Decision;
use crate::command::Change;
use crate::placement::PlacementChange;
use crate::state::{Host, State};
use crate::time::{ClusterTime, Millis};

/// Cluster time goes on from the last entry when the leader changes. While a guest waits, an entry is made this often, so
/// that changes of leader cannot put its timeout off for ever.
const CLOCK_INTERVAL: Millis = Millis(2000);

pub(super) fn decide(state: &State, healthy: &dyn Fn(&Host) -> bool, clock: ClusterTime, decision: &mut Decision) {
    let is_log_quiet = clock.since(state.clock()) >= CLOCK_INTERVAL;
    let mut gates = Vec::new();
    for record in state.start_orders() {
        let Some(order) = record.rule.start_order() else { continue };
        // Heartbeats are not replicated, so the entry says whether the leader hears the hosts of the awaited guests.
        let hosts_are_heard = state.awaited(order).all(|guest| state.host(&guest.owner).is_some_and(healthy));
        let must_record_time = is_log_quiet && !record.gate.waiting.is_empty();
        if must_record_time || state.next_gate(record, hosts_are_heard, clock) != record.gate {
            gates.push((record.rule.id.clone(), hosts_are_heard));
        }
    }
    if !gates.is_empty() {
        decision.propose(Change::Placement(PlacementChange::Gates(gates)));
    }
}
