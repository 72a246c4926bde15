//! The behaviour that playbooks and scripts written for Masakari rely on.

use serde_json::json;

use super::asking::{Api, text};
use crate::lab::Lab;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A controller with a Nova segment, which segments of the API take after, and the joined host `cmp-1`.
fn site() -> (Lab, Api) {
    let mut lab = Lab::empty();
    let known = lab.found();
    let api = Api::open(&lab, "c1", "").with("OpenStack-API-Version", "instance-ha 1.3");
    lab.start_controller("c1");
    lab.eventually(&words("segment create old --instances nova"), |ran| ran.code == 0);
    let token = lab.must(&words("token create --role agent"));
    lab.must(&words(&format!(
        "agent join --token {} --controller {known} --host cmp-1 --data-dir a1 --hypervisor test:///default",
        token.trim()
    )));
    (lab, api)
}

#[test]
fn a_segment_has_any_name_masakaris_rules_and_one_switch() {
    let (lab, api) = site();
    let [first, _] = ["Rack 7", "rack-7"].map(|name| api.segment(name));
    let path = format!("/v1/segments/{first}");
    assert_eq!(api.get(&path).body["segment"]["name"], "Rack 7");
    assert_eq!(api.put(&path, &json!({"segment": {"name": "rack-7"}})).status, 409);
    assert_eq!(api.put(&path, &json!({"segment": {"name": "Größe 8"}})).body["segment"]["uuid"], first);
    let rules =
        |segment: &str| Vec::from_iter(lab.must(&["segment", "recovery", segment]).split_whitespace()).join(" ");
    for rule in ["restart_instances", "disable_stopped_compute", "restore_states"] {
        assert!(
            rules("rack-7").contains(&format!("{rule} true")) && rules("old").contains(&format!("{rule} false")),
            "{rule}"
        );
    }

    for enabled in [false, true] {
        assert_eq!(api.put(&path, &json!({"segment": {"enabled": enabled}})).body["segment"]["enabled"], enabled);
        let listed = lab.items(&words("segment list"));
        let segment = listed.as_array().unwrap().iter().find(|row| row["name"] == "rack-7").unwrap();
        assert_eq!(segment["haEnabled"], enabled, "it holds the fence too: {segment}");
    }

    api.host(&first, "cmp-1");
    assert_eq!(api.ask("DELETE", &path, "").status, 204);
    api.host(&api.segment("next"), "cmp-1");
}

#[test]
fn errors_have_masakaris_phrases_and_links_follow_a_proxy() {
    let (_lab, api) = site();
    let hosts = format!("/v1/segments/{}/hosts", api.segment("north"));
    for (path, body, phrase) in [
        ("/v1/segments", "", "None is not of type 'object'"),
        ("/v1/segments", "{}", "'segment' is a required property"),
        (
            "/v1/segments",
            r#"{"segment": {"colour": 1}}"#,
            "Invalid input for field/attribute segment. Additional properties are not allowed ('colour' was unexpected)",
        ),
        (
            "/v1/segments",
            r#"{"segment": {"name": " a"}}"#,
            "An invalid 'name' value was provided. The name must be: printable characters.",
        ),
        (
            &hosts,
            r#"{"host": {"name": "cmp-1", "type": null, "control_attributes": "SSH"}}"#,
            "Invalid input for field/attribute type. Value: None. None is not of type 'string'",
        ),
        (
            &hosts,
            r#"{"host": {"name": "cmp-9", "type": "a", "control_attributes": "SSH"}}"#,
            "Compute service with name cmp-9 could not be found.",
        ),
    ] {
        let message = text(&api.ask("POST", path, body).body["badRequest"]["message"]);
        assert!(message.starts_with(phrase), "{body}: {message}");
    }
    assert_eq!(api.get(&format!("{hosts}/foo")).body["itemNotFound"]["message"], "No host with id foo.");
    let proxied = api.with("X-Forwarded-Prefix", "/instance-ha/").with("X-Forwarded-Host", "cloud.example, inner");
    assert_eq!(proxied.get("/").body["versions"][0]["links"][0]["href"], "http://cloud.example/instance-ha/v1/");
}

#[test]
fn a_vendors_type_names_work_and_an_ignored_notification_names_its_setting() {
    let (lab, api) = site();
    api.host(&api.segment("north"), "cmp-1");
    let report = |kind: &str, payload| {
        let notification =
            json!({"type": kind, "hostname": "cmp-1", "generated_time": "2026-11-21T01:38:50", "payload": payload});
        let made = api.post("/v1/notifications", &json!({ "notification": notification }));
        api.settled(&text(&made.body["notification"]["notification_uuid"]))
    };
    let process = report("COMPUTE_PROCESS", json!({"event": "STOPPED", "process_name": "sshd"}));
    assert_eq!([&process["type"], &process["status"]], ["PROCESS", "finished"]);
    lab.must(&words("segment recovery north --restart-instances false"));
    let crash = json!({"event": "LIFECYCLE", "instance_uuid": "11111111-1111-4111-8111-111111111111", "vir_domain_event": "STOPPED_FAILED"});
    let crash = report("COMPUTE_INSTANCE", crash);
    assert_eq!([&crash["type"], &crash["status"]], ["VM", "ignored"]);
    assert!(
        text(&crash["message"]).contains("'quorumfence segment recovery north --restart-instances true'"),
        "{crash}"
    );
    let listed = api.get("/v1/notifications?type=COMPUTE_INSTANCE").body;
    assert_eq!(
        Vec::from_iter(listed["notifications"].as_array().unwrap().iter().map(|row| &row["id"])),
        [&crash["id"]]
    );
}
