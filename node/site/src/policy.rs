//! Compares a site file's settings, locations and segments with the cluster's, and returns the operations that make them match.

use quorumfence_machine::{self as machine, Inheritable, LocationPolicy, SegmentPatch};
use quorumfence_node_client::operation::location::LocationOperation;
use quorumfence_node_client::operation::segment::{RulesPatch, SegmentOperation, SegmentValues, plain_paths};
use serde::Serialize;
use serde_json::{Value, json};

use crate::export;
use crate::file::{List, Location, Name, Segment};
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
    let mut values = SegmentValues {
        policy: patch(declared),
        overcommit_percent: declared.overcommit.map(|ratio| ratio.0),
        shared_storage: paths.clone(),
        method: declared.method.map(Into::into),
        rules: declared.rules.as_ref().map(RulesPatch::of).unwrap_or_default(),
        reserved_hosts: None,
    };
    let declared = Segment { shared_storage: paths.map(List), ..declared.clone() };
    let current = known.map(export::segment);
    let mut described = differences(current.as_ref(), &declared);
    let accepted = known.map(|known| known.policy.fencing.0.clone()).unwrap_or_default();
    let risks = accepted.patched(&values.policy.fencing).risks_beyond(&accepted);
    described.extend(risks.into_iter().map(|risk| format!("risk: {risk}")));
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
        recover_after_shutdown: segment.recover_after_shutdown,
        storage_heartbeat: segment.storage_heartbeat.clone().map(|place| place.0),
        fencing: machine::Added(machine::FencingPatch {
            ceph: segment.ceph_fencing.clone().map(|cluster| cluster.0),
            watchdog: segment.watchdog_fencing.clone().map(|directory| directory.0),
            lease: segment.watchdog_lease.map(Into::into),
            bmc_heartbeat: segment.bmc_heartbeat,
        }),
        planning: machine::Added(machine::PlanningPatch {
            vcpu_percent: segment.vcpu_ratio.map(|ratio| ratio.0),
            losses_wanted: segment.tolerate,
            restore_after: segment.restore_after.map(|time| time.0),
            restore_uri: segment.restore_uri.clone(),
            restore_tls: segment.restore_tls,
        }),
        guest_check_interval: segment.guest_check_interval.map(|time| time.0),
        guest_check_threshold: segment.guest_check_threshold,
        platform: segment.instances.map(Into::into),
        ..SegmentPatch::default()
    }
}
