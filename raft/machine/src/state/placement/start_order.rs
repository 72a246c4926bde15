//! Start orders: which guests are held back, and when they are let go.
//!
//! A start order is a rule that makes its guests wait for other guests, the awaited ones. Its gate is in the log, and
//! says whether they may start.
//!
//! | gate | event | next |
//! | --- | --- | --- |
//! | closed | All awaited guests are ready, and the leader hears their hosts. | ready |
//! | ready | The rule's delay has passed. | open |
//! | ready or open | An awaited guest is no longer ready, or its host is not heard. | closed |
//!
//! Invariant: a guest that is due to start waits while a gate is not open, but every wait has a timeout (rule 36 in
//! deploy/docs/safety.md).

use super::rules::Group;
use crate::desired::OutageCause;
use crate::event::Event;
use crate::guest::{GuestAction, GuestEvent};
use crate::id::{InstanceId, RuleId};
use crate::outcome::InstanceState;
use crate::placement::{PlacementRule, RuleRecord, StartGate, StartOrder};
use crate::state::{Instance, State};
use crate::time::{ClusterTime, Millis};

/// A host that is back has asked for the starts that libvirt-guests deferred within this time.
const DEFERRED_STARTS: Millis = Millis(10_000);

impl State {
    /// Returns the start orders with their gates, by name.
    pub(crate) fn start_orders(&self) -> impl Iterator<Item = &RuleRecord> {
        self.rules.group(&Group::StartOrder)
    }

    /// Returns the start orders that can hold a guest back, each with whether its gate is open.
    pub(crate) fn start_orders_of(&self, guest: InstanceId) -> impl Iterator<Item = (&StartOrder, bool)> {
        let records = self.rules.group(&Group::About(guest));
        records.filter_map(|record| Some((record.rule.start_order()?, record.gate.is_open)))
    }

    /// Returns whether a start order waits for the answer of a guest's agent.
    pub(crate) fn is_agent_awaited(&self, guest: InstanceId) -> bool {
        let mut orders = self.rules.group(&Group::Awaits(guest)).filter_map(|record| record.rule.start_order());
        orders.any(|order| order.needs_agent)
    }

    /// Returns the start order that holds a guest back.
    pub(crate) fn holding_rule(&self, guest: &Instance) -> Option<&PlacementRule> {
        for RuleRecord { rule, gate } in self.rules.group(&Group::About(guest.id)) {
            let Some(order) = rule.start_order() else { continue };
            if !self.is_due_to_start(guest) {
                return None;
            }
            // The gate closes only one entry after an awaited guest has gone down, so those guests are checked too.
            let is_open = gate.is_open && self.first_unready(order).is_none();
            let has_timed_out = gate.expired.contains(&guest.id);
            if !is_open && !has_timed_out {
                return Some(rule);
            }
        }
        None
    }

    /// Returns a gate as it should be at this time. `is_heard` says whether the hosts of the awaited guests send
    /// heartbeats: after a power cut, the log still has guests running on hosts that are booting.
    pub(crate) fn next_gate(&self, record: &RuleRecord, is_heard: bool, clock: ClusterTime) -> StartGate {
        let RuleRecord { rule, gate } = record;
        let Some(order) = rule.start_order() else { return StartGate::default() };
        // Just after its host's boot, a stopped guest may be about to start, and must not pass for one that was stopped
        // on purpose.
        let may_start_yet = !gate.is_open && self.awaited(order).any(|guest| self.may_get_deferred_start(guest, clock));
        let mut next = StartGate::default();
        if is_heard && !may_start_yet && self.first_unready(order).is_none() {
            let ready_since = gate.ready_since.unwrap_or(clock);
            next.ready_since = Some(ready_since);
            next.is_open = gate.is_open || clock.since(ready_since) >= order.delay;
        }
        if next.is_open {
            return next;
        }
        // In a chain, a guest's time runs only once those before it have been let go.
        let is_first_in_line = self.awaited(order).all(|guest| self.holding_rule(guest).is_none());
        for guest in rule.guests.iter().filter_map(|id| self.instance(id)).filter(|guest| self.is_due_to_start(guest)) {
            let since = gate.waiting.get(&guest.id).copied().unwrap_or(clock);
            if gate.expired.contains(&guest.id) || clock.since(since) >= order.timeout {
                next.expired.insert(guest.id);
            } else if is_first_in_line && guest.assignment().is_none() {
                next.waiting.insert(guest.id, since);
            }
        }
        next
    }

    /// Returns the guests that a start order waits for.
    pub(crate) fn awaited<'a>(&'a self, order: &'a StartOrder) -> impl Iterator<Item = &'a Instance> {
        order.awaited.iter().filter_map(|id| self.instance(id))
    }

    pub(crate) fn first_unready<'a>(&'a self, order: &'a StartOrder) -> Option<&'a Instance> {
        self.awaited(order).find(|guest| !self.is_ready(guest, order))
    }

    /// Returns whether an awaited guest no longer keeps the guests of a start order waiting.
    fn is_ready(&self, guest: &Instance, order: &StartOrder) -> bool {
        let Some(owner) = self.host(&guest.owner) else { return false };
        if owner.up_boot().is_none() || guest.recovery.is_some() {
            return false;
        }
        let Some(agent) = &owner.agent else { return false };
        match guest.state {
            InstanceState::Stopped => {
                // Nobody waits for a guest that was stopped on purpose.
                !guest.is_requested_to_run() && !self.awaits_start(guest)
            }
            InstanceState::Running => {
                let guest_agent_answers = guest.details.as_ref().is_some_and(|details| *details.answers);
                agent.runs(&guest.id) && (guest_agent_answers || !order.needs_agent)
            }
            InstanceState::Crashed | InstanceState::Moving | InstanceState::Migrated => false,
        }
    }

    fn may_get_deferred_start(&self, guest: &Instance, clock: ClusterTime) -> bool {
        let Some(owner) = self.host(&guest.owner) else { return false };
        let is_just_back = clock.since(owner.life.returned) < DEFERRED_STARTS;
        guest.state == InstanceState::Stopped && is_just_back
    }

    /// Returns whether a guest waits for a start that start orders apply to: its recovery from a fenced host, or a
    /// start after its host's boot. An operator's start and a restart after a crash are never held back.
    fn is_due_to_start(&self, guest: &Instance) -> bool {
        if guest.recovery.is_some() {
            return !guest.is_relocated();
        }
        let is_armed = self.is_armed_for(&guest.owner);
        if let Some(request) = guest.request_to_run() {
            return request.action == GuestAction::Autostart || (request.action == GuestAction::Restart && is_armed);
        }
        let cause = self.outage_of(guest.id).map(|outage| outage.cause);
        cause == Some(OutageCause::Autostart)
            || (matches!(cause, Some(OutageCause::HostBoot | OutageCause::Restart)) && is_armed)
    }
}

/// Returns the gate of a new rule. Guests that are ready already have no delay to wait out.
pub(super) fn first_gate(state: &State, rule: &PlacementRule) -> StartGate {
    if let Some(order) = rule.start_order()
        && state.first_unready(order).is_none()
    {
        return StartGate { ready_since: Some(state.clock()), is_open: true, ..StartGate::default() };
    }
    StartGate::default()
}

/// Brings these gates up to date, and reports each guest whose wait has just timed out.
pub(super) fn update(state: &mut State, gates: &[(RuleId, bool)]) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, is_heard) in gates {
        let Some(record) = state.rules.get(id) else { continue };
        let next = state.next_gate(record, *is_heard, state.clock());
        let timed_out = next.expired.difference(&record.gate.expired).filter_map(|guest| state.instance(guest));
        events.extend(timed_out.map(|guest| guest.event(GuestEvent::WaitTimedOut(id.clone()))));
        if let Some(record) = state.rules.get_mut(id) {
            record.gate = next;
        }
    }
    events
}
