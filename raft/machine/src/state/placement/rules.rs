//! The table of rules, and what the log refuses to put there.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::start_order;
use crate::event::Event;
use crate::id::{InstanceId, RuleId};
use crate::location::PolicyEvent;
use crate::placement::{HostLabel, PlacementRule, RULE_GUESTS_MAX, RULES_MAX, RuleKind, RuleRecord, START_WAIT_MAX};
use crate::reply::Rejected;
use crate::state::State;
use crate::state::indexed::Grouped;
use crate::time::Millis;

/// Secondary index keys of rules.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state) enum Group {
    /// The rules that place this guest or make it wait.
    About(InstanceId),
    /// The start orders that wait for this guest.
    Awaits(InstanceId),
    /// All start orders.
    StartOrder,
}

impl Grouped<Group> for RuleRecord {
    fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups = Vec::from_iter(self.rule.guests.iter().copied().map(Group::About));
        if let Some(order) = self.rule.start_order() {
            groups.extend(order.awaited.iter().copied().map(Group::Awaits));
            groups.push(Group::StartOrder);
        }
        groups.into_iter()
    }
}

impl State {
    /// Returns the rules, by name.
    pub fn rules(&self) -> impl Iterator<Item = &PlacementRule> {
        self.rules.values().map(|record| &record.rule)
    }

    /// Returns the rules that are about a guest, by name.
    pub fn rules_of(&self, guest: InstanceId) -> impl Iterator<Item = &PlacementRule> {
        self.rules.group(&Group::About(guest)).map(|record| &record.rule)
    }

    /// Returns why a rule cannot be set beside the others, whatever room there is.
    pub fn check_rule(&self, rule: &PlacementRule) -> Result<(), Rejected> {
        let refusal = |why| format!("rule {} cannot be set: {why}", rule.id);
        if let Err(why) = check_valid(self, rule) {
            return Err(Rejected::Invalid(refusal(why)));
        }
        if let Some(why) = contradiction(self, rule) {
            return Err(Rejected::Conflict(refusal(why)));
        }
        Ok(())
    }
}

pub(super) fn set(state: &mut State, rule: &PlacementRule) -> Result<Vec<Event>, Rejected> {
    state.check_rule(rule)?;
    // A rule that is set again unchanged keeps its gate, and with it the timers of the guests that wait.
    if let Some(known) = state.rules.get(&rule.id)
        && known.rule == *rule
    {
        return Ok(Vec::new());
    }
    let gate = start_order::first_gate(state, rule);
    state.rules.insert(rule.id.clone(), RuleRecord { rule: rule.clone(), gate });
    Ok(vec![set_event(state, rule)])
}

fn set_event(state: &State, rule: &PlacementRule) -> Event {
    let text = rule.describe(|id| state.guest_name(id));
    Event::PolicyChanged(PolicyEvent::Rule { rule: Box::new(rule.clone()), text })
}

pub(super) fn delete(state: &mut State, id: &RuleId) -> Result<Event, Rejected> {
    match state.rules.remove(id) {
        Some(_) => Ok(Event::PolicyChanged(PolicyEvent::RuleDeleted(id.clone()))),
        None => Err(Rejected::Invalid(format!("rule {id} is not known; 'quorumfence rule list' shows the known ones"))),
    }
}

impl State {
    /// Returns whether a rule names a guest.
    pub(in crate::state) fn is_in_a_rule(&self, guest: InstanceId) -> bool {
        self.rules.count(&Group::About(guest)) + self.rules.count(&Group::Awaits(guest)) > 0
    }
}

/// Takes a forgotten guest out of all rules, and deletes those that have no effect without it.
pub(in crate::state) fn remove_guest(state: &mut State, guest: InstanceId) -> Vec<Event> {
    let naming = state.rules.group(&Group::About(guest)).chain(state.rules.group(&Group::Awaits(guest)));
    let mut events = Vec::new();
    for mut record in naming.cloned().collect::<Vec<_>>() {
        record.rule.guests.remove(&guest);
        if let RuleKind::After(order) = &mut record.rule.kind {
            order.awaited.remove(&guest);
        }
        if record.rule.is_void() {
            events.extend(delete(state, &record.rule.id));
        } else {
            events.push(set_event(state, &record.rule));
            state.rules.insert(record.rule.id.clone(), record);
        }
    }
    events
}

/// Checks a rule by itself, without comparing it with the others.
fn check_valid(state: &State, rule: &PlacementRule) -> Result<(), String> {
    check_form(state, rule)?;
    if let Some(unknown) = rule.named_guests().find(|id| state.instance(id).is_none()) {
        return Err(format!("guest {unknown} is not known; 'quorumfence instance list' shows the known ones"));
    }
    // A start order places no guest, so it names no label and may span segments.
    if rule.start_order().is_some() {
        return Ok(());
    }
    check_label_exists(state, rule)?;
    check_same_segment(state, rule)
}

fn check_form(state: &State, rule: &PlacementRule) -> Result<(), String> {
    let awaited = match rule.start_order() {
        Some(order) => order.awaited.len(),
        None => 0,
    };
    if rule.guests.len().max(awaited) > RULE_GUESTS_MAX {
        return Err(format!("a rule is about at most {RULE_GUESTS_MAX} guests, and waits for at most as many"));
    }
    if state.rules.len() >= RULES_MAX && !state.rules.contains(&rule.id) {
        return Err(format!("the cluster has {RULES_MAX} rules already, which is the limit"));
    }
    if rule.is_void() {
        return Err(match rule.kind {
            RuleKind::Apart(_) | RuleKind::Together => "name at least two different guests".into(),
            RuleKind::On(_) => "name at least one guest".into(),
            RuleKind::After(_) => "name at least one guest that waits, and one that it waits for".into(),
        });
    }
    let Some(order) = rule.start_order() else { return Ok(()) };
    if rule.is_hard {
        return Err("a start order cannot be hard: its wait always ends at its timeout".into());
    }
    if !(Millis(1000)..=START_WAIT_MAX).contains(&order.timeout) || order.delay >= order.timeout {
        let seconds = order.timeout.0 / 1000;
        return Err(format!(
            "its wait would time out after {seconds} s; give a timeout from 1 s to 1 h, and longer than its delay"
        ));
    }
    Ok(())
}

fn check_label_exists(state: &State, rule: &PlacementRule) -> Result<(), String> {
    let label = match &rule.kind {
        RuleKind::Apart(Some(key)) if !state.hosts().any(|host| host.life.labels.contains_key(key)) => key.to_string(),
        RuleKind::On(label) if !state.hosts().any(|host| label.is_in(&host.life.labels)) => label.to_string(),
        RuleKind::Apart(_) | RuleKind::On(_) | RuleKind::Together | RuleKind::After(_) => return Ok(()),
    };
    Err(format!("no host has the label {label}; give it to hosts first, with 'quorumfence host label'"))
}

fn check_same_segment(state: &State, rule: &PlacementRule) -> Result<(), String> {
    let mut last_guest_by_segment = BTreeMap::new();
    for guest in rule.guests.iter().filter_map(|id| state.instance(id)) {
        let segment = state.segment_of(&guest.owner).map(|segment| &segment.id);
        last_guest_by_segment.insert(segment, &guest.name);
    }
    match Vec::from_iter(last_guest_by_segment.into_values())[..] {
        [one, other, ..] => Err(format!("{one} and {other} are not in the same segment")),
        _ => Ok(()),
    }
}

/// Returns the stored rules about a guest, without the one that `new` replaces.
fn other_rules<'a>(
    state: &'a State,
    new: &'a PlacementRule,
    guest: InstanceId,
) -> impl Iterator<Item = &'a PlacementRule> {
    state.rules_of(guest).filter(|rule| rule.id != new.id)
}

/// Says how a rule contradicts the stored ones, if it does.
fn contradiction(state: &State, rule: &PlacementRule) -> Option<String> {
    if rule.start_order().is_some() {
        return cycle(state, rule);
    }
    for guest in &rule.guests {
        for other in other_rules(state, rule, *guest) {
            // A guest can be in only one `Together` rule, and no two guests can be both together and apart.
            let shared = Vec::from_iter(rule.guests.intersection(&other.guests).take(2).map(|id| state.guest_name(id)));
            let id = &other.id;
            match (&rule.kind, &other.kind, &shared[..]) {
                (RuleKind::Together, RuleKind::Together, [name, ..]) => {
                    return Some(format!("rule {id} keeps {name} together with others; add these guests to that rule"));
                }
                (RuleKind::Together, RuleKind::Apart(_), [one, two]) => {
                    return Some(format!("rule {id} keeps {one} and {two} apart"));
                }
                (RuleKind::Apart(_), RuleKind::Together, [one, two]) => {
                    return Some(format!("rule {id} keeps {one} and {two} together"));
                }
                _ => {}
            }
        }
    }
    rule.guests.iter().find_map(|guest| conflicting_labels(state, rule, *guest))
}

/// Finds two rules that ask the host of a guest, and of those that run with it, for different values of one label.
fn conflicting_labels(state: &State, new: &PlacementRule, guest: InstanceId) -> Option<String> {
    let together = other_rules(state, new, guest).chain([new]).find(|rule| rule.kind == RuleKind::Together);
    let group = match together {
        Some(rule) => rule.guests.clone(),
        None => BTreeSet::from([guest]),
    };
    let mut wanted: Vec<(&RuleId, &HostLabel)> = Vec::new();
    for rule in group.iter().flat_map(|member| other_rules(state, new, *member)).chain([new]) {
        let RuleKind::On(label) = &rule.kind else { continue };
        if let Some((other, known)) = wanted.iter().find(|(_, known)| known.key == label.key && *known != label) {
            let name = state.guest_name(&guest);
            return Some(format!(
                "the host of {name} would need {known} by rule {other}, and {label} by rule {}",
                rule.id
            ));
        }
        if wanted.iter().all(|(_, known)| *known != label) {
            wanted.push((&rule.id, label));
        }
    }
    None
}

/// Finds a chain of start orders that leads from an awaited guest back to one that waits.
fn cycle(state: &State, new: &PlacementRule) -> Option<String> {
    // This is a breadth-first search. It keeps each guest that it has reached, with the guest that waits for that one.
    let mut reached: BTreeMap<InstanceId, Option<InstanceId>> =
        new.start_order()?.awaited.iter().map(|id| (*id, None)).collect();
    let mut queue: VecDeque<InstanceId> = reached.keys().copied().collect();
    while let Some(guest) = queue.pop_front() {
        if new.guests.contains(&guest) {
            // Follow the path back to a guest that the new rule awaits. That rule closes the cycle.
            let mut chain = Vec::from_iter(std::iter::successors(Some(guest), |id| reached[id]));
            chain.push(guest);
            let names = Vec::from_iter(chain.iter().rev().map(|id| state.guest_name(id)));
            return Some(format!("it would make a cycle: {}", names.join(" waits for ")));
        }
        for next in
            other_rules(state, new, guest).filter_map(PlacementRule::start_order).flat_map(|order| &order.awaited)
        {
            if !reached.contains_key(next) {
                reached.insert(*next, Some(guest));
                queue.push_back(*next);
            }
        }
    }
    None
}
