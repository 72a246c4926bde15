//! Where guests run as rules see it, and which rules that breaks.

use std::collections::BTreeMap;

use crate::state::{Host, Instance, Presence, State};
use crate::{HostId, InstanceId, PlacementRule, RuleId, RuleKind};

/// A rule that running guests do not keep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokenRule {
    /// The rule.
    pub rule: RuleId,
    /// Whether it is hard.
    pub is_hard: bool,
    /// Which guests break it.
    pub text: String,
}

impl RuleKind {
    /// Returns whether a guest breaks the rule by running on a host, wherever the others run.
    pub(crate) fn excludes(&self, host: &Host) -> bool {
        matches!(self, Self::On(label) if !label.is_in(&host.life.labels))
    }

    /// Returns whether two guests break the rule by running on these hosts.
    pub(crate) fn excludes_pair(&self, one: &Host, other: &Host) -> bool {
        match self {
            Self::Apart(None) => one.id == other.id,
            Self::Apart(Some(key)) => one.life.labels.get(key) == other.life.labels.get(key),
            Self::Together => one.id != other.id,
            Self::On(_) | Self::After(_) => false,
        }
    }
}

impl State {
    /// Returns the host that runs a guest, or is about to.
    pub(crate) fn running_place(&self, row: &Instance) -> Option<&Host> {
        if let Some(order) = row.assignment() {
            return self.host(&order.host);
        }
        if let Some(migration) = self.unexpired_migration(row).filter(|migration| !*migration.is_offline) {
            return self.host(&migration.to);
        }
        let runs = row.recovery.is_none() && row.state.dies_with_its_owner() && self.presence(row) != Presence::Down;
        self.host(&row.owner).filter(|_| runs)
    }

    /// Returns the rules that are broken now, by name.
    pub fn broken_rules(&self) -> Vec<BrokenRule> {
        let rules = self.rules().filter(|rule| rule.start_order().is_none());
        let broken = rules.filter_map(|rule| Some((rule, self.why_broken(rule)?)));
        broken.map(|(rule, text)| BrokenRule { rule: rule.id.clone(), is_hard: rule.is_hard, text }).collect()
    }

    /// Returns the rules that a guest breaks at its planned place. `plan` has the host of each guest that moves, and
    /// `None` for one that will run nowhere. The others stay where they are.
    pub fn rules_broken_by(
        &self,
        guest: InstanceId,
        plan: &BTreeMap<InstanceId, Option<HostId>>,
    ) -> Vec<&PlacementRule> {
        let place_of = |id: &InstanceId| match plan.get(id) {
            Some(planned) => self.host(planned.as_ref()?),
            None => self.running_place(self.instance(id)?),
        };
        let Some(host) = place_of(&guest) else { return Vec::new() };
        let broken = self.rules_of(guest).filter(|rule| {
            let mut others = rule.guests.iter().filter(|other| **other != guest).filter_map(place_of);
            rule.kind.excludes(host) || others.any(|other| rule.kind.excludes_pair(host, other))
        });
        broken.collect()
    }

    fn why_broken(&self, rule: &PlacementRule) -> Option<String> {
        let guests = rule.guests.iter().filter_map(|id| self.instance(id));
        let placed: Vec<(&str, &Host)> =
            guests.filter_map(|row| Some((row.name.as_str(), self.running_place(row)?))).collect();
        // Guests that belong together move one after the other.
        if rule.kind == RuleKind::Together && placed.iter().any(|(_, host)| host.open_relocation().is_some()) {
            return None;
        }
        for (place, (name, host)) in placed.iter().enumerate() {
            if let RuleKind::On(label) = &rule.kind
                && rule.kind.excludes(host)
            {
                return Some(format!("{name} runs on {}, which lacks {label}", host.id));
            }
            let Some((second, other)) = placed[..place].iter().find(|(_, other)| rule.kind.excludes_pair(host, other))
            else {
                continue;
            };
            let places = format!("{second} runs on {} and {name} on {}", other.id, host.id);
            return Some(match &rule.kind {
                _ if host.id == other.id => format!("{second} and {name} both run on {}", host.id),
                RuleKind::Apart(Some(key)) => format!("{places}, which do not differ in {key}"),
                RuleKind::Apart(None) | RuleKind::Together | RuleKind::On(_) | RuleKind::After(_) => places,
            });
        }
        None
    }
}
