//! Start orders: which guests are held back, and when they are let go.
//!
//! ```text
//! closed ─ the awaited guests are ready ─▶ ready ─ the delay passes ─▶ open ─ one of them is down ─▶ closed
//! ```
//!
//! A guest that is due to start waits while a gate is not open, at most for the rule's timeout.

use super::rules::Group;
use crate::state::{Instance, State};
use crate::{
    ClusterTime, Event, GuestAction, GuestEvent, InstanceId, InstanceState, Millis, PlacementRule, RuleId, RuleRecord,
    StartGate, StartOrder,
};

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
    pub(in crate::state) fn is_agent_awaited(&self, guest: InstanceId) -> bool {
        let mut orders = self.rules.group(&Group::Awaits(guest)).filter_map(|record| record.rule.start_order());
        orders.any(|order| order.needs_agent)
    }

    /// Returns the start order that holds a guest back.
    pub(crate) fn holding_rule(&self, row: &Instance) -> Option<&PlacementRule> {
        let mut records = self.rules.group(&Group::About(row.id));
        let holding = records.find(|RuleRecord { rule, gate }| {
            let Some(order) = rule.start_order().filter(|_| self.is_due_to_start(row)) else { return false };
            // The gate closes one entry after an awaited guest has gone down.
            let is_open = gate.is_open && self.unready(order).next().is_none();
            !is_open && !gate.expired.contains(&row.id)
        });
        holding.map(|record| &record.rule)
    }

    /// Says what a guest that is held back waits for.
    pub fn why_held(&self, row: &Instance) -> Option<String> {
        let rule = self.holding_rule(row)?;
        let order = rule.start_order()?;
        let what = match self.unready(order).next() {
            Some(first) if order.needs_agent => format!("the guest agent of {}", first.name),
            Some(first) => first.name.clone(),
            None => "the delay".into(),
        };
        Some(format!("it waits for {what} under rule {}, at most {} s", rule.id, order.timeout.0 / 1000))
    }

    /// Returns a gate as it should be at this time. `is_heard` says whether the hosts of the awaited guests send
    /// heartbeats: after a power cut, the log still has guests running on hosts that are booting.
    pub(crate) fn next_gate(&self, record: &RuleRecord, is_heard: bool, clock: ClusterTime) -> StartGate {
        let RuleRecord { rule, gate } = record;
        let Some(order) = rule.start_order() else { return StartGate::default() };
        let may_start_yet = !gate.is_open && self.awaited(order).any(|row| self.may_get_deferred_start(row, clock));
        let is_ready = is_heard && !may_start_yet && self.unready(order).next().is_none();
        let ready_since = is_ready.then(|| gate.ready_since.unwrap_or(clock));
        let is_open = ready_since.is_some_and(|since| gate.is_open || clock.since(since) >= order.delay);
        let mut next = StartGate { ready_since, is_open, ..StartGate::default() };
        if is_open {
            return next;
        }
        // In a chain, a guest's time runs only once those before it have been let go.
        let is_first_in_line = self.awaited(order).all(|row| self.holding_rule(row).is_none());
        for row in rule.guests.iter().filter_map(|id| self.instance(id)).filter(|row| self.is_due_to_start(row)) {
            let since = gate.waiting.get(&row.id).copied().unwrap_or(clock);
            if gate.expired.contains(&row.id) || clock.since(since) >= order.timeout {
                next.expired.insert(row.id);
            } else if is_first_in_line && row.assignment().is_none() {
                next.waiting.insert(row.id, since);
            }
        }
        next
    }

    /// Returns the guests that a start order waits for.
    pub(crate) fn awaited<'a>(&'a self, order: &'a StartOrder) -> impl Iterator<Item = &'a Instance> {
        order.awaited.iter().filter_map(|id| self.instance(id))
    }

    fn unready<'a>(&'a self, order: &'a StartOrder) -> impl Iterator<Item = &'a Instance> {
        self.awaited(order).filter(|row| !self.is_ready(row, order.needs_agent))
    }

    /// Nobody waits for a guest that was stopped on purpose.
    fn is_ready(&self, row: &Instance, needs_agent: bool) -> bool {
        let owner = self.host(&row.owner).filter(|owner| owner.up_boot().is_some() && row.recovery.is_none());
        let Some(agent) = owner.and_then(|owner| owner.agent.as_ref()) else { return false };
        match row.state {
            InstanceState::Stopped => row.requested_power() != Some(true),
            InstanceState::Running => {
                let answers = row.details.as_ref().is_some_and(|details| *details.answers);
                agent.runs(&row.id) && (answers || !needs_agent)
            }
            InstanceState::Crashed | InstanceState::Moving | InstanceState::Migrated => false,
        }
    }

    fn may_get_deferred_start(&self, row: &Instance, clock: ClusterTime) -> bool {
        let is_just_back =
            self.host(&row.owner).is_some_and(|owner| clock.since(owner.life.returned) < DEFERRED_STARTS);
        row.state == InstanceState::Stopped && is_just_back
    }

    /// An operator's start and a restart after a crash are never held back.
    fn is_due_to_start(&self, row: &Instance) -> bool {
        if row.recovery.is_some() {
            return !row.is_relocated();
        }
        let mut actions = row.tracking.requests.iter().map(|open| &open.action);
        actions.any(|action| {
            *action == GuestAction::Autostart || (*action == GuestAction::Restart && self.is_armed_for(&row.owner))
        })
    }
}

/// Returns the gate of a new rule. Guests that are ready already have no delay to wait out.
pub(super) fn first_gate(state: &State, rule: &PlacementRule) -> StartGate {
    let is_open = rule.start_order().is_some_and(|order| state.unready(order).next().is_none());
    StartGate { ready_since: is_open.then(|| state.clock()), is_open, ..StartGate::default() }
}

pub(super) fn update(state: &mut State, gates: &[(RuleId, bool)]) -> Vec<Event> {
    let mut events = Vec::new();
    for (id, is_heard) in gates {
        let Some(record) = state.rules.get(id) else { continue };
        let next = state.next_gate(record, *is_heard, state.clock());
        let timed_out = next.expired.difference(&record.gate.expired).filter_map(|guest| state.instance(guest));
        events.extend(timed_out.map(|row| row.event(GuestEvent::WaitTimedOut(id.clone()))));
        if let Some(record) = state.rules.get_mut(id) {
            record.gate = next;
        }
    }
    events
}
