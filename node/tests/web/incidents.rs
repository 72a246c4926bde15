//! An outage as operators meet it: in notifications, `status`, `incident`, REST and the console.

use serde_json::json;

use crate::http::{Http, eventually};
use crate::lab::write;
use crate::protection::stop_bmc;
use crate::receiver::{Receiver, mails, start_smtp};
use crate::site::{GUEST, Site, words};

const UNPROTECTED: &str =
    "<domain type='test'><name>=mail</name><memory>65536</memory><os><type>hvm</type></os></domain>";

fn target(site: &Site, protocol: &str, options: &str) -> Receiver {
    let receiver = Receiver::start();
    site.must(format!("notify set {protocol} --protocol {protocol} --url {} {options}", receiver.url).trim());
    receiver
}

#[test]
fn teams_and_google_chat_get_bodies_of_their_own() {
    let site = Site::start(1);
    let [teams, google] = ["teams", "google-chat"].map(|protocol| {
        let receiver = target(&site, protocol, "");
        site.must(&format!("notify test {protocol}"));
        receiver.requests()[0].json()
    });
    let text = "[lab] test: operator admin sent this test from controller-1";
    assert_eq!(google, json!({ "text": text }));
    assert_eq!(teams["attachments"][0]["content"]["body"][0]["inlines"], json!([{ "type": "TextRun", "text": text }]));
}

#[test]
fn mail_waits_until_the_server_relays_and_greets_with_a_full_name() {
    let mut site = Site::start(1);
    let server = format!("--url smtp+starttls://{} --ca-file smtp.pem", start_smtp(&mut site));
    site.must(&format!("notify set ops --protocol mail {server} --from ha@example.org --to ops@example.org"));
    write(&site.lab.path("no-relay"), "");
    site.must("disarm --reason kept");
    site.lab.eventually(&words("notify list"), |ran| ran.out.contains("relay not permitted"));
    std::fs::remove_file(site.lab.path("no-relay")).expect("it is there");
    let mail = eventually("the mail comes", || mails(&site).pop());
    let greeting = mail.lines().find(|line| line.starts_with("X-Greeting")).expect("a greeting");
    assert!(mail.contains("disarmed: kept") && greeting.contains('.'), "{mail}");
}

#[test]
fn add_host_gives_a_token_with_which_an_agent_joins() {
    let site = Site::start(1);
    let session = Http::log_in(&site.link(1), None);
    let page = session.get("/hosts").text;
    let csrf = page.split("name=\"csrf\" value=\"").nth(1).and_then(|rest| rest.split('"').next()).expect("a token");
    let page = session.send("POST", "/new-host", &[], &format!("csrf={csrf}")).text.replace("&#39;", "");
    let after = |word| page.split(word).nth(1).and_then(|rest| rest.split(' ').next()).expect("a command");
    site.must(&format!(
        "agent join --host new --data-dir new --token {} --controller {}",
        after("echo "),
        after("--controller ")
    ));
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn during_the_wait_for_a_pulled_plug_the_overview_counts_its_host_out_and_promises_no_recovery() {
        let mut site = Site::start(1);
        site.add_hosts_with(UNPROTECTED);
        site.enrol(&[1, 2, 3]);
        site.must("arm --reason test --despite test-driver");
        let session = Http::log_in(&site.link(1), None);
        session.until("/", ">3 of 3<");

        let agent = site.hosts[&2].1;
        stop_bmc(&mut site, 2);
        site.lab.kill(agent);
        let page = session.until("/", "cannot prove that it is off").text;
        assert!(page.contains(">2 of 3<") && !page.contains("can be recovered"), "{page}");

        // The host is one item, and the failure of its BMC is folded below it.
        let page = session.until("/", "ost host2 cannot be fenced").text;
        let (top, rest) = page.split_once("</details>").unwrap();
        assert!(top.split_once("<details>").unwrap().1.contains("ost host2 cannot be fenced"), "{page}");
        assert!(top.contains("host2 has been silent") && !rest.contains("host2 has been silent"), "{page}");

        let page = session.get("/hosts/host2").text;
        assert!(page.contains("It is not heard") && page.contains(">unknown<"), "{page}");
        assert!(!page.contains(">running<") && !page.contains("If it died now"), "{page}");
        assert!(!rest.contains("host2 cannot be fenced"), "{page}");
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn the_link_in_an_alert_opens_the_incident_for_a_login_at_another_controller_than_the_leader() {
        let mut site = Site::armed(3);
        site.link(3);
        if site.leader() != 3 {
            site.must("leader transfer 3");
        }
        let login = site.must("console login");
        let (console, _) = login.split_once("/login/").expect("a link");
        let session = Http::log_in(login.trim(), None);
        let hook = Receiver::webhook(&site, "hook");

        site.cut_power(2);
        let alert = hook.until("/incidents/").pop().expect("a request").json();
        let link = alert["data"]["link"].as_str().expect("a link");
        let path = link.strip_prefix(console).unwrap_or_else(|| panic!("{link} is not at {console}"));
        assert!(session.get(path).text.contains("host2 lost power"));
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_fence_that_gives_up_is_told_with_its_guests_and_is_one_record_everywhere() {
        let mut site = Site::start(3);
        site.add_hosts_with(UNPROTECTED);
        site.enrol(&[1, 2, 3]);
        site.must("arm --reason test --despite test-driver");
        site.must("segment set rack --check-interval 3s");
        let chat = target(&site, "slack", "--repeat 3s");
        let hook = Receiver::webhook(&site, "hook");
        let session = Http::log_in(&site.link(1), None);
        assert!(!session.get("/hosts/host2").text.contains("confirm-dead"));

        let agent = site.hosts[&2].1;
        stop_bmc(&mut site, 2);
        site.lab.kill(agent);
        let step = "host confirm-dead host2 --reason checked";
        let messages = chat.until("Reminder: 2 of 2 guests are DOWN");
        assert!(messages[0].body.contains("=mail") && messages[0].body.contains("/incidents/"), "{messages:#?}");
        assert!(messages.last().is_some_and(|last| last.body.contains(step) && !last.body.contains("@here")));
        let status = site.must("status");
        let present = status.split("\n\n").next().expect("a paragraph");
        assert!(present.contains(&format!(": {GUEST}, =mail")) && present.contains(step), "{status}");
        session.until("/settings", "<title>(2 DOWN) ");

        site.must(&format!("{step} --yes"));
        chat.until("=mail is not protected");
        let number = site.lab.items(&words("incident list"))[0]["number"].to_string();
        let report = session.until(&format!("/incidents/{number}/report.md"), "unprotected guests are down").text;
        assert!(report.contains("| =mail | unprotected | is down |") && !report.contains('<'), "{report}");
        site.must("instance stop =mail");
        let ended =
            hook.until("incident.ended").into_iter().find(|one| one.body.contains("incident.ended")).expect("it came");
        assert!(chat.until("incident.ended").iter().all(|one| !one.body.contains("host.fenced")));

        let shown = site.lab.items(&["incident", "show", &number])[0].clone();
        assert_eq!(ended.json()["data"]["incidents"][0]["guests"], shown["guests"]);
        site.kill_controller(3);
        site.run_controller(3, "");
        let api = site.api(3, "read-only");
        let again = api.get(&format!("/incidents/{number}?local=true")).json()["items"][0].take();
        for key in ["began", "ended", "provenAfterMs", "guests", "stage"] {
            assert_eq!(again[key], shown[key], "{key}");
        }
        let months = api.get("/downtime").json()["items"].take();
        assert_eq!(months, json!(site.lab.items(&words("incident downtime"))));
        assert!(session.get("/downtime.csv").text.contains(",\"'=mail\","));
    }
}
