//! Broken placement rules: the host on which each guest counts as running, and the rules that this breaks.

use std::collections::BTreeMap;

use crate::id::{HostId, InstanceId, RuleId};
use crate::placement::{PlacementRule, RuleKind};
use crate::state::{Host, Instance, Presence, State};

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
    pub(crate) fn running_place(&self, guest: &Instance) -> Option<&Host> {
        if let Some(order) = guest.assignment() {
            return self.host(&order.host);
        }
        if let Some(migration) = self.unexpired_migration(guest)
            && (!*migration.is_offline || self.awaits_start(guest))
        {
            return self.host(&migration.to);
        }
        let runs = guest.recovery.is_none() && self.occupies_owner(guest) && self.presence(guest) != Presence::Down;
        if runs { self.host(&guest.owner) } else { None }
    }

    /// Returns the rules that are broken now, by name.
    pub fn broken_rules(&self) -> Vec<BrokenRule> {
        let mut broken = Vec::new();
        for rule in self.rules().filter(|rule| rule.start_order().is_none()) {
            if let Some(text) = self.why_broken(rule) {
                broken.push(BrokenRule { rule: rule.id.clone(), is_hard: rule.is_hard, text });
            }
        }
        broken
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
        let mut broken = Vec::new();
        for rule in self.rules_of(guest) {
            let mut other_hosts = rule.guests.iter().filter(|other| **other != guest).filter_map(place_of);
            if rule.kind.excludes(host) || other_hosts.any(|other| rule.kind.excludes_pair(host, other)) {
                broken.push(rule);
            }
        }
        broken
    }

    /// Names the first guest, or the first pair of guests, that breaks a rule.
    fn why_broken(&self, rule: &PlacementRule) -> Option<String> {
        let mut placed = Vec::new();
        for guest in rule.guests.iter().filter_map(|id| self.instance(id)) {
            if let Some(host) = self.running_place(guest) {
                placed.push(PlacedGuest { name: &guest.name, host });
            }
        }
        // A drain or a restore moves guests that belong together one after the other, so they are apart for a while.
        if rule.kind == RuleKind::Together && placed.iter().any(|guest| guest.host.open_relocation().is_some()) {
            return None;
        }
        for (position, guest) in placed.iter().enumerate() {
            if let RuleKind::On(label) = &rule.kind
                && rule.kind.excludes(guest.host)
            {
                return Some(format!("{} runs on {}, which lacks {label}", guest.name, guest.host.id));
            }
            for earlier in &placed[..position] {
                if rule.kind.excludes_pair(guest.host, earlier.host) {
                    return Some(describe_pair(&rule.kind, earlier, guest));
                }
            }
        }
        None
    }
}

struct PlacedGuest<'a> {
    name: &'a str,
    host: &'a Host,
}

/// Says where two guests run that break a rule of this kind.
fn describe_pair(kind: &RuleKind, first: &PlacedGuest<'_>, second: &PlacedGuest<'_>) -> String {
    if first.host.id == second.host.id {
        return format!("{} and {} both run on {}", first.name, second.name, first.host.id);
    }
    let places = format!("{} runs on {} and {} on {}", first.name, first.host.id, second.name, second.host.id);
    match kind {
        RuleKind::Apart(Some(key)) => format!("{places}, which do not differ in {key}"),
        RuleKind::Apart(None) | RuleKind::Together | RuleKind::On(_) | RuleKind::After(_) => places,
    }
}
