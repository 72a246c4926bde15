//! Rules as the planner sees them: which of their guests may move, and where the others are.

use std::collections::BTreeMap;

use super::{Layout, Planner};
use crate::{Host, InstanceId, PlacementRule, RuleId, RuleKind, State};

/// A rule, or the fact that libvirt runs no two guests of one name on a host.
pub(super) struct Constraint<'a> {
    /// `None` for guests of one name.
    pub(super) rule: Option<&'a RuleId>,
    pub(super) kind: &'a RuleKind,
    pub(super) is_hard: bool,
    /// Its guests that the planner may place.
    pub(super) guests: Vec<usize>,
    /// The hosts of its other guests that run.
    fixed: Vec<usize>,
}

impl<'a> Planner<'a> {
    pub(in crate::policy) fn constrain(&mut self, state: &'a State, rules: impl Iterator<Item = &'a PlacementRule>) {
        let indexes: BTreeMap<InstanceId, usize> = self.guests.iter().map(|guest| guest.row.id).zip(0..).collect();
        for rule in rules.filter(|rule| rule.start_order().is_none()) {
            let others = rule.guests.iter().filter(|id| !indexes.contains_key(id));
            let fixed = others.filter_map(|id| self.index_of(&state.running_place(state.instance(id)?)?.id)).collect();
            let guests = rule.guests.iter().filter_map(|id| indexes.get(id)).copied().collect();
            self.push(Constraint { rule: Some(&rule.id), kind: &rule.kind, is_hard: rule.is_hard, guests, fixed });
        }
        // Eligibility covers the guests that a target has already. Agents of release 0.1.0 report nothing to check.
        let checked = (0..self.guests.len()).filter(|guest| self.guests[*guest].row.details.is_some());
        let mut names = Vec::from_iter(checked.map(|guest| (self.guests[guest].row.name.as_str(), guest)));
        names.sort_unstable();
        for same in names.chunk_by(|one, next| one.0 == next.0).filter(|same| same.len() > 1) {
            let guests = same.iter().map(|(_, guest)| *guest).collect();
            self.push(Constraint {
                rule: None,
                kind: &RuleKind::Apart(None),
                is_hard: true,
                guests,
                fixed: Vec::new(),
            });
        }
    }

    fn push(&mut self, constraint: Constraint<'a>) {
        for guest in &constraint.guests {
            self.guests[*guest].constraints.push(self.constraints.len());
        }
        self.constraints.push(constraint);
    }

    /// Lets no rule be broken.
    pub(in crate::policy) fn harden_rules(&mut self) {
        self.constraints.iter_mut().for_each(|constraint| constraint.is_hard = true);
    }

    pub(super) fn constraints_of(&self, guest: usize) -> impl Iterator<Item = &Constraint<'a>> {
        self.guests[guest].constraints.iter().map(|constraint| &self.constraints[*constraint])
    }

    /// Returns whether any rule is about a guest.
    pub(in crate::policy) fn is_constrained(&self, guest: usize) -> bool {
        !self.guests[guest].constraints.is_empty()
    }

    /// Returns the rule that keeps a guest together with others. The log allows only one.
    pub(super) fn together(&self, guest: usize) -> Option<&Constraint<'a>> {
        self.constraints_of(guest).find(|constraint| *constraint.kind == RuleKind::Together)
    }

    /// Returns how often a guest would break a rule on a host: once by the host's labels, or once for each other guest.
    pub(super) fn breaches(&self, layout: &Layout, constraint: &Constraint<'_>, guest: usize, host: usize) -> usize {
        let here = self.hosts[host].row;
        self.count_steps(constraint.guests.len() + constraint.fixed.len());
        let placed =
            constraint.guests.iter().filter(|other| **other != guest).filter_map(|other| layout.place_of(*other));
        let others = placed.chain(constraint.fixed.iter().copied()).filter(|there| !layout.is_lost[*there]);
        let pairs = others.filter(|there| constraint.kind.excludes_pair(here, self.hosts[*there].row)).count();
        pairs + usize::from(constraint.kind.excludes(here))
    }

    /// Returns how often a guest would break soft rules on a host; `None` if it would break a hard one.
    pub(super) fn cost(&self, layout: &Layout, guest: usize, host: usize) -> Option<usize> {
        self.constraints_of(guest).try_fold(0, |sum, constraint| {
            let breaches = self.breaches(layout, constraint, guest, host);
            (breaches == 0 || !constraint.is_hard).then_some(sum + breaches)
        })
    }

    /// Returns the guests that must go wherever a guest goes, with itself; `None` unless they are all on its host now.
    pub(in crate::policy) fn inseparable(&self, layout: &Layout, guest: usize) -> Option<Vec<usize>> {
        let Some(group) = self.together(guest).filter(|group| group.is_hard) else { return Some(vec![guest]) };
        let is_whole = group.guests.iter().all(|other| layout.place_of(*other) == layout.place_of(guest));
        (is_whole && group.fixed.is_empty()).then(|| group.guests.clone())
    }

    /// Returns at most how many hosts other guests can close to a guest through hard rules that keep them apart.
    pub(in crate::policy) fn hosts_closed_by_rules(&self, guest: usize) -> usize {
        let apart = self.constraints_of(guest).filter(|constraint| constraint.is_hard);
        let closed = apart.filter_map(|constraint| {
            let RuleKind::Apart(domain) = constraint.kind else { return None };
            let others = constraint.guests.len() + constraint.fixed.len() - 1;
            Some(others * domain.as_ref().map_or(1, |key| self.largest_domain(|host| host.life.labels.get(key))))
        });
        closed.sum()
    }

    fn largest_domain<K: Ord>(&self, domain_of: impl Fn(&'a Host) -> K) -> usize {
        self.count_steps(self.targets.len());
        let mut sizes: BTreeMap<K, usize> = BTreeMap::new();
        for host in &self.targets {
            *sizes.entry(domain_of(self.hosts[*host].row)).or_default() += 1;
        }
        sizes.into_values().max().unwrap_or(0)
    }

    /// Returns whether a hard rule is about a guest.
    pub(in crate::policy) fn has_hard_rule(&self, guest: usize) -> bool {
        self.constraints_of(guest).any(|constraint| constraint.is_hard)
    }
}
