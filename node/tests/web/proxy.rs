//! The console behind a reverse proxy: a path prefix, health paths, streams and forwarded addresses.

use crate::form::Form;
use crate::http::{Http, RUNTIME, eventually};
use crate::lab::free_address;
use crate::nginx;
use crate::site::{Site, own_ip};

fn with_configuration(more: &str) -> Site {
    let mut site = Site::start(1);
    site.kill_controller(1);
    site.run_controller(1, more);
    site.link(1);
    site
}

fn stranger(site: &Site, controller: u64) -> Http {
    Http::new(&format!("http://{}", site.consoles[&controller]), ("cookie", String::new()), None)
}

fn assert_all_links_have_the_prefix(session: &Http, path: &str) {
    let page = session.get(path);
    for attribute in [" href=\"", " src=\"", " action=\"", " hx-get=\""] {
        for link in page.text.split(attribute).skip(1) {
            assert!(link.starts_with("/ha/"), "{path}:{attribute}{}", link.lines().next().unwrap_or_default());
        }
    }
    assert!(page.text.contains("/ha/assets/console.css"), "{page:?}");
}

#[test]
fn only_a_configured_proxy_may_name_the_client() {
    let guess = |site: &Site, client: &str| {
        stranger(site, 1).send("POST", "/login/guess", &[("x-forwarded-for", client)], "").status
    };
    // The source of a connection to a loopback address is that address or 127.0.0.1.
    let trusted = format!("console_proxies = ['127.0.0.1/32', '{}']", own_ip());
    for (configuration, answer_to_another) in [("", 429), (trusted.as_str(), 401)] {
        let site = with_configuration(configuration);
        let answers = Vec::from_iter((0..11).map(|_| guess(&site, "203.0.113.1")));
        assert_eq!([answers[10], guess(&site, "203.0.113.2")], [429, answer_to_another]);
        let cause = if configuration.is_empty() { "it is not in console_proxies" } else { "203.0.113.2" };
        let log = site.lab.path("c1.log");
        eventually("the log has the cause", || std::fs::read_to_string(&log).ok().filter(|log| log.contains(cause)));
    }
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs nginx"]
    fn nginx_serves_pages_forms_and_streams_below_a_path_whether_or_not_it_removes_it() {
        for rewritten in ["", "/"] {
            let address = free_address();
            let mut site = with_configuration(&format!("console_url = 'http://{address}/ha'"));
            let location = format!("location /ha/ {{ proxy_pass http://{}{rewritten}; }}", site.consoles[&1]);
            nginx::start(&mut site, &address, &location);

            let session = Http::log_in(&site.link(1), None);
            let saved = Form::open(&session, "/cluster/new-segment").send(&session, &[("name", "rack")]);
            assert_eq!(saved.header("location"), "/ha/segments");
            for path in
                ["/", "/segments", "/segments/rack/edit", "/findings", "/events", "/settings", "/login/x", "/none"]
            {
                assert_all_links_have_the_prefix(&session, path);
            }
            assert_eq!(session.get("/assets/console.css").status, 200);

            let api = site.api(1, "operator");
            assert_eq!(api.get("/openapi.json").json()["servers"][0]["url"], "/ha/api/v1");
            assert_eq!(api.get("/events?limit=1").json()["next"], "/ha/api/v1/events?limit=1&offset=1");
            let mut stream = api.open("GET", "/events/stream?type=segment", &[], "");
            site.must("segment create late");
            let mut text = String::new();
            while !text.contains("segment late created") {
                text +=
                    &String::from_utf8_lossy(&RUNTIME.block_on(stream.chunk()).expect("a stream").expect("it goes on"));
            }
        }
    }

    #[test]
    fn a_console_without_a_quorum_is_live_and_not_ready() {
        let mut site = Site::start(3);
        site.link(1);
        let balancer = stranger(&site, 1);
        balancer.until("/readyz", "ok");
        site.kill_controller(2);
        site.kill_controller(3);
        assert_eq!([balancer.until("/readyz", "no quorum").status, balancer.get("/livez").status], [503, 200]);
    }
}
