//! Placement rules and start orders. They name guests by UUID, and so follow a guest that is renamed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::{InstanceId, LabelText, RuleId};
use crate::placement::HostLabel;
use crate::time::{ClusterTime, Millis};

/// Most rules of a cluster. The leader looks at every start order ten times a second.
pub const RULES_MAX: usize = 1000;

/// Most guests of one rule, and most that it waits for. The planner compares each with all the others.
pub const RULE_GUESTS_MAX: usize = 64;

/// The longest timeout of a start order: an hour.
pub const START_WAIT_MAX: Millis = Millis(3_600_000);

/// A rule about some guests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PlacementRule {
    /// Its name.
    pub id: RuleId,
    /// The guests that it is about.
    pub guests: BTreeSet<InstanceId>,
    /// What it asks for.
    pub kind: RuleKind,
    /// Whether a guest stays down rather than break it.
    pub is_hard: bool,
}

/// What a rule asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RuleKind {
    /// No two of the guests run on one host, or on hosts with the same value of this label. All hosts without the label
    /// count as having the same value.
    Apart(Option<LabelText>),
    /// All the guests run on one host.
    Together,
    /// The guests run on hosts with this label.
    On(HostLabel),
    /// The guests start after other guests.
    After(StartOrder),
}

/// What guests wait for before a recovery or a boot of their host starts them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartOrder {
    /// The guests that come first.
    pub awaited: BTreeSet<InstanceId>,
    /// Whether those must answer through their guest agents, and not only run.
    pub needs_agent: bool,
    /// How long they must have been ready.
    pub delay: Millis,
    /// A guest that has waited this long starts all the same.
    pub timeout: Millis,
}

/// A rule as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleRecord {
    /// The rule.
    pub rule: PlacementRule,
    /// Whom it holds back, if it is a start order.
    pub gate: StartGate,
}

/// The progress of a start order. It is in the log, so that a new leader goes on with the same timers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StartGate {
    /// Since when all awaited guests have been ready.
    pub ready_since: Option<ClusterTime>,
    /// Whether the delay has passed since then.
    pub is_open: bool,
    /// Since when each guest has been waiting.
    pub waiting: BTreeMap<InstanceId, ClusterTime>,
    /// The guests whose wait has timed out, until they run.
    pub expired: BTreeSet<InstanceId>,
}

impl PlacementRule {
    /// Returns its start order, if it is one.
    pub fn start_order(&self) -> Option<&StartOrder> {
        if let RuleKind::After(order) = &self.kind { Some(order) } else { None }
    }

    /// Returns every guest that it names, also those that are awaited.
    pub fn named_guests(&self) -> impl Iterator<Item = &InstanceId> {
        self.guests.iter().chain(self.start_order().into_iter().flat_map(|order| &order.awaited))
    }

    /// Returns whether it names too few guests to have an effect.
    pub fn is_void(&self) -> bool {
        match &self.kind {
            RuleKind::Apart(_) | RuleKind::Together => self.guests.len() < 2,
            RuleKind::On(_) => self.guests.is_empty(),
            RuleKind::After(order) => self.guests.is_empty() || order.awaited.is_empty(),
        }
    }

    /// Says what it asks for, with the guests' names.
    pub fn describe(&self, name_of: impl Fn(&InstanceId) -> String) -> String {
        let guests = sorted_names(&self.guests, &name_of);
        let verb = if self.is_hard { "must" } else { "should" };
        match &self.kind {
            RuleKind::Apart(None) => format!("{guests} {verb} run on different hosts"),
            RuleKind::Apart(Some(key)) => format!("{guests} {verb} run on hosts that differ in {key}"),
            RuleKind::Together => format!("{guests} {verb} run on one host"),
            RuleKind::On(label) => format!("{guests} {verb} run on hosts with {label}"),
            RuleKind::After(order) => {
                let awaited = sorted_names(&order.awaited, &name_of);
                let state = if order.needs_agent { "answer through the guest agent" } else { "run" };
                let delay = match order.delay {
                    Millis::ZERO => String::new(),
                    delay => format!(", and {} s more", delay.0 / 1000),
                };
                format!("{guests} will wait for {awaited} to {state}{delay}, at most {} s", order.timeout.0 / 1000)
            }
        }
    }
}

fn sorted_names(guests: &BTreeSet<InstanceId>, name_of: impl Fn(&InstanceId) -> String) -> String {
    let mut names: Vec<String> = guests.iter().map(name_of).collect();
    names.sort();
    names.join(", ")
}
