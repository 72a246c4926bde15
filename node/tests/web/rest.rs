//! The REST API: its documents, tokens, retries, pages and stream.

use std::process::Command;

use serde_json::{Value, json};

use crate::http::{Http, RUNTIME};
use crate::lab::write;
use crate::receiver::cached;
use crate::site::{GUEST, Site, words};

fn must(api: &Http, method: &str, path: &str, body: &Value) -> Value {
    let answer = api.send(method, path, &[], &body.to_string());
    assert_eq!(answer.status, 200, "{method} {path}: {answer:?}");
    answer.json()
}

#[test]
fn a_token_has_its_role_until_it_expires_or_is_revoked() {
    let site = Site::start(1);
    let [operator, reader] = ["operator", "read-only"].map(|role| site.api(1, role));
    let refused = reader.send("POST", "/segments", &[], r#"{"name":"rack"}"#);
    assert_eq!((refused.status, refused.header("content-type")), (403, "application/problem+json"));
    must(&operator, "POST", "/segments", &json!({"name": "rack"}));
    assert_eq!(reader.get("/events?type=segment").json()["items"][0]["by"], "operator api:operator");

    let brief = format!("Bearer {}", site.must("api-token create brief --ttl 1ms").trim());
    assert_eq!(Http::new(&reader.base, ("authorization", brief), None).get("/status").status, 401);
    site.must("api-token revoke read-only");
    assert_eq!([reader.get("/status").status, operator.get("/status").status], [401, 200]);
    assert_eq!(reader.get("/openapi.json").json()["openapi"], "3.1.0");
}

#[test]
fn a_retry_changes_nothing_more_and_bad_requests_name_their_cause() {
    let site = Site::start(1);
    let api = site.api(1, "operator");
    let create = |key| api.send("POST", "/segments", &[("idempotency-key", key)], r#"{"name": "rack"}"#).status;
    assert_eq!(must(&api, "POST", "/segments?dryRun=true", &json!({"name": "rack"}))["kind"], "DryRun");
    assert_eq!([create("one"), create("one"), create("two")], [200, 200, 409]);
    must(&api, "DELETE", "/segments/rack", &json!({}));
    assert_eq!((create("one"), api.get("/segments").json()["total"].as_u64()), (200, Some(0)));

    let (deep, large) = ("[".repeat(5000), " ".repeat(70_000));
    for (method, path, body, status, cause) in [
        ("POST", "/segments", r#"{"name": "a", "failureThreshold": "3"}"#, 400, "field 'failureThreshold'"),
        ("POST", "/segments", r#"{"name": "a", "haenabled": true}"#, 400, "unknown field `haenabled`"),
        ("POST", "/segments?dryrun=true", r#"{"name": "a"}"#, 400, "unknown field `dryrun`"),
        ("POST", "/disarm", r#"{"reason": " "}"#, 400, "give a reason"),
        ("POST", "/disarm", &deep, 400, "not a JSON object"),
        ("POST", "/disarm", &large, 413, "at most 65536 bytes"),
        ("GET", "/hosts/host9", "", 404, "host9"),
        ("GET", "/hosts?limit=5001", "", 400, "1 to 5000"),
        ("GET", "/host", "", 404, "no such path"),
        ("PUT", "/status", "", 405, "openapi.json"),
    ] {
        let answer = api.send(method, path, &[], body);
        assert!(answer.status == status && answer.json()["detail"].to_string().contains(cause), "{path}: {answer:?}");
    }
}

#[test]
fn lists_come_in_pages_and_events_as_a_stream_that_resumes() {
    let site = Site::start(1);
    let api = site.api(1, "read-only");
    ["a", "b", "c"].iter().for_each(|name| drop(site.must(&format!("segment create {name}"))));
    let first = api.get("/events?type=segment&limit=2").json();
    let next = first["next"].as_str().and_then(|next| next.strip_prefix("/api/v1")).expect("a next page");
    let second = api.get(next).json();
    assert_eq!(
        json!([first["total"], second["items"][0]["message"], second["next"]]),
        json!([3, "segment c created", null])
    );

    let seen = first["items"][1]["sequence"].to_string();
    let mut stream = api.open("GET", "/events/stream?type=segment", &[("last-event-id", &seen)], "");
    site.must("segment create d");
    let mut text = String::new();
    while !text.contains("segment d created") {
        text += &String::from_utf8_lossy(&RUNTIME.block_on(stream.chunk()).expect("a stream").expect("it goes on"));
    }
    assert!(text.starts_with("id: ") && text.contains("segment c created") && !text.contains("segment b"), "{text}");
    site.must("api-token revoke read-only");
    site.must("segment create e");
    assert_eq!(RUNTIME.block_on(stream.chunk()).expect("a stream"), None);
}

#[test]
fn a_repeated_edit_of_rules_undoes_no_later_edit() {
    let site = Site::start(1);
    let api = site.api(1, "operator");
    must(&api, "POST", "/segments", &json!({"name": "cloud", "instances": "nova"}));
    let edit = || {
        api.send("PATCH", "/segments/cloud", &[("idempotency-key", "one")], r#"{"rules": {"max_restart_attempts": 5}}"#)
    };
    assert_eq!(edit().status, 200);
    must(
        &api,
        "PATCH",
        "/segments/cloud",
        &json!({"rules": {"max_restart_attempts": 7, "ignore_instances_in_error_state": true}}),
    );
    let later = api.get("/segments/cloud/recovery").text;
    assert_eq!(edit().status, 200);
    assert_eq!(api.get("/segments/cloud/recovery").text, later);
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_follower_sets_a_site_up_and_answers_with_the_documents_of_the_command_line() {
        let mut site = Site::start(3);
        site.add_hosts();
        let api = site.api(site.leader() % 3 + 1, "operator");
        must(&api, "POST", "/segments", &json!({"name": "rack", "checkIntervalMs": 20_000}));
        for (number, (bmc, _)) in &site.hosts {
            api.until(&format!("/hosts/host{number}"), "a4b5c6d7e80");
            must(&api, "PATCH", &format!("/hosts/host{number}"), &json!({"segment": "rack"}));
            let device = json!({"driver": "ipmi", "address": bmc.address, "user": "admin", "password": "s3cret"});
            must(&api, "POST", &format!("/hosts/host{number}/devices"), &device);
            api.until(&format!("/hosts/host{number}"), r#""state":"up""#);
        }
        assert_eq!(must(&api, "POST", "/hosts/host2/fence-test", &json!({}))["items"][0]["answer"], "power is on");
        assert!(api.get("/whatif?hosts=host2").json()["items"][0]["held"].to_string().contains("never been armed"));
        must(&api, "POST", "/arm", &json!({"reason": "test", "despite": "the test driver has no start guard"}));
        must(&api, "PATCH", "/segments/rack", &json!({"method": "rh_priority", "reservedHosts": ["host3"]}));
        let guest = api.get("/instances").json()["items"][0]["id"].as_str().expect("an id").to_string();
        must(&api, "PATCH", &format!("/instances/{guest}"), &json!({"priority": 900}));
        api.until("/instances", r#""priority":900"#);
        let refused = api.send("POST", "/hosts/host2/power-off", &[], r#"{"reason": "test"}"#);
        assert!(refused.status == 409 && refused.text.contains("it runs 1 guest(s)"), "{refused:?}");

        let foreseen = api.get("/whatif?hosts=host2").json()["items"][0]["guests"][0].clone();
        assert_eq!([&foreseen["name"], &foreseen["target"]], [GUEST, "host3"]);
        assert_eq!(site.lab.run(&words("whatif host1 host2 --check")).code, 4);
        site.cut_power(2);
        api.until("/events?type=instance", "recovery of host2 finished");
        api.until("/instances", r#""owner":"host3""#);
        for (path, command) in [
            ("/segments", "segment list"),
            ("/settings", "settings show"),
            ("/fences", "fence status"),
            ("/instances", "instance list"),
            ("/events?host=host2&status=warning", "event list --host host2 --status warning"),
            ("/whatif?hosts=host3", "whatif host3"),
            ("/api-tokens", "api-token list"),
        ] {
            let (mut document, printed) = (api.get(path).json(), site.must(&format!("{command} -o json")));
            assert!(
                document.as_object_mut().and_then(|keys| keys.remove("total")).is_some_and(|total| total != 0),
                "{path}"
            );
            assert_eq!(document, serde_json::from_str::<Value>(&printed).expect("a document"));
        }
        assert!(!api.get("/devices").text.contains("s3cret"));
    }

    /// Requests with generated addresses would make the controller connect to them, so those operations only get the
    /// requests of the other tests. So does revoking a token, with which the fuzzer would lock itself out.
    #[test]
    #[ignore = "needs schemathesis"]
    fn schemathesis_finds_no_answer_that_the_document_does_not_describe() {
        let site = Site::armed(1);
        let api = site.api(1, "operator");
        let config = "[dictionaries]\nhost.values = ['host1', 'host2']\nsegment.values = ['rack']\n[parameters]\n\
            'path.host' = { dictionary = 'host', probability = 0.8 }\n'path.segment' = { dictionary = 'segment', probability = 0.8 }\n";
        write(&site.lab.path("schemathesis.toml"), config);
        let place = std::env::var("QUORUMFENCE_TEST_WEB").expect("deploy/cargo.sh sets it");
        let connects = "^(enrol_a_host.*|(add|change)_a_fencing_device|set_a_notification_target|follow_events|revoke_an_api_token)$";
        let checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
        let ran = Command::new(format!("{place}/../schemathesis/bin/schemathesis"))
            .args([
                "run",
                &format!("{}/openapi.json", api.base),
                "--url",
                &api.base,
                "--exclude-operation-id-regex",
                connects,
            ])
            .args(["--header", &format!("Authorization: {}", api.credential.1), "--checks", checks])
            .args(words("--max-examples 10 --seed 7 --suppress-health-check all --phases coverage,fuzzing"))
            .current_dir(site.lab.path(""))
            .output()
            .expect("'deploy/test.sh cluster' installs schemathesis");
        let said = String::from_utf8_lossy(&ran.stdout);
        assert!(ran.status.success() && said.contains("Tested: 82"), "{said}{}", String::from_utf8_lossy(&ran.stderr));
        assert_eq!(api.get("/settings").status, 200, "the token was valid to the end");
    }

    #[test]
    #[ignore = "needs openapi-python-client"]
    fn a_generated_client_has_no_warning_and_gets_named_types() {
        let site = Site::start(1);
        let api = site.api(1, "operator");
        write(&site.lab.path("openapi.json"), &api.get("/openapi.json").text);
        let programs = cached("openapi-client/bin");
        let run = |program: &str, arguments: &[&str]| {
            let mut command = Command::new(programs.join(program));
            // The generator formats its output with ruff.
            command.args(arguments).current_dir(site.lab.path("")).env("PATH", &programs).env("NO_PROXY", "*");
            let ran = command.output().expect("'deploy/test.sh cluster' installs it");
            let said = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
            assert!(ran.status.success(), "{said}");
            said.into_owned()
        };
        run(
            "openapi-python-client",
            &words("generate --path openapi.json --meta none --output-path generated --fail-on-warning"),
        );
        let models = std::fs::read_dir(site.lab.path("generated/models")).expect("a folder");
        let names =
            Vec::from_iter(models.map(|entry| entry.expect("a file").file_name().to_string_lossy().into_owned()));
        assert!(
            names.contains(&"drain_step.py".into()) && !names.iter().any(|name| name.contains("response_")),
            "{names:?}"
        );

        let script = "import sys, generated\n\
            from generated.api.segments import create_a_segment, show_a_segment\n\
            from generated.models import SegmentRequest\n\
            client = generated.AuthenticatedClient(sys.argv[1], token=sys.argv[2])\n\
            print(type(create_a_segment.sync(client=client, body=SegmentRequest(name='rack'))).__name__)\n\
            print(type(show_a_segment.sync('rack', client=client).items[0]).__name__)";
        let token = api.credential.1.trim_start_matches("Bearer ");
        assert_eq!(run("python3", &["-c", script, &api.base, token]), "ChangeDocument\nSegmentView\n");
    }
}
