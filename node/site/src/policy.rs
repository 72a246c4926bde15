//! Compares a site file's settings, locations and segments with the cluster's, and returns the changes that make them match.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorumfence_machine::{
    self as machine, Change, Inheritable, LocationPolicy, Placement, PolicyChange, SegmentPatch,
};
use quorumfence_node_client::operation::segment::new_segment;
use serde::Serialize;
use serde_json::{Value, json};

use crate::export;
use crate::file::{List, Location, Name, Segment};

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

pub(crate) fn location(declared: &Location, known: Option<&LocationPolicy>) -> (Vec<String>, Vec<Change>) {
    let Location { name, ha: enabled, failure_threshold, evacuation: evacuation_enabled } = declared.clone();
    let described = differences(known.map(export::location).as_ref(), declared);
    let usual = machine::Segment::default();
    let change = match known {
        Some(_) if described.is_empty() => return (described, Vec::new()),
        Some(_) => PolicyChange::Location {
            location: name.id(),
            patch: Inheritable { enabled, failure_threshold, evacuation_enabled },
        },
        None => PolicyChange::LocationCreate(LocationPolicy {
            id: name.id(),
            enabled: enabled.unwrap_or(usual.policy.enabled),
            failure_threshold: failure_threshold.unwrap_or(usual.failure_threshold),
            evacuation_enabled: evacuation_enabled.unwrap_or(usual.evacuation_enabled),
        }),
    };
    (described, vec![Change::Policy(change)])
}

pub(crate) fn segment(declared: &Segment, known: Option<&machine::Segment>) -> (Vec<String>, Vec<Change>) {
    let plain = |path: &String| Path::new(path).components().collect::<PathBuf>().display().to_string();
    let paths = declared.shared_storage.as_ref().map(|list| BTreeSet::from_iter(list.0.iter().map(plain)));
    let declared =
        &Segment { shared_storage: paths.clone().map(|paths| List(Vec::from_iter(paths))), ..declared.clone() };
    let (id, current) = (declared.name.id(), known.map(export::segment));
    let described = differences(current.as_ref(), declared);
    let (overcommit_percent, method) = (declared.overcommit.map(|ratio| ratio.0), declared.method.map(Into::into));
    let rules = |base: &machine::Rules| declared.rules.as_ref().map(|rules| rules.over(base.clone()));
    let Some(known) = known else {
        let overcommit_percent = overcommit_percent.unwrap_or(Placement::default().overcommit_percent);
        let placement = Placement { overcommit_percent, shared_storage: paths.unwrap_or_default() };
        let new = new_segment(id, patch(declared), placement);
        let (method, rules) = (method.unwrap_or(new.method), rules(&new.rules).unwrap_or_else(|| new.rules.clone()));
        return (described, vec![Change::SegmentCreate { segment: machine::Segment { method, rules, ..new } }]);
    };
    let mut changes = Vec::new();
    let policy = Segment { overcommit: None, shared_storage: None, method: None, rules: None, ..declared.clone() };
    if !differences(current.as_ref(), &policy).is_empty() {
        let mut patch = patch(declared);
        patch.storage_heartbeat.take_if(|setting| *setting == *known.policy.storage_heartbeat);
        patch.location = patch.location.filter(|location| Some(location) != known.policy.location.as_ref());
        changes.push(Change::Policy(PolicyChange::Segment { segment: id.clone(), patch }));
    }
    let overcommit_percent = overcommit_percent.filter(|percent| *percent != known.placement.overcommit_percent);
    let shared_storage = paths.filter(|paths| *paths != known.placement.shared_storage);
    if overcommit_percent.is_some() || shared_storage.is_some() {
        changes.push(Change::SegmentPlacement { segment: id.clone(), overcommit_percent, shared_storage });
    }
    let (method, rules) =
        (method.filter(|method| *method != known.method), rules(&known.rules).filter(|rules| *rules != known.rules));
    if method.is_some() || rules.is_some() {
        changes.push(Change::SegmentRecovery { segment: id, method, rules });
    }
    (described, changes)
}

fn patch(segment: &Segment) -> SegmentPatch {
    SegmentPatch {
        own: Inheritable {
            enabled: segment.ha,
            failure_threshold: segment.failure_threshold,
            evacuation_enabled: segment.evacuation,
        },
        location: segment.location.as_ref().map(Name::id),
        check_interval: segment.check_interval.map(Into::into),
        minimum_healthy_percent: segment.minimum_healthy,
        power_on: segment.power_on,
        stop_grace: segment.stop_grace.map(Into::into),
        storage_heartbeat: segment.storage_heartbeat.clone().map(|place| place.0),
        platform: segment.instances.map(Into::into),
        ..SegmentPatch::default()
    }
}
