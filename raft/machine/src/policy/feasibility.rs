//! Feasibility of hard rules: a rule that the segment's hosts could never meet is refused before it is proposed.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{Goal, Planner, Request};
use super::recovery::loss;
use crate::id::{InstanceId, RuleId};
use crate::placement::{PlacementRule, RuleKind};
use crate::reply::Rejected;
use crate::state::State;

/// Refuses a hard rule whose guests could not all run beside the other hard rules about them, even if every host of
/// their segment were up and had nothing else to run.
///
/// The log does not check this: the planner may change between releases, and what an entry does may not.
pub fn check_feasible(state: &State, rule: &PlacementRule) -> Result<(), Rejected> {
    state.check_rule(rule)?;
    if !rule.is_hard {
        return Ok(());
    }
    // `check_rule` has made sure that all guests of the rule are in the same segment.
    let Some(first) = rule.guests.first().and_then(|id| state.instance(id)) else { return Ok(()) };
    let Some(segment) = state.segment_of(&first.owner) else { return Ok(()) };
    let rules = connected_hard_rules(state, rule);
    let guests: BTreeSet<&InstanceId> = rules.values().flat_map(|rule| &rule.guests).collect();
    let mut requests = Vec::new();
    for guest in guests.into_iter().filter_map(|id| state.instance(id)) {
        if state.segment_of(&guest.owner).is_some_and(|own| own.id == segment.id) {
            requests.push(Request { own: Some(&guest.owner), ..Request::of(guest) });
        }
    }

    let mut planner = Planner::without_rules(state, segment, &[], &|_| None, loss::eligibility(state, segment));
    planner.assume_ideal_hosts();
    // The guests are added only now, so that a guest's own host counts even if it is down at present.
    for request in &requests {
        planner.add(request);
    }
    planner.constrain(state, rules.into_values());
    let all = Vec::from_iter(0..requests.len());
    let mut layout = planner.layout.clone();
    layout.lift(&all);
    let mut left_over = planner.plan(&mut layout, &all, Goal::Fit);
    let Some(guest) = left_over.pop() else { return Ok(()) };
    let why = too_few_domains(&planner, rule).unwrap_or_else(|| planner.explain(&layout, guest));
    Err(Rejected::Conflict(format!(
        "rule {} cannot be met, because {} would have no host: {why}. Add hosts or labels, or make it a soft rule",
        rule.id, requests[guest].row.name,
    )))
}

/// Returns `new` and every hard rule that shares a guest with it, directly or through other hard rules.
fn connected_hard_rules<'a>(state: &'a State, new: &'a PlacementRule) -> BTreeMap<&'a RuleId, &'a PlacementRule> {
    let mut rules = BTreeMap::from([(&new.id, new)]);
    let mut to_visit = Vec::from_iter(new.guests.iter().copied());
    while let Some(guest) = to_visit.pop() {
        for rule in state.rules_of(guest) {
            // This also skips the stored rule that `new` replaces, because that has the same name.
            if rule.is_hard && !rules.contains_key(&rule.id) {
                rules.insert(&rule.id, rule);
                to_visit.extend(&rule.guests);
            }
        }
    }
    rules
}

/// Returns an explanation if a rule keeps more guests apart than there are hosts, or values of its label.
fn too_few_domains(planner: &Planner<'_>, rule: &PlacementRule) -> Option<String> {
    let RuleKind::Apart(key) = &rule.kind else { return None };
    let hosts = planner.targets.iter().map(|host| planner.hosts[*host].row);
    let (count, what) = match key {
        None => (hosts.count(), "hosts".into()),
        Some(key) => {
            (BTreeSet::from_iter(hosts.map(|host| host.life.labels.get(key))).len(), format!("values of {key}"))
        }
    };
    let guests = rule.guests.len();
    if count >= guests {
        return None;
    }
    Some(format!("{guests} guests need {guests} {what}, and the segment has {count}"))
}
