//! Placement rules as the command line shows them.

use std::collections::{BTreeMap, BTreeSet};

use quorumfence_machine::{InstanceId, PlacementRule, RuleKind};
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::required_field;
use crate::Failure;
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// One rule. Guests are given by name, or by UUID where a name would not identify them.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RuleView {
    pub name: String,
    /// apart, together, hosts or order.
    pub kind: &'static str,
    pub guests: Vec<String>,
    pub hard: bool,
    /// The label in which the hosts of guests that run apart must differ.
    pub domain: Option<String>,
    /// The label that their hosts need.
    pub label: Option<String>,
    /// The guests that they wait for.
    pub after: Vec<String>,
    pub wait_for_agent: bool,
    pub delay_ms: Option<u64>,
    pub timeout_ms: Option<u64>,
    /// What it asks for, in words.
    pub text: String,
    /// Which guests break it now; null if none.
    pub broken: Option<String>,
    #[serde(skip)]
    pub rule: PlacementRule,
}

impl RuleView {
    /// Converts a controller's reply.
    pub fn of(report: pb::RuleReport) -> Result<Self, Failure> {
        let rule: PlacementRule = from_proto(required_field(report.rule)?)?;
        let names = BTreeMap::from_iter(report.guests.into_iter().map(|guest| (guest.instance, guest.name)));
        let name_of = |id: &InstanceId| names.get(&id.0[..]).cloned().unwrap_or_else(|| id.to_string());
        let sorted = |guests: &BTreeSet<InstanceId>| Vec::from_iter(BTreeSet::from_iter(guests.iter().map(name_of)));
        let (kind, domain, label) = match &rule.kind {
            RuleKind::Apart(domain) => ("apart", domain.as_ref().map(ToString::to_string), None),
            RuleKind::Together => ("together", None, None),
            RuleKind::On(label) => ("hosts", None, Some(label.to_string())),
            RuleKind::After(_) => ("order", None, None),
        };
        let order = rule.start_order();
        Ok(Self {
            name: rule.id.to_string(),
            kind,
            guests: sorted(&rule.guests),
            hard: rule.is_hard,
            domain,
            label,
            after: order.map(|order| sorted(&order.awaited)).unwrap_or_default(),
            wait_for_agent: order.is_some_and(|order| order.needs_agent),
            delay_ms: order.map(|order| order.delay.0),
            timeout_ms: order.map(|order| order.timeout.0),
            text: rule.describe(name_of),
            broken: report.broken,
            rule,
        })
    }

    /// Returns whether it is kept, for people.
    pub fn state(&self) -> String {
        match &self.broken {
            Some(why) => format!("BROKEN: {why}"),
            None if self.rule.start_order().is_some() => "-".into(),
            None => "kept".into(),
        }
    }
}

/// Returns the end of a sentence about a planned place that breaks these rules.
pub fn breaking(rules: &[String]) -> String {
    if rules.is_empty() { String::new() } else { format!(", breaking rule {}", rules.join(" and ")) }
}

impl Printed for RuleView {
    const KIND: &'static str = "Rule";
}

impl Listed for RuleView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("RULE", |rule| rule.name.clone()),
        Column::new("KIND", |rule| rule.kind.to_string()),
        Column::new("MEANING", |rule| rule.text.clone()),
        Column::new("STATE", Self::state),
    ];
    const NONE: &'static str = "No rule exists; 'quorumfence rule set --help' shows how to make one.";
}
