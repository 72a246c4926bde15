//! Whether a hard rule can be met at all.

use std::collections::{BTreeMap, BTreeSet};

use super::planner::{Goal, Planner, Request};
use super::recovery::loss;
use crate::{PlacementRule, Rejected, RuleKind, State};

/// Refuses a hard rule whose guests could not all run beside the other hard rules about them, even if every host of
/// their segment were up and had nothing else to run.
///
/// The log does not check this: the planner may change between releases, and what an entry does may not.
pub fn check_feasible(state: &State, rule: &PlacementRule) -> Result<(), Rejected> {
    state.check_rule(rule)?;
    let first = rule.guests.first().and_then(|guest| state.instance(guest));
    let Some(segment) = first.and_then(|guest| state.segment_of(&guest.owner)).filter(|_| rule.is_hard) else {
        return Ok(());
    };
    let mut rules = BTreeMap::from([(&rule.id, rule)]);
    let mut guests = BTreeSet::new();
    let mut next = Vec::from_iter(rule.guests.iter().copied());
    while let Some(guest) = next.pop() {
        guests.insert(guest);
        for other in state.rules_of(guest).filter(|other| other.is_hard && other.id != rule.id) {
            if rules.insert(&other.id, other).is_none() {
                next.extend(&other.guests);
            }
        }
    }
    let rows = guests.iter().filter_map(|guest| state.instance(guest));
    let rows = rows.filter(|row| state.segment_of(&row.owner).is_some_and(|own| own.id == segment.id));
    let requests = Vec::from_iter(rows.map(|row| Request { own: Some(&row.owner), ..Request::of(row) }));
    let mut planner = Planner::without_rules(state, segment, &[], &|_| None, loss::eligibility(state, segment));
    planner.assume_ideal_hosts();
    requests.iter().for_each(|request| planner.add(request));
    planner.constrain(state, rules.into_values());
    let all = Vec::from_iter(0..requests.len());
    let mut layout = planner.layout.clone();
    layout.lift(&all);
    let Some(guest) = planner.plan(&mut layout, &all, Goal::Fit).pop() else { return Ok(()) };
    let why = too_few_domains(&planner, rule).unwrap_or_else(|| planner.explain(&layout, guest));
    Err(Rejected::Conflict(format!(
        "rule {} cannot be met, because {} would have no host: {why}. Add hosts or labels, or make it a soft rule",
        rule.id, requests[guest].row.name,
    )))
}

/// Says so if a rule keeps more guests apart than there are hosts, or values of its label.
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
    (count < guests).then(|| format!("{guests} guests need {guests} {what}, and the segment has {count}"))
}
