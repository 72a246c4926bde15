//! No receiver can jam the notifications: rate limits, refusals and slow servers, played by nginx and aiosmtpd.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::http::{Http, eventually};
use crate::lab::{free_address, write};
use crate::nginx;
use crate::receiver::{KEY, Receiver, Request, cached, mails, restart_smtp, start_smtp};
use crate::site::{Site, own_ip, words};

/// Returns a cluster of one controller that may be disarmed again and again, which is the cheapest event to make.
fn site() -> Site {
    let site = Site::start(1);
    site.must("arm --reason first");
    site
}

/// Makes two events for each number. Their reasons end with it.
fn switch(site: &Site, numbers: std::ops::Range<u32>, padding: usize) {
    for number in numbers {
        let reason = format!("{}#{number}.", "x".repeat(padding));
        site.must(&format!("disarm --reason off{reason}"));
        site.must(&format!("arm --reason on{reason}"));
    }
}

/// Starts nginx in front of a receiver, with these directives, and returns its URL.
fn behind_nginx(site: &mut Site, receiver: &Receiver, directives: &str) -> String {
    let address = free_address();
    nginx::start(site, &address, &format!("location / {{ {directives} proxy_pass http://{}; }}", receiver.address));
    format!("http://{address}/")
}

fn access_log(site: &Site) -> String {
    std::fs::read_to_string(site.lab.path("access.log")).expect("nginx writes it")
}

#[test]
#[expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
fn retry_after_is_honoured() {
    let site = site();
    let hook = Receiver::webhook(&site, "hook");
    let (sender, times) = std::sync::mpsc::sync_channel(16);
    let mut is_first = true;
    hook.answers(move |_| {
        sender.send(Instant::now()).expect("the test waits");
        if std::mem::take(&mut is_first) { (429, "retry-after: 4\r\n") } else { (200, "") }
    });
    site.must("disarm --reason test");
    hook.until("cluster.disarmed");
    let times = Vec::from_iter(times.try_iter());
    assert!(times[1] - times[0] >= Duration::from_secs(4), "{times:?}");
}

#[test]
fn a_chat_that_refuses_everything_gets_every_message_once_it_is_repaired() {
    let (site, chat) = (site(), Receiver::start());
    site.must(&format!("notify set chat --protocol slack --url {} --topic cluster.armed,cluster.disarmed", chat.url));
    chat.answers(|_| (400, ""));
    switch(&site, 0..1, 0);
    let is_refused_alone = |request: &Request| request.body.contains("on#0.") && !request.body.contains("off#0.");
    eventually("the second message is refused too", || chat.requests().iter().any(is_refused_alone).then_some(()));

    chat.answers(|_| (200, ""));
    chat.until("off#0.");
    let all: String = chat.until("on#0.").into_iter().map(|request| request.body).collect();
    assert_eq!(["off#0.", "on#0."].map(|reason| all.matches(reason).count()), [1, 1]);
}

#[test]
fn a_refused_message_takes_no_other_of_its_digest_with_it() {
    let site = site();
    let chat = Receiver::start();
    site.must(&format!("notify set chat --protocol slack --url {} --topic cluster.armed,cluster.disarmed", chat.url));
    chat.answers(|_| (503, ""));
    switch(&site, 0..2, 0);
    chat.answers(|body| if body.contains("on#0.") { (422, "") } else { (200, "") });

    let all: String = chat.until("on#1.").into_iter().map(|request| request.body).collect();
    assert_eq!(["off#0.", "on#0.", "off#1.", "on#1."].map(|reason| all.matches(reason).count()), [1, 0, 1, 1]);
}

#[test]
fn a_mail_that_a_content_filter_refuses_holds_no_later_one_back() {
    let mut site = site();
    let smtp = start_smtp(&mut site);
    site.must(&format!(
        "notify set ops --protocol mail --url smtp+starttls://{smtp} --ca-file smtp.pem --from ha@example.org \
         --to ops@example.org --topic cluster.armed,cluster.disarmed"
    ));
    site.must("disarm --reason lottery");
    site.must("arm --reason repaired");

    site.lab
        .eventually(&words("notify list"), |ran| ran.out.contains("1 refused for ops@example.org: it answered 554"));
    let [mail] = &mails(&site)[..] else { panic!("{:?}", mails(&site)) };
    assert!(mail.contains("repaired"), "{mail}");
}

#[test]
fn a_relay_whose_certificate_is_a_cas_gets_advice_that_works() {
    let mut site = Site::start(1);
    let mut test_with = |extensions: &str| {
        let make = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=relay -keyout smtp.key -out smtp.pem {extensions}"
        );
        assert!(
            Command::new("openssl")
                .args(make.split_whitespace())
                .current_dir(site.lab.path(""))
                .output()
                .expect("openssl runs")
                .status
                .success()
        );
        let smtp = restart_smtp(&mut site);
        site.must(&format!("notify set ops --protocol mail --url smtp+starttls://{smtp} --ca-file smtp.pem --from a@example.org --to b@example.org"));
        site.lab.run(&words("notify test ops"))
    };
    let refused = test_with("");
    assert!(refused.code == 1 && refused.out.contains("-addext basicConstraints=CA:FALSE"), "{refused:?}");
    let accepted = test_with(&format!("-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{}", own_ip()));
    assert_eq!(accepted.code, 0, "{accepted:?}");
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs nginx"]
    fn behind_a_rate_limit_every_event_arrives_once_and_in_order() {
        let (mut site, hook) = (site(), Receiver::start());
        let url = behind_nginx(&mut site, &hook, "limit_req zone=all burst=10 nodelay;");
        write(&site.lab.path("key"), KEY);
        site.must(&format!(
            "notify set hook --protocol webhook --url {url} --secret-file key --topic cluster.armed,cluster.disarmed"
        ));
        hook.answers(|_| (503, ""));
        switch(&site, 0..18, 0);
        hook.answers(|_| (200, ""));
        let reasons = Vec::from_iter(
            hook.until("on#17.")
                .iter()
                .map(|request| request.body.split('#').nth(1).expect("a number")[..2].replace('.', "")),
        );
        assert_eq!(reasons, Vec::from_iter((0..36).map(|event| (event / 2).to_string())));
        assert!(access_log(&site).contains(" 429 "), "the limit was never met");
    }

    #[test]
    #[ignore = "needs nginx"]
    fn a_digest_is_split_until_it_fits_and_what_never_fits_is_set_aside_and_shown() {
        let (mut site, chat) = (site(), Receiver::start());
        let url = behind_nginx(&mut site, &chat, "client_max_body_size 700;");
        site.must(&format!("notify set chat --protocol slack --url {url} --topic cluster.armed,cluster.disarmed"));
        chat.answers(|_| (503, ""));
        switch(&site, 0..10, 150);
        switch(&site, 10..11, 900);
        switch(&site, 11..12, 0);
        chat.answers(|_| (200, ""));
        let all: String = chat.until("on#11.").into_iter().map(|request| request.body).collect();
        assert_eq!(
            Vec::from_iter((0..12).map(|number| all.matches(&format!("#{number}.")).count())),
            [2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 0, 2]
        );
        site.lab.eventually(&words("notify list"), |ran| ran.out.contains("2 refused: it answered 413"));
        assert!(site.must("status --check").contains("notification target chat has refused 2 message(s)"));
    }

    #[test]
    #[ignore = "waits for the back-off"]
    fn a_message_on_which_its_receiver_always_fails_holds_no_other_back() {
        let site = site();
        let hook = Receiver::webhook(&site, "hook");
        hook.answers(|body| if body.contains("off#0.") { (500, "") } else { (200, "") });
        switch(&site, 0..2, 0);
        assert_eq!(hook.until("on#1.").len(), 3);
        site.lab.eventually(&words("notify list"), |ran| ran.out.contains("1 refused: it answered 500"));
    }

    #[test]
    #[ignore = "waits for the delays of announcements"]
    fn a_refused_address_silences_no_other_and_is_itself_announced_and_a_slow_server_gets_one_copy() {
        let mut site = site();
        let (smtp, hook) = (start_smtp(&mut site), Receiver::webhook(&site, "hook"));
        let to = "--to left@example.org --to ops@example.org --topic cluster.disarmed";
        site.must(&format!(
            "notify set ops --protocol mail --url smtp+starttls://{smtp} --ca-file smtp.pem --from ha@example.org {to}"
        ));
        write(&site.lab.path("left"), "");
        write(&site.lab.path("slow"), "");
        site.must("disarm --reason test");

        let refusal =
            &format!("left@example.org through smtp+starttls://{smtp} failed: it answered 550 5.1.1 no such user");
        let announced = hook.until(refusal).pop().expect("a request").json();
        assert_eq!(
            [&announced["type"], &announced["data"]["finding"]["code"]],
            [&json!("dev.quorumfence.person.needed"), &json!("notify_failing")]
        );
        let [mail] = &mails(&site)[..] else { panic!("{:?}", mails(&site)) };
        assert!(mail.contains("X-RcptTo: ops@example.org") && !mail.contains("X-Greeting: ["), "{mail}");

        std::fs::remove_file(site.lab.path("slow")).expect("it is there");
        for (line, code, said) in [
            ("status --check", 4, refusal.as_str()),
            ("doctor", 0, refusal),
            ("notify test ops", 1, "left@example.org"),
        ] {
            let ran = site.lab.run(&words(line));
            assert!(ran.code == code && ran.out.contains(said), "{ran:?}");
        }
        assert!(
            !Http::log_in(&site.link(1), None)
                .until("/", "550 5.1.1 no such user")
                .text
                .contains("Nothing needs a person")
        );
    }

    #[test]
    #[ignore = "waits for the delays of announcements"]
    fn a_target_that_is_down_is_a_finding_that_the_others_hear_of_at_both_ends() {
        let site = site();
        let (down, other) = (Receiver::webhook(&site, "down"), Receiver::webhook(&site, "other"));
        down.answers(|_| (404, ""));
        switch(&site, 0..1, 0);
        other.until("notification target down gets nothing");
        assert_eq!(site.lab.run(&words("status --check")).code, 4);
        assert_eq!(site.lab.run(&words("doctor")).code, 4);

        // Nothing was given up, and the corrected target gets it all.
        let corrected = Receiver::webhook(&site, "down");
        corrected.until("off#0.");
        let all = other.until("finding notify_failing of down no longer needs a person");
        let types = Vec::from_iter(
            all.iter().map(|request| request.json()["type"].as_str().expect("a type").replace("dev.quorumfence.", "")),
        );
        assert_eq!(types, ["cluster.disarmed", "cluster.armed", "person.needed", "person.resolved"]);
    }

    #[test]
    #[ignore = "needs the Standard Webhooks library"]
    fn the_standard_webhooks_library_verifies_a_message_and_no_changed_one() {
        let (site, hook) = (Site::start(1), Receiver::start());
        let key = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        write(&site.lab.path("key"), key);
        site.must(&format!("notify set hook --protocol webhook --url {} --secret-file key", hook.url));
        site.must("notify test hook");
        let Request { headers, body, .. } = hook.until("dev.quorumfence.test").remove(0);
        let verify = "import json, sys, standardwebhooks; standardwebhooks.Webhook(sys.argv[1]).verify(sys.argv[2], json.loads(sys.argv[3]))";
        let is_verified = |body: &str| {
            let mut python = Command::new(cached("webhooks/bin/python"));
            python
                .args(["-c", verify, key, body, &json!(headers).to_string()])
                .output()
                .expect("Python runs")
                .status
                .success()
        };
        assert_eq!([is_verified(&body), is_verified(&body.replace("sent", "forged"))], [true, false]);
    }

    #[test]
    #[ignore = "waits for the delays of announcements"]
    fn a_dead_controller_is_announced_and_a_lost_quorum_stops_the_heartbeat_and_is_reported_afterwards() {
        let mut site = Site::start(3);
        let (hook, switch) = (Receiver::webhook(&site, "hook"), Receiver::start());
        site.must(&format!("notify set switch --protocol heartbeat --url {} --every 1s", switch.url));
        let leader = site.leader();
        let followers = Vec::from_iter((1..=3).filter(|id| *id != leader));
        site.kill_controller(followers[0]);
        hook.until(&format!("controller-{} does not answer the leader", followers[0]));

        site.kill_controller(followers[1]);
        site.lab.eventually(&words("status --local"), |ran| ran.out.contains("the quorum is lost"));
        let calls = switch.requests().len();
        assert!(calls > 10, "{calls}");
        std::thread::park_timeout(Duration::from_secs(12));
        assert_eq!(switch.requests().len(), calls);

        followers.iter().for_each(|id| site.run_controller(*id, ""));
        let all = hook.until("the quorum is back after 1");
        eventually("the calls go on", || (switch.requests().len() > calls).then_some(()));
        let ids = BTreeSet::from_iter(all.iter().map(|request| request.headers["webhook-id"].clone()));
        assert_eq!(ids.len(), 2, "{all:?}");
    }
}
