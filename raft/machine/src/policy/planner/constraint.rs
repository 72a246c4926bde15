//! Rules as the planner sees them: which of their guests may move, and where the others are.

use std::collections::BTreeMap;

use super::{Layout, Planner};
use crate::id::{InstanceId, LabelText, RuleId};
use crate::placement::{PlacementRule, RuleKind};
use crate::state::State;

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
    /// Adds the constraints for these rules and for guests of one name. Call it after all guests were added.
    pub(in crate::policy) fn constrain(&mut self, state: &'a State, rules: impl Iterator<Item = &'a PlacementRule>) {
        let indexes: BTreeMap<InstanceId, usize> = self.guests.iter().map(|guest| guest.row.id).zip(0..).collect();
        for rule in rules.filter(|rule| rule.start_order().is_none()) {
            let mut guests = Vec::new();
            let mut fixed = Vec::new();
            for id in &rule.guests {
                if let Some(index) = indexes.get(id) {
                    guests.push(*index);
                } else if let Some(guest) = state.instance(id)
                    && let Some(host) = state.running_place(guest)
                {
                    fixed.extend(self.index_of(&host.id));
                }
            }
            self.push(Constraint { rule: Some(&rule.id), kind: &rule.kind, is_hard: rule.is_hard, guests, fixed });
        }
        self.keep_namesakes_apart();
    }

    /// Keeps guests of one name from going to the same host. Eligibility covers the guests that a target has already.
    fn keep_namesakes_apart(&mut self) {
        // Agents of release 0.1.0 report no details, and their guests are not checked.
        let checked = (0..self.guests.len()).filter(|guest| self.guests[*guest].row.details.is_some());
        let mut names = Vec::from_iter(checked.map(|guest| (self.guests[guest].row.name.as_str(), guest)));
        names.sort_unstable();
        for same in names.chunk_by(|(name, _), (next_name, _)| name == next_name).filter(|same| same.len() > 1) {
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

    /// Treats every rule as a hard one.
    pub(in crate::policy) fn harden_rules(&mut self) {
        for constraint in &mut self.constraints {
            constraint.is_hard = true;
        }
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
        let mut total = 0;
        for constraint in self.constraints_of(guest) {
            let breaches = self.breaches(layout, constraint, guest, host);
            if constraint.is_hard && breaches > 0 {
                return None;
            }
            total += breaches;
        }
        Some(total)
    }

    /// Returns a guest and those that a hard rule keeps together with it. Returns `None` if they cannot move as one,
    /// because they are on different hosts or the planner may not place them all.
    pub(in crate::policy) fn inseparable(&self, layout: &Layout, guest: usize) -> Option<Vec<usize>> {
        let group = match self.together(guest) {
            Some(group) if group.is_hard => group,
            Some(_) | None => return Some(vec![guest]),
        };
        let is_on_one_host = group.guests.iter().all(|other| layout.place_of(*other) == layout.place_of(guest));
        if !is_on_one_host || !group.fixed.is_empty() {
            return None;
        }
        Some(group.guests.clone())
    }

    /// Returns at most how many hosts other guests can close to a guest through hard rules that keep them apart.
    pub(in crate::policy) fn hosts_closed_by_rules(&self, guest: usize) -> usize {
        let mut closed = 0;
        for constraint in self.constraints_of(guest).filter(|constraint| constraint.is_hard) {
            let closed_by_each = match constraint.kind {
                RuleKind::Apart(None) => 1,
                RuleKind::Apart(Some(key)) => self.largest_domain(key),
                RuleKind::Together | RuleKind::On(_) | RuleKind::After(_) => continue,
            };
            let other_guests = constraint.guests.len() + constraint.fixed.len() - 1;
            closed += other_guests * closed_by_each;
        }
        closed
    }

    /// Returns the size of the largest domain: the targets that share a value of this label, or that all lack it.
    fn largest_domain(&self, key: &LabelText) -> usize {
        self.count_steps(self.targets.len());
        let mut sizes: BTreeMap<Option<&LabelText>, usize> = BTreeMap::new();
        for host in &self.targets {
            *sizes.entry(self.hosts[*host].row.life.labels.get(key)).or_default() += 1;
        }
        sizes.into_values().max().unwrap_or(0)
    }

    /// Returns whether a hard rule is about a guest.
    pub(in crate::policy) fn has_hard_rule(&self, guest: usize) -> bool {
        self.constraints_of(guest).any(|constraint| constraint.is_hard)
    }
}
