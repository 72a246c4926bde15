//! Audit trail: repeated exports and tamper detection.

use std::fs;

use serde_json::{Value, json};

use super::lab::{Lab, failed};

/// Returns the number of the newest event.
fn newest(lab: &Lab) -> u64 {
    let events = lab.items(&["event", "list"]);
    events.as_array().and_then(|events| events.last()?["sequence"].as_u64()).expect("something happened")
}

fn findings(lab: &Lab, arguments: &[&str]) -> Vec<(Value, Value)> {
    let trails = lab.items(arguments);
    let trails = trails.as_array().expect("a list").iter();
    trails.map(|trail| (trail["trail"].clone(), trail["finding"].clone())).collect()
}

#[test]
fn an_exported_trail_goes_on_where_it_ended_also_after_a_crash() {
    let (lab, _) = Lab::with_one_controller();
    let export = ["audit", "export", "trail.jsonl"];
    let last = newest(&lab);
    assert_eq!(lab.must(&export), format!("trail.jsonl ends with event {last}; added {last}\n"));
    lab.must(&["arm", "--reason", "every host was tested"]);
    assert_eq!(lab.must(&export), format!("trail.jsonl ends with event {}; added 1\n", last + 1));
    assert_eq!(lab.must(&export), format!("trail.jsonl ends with event {}; added 0\n", last + 1));

    let trail = lab.path("trail.jsonl");
    let whole = fs::read_to_string(&trail).expect("it was written");
    assert!(whole.lines().last().is_some_and(|line| line.contains("every host was tested")), "{whole}");
    assert_eq!(lab.must(&["audit", "export"]), whole);
    fs::write(&trail, &whole[..whole.len() - 100]).expect("it can be written");
    lab.must(&export);
    assert_eq!(fs::read_to_string(&trail).expect("it was written"), whole);
    let equal = |name: &str| (json!(name), json!("equal"));
    assert_eq!(findings(&lab, &["audit", "verify", "trail.jsonl"]), [equal("trail.jsonl"), equal("controller-1")]);
}

#[test]
fn a_changed_trail_is_found_out_and_never_written_to() {
    let mut lab = Lab::empty();
    lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["arm", "--reason", "ready"]);
    let last = newest(&lab);
    lab.must(&["audit", "export", "trail.jsonl"]);
    let whole = fs::read_to_string(lab.path("trail.jsonl")).expect("it was written");
    fs::write(lab.path("changed.jsonl"), whole.replace("ready", "READY")).expect("it can be written");
    fs::write(lab.path("letter"), "a letter").expect("it can be written");

    let why = format!("  because: event {last} was changed: its hash does not match its content\n");
    let expected = format!("error: changed.jsonl is not what was exported, from line {last} on\n{why}");
    assert_eq!(lab.run(&["audit", "verify", "changed.jsonl"]), failed(1, &expected));
    let expected = format!(
        "error: changed.jsonl is not what was exported, from line {last} on, so nothing was written; keep it as \
         evidence, and export to a new file\n{why}"
    );
    assert_eq!(lab.run(&["audit", "export", "changed.jsonl"]), failed(7, &expected));
    assert_eq!(lab.run(&["audit", "export", "letter"]).code, 7);
    assert_eq!(fs::read_to_string(lab.path("letter")).expect("it is there"), "a letter");

    // Another cluster's trail is self-consistent, so only the controllers can reject it.
    let (other, _) = Lab::with_one_controller();
    other.must(&["audit", "export", "trail.jsonl"]);
    fs::copy(other.path("trail.jsonl"), lab.path("other.jsonl")).expect("it can be copied");
    let ran = lab.run(&["audit", "verify", "other.jsonl"]);
    assert_eq!((ran.code, ran.err), (1, "error: other.jsonl: event 1 was changed\n".into()));
    let ran = lab.run(&["audit", "export", "other.jsonl"]);
    assert!(ran.code == 7 && ran.err.contains("the controllers do not know the end of other.jsonl"), "{ran:?}");

    lab.kill(controller);
    assert_eq!(lab.run(&["audit", "verify", "trail.jsonl"]).code, 6);
    let whole = (json!("trail.jsonl"), json!("whole"));
    assert_eq!(findings(&lab, &["audit", "verify", "--offline", "trail.jsonl"]), [whole]);
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn the_reason_for_taking_something_away_is_in_the_trail_once_whatever_comes_of_it() {
        let (mut lab, known) = Lab::with_one_controller();
        crate::watching::join(&mut lab, &known, "c2");
        lab.must(&["member", "add", "2", "--promote", "--wait"]);
        crate::watching::join(&mut lab, &known, "c3");
        lab.must(&["segment", "create", "rack"]);
        // The first one leads, hands over, and its successor is asked again.
        let wishes = [
            ("member replace 1 3", 0, "replace controller-1 by controller-3"),
            ("member demote 3", 0, "take the vote of controller-3"),
            ("member remove 3", 0, "remove controller-3"),
            ("segment delete rack", 0, "delete segment rack"),
            ("token revoke nosuch", 3, "revoke join token nosuch"),
            ("host release nosuch", 3, "take host nosuch out of its segment"),
        ];
        lab.must(&["status"]);
        for (verb, code, _) in wishes {
            let ran = lab.run(&verb.split(' ').chain(["--yes", "--reason", "it was sold"]).collect::<Vec<_>>());
            assert_eq!(ran.code, code, "{verb}: {ran:?}");
        }
        let trail = lab.must(&["audit", "export"]);
        let lines = trail.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        let asked = lines.filter_map(|line| line["event"].get("ReasonGiven").cloned());
        let (given, receipts): (Vec<_>, Vec<_>) = asked.partition(|asked| asked["reason"] == "it was sold");
        let done = [
            "make controller-2 a member",
            "give controller-2 a vote",
            "make controller-3 a member",
            wishes[0].2,
            wishes[1].2,
        ];
        let receipts: Vec<_> = receipts.iter().map(|receipt| receipt["wish"].clone()).collect();
        assert_eq!(receipts, done.map(|wish| json!(format!("{wish}, which is so now"))));
        assert_eq!(given, wishes.map(|(_, _, wish)| serde_json::json!({ "wish": wish, "reason": "it was sold" })));
    }
}
