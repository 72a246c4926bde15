//! Notifications, which count only as evidence.

use serde_json::{Value, json};

use super::asking::{Api, cluster, found, join_host, join_two_controllers, stopped, text};
use crate::lab::Lab;

/// Lets two hosts run and be admitted, the second one so that the first is not the only one that is silent.
fn two_hosts(lab: &mut Lab, api: &Api, known: &str) -> [u32; 2] {
    let segment = api.segment("rack-7");
    lab.must(&["segment", "set", "rack-7", "--check-interval", "1s"]);
    let agents = ["compute01", "compute02"].map(|host| {
        join_host(lab, known, host);
        api.host(&segment, host);
        lab.start(&["agent", "run", "--config", &format!("{host}/agent.toml")], host)
    });
    for host in ["compute01", "compute02"] {
        lab.eventually(&["-o", "json", "host", "show", host], |ran| ran.out.contains("\"state\": \"up\""));
    }
    agents
}

fn taken(api: &Api, notification: &Value) -> String {
    let taken = api.post("/v1/notifications", notification);
    assert_eq!(
        (taken.status, &taken.body["notification"]["recovery_workflow_details"]),
        (202, &Value::Null),
        "{taken:?}"
    );
    text(&taken.body["notification"]["notification_uuid"])
}

#[test]
fn a_host_that_lives_is_left_alone_and_one_that_died_is_recovered_once_that_is_proven() {
    let (mut lab, api, known) = cluster();
    let [agent, _] = two_hosts(&mut lab, &api, &known);
    lab.must(&["arm", "--reason", "drill", "--despite", "the hosts have no BMC"]);
    let settled = api.settled(&taken(&api, &stopped("compute01", 1)));
    assert_eq!(settled["status"], json!("ignored"), "{settled}");
    assert_eq!(settled["message"], json!("a quorum sees the host alive, so nothing is recovered"));
    assert_eq!(settled["recovery_workflow_details"], json!([]));
    let event = |words: &str| lab.must(&["event", "list"]).contains(words);
    assert!(event("a monitor says of host compute01: it stopped") && !event("host compute01 lost"));

    lab.kill(agent);
    lab.eventually(&["-o", "json", "host", "show", "compute01"], |ran| ran.out.contains("\"state\": \"lost\""));
    let uuid = taken(&api, &stopped("compute01", 30));
    let repeated = api.post("/v1/notifications", &stopped("compute01", 31));
    let why = "Notification received from host compute01 of type COMPUTE_HOST is duplicate.";
    assert_eq!((repeated.status, &repeated.body["conflictingRequest"]["message"]), (409, &json!(why)));
    assert_eq!(api.get(&format!("/v1/notifications/{uuid}")).body["notification"]["status"], json!("running"));
    let (segment, host) = (text(&settled["failover_segment_uuid"]), text(&settled["source_host_uuid"]));
    let member = format!("/v1/segments/{segment}/hosts/{host}");
    let in_use = api.ask("DELETE", &member, "");
    assert_eq!((in_use.status, api.get(&member).status), (409, 200), "{in_use:?}");
    assert!(
        text(&in_use.body["conflictingRequest"]["message"])
            .contains("in-use to process notifications. host compute01 is lost"),
        "{in_use:?}"
    );
    lab.eventually(&["host", "confirm-dead", "compute01", "--reason", "I pulled the cable", "--yes"], |ran| {
        ran.code == 0
    });
    let settled = api.settled(&uuid);
    assert_eq!(settled["status"], json!("finished"), "{settled}");
    let steps = settled["recovery_workflow_details"].as_array().expect("a list");
    let steps: Vec<Value> = steps.iter().map(|step| json!([step["name"], step["state"], step["progress"]])).collect();
    assert_eq!(steps, [json!(["FenceHost", "SUCCESS", 1.0]), json!(["StartInstances", "SUCCESS", 1.0])]);
    assert_eq!(api.get(&format!("/v1/notifications/{uuid}/vmoves")).body, json!({"vmoves": []}), "it ran nothing");
    let listed =
        api.get("/v1/notifications?type=COMPUTE_HOST&status=finished&generated-since=2026-11-21T01:02:00").body;
    assert_eq!(listed["notifications"].as_array().map(Vec::len), Some(1), "{listed}");
}

#[test]
fn a_notification_ends_although_the_controller_that_took_it_dies() {
    let mut lab = Lab::empty();
    let (api, known, first) = found(&mut lab, "");
    let [second, _] = join_two_controllers(&mut lab, &known, "");
    let [agent, _] = two_hosts(&mut lab, &api, &known);
    lab.must(&["arm", "--reason", "drill", "--despite", "the hosts have no BMC"]);
    lab.kill(agent);
    lab.eventually(&["-o", "json", "host", "show", "compute01"], |ran| ran.out.contains("\"state\": \"lost\""));
    // The command line learns where the others are.
    lab.must(&["status"]);
    let uuid = taken(&api, &stopped("compute01", 1));
    lab.kill(first);
    let confirm = ["host", "confirm-dead", "compute01", "--reason", "I pulled the cable", "--yes"];
    lab.eventually(&confirm, |ran| ran.code == 0);
    assert_eq!(second.settled(&uuid)["status"], json!("finished"));
}

#[test]
fn a_monitor_whose_clock_is_far_off_is_heard_all_the_same() {
    let (lab, api, known) = cluster();
    join_host(&lab, &known, "compute01");
    api.host(&api.segment("rack-7"), "compute01");
    let at = |moment: &str| {
        let mut notification = stopped("compute01", 1);
        notification["notification"]["generated_time"] = json!(moment);
        api.post("/v1/notifications", &notification)
    };
    // The one from the future makes no later one a duplicate.
    for moment in ["2999-01-01T00:00:00.000000", "1970-01-01T00:00:01.000000", "2026-11-21T01:38:50.000000"] {
        let answer = at(moment);
        assert_eq!(
            (answer.status, &answer.body["notification"]["generated_time"]),
            (202, &json!(moment)),
            "{answer:?}"
        );
        api.settled(&text(&answer.body["notification"]["notification_uuid"]));
    }
    assert_eq!(at("99999-01-01T00:00:00").status, 400);
}

#[test]
fn what_nobody_acts_on_is_ignored_and_says_so() {
    let (lab, api, known) = cluster();
    join_host(&lab, &known, "compute01");
    let notification = |kind: &str, payload: Value| {
        json!({"notification":
            {"type": kind, "hostname": "compute01", "generated_time": "2026-11-21T01:38:50", "payload": payload}})
    };
    let process = notification("PROCESS", json!({"event": "STOPPED", "process_name": "sshd"}));
    let refused = api.post("/v1/notifications", &process);
    let why = "Host with name compute01 could not be found.";
    assert_eq!((refused.status, &refused.body["badRequest"]["message"]), (400, &json!(why)), "it is in no segment");

    let segment = api.segment("rack-7");
    let host = api.host(&segment, "compute01");
    let instance = json!({"event": "LIFECYCLE", "vir_domain_event": "STOPPED_FAILED",
                          "instance_uuid": "11111111-1111-4111-8111-111111111111"});
    for notification in [process, notification("VM", instance)] {
        let uuid = taken(&api, &notification);
        let settled = api.settled(&uuid);
        assert_eq!((&settled["status"], &settled["source_host_uuid"]), (&json!("ignored"), &json!(host)));
        assert_eq!(
            settled["message"],
            json!(
                "notifications of this type are only recorded; segment rack-7 is libvirt's, and only Nova segments act on them"
            )
        );
        assert_eq!(settled["payload"], notification["notification"]["payload"]);
        assert_eq!(api.get(&format!("/v1/notifications/{uuid}/vmoves")).status, 400);
    }
    let member = format!("/v1/segments/{segment}/hosts/{host}");
    assert_eq!(api.put(&member, &json!({"host": {"on_maintenance": true}})).status, 200);
    let refused = api.post("/v1/notifications", &stopped("compute01", 1));
    let why = "Notification received from host compute01 of type 'COMPUTE_HOST' is ignored as the host is already under \
               maintenance.";
    assert_eq!((refused.status, &refused.body["conflictingRequest"]["message"]), (409, &json!(why)));
}

#[test]
fn a_notification_outlives_its_host_and_shows_its_workflow_from_microversion_1_1_on() {
    let (lab, api, known) = cluster();
    join_host(&lab, &known, "compute01");
    let segment = api.segment("rack-7");
    let host = api.host(&segment, "compute01");
    let uuid = taken(&api, &stopped("compute01", 1));
    api.settled(&uuid);
    assert_eq!(api.ask("DELETE", &format!("/v1/segments/{segment}/hosts/{host}"), "").status, 204);
    let at = |version: &str| api.with("OpenStack-API-Version", &format!("instance-ha {version}"));
    let none = json!([]);
    for (api, details) in [(api.clone(), None), (at("1.0"), None), (at("1.1"), Some(&none)), (at("1.3"), Some(&none))] {
        let shown = api.get(&format!("/v1/notifications/{uuid}"));
        let row = &shown.body["notification"];
        assert_eq!(
            (shown.status, &row["source_host_uuid"], row.get("recovery_workflow_details")),
            (200, &json!(host), details),
            "{api:?}"
        );
    }
    let listed = &at("1.3").get("/v1/notifications").body["notifications"][0];
    assert_eq!((&listed["notification_uuid"], listed.get("recovery_workflow_details")), (&json!(uuid), None));
    for path in [format!("/v1/notifications/{host}/vmoves/{host}"), format!("/v1/notifications/{uuid}/vmoves/{host}")] {
        assert_eq!(api.get(&path).body["itemNotFound"]["code"], json!(404), "{path}");
    }
}

#[test]
fn a_host_is_known_however_its_monitor_writes_its_capitals() {
    let (lab, api, known) = cluster();
    join_host(&lab, &known, "compute01");
    let segment = api.segment("rack-7");
    let host = api.host(&segment, "Compute01");
    let kept = api.put(&format!("/v1/segments/{segment}/hosts/{host}"), &json!({"host": {"name": "Compute01"}}));
    assert_eq!((kept.status, &kept.body["host"]["name"]), (200, &json!("compute01")));
    assert_eq!(api.settled(&taken(&api, &stopped("COMPUTE01", 1)))["source_host_uuid"], json!(host));
}
