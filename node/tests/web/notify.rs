//! Notifications, received by an HTTP server of the test and by aiosmtpd.

use std::net::TcpListener;

use hmac::{Hmac, KeyInit, Mac};
use serde_json::json;

use crate::http::{Http, eventually};
use crate::lab::write;
use crate::receiver::{KEY, Receiver, Request, mails, start_smtp};
use crate::site::{GUEST, Site, words};

#[test]
fn every_protocol_is_tested_and_no_secret_is_shown() {
    let mut site = Site::start(1);
    let (hook, smtp) = (Receiver::start(), start_smtp(&mut site));
    write(&site.lab.path("key"), &format!("\u{feff}{KEY}\r\n"));
    site.must(&format!("notify set hook --protocol webhook --url {} --secret-file key", hook.url));
    assert_eq!(site.must("notify test hook"), "controller-1: accepted\n");
    let Request { headers, body, .. } = hook.until("dev.quorumfence.test").remove(0);
    let (time, signature) =
        headers["quorumfence-signature"].trim_start_matches("t=").split_once(",sha256=").expect("a signature");
    let mac =
        Hmac::<sha2::Sha256>::new_from_slice(KEY.as_bytes()).expect("a key").chain_update(format!("{time}.{body}"));
    assert_eq!(signature, hex::encode(mac.finalize().into_bytes()));

    let by_mail = format!(
        "notify set ops --protocol mail --url smtp+starttls://{smtp} --from ha@example.org --to ops@example.org"
    );
    site.must(&by_mail);
    let untrusted = site.lab.run(&words("notify test ops"));
    assert!(untrusted.code == 1 && untrusted.out.contains("certificate"), "{untrusted:?}");
    site.must(&format!("{by_mail} --ca-file smtp.pem"));
    site.must("notify test ops");
    assert!(mails(&site).concat().contains("Subject: [quorumfence lab] test"), "{}", mails(&site).concat());

    hook.answers(|_| (503, ""));
    let failed = site.lab.run(&words("notify test hook"));
    assert!(failed.code == 1 && failed.out.contains("it answered 503"), "{failed:?}");
    let page = Http::log_in(&site.link(1), None).get("/settings").text;
    let shown = [failed.out, page, site.must("notify list -o json"), site.must("event list -o json")].concat();
    assert!(!shown.contains("hidden-path") && !shown.contains(KEY), "{shown}");
    for (rest, cause) in [
        ("webhook --url ftp://a --secret-file key", "https://"),
        ("webhook --url http://a --secret-file password", "16 bytes"),
        ("slack --url http://a --topic host.dwon", "choose from"),
        ("mail --url smtp://a --from a@b --to c@d --user u --secret-file key", "in clear"),
        ("mail --url smtp://a --from a@b --to nobody", "no mail address"),
        ("slack --url http://a --every 1m", "only a target with the protocol heartbeat"),
        ("heartbeat --url http://a --every 2d", "from a second to a day"),
        ("heartbeat --url http://a --topic host.down", "it has no topics"),
    ] {
        let ran = site.lab.run(&words(&format!("notify set bad --protocol {rest}")));
        assert!(ran.code == 2 && ran.err.contains(cause), "{ran:?}");
    }
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_failure_reaches_every_receiver_across_an_outage_and_a_change_of_leader() {
        let mut site = Site::armed(3);
        let (hook, chat, smtp) = (Receiver::start(), Receiver::start(), start_smtp(&mut site));
        let hung = TcpListener::bind("127.0.0.1:0").expect("a port");
        write(&site.lab.path("key"), KEY);
        site.must(&format!("notify set hook --protocol webhook --url {} --secret-file key", hook.url));
        site.must(&format!(
            "notify set chat --protocol slack --url {} --topic instance.evacuated,person.needed",
            chat.url
        ));
        site.must(&format!("notify set hung --protocol slack --url http://{}", hung.local_addr().expect("an address")));
        let server = format!("--url smtp+starttls://{smtp} --ca-file smtp.pem");
        site.must(&format!("notify set ops --protocol mail {server} --from ha@example.org --to ops@example.org"));
        hook.answers(|_| (503, ""));

        site.cut_power(2);
        let said = chat.until("instance.evacuated").remove(0).body;
        assert!(said.contains("&lt;script&gt;") && !said.contains("@here") && !said.contains("host.down"), "{said}");
        eventually("the mail comes", || {
            mails(&site).concat().contains("incident.ended: 1 guest runs again").then_some(())
        });
        let list = words("notify list --columns name,pending,failure");
        let lines = site.lab.eventually(&list, |ran| ran.out.contains("503") && ran.out.contains("chat  0")).out;
        assert!(!lines.contains("hook  0"), "{lines}");

        site.kill_controller(site.leader());
        hook.answers(|_| (200, ""));
        let mut events = Vec::from_iter(hook.until("instance.evacuated").iter().map(Request::json));
        // A slow recovery has this one between its steps.
        events.retain(|event| event["type"] != "dev.quorumfence.incident.began");
        let types = Vec::from_iter(events.iter().map(|event| event["type"].as_str().expect("a type")));
        assert_eq!(
            types[..3],
            ["dev.quorumfence.host.down", "dev.quorumfence.host.fenced", "dev.quorumfence.instance.evacuated"]
        );
        assert_eq!([&events[2]["specversion"], &events[2]["data"]["instanceName"]], [&json!("1.0"), &json!(GUEST)]);

        // No event says that this fence is held back.
        site.must("disarm --reason test");
        site.cut_power(1);
        chat.until("person.needed: host1 has been off and not recovered");
    }
}
