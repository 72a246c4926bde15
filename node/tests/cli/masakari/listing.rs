//! Lists: which rows each filter picks, and which it leaves out.

use serde_json::{Value, json};

use super::asking::{Api, cluster, join_host, stopped, text};

/// Checks which rows each query lists, by what they have in a column.
fn check(api: &Api, path: &str, column: &str, table: &[(&str, &[&str])]) {
    let key = path.rsplit('/').next().expect("a last word");
    for (query, expected) in table {
        let listed = api.get(&format!("{path}?sort_key={column}&sort_dir=asc&{query}"));
        let rows = listed.body[key].as_array().unwrap_or_else(|| panic!("{query}: {listed:?}"));
        assert_eq!(rows.iter().map(|row| text(&row[column])).collect::<Vec<_>>(), *expected, "{query}");
    }
}

#[test]
fn segments_are_picked_by_their_method_and_their_service_type() {
    let (_lab, api, _) = cluster();
    for (name, method, kind) in [("a", "auto", "COMPUTE"), ("b", "auto_priority", "COMPUTE"), ("c", "auto", "GPU")] {
        let segment = json!({"name": name, "recovery_method": method, "service_type": kind});
        assert_eq!(api.post("/v1/segments", &json!({ "segment": segment })).status, 201);
    }
    let table: [(&str, &[&str]); 6] = [
        ("colour=red", &["a", "b", "c"]),
        ("recovery_method=auto", &["a", "c"]),
        ("recovery_method=rh_priority", &[]),
        ("service_type=COMPUTE", &["a", "b"]),
        ("service_type=COMP", &[]),
        ("recovery_method=auto&service_type=COMPUTE", &["a"]),
    ];
    check(&api, "/v1/segments", "name", &table);
}

#[test]
fn hosts_are_picked_by_their_name_their_type_and_their_control_attributes() {
    let (lab, api, known) = cluster();
    let hosts = format!("/v1/segments/{}/hosts", api.segment("rack-7"));
    for (name, kind, control) in [("cmp-1", "COMPUTE", "SSH"), ("cmp-10", "COMPUTE", "IPMI"), ("cmp-2", "GPU", "SSH")] {
        join_host(&lab, &known, name);
        let host = json!({"name": name, "type": kind, "control_attributes": control});
        assert_eq!(api.post(&hosts, &json!({ "host": host })).status, 201);
    }
    join_host(&lab, &known, "cmp-3");
    api.host(&api.segment("rack-8"), "cmp-3");
    let table: [(&str, &[&str]); 6] = [
        ("", &["cmp-1", "cmp-10", "cmp-2"]),
        ("name=cmp-1", &["cmp-1"]),
        ("name=cmp-3", &[]),
        ("type=COMPUTE", &["cmp-1", "cmp-10"]),
        ("control_attributes=SSH", &["cmp-1", "cmp-2"]),
        ("type=GPU&control_attributes=IPMI", &[]),
    ];
    check(&api, &hosts, "name", &table);
}

#[test]
fn notifications_are_picked_by_their_type_their_host_and_when_they_were_generated() {
    let (lab, api, known) = cluster();
    let segment = api.segment("rack-7");
    let [one, other] = ["compute01", "compute02"].map(|host| {
        join_host(&lab, &known, host);
        format!("source_host_uuid={}", api.host(&segment, host))
    });
    let mut process = stopped("compute01", 30);
    process["notification"]["type"] = json!("PROCESS");
    process["notification"]["payload"] = json!({"event": "STOPPED", "process_name": "sshd"});
    let moments = [stopped("compute01", 10), stopped("compute02", 20), process].map(|notification| {
        let taken = api.post("/v1/notifications", &notification);
        assert_eq!(taken.status, 202, "{taken:?}");
        text(&taken.body["notification"]["generated_time"])
    });
    let [first, second, third] = moments.each_ref().map(String::as_str);
    let table: [(&str, &[&str]); 10] = [
        ("", &[first, second, third]),
        ("type=COMPUTE_HOST", &[first, second]),
        ("type=PROCESS", &[third]),
        ("type=VM", &[]),
        (&one, &[first, third]),
        (&other, &[second]),
        (&format!("generated-since={second}"), &[second, third]),
        ("generated-since=2026-11-21T01:20:01", &[third]),
        ("generated-since=2026-11-21T02:15:00%2B01:00", &[second, third]),
        (&format!("{one}&type=COMPUTE_HOST&generated-since={second}"), &[]),
    ];
    check(&api, "/v1/notifications", "generated_time", &table);
    let refused = api.get("/v1/notifications?generated-since=yesterday").body;
    assert_eq!(refused, json!({"badRequest": {"code": 400, "message": "Invalid generated-since value"}}));
}

#[test]
fn the_extensions_are_masakaris() {
    let (_lab, api, _) = cluster();
    let listed = api.get("/v1/extensions").body;
    let rows = listed["extensions"].as_array().expect("a list");
    let aliases: Vec<&Value> = rows.iter().map(|row| &row["alias"]).collect();
    assert_eq!(aliases, ["extensions", "notifications", "os-hosts", "segments", "versions", "vmoves"]);
    let first = json!({
        "name": "Extensions", "alias": "extensions", "description": "Extension information.", "namespace": "", "updated": "",
        "links": [],
    });
    assert_eq!(rows[0], first);
    for row in rows {
        assert_eq!(api.get(&format!("/v1/extensions/{}", text(&row["alias"]))).body, json!({ "extension": row }));
    }
    assert_eq!((api.get("/v1/extensions/hosts").status, api.post("/v1/extensions", &first).status), (404, 405));
}
