//! Segments and hosts: create, list, update and delete, checked against the CLI.

use serde_json::{Value, json};

use super::asking::{Api, cluster, join_host, join_two_controllers, text};
use crate::lab::Lab;

#[test]
fn a_segment_is_made_changed_and_deleted_as_masakaris_clients_know_it() {
    let (lab, api, _) = cluster();
    let api = api.with("OpenStack-API-Version", "instance-ha 1.3");
    let segment = json!({"name": "rack-7", "recovery_method": "auto", "service_type": "COMPUTE"});
    let made = api.post("/v1/segments", &json!({ "segment": segment }));
    assert_eq!((made.status, &made.headers["openstack-api-version"]), (201, &"instance-ha 1.3".to_string()));
    let mut shown = made.body["segment"].clone();
    let uuid = text(&shown["uuid"]);
    assert!(shown["id"].as_u64().is_some_and(|id| id > 0) && text(&shown["created_at"]).ends_with("000"));
    let expected = json!({
        "id": shown["id"], "uuid": uuid, "name": "rack-7", "service_type": "COMPUTE", "enabled": true, "description": null,
        "recovery_method": "auto", "created_at": shown["created_at"], "updated_at": null, "deleted_at": null, "deleted": false,
    });
    assert_eq!(shown, expected);

    let change = json!({"segment": {"description": "the new rack", "enabled": "False"}});
    let changed = api.put(&format!("/v1/segments/{uuid}"), &change);
    shown["description"] = json!("the new rack");
    shown["enabled"] = json!(false);
    shown["updated_at"] = changed.body["segment"]["updated_at"].clone();
    assert_eq!((changed.status, &changed.body["segment"]), (200, &shown));
    let again = api.put(&format!("/v1/segments/{uuid}"), &change);
    assert_eq!(again.body["segment"], shown, "what changes nothing leaves no trace");
    assert_eq!(api.get("/v1/0123456789abcdef/segments?enabled=false").body, json!({"segments": [shown]}));
    assert_eq!(api.get("/v1/segments?enabled=true").body, json!({"segments": []}));
    let known = &lab.items(&["segment", "list"])[0];
    assert_eq!((&known["name"], &known["evacuationEnabled"]), (&json!("rack-7"), &json!(false)), "{known}");
    assert_eq!(known["haEnabled"], false);
    lab.must(&["segment", "set", "rack-7", "--evacuation", "on", "--ha", "on", "--yes"]);
    let switched = &api.get(&format!("/v1/segments/{uuid}")).body["segment"];
    (shown["enabled"], shown["updated_at"]) = (json!(true), switched["updated_at"].clone());
    assert_eq!(*switched, shown, "the command line leaves what is written on it");

    assert_eq!(api.ask("DELETE", &format!("/v1/segments/{uuid}"), "").status, 204);
    let gone = api.get(&format!("/v1/segments/{uuid}"));
    let why = format!("No failover segment with id {uuid}.");
    assert_eq!((gone.status, gone.body), (404, json!({"itemNotFound": {"code": 404, "message": why}})));
}

#[test]
fn a_host_joins_a_segment_once_its_agent_has_joined_the_cluster() {
    let (lab, api, known) = cluster();
    let (first, second) = (api.segment("rack-7"), api.segment("rack-8"));
    let hosts = format!("/v1/segments/{first}/hosts");
    let host =
        |name| json!({"host": {"name": name, "type": "COMPUTE", "control_attributes": "SSH", "reserved": "False"}});
    let message = |answer: &Value, key: &str| text(&answer[key]["message"]);
    let unknown = api.post(&hosts, &host("compute01"));
    assert_eq!(unknown.status, 400);
    assert_eq!(
        message(&unknown.body, "badRequest"),
        "Compute service with name compute01 could not be found. No agent has joined under this name or its short form."
    );

    join_host(&lab, &known, "compute01");
    let made = api.post(&hosts, &host("compute01"));
    assert_eq!(made.status, 201, "{made:?}");
    let shown = &made.body["host"];
    let (uuid, segment) = (text(&shown["uuid"]), api.get(&format!("/v1/segments/{first}")).body["segment"].clone());
    let expected = json!({
        "id": shown["id"], "uuid": uuid, "name": "compute01", "failover_segment_id": first, "failover_segment": segment,
        "type": "COMPUTE", "reserved": false, "control_attributes": "SSH", "on_maintenance": false,
        "created_at": shown["created_at"], "updated_at": null, "deleted_at": null, "deleted": false,
    });
    assert_eq!(*shown, expected);
    assert_eq!(lab.items(&["host", "list"])[0]["segment"], json!("rack-7"));

    let taken = api.post(&format!("/v1/segments/{second}/hosts"), &host("compute01"));
    assert_eq!(taken.status, 409);
    let why = "Host with name compute01 already exists. It is in segment rack-7.";
    assert_eq!(message(&taken.body, "conflictingRequest"), why);

    let member = format!("{hosts}/{uuid}");
    let rest = api.put(&member, &json!({"host": {"on_maintenance": true, "control_attributes": "IPMI"}}));
    assert_eq!((rest.status, &rest.body["host"]["on_maintenance"]), (200, &json!(true)));
    assert_eq!(rest.body["host"]["control_attributes"], json!("IPMI"));
    assert_eq!(
        api.get(&format!("{hosts}?on_maintenance=yes&name=compute01")).body["hosts"],
        json!([rest.body["host"]])
    );
    assert_eq!(api.get(&format!("{hosts}?on_maintenance=no")).body["hosts"], json!([]));
    assert_eq!(api.get(&format!("/v1/segments/{second}/hosts/{uuid}")).status, 404, "it is in the other one");

    let method = api.put(&format!("/v1/segments/{first}"), &json!({"segment": {"recovery_method": "rh_priority"}}));
    assert_eq!(method.body["segment"]["recovery_method"], json!("rh_priority"));
    for reserved in [true, false] {
        let changed = api.put(&member, &json!({"host": {"reserved": reserved}}));
        assert_eq!(api.get(&format!("{hosts}?reserved={reserved}")).body["hosts"], json!([changed.body["host"]]));
    }

    assert_eq!(api.ask("DELETE", &member, "").status, 204);
    assert_eq!((api.get(&member).status, api.get(&hosts).body), (404, json!({"hosts": []})));
    assert_eq!(api.ask("DELETE", &format!("/v1/segments/{first}"), "").status, 204);
}

#[test]
fn any_controller_answers_and_knows_what_another_one_took() {
    let (mut lab, first, known) = cluster();
    let [second, third] = join_two_controllers(&mut lab, &known, "");
    let apis = [first, second, third];
    for (writer, name) in apis.iter().zip(["rack-1", "rack-2", "rack-3"]) {
        let uuid = writer.segment(name);
        for reader in &apis {
            let shown = reader.get(&format!("/v1/segments/{uuid}"));
            assert_eq!((shown.status, &shown.body["segment"]["name"]), (200, &json!(name)), "{shown:?}");
        }
    }
    let (pages, newest) = (&apis[1], "/v1/segments?sort_key=name&sort_dir=asc&limit=2");
    let names =
        |list: &Value| list["segments"].as_array().expect("a list").iter().map(|row| text(&row["name"])).collect();
    let page = pages.get(newest).body;
    let seen: Vec<String> = names(&page);
    assert_eq!(seen, ["rack-1", "rack-2"]);
    let next: Vec<String> = names(&pages.get(&format!("{newest}&marker={}", page["segments"][1]["id"])).body);
    assert_eq!(next, ["rack-3"]);
}

#[test]
fn segments_and_hosts_of_the_command_line_are_there_too() {
    let (lab, api, known): (Lab, Api, String) = cluster();
    lab.must(&["segment", "create", "default"]);
    join_host(&lab, &known, "compute01");
    let segment = api.get("/v1/segments").body["segments"][0].clone();
    assert_eq!((&segment["name"], &segment["created_at"]), (&json!("default"), &Value::Null), "nobody noted when");
    let uuid = text(&segment["uuid"]);
    api.host(&uuid, "compute01");
    let changed = api.put(&format!("/v1/segments/{uuid}"), &json!({"segment": {"service_type": "COMPUTE"}}));
    assert_eq!(changed.body["segment"]["service_type"], json!("COMPUTE"));
    let events = lab.must(&["event", "list"]);
    assert!(events.contains("segment default changed: evacuation is on"), "{events}");
}

#[test]
fn a_new_segment_waits_for_three_checks_of_thirty_seconds() {
    let (lab, api, _) = cluster();
    api.segment("rack-7");
    let segment = &lab.items(&["segment", "list"])[0];
    assert_eq!([&segment["failureThreshold"], &segment["checkIntervalMs"]], [3, 30_000]);
}

#[test]
fn null_is_no_text_of_a_host() {
    let (lab, api, known) = cluster();
    join_host(&lab, &known, "compute01");
    let hosts = format!("/v1/segments/{}/hosts", api.segment("rack-7"));
    let host = |kind: Value| json!({"host": {"name": "compute01", "type": kind, "control_attributes": "SSH"}});
    assert_eq!((api.post(&hosts, &host(Value::Null)).status, api.get(&hosts).body), (400, json!({"hosts": []})));
    let made = api.post(&hosts, &host(json!("COMPUTE")));
    let member = format!("{hosts}/{}", text(&made.body["host"]["uuid"]));
    for change in [json!({"type": null}), json!({"control_attributes": null})] {
        assert_eq!(api.put(&member, &json!({ "host": change })).status, 400, "{change}");
    }
    assert_eq!(api.get(&member).body, made.body);
}

#[test]
fn hosts_keep_their_names() {
    let (lab, api, known) = cluster();
    ["compute01", "compute02"].iter().for_each(|host| join_host(&lab, &known, host));
    let uuid = api.segment("rack-7");
    let path = format!("/v1/segments/{uuid}/hosts/{}", api.host(&uuid, "compute01"));
    let before = api.get(&path).body;
    let refused = api.put(&path, &json!({"host": {"name": "compute02", "type": "OTHER"}}));
    let why = "Invalid input for field/attribute name. A host keeps ";
    assert!(text(&refused.body["badRequest"]["message"]).starts_with(why), "{refused:?}");
    assert_eq!(api.get(&path).body, before, "nothing of it was done");
    let changed = api.put(&path, &json!({"host": {"name": "compute01", "type": "OTHER"}}));
    assert_eq!((changed.status, &changed.body["host"]["type"]), (200, &json!("OTHER")), "its own name is no change");
}
