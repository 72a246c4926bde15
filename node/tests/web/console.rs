//! The console without a browser: access, forms, and what it shows without a quorum.

use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::first_day::write_certificate;
use crate::form::Form;
use crate::http::{Answer, Http};
use crate::lab::write;
use crate::site::{Site, words};

#[test]
fn a_link_works_once_and_a_login_ends_with_its_certificate_or_a_logout() {
    let site = Site::start(1);
    let link = site.readers_link(1);
    let (base, path) = link.split_at(link.find("/login/").expect("a link"));
    let stranger = Http::new(base, ("cookie", String::new()), None);
    assert_eq!([stranger.get("/").status, stranger.get(path).status, stranger.get(path).status], [401, 200, 200]);
    let reader = Http::log_in(&link, None);
    assert_eq!(stranger.send("POST", path, &[], "").status, 401);
    let page = reader.get("/");
    assert!(page.text.contains("bob") && page.header("content-security-policy").starts_with("default-src 'none';"));
    assert_eq!(reader.get("/api/v1/status").status, 401, "a cookie is no API token");

    let operator = Http::log_in(&site.link(1), None);
    site.must("cert revoke bob.reader --yes");
    reader.until("/", "your login has ended");
    let csrf = Form::open(&operator, "/cluster/disarm").fields["csrf"].clone();
    assert_eq!(operator.send("POST", "/logout", &[], &format!("csrf={csrf}")).status, 303);
    assert_eq!(operator.get("/").status, 401);

    let guesses = Vec::from_iter((0..10).map(|_| stranger.send("POST", "/login/guess", &[], "").status));
    assert_eq!(guesses[8..], [401, 429]);
}

#[test]
fn the_cluster_key_is_replaced_in_the_console_and_over_rest_and_that_ends_logins() {
    let site = Site::start(1);
    let session = Http::log_in(&site.link(1), None);
    let typed = [("reason", "a disk was stolen"), ("confirm", "lab")];
    assert_eq!(Form::open(&session, "/cluster/rotate-key").send(&session, &typed).status, 303);
    let api = site.api(1, "operator");
    let first = api.until("/cluster-key", "finished").text;
    assert_eq!(session.get("/").status, 401);

    assert_eq!(api.send("POST", "/cluster-key/rotate", &[], r#"{"reason": "once more"}"#).status, 200);
    assert_ne!(api.until("/cluster-key", "finished").text, first);
    assert_eq!(Http::log_in(&site.link(1), None).get("/controllers").status, 200);
}

#[test]
fn neither_a_reader_nor_another_site_changes_anything() {
    let site = Site::start(1);
    let [operator, reader] = [site.link(1), site.readers_link(1)].map(|link| Http::log_in(&link, None));
    let form = Form::open(&operator, "/cluster/new-segment");
    let own = Form::open(&reader, "/events").fields["csrf"].clone();
    assert_eq!(reader.get(&form.path).status, 403);
    assert_eq!(form.send(&reader, &[("name", "rack"), ("csrf", &own)]).status, 403);
    assert!(!reader.get("/segments").text.contains("Create segment"));
    assert_eq!(form.send(&operator, &[("name", "rack"), ("csrf", &own)]).status, 403);
    let body = format!("name=rack&csrf={}", form.fields["csrf"]);
    assert_eq!(operator.send("POST", &form.path, &[("sec-fetch-site", "same-site")], &body).status, 403);
    assert_eq!(form.send(&operator, &[("name", &"a".repeat(70_000))]).status, 413);
    assert_eq!(operator.send("POST", "/demo/kill-leader/now", &[], &body).status, 404, "only the demo has buttons");
    assert_eq!(site.lab.items(&["segment", "list"]), json!([]));
}

#[test]
fn a_wrong_value_is_shown_at_its_field_and_an_edit_of_stale_data_is_refused() {
    let site = Site::start(1);
    let session = Http::log_in(&site.link(1), None);
    let error_at = |page: &Answer, field: &str| {
        assert!(page.text.contains(&format!("id=\"about-{field}\"><p class=\"bad error\">")), "{}", page.text);
    };
    let create = Form::open(&session, "/cluster/new-segment");
    let wrong = create.send(&session, &[("name", "rack"), ("checkIntervalMs", "\"soon")]);
    error_at(&wrong, "checkIntervalMs");
    assert!(wrong.status == 400 && wrong.text.contains("value=\"rack\"") && wrong.text.contains("value=\"&#34;soon\""));
    error_at(&create.send(&session, &[("name", "Rack 1")]), "name");
    error_at(&Form::open(&session, "/cluster/settings").send(&session, &[("stormWindowMs", "1s")]), "stormWindowMs");
    error_at(&session.get("/events?since=lately"), "since");
    for _twice in 0..2 {
        assert_eq!(create.send(&session, &[("name", "rack"), ("method", "rh_priority")]).status, 303);
    }

    let segment = || site.lab.items(&["segment", "list"])[0].clone();
    let edit = Form::open(&session, "/segments/rack/edit");
    site.must("segment set rack --failure-threshold 7");
    let stale = edit.send(&session, &[("haEnabled", "off")]);
    assert!(stale.status == 409 && stale.text.contains("value=\"7\"") && stale.text.contains("High availability: off"));
    assert_eq!(segment()["haEnabled"], true);
    let edit = Form::open(&session, &edit.path);
    error_at(&edit.send(&session, &[("checkIntervalMs", "1ms")]), "checkIntervalMs");
    let question = edit.send(&session, &[("haEnabled", "off")]);
    assert!(question.text.contains("it is not fenced") && question.text.contains("Type rack to confirm"));
    assert_eq!(segment()["haEnabled"], true);
    assert_eq!(
        edit.send(&session, &[("haEnabled", "off"), ("reason", "a new switch"), ("confirm", "rack")]).status,
        303
    );
    assert_eq!(
        [&segment()["haEnabled"], &segment()["failureThreshold"], &segment()["method"]],
        [&json!(false), &json!(7), &json!("rh_priority")]
    );

    let delete = Form::open(&session, "/segments/rack/delete");
    error_at(&delete.send(&session, &[("confirm", "rack")]), "reason");
    error_at(&delete.send(&session, &[("confirm", "rac"), ("reason", "unused")]), "confirm");
    assert_eq!(delete.send(&session, &[("confirm", "rack"), ("reason", "unused")]).status, 303);
    let events = site.lab.items(&words("event list --type cluster --since 1h"));
    let last = events.as_array().and_then(|all| all.last()).expect("an event");
    assert_eq!([&last["by"], &last["message"]], ["operator admin", "asked to delete segment rack: unused"]);
}

#[test]
fn over_https_the_cookie_is_secure() {
    let mut site = Site::start(1);
    let config = write_certificate(&site);
    site.kill_controller(1);
    site.run_controller(1, &config);
    let certificate = std::fs::read_to_string(site.lab.path("console.pem")).expect("it was written");
    let session = Http::log_in(&site.link(1), Some(&certificate));
    assert!(session.base.starts_with("https://") && session.credential.1.starts_with("__Host-"), "{session:?}");
    assert_eq!(session.get("/").status, 200);
}

/// A fence agent whose outlets all read On.
const PDU: &str = r#"#!/bin/sh
cat >/dev/null
echo '<resource-agent><parameter name="plug"/><action name="status"/><action name="off"/></resource-agent>'
"#;

#[test]
fn an_outlet_without_a_level_joins_the_other_outlets_in_every_front_end() {
    let mut site = Site::start(1);
    let agent = site.lab.path("fence_own");
    write(&agent, PDU);
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).expect("it is there");
    site.kill_controller(1);
    site.run_controller(1, &format!("fence_agents = ['{}']", agent.display()));
    let session = Http::log_in(&site.link(1), None);
    write(&site.lab.path("site.yaml"), "{segments: [{name: rack}], hosts: [{name: a, segment: rack}]}");
    site.must("site apply site.yaml --yes");

    let first = site.must("host device add a --agent fence_own --option plug=1");
    assert!(first.contains("No level was given, so the outlet begins level 1"), "{first}");
    site.must("fence vouch a --level 1 --reason traced --yes");
    // Without a plug it is no outlet, and begins level 2.
    site.must("host device add a --agent fence_own");

    let preview = site.must("host device add a --agent fence_own --option plug=2 --dry-run");
    assert!(preview.contains("level 1 becomes") && preview.contains("needs a drill"), "{preview}");

    let body = r#"{"driver": "agent", "options": {"agent": "fence_own", "plug": "2"}}"#;
    let second = site.api(1, "operator").send("POST", "/hosts/a/devices", &[], body).text;
    assert!(second.contains("joins the others in level 1") && second.contains("no fence uses it yet"), "{second}");
    let typed = [("driver", "agent"), ("options", "agent=fence_own\nplug=3")];
    assert_eq!(Form::open(&session, "/hosts/a/add-device").send(&session, &typed).status, 303);

    let listed = site.must("host device list --columns device,wiring");
    assert_eq!(
        Vec::from_iter(listed.split_whitespace().skip(2)).join(" "),
        "1.1 unconfirmed 1.2 unconfirmed 1.3 unconfirmed 2.1 unconfirmed"
    );
}

#[test]
#[ignore = "needs fence_dummy"]
fn outlets_are_put_into_one_level_and_vouched_for_in_the_console_and_over_rest() {
    let mut site = Site::start(1);
    site.kill_controller(1);
    site.run_controller(1, "fence_agents = ['fence_dummy']");
    let session = Http::log_in(&site.link(1), None);
    write(&site.lab.path("site.yaml"), "{segments: [{name: rack}], hosts: [{name: a, segment: rack}]}");
    site.must("site apply site.yaml --yes");
    let add = |option: &str| {
        let options = format!("agent=fence_dummy\n{option}");
        Form::open(&session, "/hosts/a/add-device").send(&session, &[("driver", "agent"), ("options", &options)])
    };
    for feed in ["left", "right"] {
        assert_eq!(add(&format!("status_file={}", site.lab.path(feed).display())).status, 303);
    }
    let listed = || {
        site.must("host device list --columns device,wiring").split_whitespace().skip(2).collect::<Vec<_>>().join(" ")
    };
    let api = site.api(1, "operator");
    let vouch = |level, body| api.send("POST", &format!("/hosts/a/levels/{level}/vouch"), &[], body).status;
    let reason = r#"{"reason": "traced"}"#;
    assert_eq!([vouch(1, "{}"), vouch(3, reason), vouch(1, reason)], [400, 404, 200]);
    assert_eq!(listed(), "1.1 vouched 2.1 unconfirmed");

    let stale = Form::open(&session, "/hosts/a/levels/1/vouch");
    assert_eq!(Form::open(&session, "/hosts/a/devices/2.1/edit").send(&session, &[("level", "1")]).status, 303);
    let word = [("confirm", "a"), ("reason", "traced both")];
    assert_eq!(stale.send(&session, &word).status, 409);
    assert_eq!(listed(), "1.1 unconfirmed 1.2 unconfirmed");
    assert_eq!(Form::open(&session, &stale.path).send(&session, &word).status, 303);
    assert_eq!(listed(), "1.1 vouched 1.2 vouched");
    assert!(site.must("event list").contains("vouches: traced both"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_rule_is_made_edited_and_deleted_and_survives_an_export() {
    let site = Site::armed(1);
    let session = Http::log_in(&site.link(1), None);
    let guest = site.lab.items(&words("instance list"))[0]["id"].as_str().expect("a UUID").to_string();
    let create = Form::open(&session, "/cluster/new-rule");
    let typed = [("name", "licence"), ("kind", "hosts"), ("guests", &guest), ("label", "rack=a")];
    let unknown = create.send(&session, &typed);
    assert!(unknown.status == 400 && unknown.text.contains("rack=a"), "{unknown:?}");

    assert_eq!(Form::open(&session, "/hosts/host1/labels").send(&session, &[("labels", "rack=a")]).status, 303);
    assert_eq!(Form::open(&session, &create.path).send(&session, &typed).status, 303);
    let list = session.get("/rules").text;
    assert!(list.contains("BROKEN") && list.contains("alert(1)") && !list.contains("<script>alert"), "{list}");
    assert_eq!(Form::open(&session, "/rules/licence/edit").send(&session, &[("hard", "on")]).status, 303);
    let api = site.api(1, "operator");
    let rules = || api.get("/rules").json()["items"].clone();
    let made = rules();
    assert_eq!([&made[0]["hard"], &made[0]["label"]], [&json!(true), &json!("rack=a")]);

    write(&site.lab.path("site.yaml"), &site.must("site export"));
    assert_eq!(Form::open(&session, "/rules/licence/delete").send(&session, &[]).status, 303);
    assert_eq!(rules(), json!([]));
    site.must("site apply site.yaml --yes");
    assert_eq!(rules(), made);
}

#[test]
fn the_doctor_names_a_controller_that_started_without_its_secret_for_single_sign_on() {
    let mut site = Site::start(1);
    site.kill_controller(1);
    let sign_on = "[console_sso]\nissuer = 'http://127.0.0.1:9'\nclient_id = 'quorumfence'\n\
                   client_secret_file = '/nonexistent/secret'\noperator_groups = ['ops']";
    site.run_controller(1, sign_on);
    let found = site.lab.eventually(&["doctor"], |ran| ran.out.contains("single sign-on is off at controller-1"));
    assert!(found.out.contains("/nonexistent/secret"), "{found:?}");
}

#[test]
fn a_guests_own_restart_attempts_are_dropped_by_emptying_the_field_or_by_a_word() {
    let site = Site::armed(1);
    let listed = site.lab.eventually(&words("instance list"), |ran| ran.out.contains("host2"));
    let id = site.lab.items(&words("instance list"))[0]["id"].as_str().expect(&listed.out).to_string();
    let has_own = |is_so: bool| {
        site.lab.eventually(&["instance", "show", &id], |ran| ran.out.contains("restart attempts") == is_so);
    };
    let session = Http::log_in(&site.link(1), None);
    site.must(&format!("instance set {id} --max-restart-attempts 5"));
    has_own(true);
    let path = format!("/instances/{id}/edit");
    session.until(&path, r#"value="5""#);
    let emptied = Form::open(&session, &path).send(&session, &[("maxRestartAttempts", "")]);
    assert_eq!(emptied.status, 303, "{emptied:?}");
    has_own(false);

    site.must(&format!("instance set {id} --max-restart-attempts 0"));
    has_own(true);
    site.must(&format!("instance set {id} --max-restart-attempts default"));
    has_own(false);
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn a_follower_takes_changes_and_stays_readable_and_marked_without_a_quorum() {
        let mut site = Site::start(3);
        let leader = site.leader();
        let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let session = Http::log_in(&site.link(follower), None);
        assert_eq!(Form::open(&session, "/cluster/new-segment").send(&session, &[("name", "rack")]).status, 303);
        assert_eq!(Form::open(&session, "/cluster/settings").send(&session, &[("stormFencesMax", "9")]).status, 303);
        assert!(!session.until("/", "3 of 3").text.contains("reaches no quorum"));

        site.kill_controller(leader);
        site.kill_controller(other);
        let late = Http::log_in(&site.link(follower), None);
        assert!(late.until("/segments", "reaches no quorum").text.contains(">rack<"));
        for path in [
            "/",
            "/hosts",
            "/instances",
            "/incidents",
            "/events",
            "/notifications",
            "/readiness",
            "/controllers",
            "/settings",
            "/audit",
        ] {
            let page = late.get(path);
            assert!(page.status == 200 && page.text.contains("reaches no quorum"), "{path}: {page:?}");
        }
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_stopped_guest_is_moved_over_rest_and_in_the_console() {
        let site = Site::armed(1);
        let listed = site.lab.eventually(&words("instance list"), |ran| ran.out.contains("host2"));
        let id = site.lab.items(&words("instance list"))[0]["id"].as_str().expect(&listed.out).to_string();
        site.must(&format!("instance stop {id} --force"));
        let arrives_on = |host: &str| site.lab.eventually(&words("instance list"), |ran| ran.out.contains(host));

        let api = site.api(1, "operator");
        let path = format!("/instances/{id}/move");
        assert_eq!(api.send("POST", &path, &[], r#"{"to": "host1", "live": true}"#).status, 400);
        let moved = api.send("POST", &path, &[], r#"{"to": "host1"}"#);
        assert_eq!(moved.status, 200, "{moved:?}");
        arrives_on("host1");

        let session = Http::log_in(&site.link(1), None);
        let moved = Form::open(&session, &path).send(&session, &[("to", "host3")]);
        assert_eq!(moved.status, 303, "{moved:?}");
        arrives_on("host3");
    }
}
