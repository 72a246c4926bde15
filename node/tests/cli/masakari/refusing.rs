//! Rejected requests and callers, in Masakari's error format.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};

use super::asking::{Api, cluster, stopped};
use crate::lab::{Lab, failed, write};

#[test]
fn bad_requests_are_refused_in_masakaris_form() {
    let (_lab, api, _) = cluster();
    let segment = |fields: Value| json!({ "segment": fields }).to_string();
    let rack = |method: &str| segment(json!({"name": "rack-7", "recovery_method": method, "service_type": "COMPUTE"}));
    let table: [(&str, &str, String, u16, &str, &str); 15] = [
        ("POST", "/v1/segments", "".into(), 400, "badRequest", "None is not of type 'object'"),
        ("POST", "/v1/segments", "{\"segment\": {}} {}".into(), 400, "badRequest", "Malformed request body"),
        ("POST", "/v1/segments", segment(json!({})), 400, "badRequest", "'name' is a required property"),
        ("PUT", "/v1/segments/1", segment(json!({})), 400, "badRequest", "does not have enough properties"),
        ("POST", "/v1/segments", "{}".into(), 400, "badRequest", "'segment' is a required property"),
        ("POST", "/v1/segments", rack("AUTO"), 400, "badRequest", "'auto_priority', 'rh_priority']"),
        ("POST", "/v1/segments", rack("luck"), 400, "badRequest", "'luck' is not one of ['auto', 'reserved_host'"),
        ("POST", "/v1/segments", segment(json!({"colour": 1})), 400, "badRequest", "'colour' was unexpected"),
        ("POST", "/v1/segments", segment(json!({"enabled": true})), 400, "badRequest", "'enabled' was unexpected"),
        ("POST", "/v1/segments", rack("auto").replace("rack-7", "rack\\u001b[2J"), 400, "badRequest", "name"),
        ("POST", "/v1/segments", "x".repeat(114_689), 413, "overLimit", "Request is too large."),
        ("PATCH", "/v1/segments", "".into(), 405, "badMethod", "does not know the request method"),
        ("GET", "/v1/nonsense", "".into(), 404, "itemNotFound", "the API is at /v1"),
        ("GET", "/v1/notifications/1", "".into(), 404, "itemNotFound", "No notification with id 1."),
        ("GET", "/v1/segments?limit=x", "".into(), 400, "badRequest", "limit must be an integer"),
    ];
    for (method, path, body, status, key, why) in table {
        let answer = api.ask(method, path, &body);
        assert_eq!((answer.status, &answer.body[key]["code"]), (status, &json!(status)), "{method} {path} {answer:?}");
        let message = answer.body[key]["message"].as_str().unwrap_or_default();
        assert!(message.contains(why), "{method} {path}: {message}");
    }
    let asked = api.with("OpenStack-API-Version", "instance-ha 1.4").get("/v1/segments");
    assert_eq!((asked.status, asked.headers.get("openstack-api-version")), (406, None));
    assert_eq!(api.with("Content-Type", "text/xml").get("/v1/segments").status, 415);
    assert_eq!(api.with("Origin", "http://evil.example").post("/v1/segments", &json!({})).status, 403);
    assert_eq!(
        api.with("Host", "evil.example:15868").get("/v1/segments").status,
        403,
        "its name leads to this machine"
    );
    assert_eq!(api.get("/v1/segments").body, json!({"segments": []}), "nothing of it was done");
}

#[test]
fn answers_and_refusals_have_a_request_id_of_their_own_and_vary_with_the_microversion() {
    const GIVEN: &str = "req-11111111-1111-4111-8111-111111111111";
    let (_lab, api, _) = cluster();
    let api = api.with("X-OpenStack-Request-ID", GIVEN);
    let answers = [
        api.get("/v1/segments"),
        api.get("/v1/segments"),
        api.post("/v1/segments", &json!({})),
        api.with("Origin", "http://evil.example").get("/v1/segments"),
        api.get("/v1/notifications/1"),
        api.with("OpenStack-API-Version", "instance-ha 1.4").get("/v1/segments"),
    ];
    assert_eq!(answers.each_ref().map(|answer| answer.status), [200, 200, 400, 403, 404, 406]);
    let mut seen = BTreeSet::from([GIVEN]);
    for answer in &answers {
        let id = answer.headers["x-openstack-request-id"].as_str();
        let shape = |id: &str| id.replace(|letter: char| letter.is_ascii_hexdigit(), "0");
        assert_eq!((shape(id), seen.insert(id)), (shape(GIVEN), true), "{answer:?}");
        assert!(answer.headers["vary"].eq_ignore_ascii_case("OpenStack-API-Version"), "{answer:?}");
    }
}

#[test]
fn whoever_has_no_token_learns_the_versions_and_nothing_else() {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    const MONITOR: &str = "fedcba9876543210fedcba9876543210";
    let mut lab = Lab::empty();
    lab.found();
    write(&lab.path("tokens"), &format!("ada {TOKEN}\nhosts {MONITOR} monitor\n"));
    std::fs::set_permissions(lab.path("tokens"), Permissions::from_mode(0o600)).expect("its owner may");
    let api = Api::open(&lab, "c1", "masakari_tokens = \"tokens\"\n");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    for path in ["/", "/v1", "/v1/", "/healthcheck"] {
        assert_eq!(api.get(path).status, 200, "{path}");
    }
    let version = api.get("/v1").body["version"].clone();
    assert_eq!((&version["version"], &version["min_version"]), (&json!("1.3"), &json!("1.0")));
    assert_eq!(version["links"][0]["href"], json!(format!("http://{}/v1/", api.address)));
    for stranger in [api.clone(), api.with("X-Auth-Token", &TOKEN[1..])] {
        let refused = stranger.get("/v1/segments");
        assert_eq!((refused.status, &refused.body["error"]["title"]), (401, &json!("Unauthorized")));
        assert!(refused.headers.contains_key("www-authenticate"));
    }
    api.with("X-Auth-Token", TOKEN).segment("rack-7");
    let basic = |name: &str| api.with("Authorization", &format!("Basic {}", BASE64.encode(format!("{name}:{TOKEN}"))));
    assert_eq!((basic("ada").get("/v1/segments").status, basic("bob").get("/v1/segments").status), (200, 401));
    let of_a_page = basic("ada").with("Origin", "http://evil.example").get("/v1/segments");
    assert_eq!(of_a_page.status, 403, "a browser shows a password by itself");
    let events = lab.must(&["-o", "json", "event", "list"]);
    assert!(events.contains("operator masakari/ada"), "the history says who it was: {events}");

    let monitor = api.with("X-Auth-Token", MONITOR);
    assert_eq!(monitor.get("/v1/notifications").status, 200);
    assert_eq!(monitor.post("/v1/notifications", &stopped("compute01", 1)).status, 400, "nobody knows that host");
    let refused = monitor.get("/v1/segments");
    let why = "Policy doesn't allow os_masakari_api:segments:index to be performed. The token of 'hosts' is a monitor's: it may send and read notifications.";
    assert_eq!((refused.status, &refused.body["forbidden"]["message"]), (403, &json!(why)));
}

#[test]
fn an_api_that_anybody_could_use_is_not_opened() {
    let lab = Lab::empty();
    lab.found();
    let written = std::fs::read_to_string(lab.path("c1/controller.toml")).expect("it was written");
    write(&lab.path("c.toml"), &format!("masakari_listen = \"0.0.0.0:15868\"\n{written}"));
    let expected = "error: c.toml: masakari_listen is 0.0.0.0:15868, which other machines can reach, but no authentication \
                    is set; add masakari_tokens, masakari_client_ca or masakari_keystone, or listen on 127.0.0.1:15868\n";
    assert_eq!(lab.run(&["controller", "run", "--config", "c.toml"]), failed(2, expected));
    write(&lab.path("c.toml"), &format!("masakari_listen = \"127.0.0.1:0\"\n{written}"));
    assert_eq!(lab.run(&["config", "validate", "c.toml"]).code, 2);
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn whoever_sends_many_changes_at_once_is_told_to_ask_again() {
        let (_lab, api, _) = cluster();
        let refused = OnceLock::new();
        let flood = || {
            let answers =
                (0..1000).take_while(|_| refused.get().is_none()).map(|_| api.post("/v1/segments", &json!({})));
            answers.filter(|answer| answer.status != 400).for_each(|answer| drop(refused.set(answer)));
        };
        std::thread::scope(|scope| (0..32).for_each(|_| drop(scope.spawn(flood))));
        let refused = refused.get().expect("32 at once are more than may wait");
        assert_eq!((&refused.body["overLimit"]["code"], refused.headers["retry-after"].as_str()), (&json!(429), "1"));
        api.segment("rack-7");
    }
}
