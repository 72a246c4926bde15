//! Compares a site file's settings, locations and segments with the cluster's, and returns the operations that make them match.

use quorumfence_machine::{self as machine, Inheritable, LocationPolicy, SegmentPatch};
use quorumfence_node_client::operation::location::LocationOperation;
use quorumfence_node_client::operation::segment::{RulesPatch, SegmentOperation, plain_paths};
use serde::Serialize;
use serde_json::{Value, json};

use crate::export;
use crate::file::{List, Location, Segment};
use crate::plan::Call;

/// Describes the declared values that differ from those in force. For a new object, lists them all.
pub(crate) fn differences<T: Serialize>(current: Option<&T>, declared: &T) -> Vec<String> {
    fn walk(current: Option<&Value>, declared: &Value, found: &mut Vec<String>) {
        let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
        for (key, value) in declared.as_object().into_iter().flatten().filter(|(key, _)| *key != "name") {
            match current.and_then(|current| current.get(key)) {
                before if value.is_object() => walk(before, value, found),
                Some(before) if before == value => {}
                Some(before) => found.push(format!("{key} from {} to {}", word(before), word(value))),
                None => found.push(format!("{key} {}", word(value))),
            }
        }
    }
    let mut found = Vec::new();
    walk(current.map(|current| json!(current)).as_ref(), &json!(declared), &mut found);
    found
}

pub(crate) fn location(declared: &Location, known: Option<&LocationPolicy>) -> (Vec<String>, Call) {
    let Location { ha: enabled, failure_threshold, evacuation: evacuation_enabled, .. } = *declared;
    let values = Inheritable { enabled, failure_threshold, evacuation_enabled };
    let operation = if known.is_some() { LocationOperation::Set(values) } else { LocationOperation::Create(values) };
    (differences(known.map(export::location).as_ref(), declared), Call::Location(operation))
}

pub(crate) fn segment(declared: &Segment, known: Option<&machine::Segment>) -> (Vec<String>, Call) {
    let paths = declared.shared_storage.as_ref().map(|list| Vec::from_iter(plain_paths(&list.0)));
    let declared = Segment { shared_storage: paths.map(List), ..declared.clone() };
    let mut values = declared.clone().into_values();
    let current = known.map(export::segment);
    let mut described = differences(current.as_ref(), &declared);
    let accepted = known.map(|known| known.policy.fencing.0.clone()).unwrap_or_default();
    let risks = accepted.patched(&values.policy.fencing).risks_beyond(&accepted);
    described.extend(risks.into_iter().map(|risk| format!("risk: {risk}")));
    if values.policy.reactions.failures.as_ref().is_some_and(machine::PartialFailures::has_risk)
        && known.is_none_or(|known| !known.policy.reactions.failures.has_risk())
    {
        described.push(format!("risk: {}", machine::ReactionOptions::RISK));
    }
    let Some(current) = current else { return (described, Call::Segment(Box::new(SegmentOperation::Create(values)))) };

    // What is in force already gets no entry.
    values.overcommit_percent.take_if(|_| declared.overcommit == current.overcommit);
    values.shared_storage.take_if(|_| declared.shared_storage == current.shared_storage);
    values.method.take_if(|_| declared.method == current.method);
    if differences(Some(&current.rules), &declared.rules).is_empty() {
        values.rules = RulesPatch::default();
    }
    let policy = Segment { overcommit: None, shared_storage: None, method: None, rules: None, ..declared };
    if differences(Some(&current), &policy).is_empty() {
        values.policy = SegmentPatch::default();
    }
    (described, Call::Segment(Box::new(SegmentOperation::Set(values))))
}
