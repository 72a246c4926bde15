//! The console's lists, and the changes that its forms make.

use serde_json::json;

use crate::form::Form;
use crate::http::Http;
use crate::lab::write;
use crate::receiver::{KEY, Receiver};
use crate::site::{Site, words};

#[track_caller]
fn save(session: &Http, path: &str, typed: &[(&str, &str)]) {
    let answer = Form::open(session, path).send(session, typed);
    assert_eq!(answer.status, 303, "{}", answer.text);
}

/// Returns these texts in the order in which a page has them.
fn in_order<const N: usize>(session: &Http, path: &str, mut texts: [&'static str; N]) -> [&'static str; N] {
    let page = session.get(path).text;
    texts.sort_by_key(|text| page.find(&format!(">{text}<")).unwrap_or_else(|| panic!("{text} is not in {page}")));
    texts
}

#[test]
fn a_segment_joins_a_location_and_shows_what_it_inherits() {
    let site = Site::start(1);
    let session = Http::log_in(&site.link(1), None);
    let segment = || {
        let listed = site.lab.items(&words("segment list"));
        json!(["location", "haEnabled", "failureThreshold", "inherited"].map(|key| listed[0][key].clone()))
    };
    site.must("segment create rack --failure-threshold 9");
    save(&session, "/cluster/new-location", &[("name", "dc"), ("failureThreshold", "5")]);
    save(&session, "/segments/rack/edit", &[("location", "dc")]);
    assert_eq!(segment(), json!(["dc", true, 9, ["ha", "evacuation"]]));
    assert!(session.get("/locations").text.contains("rack (own failure-threshold)"));

    save(&session, "/segments/rack/edit", &[("inherit.failure-threshold", "on")]);
    assert!(session.get("/segments").text.contains("5 x 30s (inherited)"));
    let question = Form::open(&session, "/locations/dc/edit").send(&session, &[("haEnabled", "off")]);
    assert!(question.text.contains("Type dc to confirm"), "{question:?}");
    save(&session, "/locations/dc/edit", &[("haEnabled", "off"), ("confirm", "dc")]);
    assert_eq!(segment(), json!(["dc", false, 5, ["ha", "failure-threshold", "evacuation"]]));

    save(&session, "/segments/rack/edit", &[("location", "")]);
    assert_eq!(segment(), json!([null, false, 5, []]));
    save(&session, "/locations/dc/delete", &[("confirm", "dc"), ("reason", "closed")]);
    assert_eq!(site.lab.items(&words("location list")), json!([]));
}

#[test]
fn a_target_is_edited_without_showing_or_losing_its_secrets() {
    let site = Site::start(1);
    let receiver = Receiver::start();
    let session = Http::log_in(&site.link(1), None);
    let url = format!("http://{}/private-path", receiver.address);
    let typed = [("name", "pager"), ("url", url.as_str()), ("secret", KEY), ("topics.host.down", "on")];
    save(&session, "/new-target/webhook", &typed);
    assert!(Form::open(&session, "/new-target/webhook").send(&session, &typed).text.contains("pager exists"));
    let page = session.get("/targets/pager/edit").text;
    assert!(!page.contains(KEY) && !page.contains("private-path"), "{page}");

    let moved = Form::open(&session, "/targets/pager/edit").send(&session, &[("url", &format!("{url}/other"))]);
    assert!(moved.status == 400 && moved.text.contains("never used with another URL"), "{moved:?}");
    save(&session, "/targets/pager/edit", &[("topics.host.up", "on")]);
    write(&site.lab.path("key"), KEY);
    let target = format!(
        "{{name: pager, protocol: webhook, url: '{url}', secret: {{file: key}}, topics: [host.down, host.up]}}"
    );
    write(&site.lab.path("site.yaml"), &format!("notifications: [{target}]"));
    let plan = site.lab.run(&words("site apply site.yaml --dry-run"));
    assert!((plan.out.clone() + &plan.err).contains("The cluster matches the file."), "{plan:?}");

    save(&session, "/targets/pager/remove", &[("confirm", "pager"), ("reason", "retired")]);
    let mail = [
        ("name", "ops"),
        ("url", "smtp://127.0.0.1:1"),
        ("from", "ha@example.org"),
        ("to", "a@example.org\r\nb@example.org"),
    ];
    save(&session, "/new-target/mail", &mail);
    let listed = site.lab.items(&words("notify list"));
    assert!(
        listed[1].is_null() && listed[0]["destination"].to_string().contains("a@example.org, b@example.org"),
        "{listed}"
    );
}

#[test]
fn a_heading_sorts_all_pages_of_a_table() {
    let site = Site::start(1);
    let hosts = Vec::from_iter((1..=101).map(|number| format!("{{name: h{number}}}"))).join(", ");
    write(
        &site.lab.path("site.yaml"),
        &format!("{{segments: [{{name: a}}], defaults: {{segment: a}}, hosts: [{hosts}]}}"),
    );
    site.must("site apply site.yaml --yes");
    let session = Http::log_in(&site.link(1), None);
    assert_eq!(in_order(&session, "/hosts?sort=host", ["h10", "h2", "h100"]), ["h2", "h10", "h100"]);
    assert_eq!(in_order(&session, "/hosts?sort=-host", ["h2", "h101"]), ["h101", "h2"]);
    let last = session.get("/hosts?sort=-host&page=2").text;
    assert!(last.contains(">h1<") && last.contains("aria-sort=\"descending\"") && !last.contains(">h2<"), "{last}");
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn the_overview_makes_no_forecast_for_a_guest_that_is_in_recovery() {
        let mut site = crate::protection::green(1);
        let session = Http::log_in(&site.link(1), None);
        let guest = site.lab.items(&words("instance list"))[0]["id"].as_str().expect("a UUID").to_string();
        site.must("host label host2 licence=yes");
        site.must(&format!("rule set licence hosts {guest} --label licence=yes --hard"));
        session.until("/", "1 would NOT");

        site.cut_power(2);
        let overview = session.until("/", "1 down now").text;
        assert!(!overview.contains("would NOT"), "{overview}");
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn several_guests_are_protected_at_once_and_their_recovery_is_found_by_its_topic() {
        let mut site = Site::start(1);
        let domain = |name| {
            format!("<domain type='test'><name>{name}</name><memory>65536</memory><os><type>hvm</type></os></domain>")
        };
        site.add_hosts_with(&["db", "scratch", "web"].map(domain).concat());
        site.enrol(&[1, 2, 3]);
        site.must("arm --reason test --despite test-driver");
        let session = Http::log_in(&site.link(1), None);
        assert!(session.until("/hosts", "db, scratch, web").text.contains("value=\"256\" aria-hidden"));

        let scratch = site.lab.items(&words("instance show scratch"))[0]["id"].as_str().expect("a UUID").to_string();
        let mut form = Form::open(&session, "/cluster/protect?host=host2");
        assert!(form.fields.remove(&format!("guests.{scratch}")).is_some(), "{:?}", form.fields);
        assert_eq!(form.send(&session, &[]).status, 303);
        site.lab.eventually(&words("status --check"), |ran| ran.out.contains("3 of 3 guests would be recovered"));

        site.cut_power(2);
        let overview = session.until("/", "the recovery of host2 has started 3 of 3 protected guests").text;
        assert!(
            !overview.contains("votes it dead")
                && overview.contains("host2 is powered off, as its fencing device confirms"),
            "{overview}"
        );
        let api = site.api(1, "read-only");
        for (topic, count) in [("host.up", 3), ("host.down", 1), ("host.fenced", 1), ("instance.evacuated", 3)] {
            let listed = site.lab.items(&["event", "list", "--topic", topic]);
            assert_eq!(listed.as_array().map(Vec::len), Some(count), "{listed}");
            assert_eq!(api.get(&format!("/events?topic={topic}")).json()["items"], listed);
            assert_eq!(session.get(&format!("/events?topic={topic}")).text.matches("<tr><td").count(), count);
        }
        let left = api.get("/instances?host=host2").json();
        assert_eq!(json!([left["total"], left["items"][0]["name"]]), json!([1, "scratch"]));
        assert_eq!(api.get("/segments/rack").json()["items"], site.lab.items(&words("segment list")));
        let advice = session.get("/hosts/host2").text;
        assert!(
            advice.contains("class=\"advice\" href=\"/hosts/host2/power-on\"") && !advice.contains("quorumfence host"),
            "{advice}"
        );
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_host_that_ceph_cannot_block_is_promised_no_fence() {
        let mut site = Site::start(1);
        site.add_hosts();
        site.must("segment create rack");
        site.must("segment set rack --ceph-fencing 0a1b2c3d-0000-4000-8000-00000000abcd --yes");
        site.lab.eventually(&words("host enrol host2 --segment rack"), |ran| ran.code == 0);
        site.lab.eventually(&words("finding list"), |ran| ran.out.contains("host2 cannot be blocklisted"));
        let shown = site.must("host show host2");
        assert!(shown.contains("never fenced by the cluster") && !shown.contains("fallback fences it"), "{shown}");
    }
}
