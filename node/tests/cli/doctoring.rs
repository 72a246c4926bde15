//! `doctor` with several controllers, and the findings that block `arm`.

use serde_json::{Value, json};

use super::lab::{Lab, Ran};
use super::members::join;

fn diagnosis(ran: &Ran) -> Value {
    let document: Value = serde_json::from_str(&ran.out).unwrap_or_default();
    document["items"][0].clone()
}

#[test]
fn a_controller_that_is_away_keeps_a_new_cluster_from_being_armed() {
    let (mut lab, known) = Lab::with_one_controller();
    join(&mut lab, &known, "2");
    let third = join(&mut lab, &known, "3");
    let doctor = ["doctor", "-o", "json"];
    let reached =
        |diagnosis: &Value, from: usize, to: &str| diagnosis["controllers"][from - 1]["reachesMs"][to].is_u64();
    // A follower learns of the newest member a moment after the leader.
    let links = [(1, "2"), (1, "3"), (2, "1"), (2, "3"), (3, "1"), (3, "2")];
    let is_well = |ran: &Ran| ran.code == 0 && links.iter().all(|(from, to)| reached(&diagnosis(ran), *from, to));
    assert_eq!(diagnosis(&lab.eventually(&doctor, is_well))["safeToArm"], json!(true));

    let watched = lab.on_a_terminal(&["doctor"]);
    assert!(watched.out.contains("asking every controller what it sees"), "{watched:?}");

    lab.kill(third);
    // The leader's heartbeats and the link tests miss it at different times.
    let is_missed = |ran: &Ran| {
        ran.code == 4 && ran.out.contains("does not answer the leader") && !reached(&diagnosis(ran), 1, "3")
    };
    let ill = diagnosis(&lab.eventually(&doctor, is_missed));
    assert_eq!((&ill["safeToArm"], &ill["controllers"][0]["reachesMs"]["3"]), (&json!(false), &Value::Null));
    assert_eq!(ill["controllers"][2]["reachesMs"], json!({}), "nobody can ask it");

    let objection = "controller-3 does not answer the leader";
    let refused = lab.run(&["arm", "--reason", "ready"]);
    assert_eq!((refused.code, refused.out.as_str()), (4, ""), "{refused:?}");
    assert!(refused.err.ends_with(&format!("\n  because: {objection}\n")), "{refused:?}");
    lab.must(&["disarm", "--reason", "to be sure"]);
    assert_eq!(lab.run(&["arm", "--reason", "ready"]), refused, "it is still the first arming");
    assert_eq!(lab.items(&["status"])[0]["armed"], false);

    lab.must(&["arm", "--reason", "ready", "--despite", "it comes back tomorrow"]);
    let reason = format!("ready (despite '{objection}': it comes back tomorrow)");
    assert_eq!(lab.items(&["status"])[0]["armedReason"], json!(reason));
    lab.must(&["disarm", "--reason", "a storm"]);
    let again = lab.run(&["arm", "--reason", "nobody is kept from it later on"]);
    assert!(again.code == 0 && again.err.starts_with(&format!("The doctor objects: {objection}.\n")), "{again:?}");
    let checked = lab.eventually(&["status", "--check"], |ran| ran.code != 0);
    let cause = "error: the cluster needs a person\n  because: controller-3 does not answer the leader\n";
    assert_eq!((checked.code, checked.err.as_str()), (4, cause));
}
