//! Compares a release's JSON with this build's: keys and rows may be added, and nothing may be lost or changed.

use std::mem::discriminant;

use serde_json::{Value, json};

/// Keys whose values may change: wording, the build's version, time bounds, and what depends on the moment. They keep their shape.
const VOLATILE: [&str; 19] = [
    "deadFencedWithinMs",
    "silentFencedWithinMs",
    "message",
    "reasons",
    "version",
    "databaseBytes",
    "answeredMs",
    "readiness",
    "votes",
    "leftMs",
    "problems",
    "leaseLeftMs",
    "heartbeatAgeMs",
    "connected",
    "ends",
    // The assessment judges what the controller has observed since it started.
    "protection",
    "forecast",
    "findings",
    "moreFindings",
];

/// The same for the outputs whose name begins so.
const VOLATILE_IN: [(&str, &[&str]); 7] = [
    ("config show", &["from"]),
    ("status", &["term", "applied", "matched", "behind", "digest", "hostProblems", "needsPerson"]),
    ("cluster status", &["term", "applied", "behind", "health"]),
    ("member list", &["matched", "behind"]),
    ("audit verify audit.jsonl", &["last", "until", "link", "finding"]),
    ("store inspect", &["events"]),
    ("keys of: ", &["items"]),
];

/// Returns each way in which `now` lacks something of `released`. Both map a command to what it printed.
pub(super) fn breaks(released: &Value, now: &Value) -> Vec<String> {
    let mut breaks = Vec::new();
    for (name, then) in released.as_object().expect("outputs by name") {
        let more = VOLATILE_IN.iter().find(|(begins, _)| name.starts_with(begins)).map_or(&[][..], |(_, keys)| keys);
        compare(then, &now[name], name, Some(&[&VOLATILE, more].concat()), &mut breaks);
    }
    breaks
}

/// Compares values too, except below the `volatile` keys. With `None` it compares only keys and types.
fn compare(then: &Value, now: &Value, path: &str, volatile: Option<&[&str]>, breaks: &mut Vec<String>) {
    let keeps_rows = |then: &[Value], now: &[Value]| now.len() >= then.len() && (now.is_empty() || !then.is_empty());
    let has_same_type = then.is_null() || now.is_null() || discriminant(then) == discriminant(now);
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            for (key, then) in then {
                let path = format!("{path}.{key}");
                match now.get(key) {
                    Some(now) => {
                        compare(then, now, &path, volatile.filter(|keys| !keys.contains(&key.as_str())), breaks)
                    }
                    None => breaks.push(format!("{path} is gone")),
                }
            }
        }
        // Such rows come in another order on another day, and only some of them have a key such as a deadline.
        (Value::Array(then), Value::Array(now)) if volatile.is_none() => {
            for (row, then) in then.iter().enumerate().take(now.len()) {
                let against = |now| {
                    let mut found = Vec::new();
                    compare(then, now, &format!("{path}[{row}]"), None, &mut found);
                    found
                };
                breaks.extend(now.iter().map(against).min_by_key(Vec::len).unwrap_or_default());
            }
        }
        (Value::Array(then), Value::Array(now)) if keeps_rows(then, now) => {
            for (row, (then, now)) in then.iter().zip(now).enumerate() {
                compare(then, now, &format!("{path}[{row}]"), volatile, breaks);
            }
        }
        _ if then == now || (volatile.is_none() && has_same_type) => {}
        _ => breaks.push(format!("{path} was {then} and is {now}")),
    }
}

#[test]
fn additions_pass_and_each_loss_is_named() {
    let released = json!({"status": {"rows": [{"a": 1}], "damages": [], "term": 2, "message": "old"}});
    let more = json!({"status": {"rows": [{"a": 1, "b": 2}, {}], "damages": [], "term": 3, "message": "new"}});
    assert_eq!(breaks(&released, &more), Vec::<String>::new());
    let mut less = breaks(&released, &json!({"status": {"rows": [{"a": 2}], "damages": [1], "term": "3"}}));
    less.sort();
    assert_eq!(
        less,
        [
            "status.damages was [] and is [1]",
            "status.message is gone",
            "status.rows[0].a was 1 and is 2",
            "status.term was 2 and is \"3\""
        ]
    );
    let votes = |vote: Value| json!({"host": {"votes": [vote]}});
    assert_eq!(breaks(&votes(json!({"a": 1, "b": 2})), &votes(json!({"a": 7}))), ["host.votes[0].b is gone"]);
    assert_eq!(breaks(&json!({"list": [1, 2]}), &json!({"list": [1]})), ["list was [1,2] and is [1]"]);
    assert_eq!(breaks(&json!({"list": [1]}), &json!({})), ["list was [1] and is null"]);
}

#[test]
fn rows_that_depend_on_the_moment_may_change_places_and_keep_their_keys() {
    let status = |findings| json!({"status": {"findings": findings}});
    let released = status(json!([{"code": "a", "deadlineMs": 1}, {"code": "b"}]));
    assert_eq!(breaks(&released, &status(json!([{"code": "b"}, {"code": "a", "deadlineMs": 2}]))), [""; 0]);
    assert_eq!(
        breaks(&released, &status(json!([{"code": "b"}, {"code": "a"}]))),
        ["status.findings[0].deadlineMs is gone"]
    );
}
