//! Policy of drains and restores: the next step of each, and when a host gets its guests back by itself.

use std::collections::BTreeSet;

use super::drain::{DrainStep, plan_drain_without, plan_restore_without, restorable};
use super::eligibility::unavailable;
use super::report::Decision;
use crate::{
    Change, ClusterTime, Host, HostId, Instance, InstanceState, Millis, MoveState, PlacementChange, Relocation,
    RelocationEnd, RelocationKind, RelocationStep, Reserve, State,
};

/// Guests that are named when a relocation ends without them.
const NAMES_MAX: usize = 20;

/// Proposes at most one step, so that no two relocations count on the same room.
pub(super) fn decide(state: &State, healthy: &dyn Fn(&Host) -> bool, clock: ClusterTime, decision: &mut Decision) {
    let step = state.relocating_hosts().find_map(|host| {
        let open = host.open_relocation()?;
        let step = next_step(state, host, open, healthy, clock)?;
        Some(PlacementChange::RelocationStep { host: host.id.clone(), began: open.began, step })
    });
    if let Some(change) = step.or_else(|| automatic_restore(state, healthy)) {
        decision.propose(Change::Placement(change));
    }
}

fn next_step(
    state: &State,
    host: &Host,
    open: &Relocation,
    healthy: &dyn Fn(&Host) -> bool,
    clock: ClusterTime,
) -> Option<RelocationStep> {
    if let Some(guest) = open.under_way() {
        return (state.move_state(guest, clock) != MoveState::UnderWay).then_some(RelocationStep::Settle);
    }
    let is_automatic = open.kind == RelocationKind::AutomaticRestore;
    if open.is_cancelled || (is_automatic && !restores_by_itself(state, host)) {
        return Some(RelocationStep::End(RelocationEnd::Cancelled));
    }
    if host.up_boot() != Some(open.boot) || (is_automatic && !is_stable(host)) {
        return Some(RelocationStep::End(RelocationEnd::Interrupted));
    }
    // Recoveries come first.
    let is_recovering = is_automatic && state.instances_in_recovery().any(|row| row.assignment().is_some());
    if clock < open.not_before || !healthy(host) || is_recovering || (is_automatic && !state.is_armed_for(&host.id)) {
        return None;
    }
    let excluded = |id: &HostId| match &open.kind {
        RelocationKind::Drain { to, .. } if !to.is_empty() && !to.contains(id) => Some("is not a chosen target"),
        RelocationKind::Drain { .. } | RelocationKind::Restore | RelocationKind::AutomaticRestore => {
            state.host(id).is_none_or(|host| !healthy(host)).then_some("sends no heartbeats")
        }
    };
    let has_failed = |row: &Instance| open.has_tried(row.id);
    let plan = if open.kind.is_drain() { plan_drain_without } else { plan_restore_without };
    match plan(state, &host.id, &excluded, &has_failed) {
        Ok(plan) => step_of(&plan, open),
        Err(_) => Some(RelocationStep::End(RelocationEnd::Interrupted)),
    }
}

fn step_of(plan: &[(&Instance, DrainStep)], open: &Relocation) -> Option<RelocationStep> {
    let mut left = Vec::new();
    let mut next = None;
    for (guest, step) in plan {
        match step {
            // Somebody else's migration goes first: a host runs one at a time.
            DrainStep::UnderWay(_) if !open.has_tried(guest.id) => return None,
            DrainStep::Move { to, .. } => next = next.or(Some((guest.id, to))),
            DrainStep::UnderWay(_) | DrainStep::Blocked(_) => left.push(guest.name.as_str()),
            DrainStep::Stays(_) => {}
        }
    }
    let more = left.len().saturating_sub(NAMES_MAX);
    let names = left[..left.len() - more].join(", ");
    Some(match next {
        Some((instance, to)) => RelocationStep::Migrate { instance, to: to.clone() },
        None if left.is_empty() => RelocationStep::End(RelocationEnd::Done),
        None if more == 0 => RelocationStep::End(RelocationEnd::Incomplete(names)),
        None => RelocationStep::End(RelocationEnd::Incomplete(format!("{names} and {more} more"))),
    })
}

fn restores_by_itself(state: &State, host: &Host) -> bool {
    state.segment_of(&host.id).is_some_and(|segment| segment.policy.planning.restore_after > Millis::ZERO)
}

/// A host that is back has taken the place of the reserved host that stood in for it, and stays empty.
fn is_stable(host: &Host) -> bool {
    unavailable(host).is_none() && host.life.quarantined_until.is_none() && host.service.reserve != Reserve::Reserved
}

/// Begins the restore of a host whose segment asks for that.
fn automatic_restore(state: &State, healthy: &dyn Fn(&Host) -> bool) -> Option<PlacementChange> {
    if state.segments().all(|segment| segment.policy.planning.restore_after == Millis::ZERO) {
        return None;
    }
    let running = state.instances_away().filter(|row| row.ha_enabled && row.state == InstanceState::Running);
    let homes: BTreeSet<&HostId> = running.filter_map(|row| row.tracking.home.as_ref()).collect();
    let host = homes.into_iter().filter_map(|id| state.host(id)).find(|host| {
        let is_allowed = restores_by_itself(state, host) && state.is_armed_for(&host.id);
        is_allowed && is_stable(host) && healthy(host) && is_restore_due(host) && restorable(state, &host.id).is_ok()
    })?;
    let options = state.segment_of(&host.id)?.policy.planning.restore_options();
    Some(PlacementChange::Relocate { host: host.id.clone(), kind: RelocationKind::AutomaticRestore, options })
}

/// Each return of a host gets one restore (L3). A drain that has failed is not undone.
fn is_restore_due(host: &Host) -> bool {
    let Some(last) = host.life.relocation.as_deref() else { return true };
    match &last.end {
        None => false,
        Some(_) if host.up_boot() != Some(last.boot) => true,
        Some(RelocationEnd::Done) => last.kind.is_drain(),
        Some(RelocationEnd::Interrupted) => !last.kind.is_drain(),
        Some(RelocationEnd::Incomplete(_) | RelocationEnd::Cancelled) => false,
    }
}
