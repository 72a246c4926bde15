//! Green means protected: what `status`, `doctor`, `whatif`, `arm`, REST and the console say about one defect.

use serde_json::json;

use crate::http::{Http, eventually};
use crate::lab::write;
use crate::receiver::Receiver;
use crate::site::{Site, words};

/// Waits until a command ends with this code and prints this text.
#[track_caller]
fn says(site: &Site, line: &str, code: i32, text: &str) {
    site.lab.eventually(&words(line), |ran| ran.code == code && (ran.out.contains(text) || ran.err.contains(text)));
}

/// Returns an armed cluster whose one guest would be recovered.
pub(crate) fn green(controllers: u64) -> Site {
    let site = Site::armed(controllers);
    says(&site, "status --check", 0, "1 of 1 guests would be recovered");
    site
}

/// Stops a host's BMC, and has that noticed.
pub(crate) fn stop_bmc(site: &mut Site, number: u8) {
    site.hosts.remove(&number);
    assert_eq!(site.lab.run(&words(&format!("fence test host{number}"))).code, 4);
}

#[test]
fn every_code_has_its_runbook() {
    let page = include_str!("../../../deploy/docs/findings.md");
    let (findings, _) = page.split_once("\n## Alerts\n").expect("the page ends with the alerts");
    let headings = Vec::from_iter(findings.lines().filter_map(|line| line.strip_prefix("### ")));
    assert_eq!(headings, Vec::from_iter(quorumfence_machine::protection::Code::ALL.iter().map(|code| code.name())));
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_dead_bmc_is_red_everywhere_until_it_is_accepted_and_its_guest_stays_unprotected() {
        let mut site = green(3);
        says(&site, "whatif host2 --check", 0, "If it went dark: NOT fenced: host host2 has no switched outlets");
        eventually("a majority has read the BMC, so that a power loss is found sooner than a hang", || {
            let forecast = site.lab.items(&words("instance list"))[0]["forecast"].take();
            (forecast["hang"]["afterMs"].as_u64()? > forecast["powerLoss"]["afterMs"].as_u64()?).then_some(())
        });

        stop_bmc(&mut site, 2);
        let cause = "host host2 cannot be fenced: ";
        for line in ["status --check", "doctor", "whatif host2 --check"] {
            says(&site, line, 4, cause);
        }
        // Every controller gives the same answer.
        let consoles = [1, 2, 3].map(|id| Http::log_in(&site.link(id), None));
        for console in &consoles {
            let overview = console.until("/", "ost host2 cannot be fenced").text;
            assert!(overview.contains("0 of 1") && overview.contains("because of host2"), "{overview}");
            console.until("/hosts/host2", "If it died now, it would not be fenced");
        }

        says(&site, "finding accept unfenceable host1 --reason typo", 3, "there is one of host2");
        says(&site, "finding accept unfenceable --reason all", 2, "name the subject");
        says(&site, "finding accept runs_twice --all --reason never", 2, "cannot be accepted");
        site.must("finding accept unfenceable host2 --for 1h --reason ordered");
        says(&site, "status --check", 0, "0 of 1 guests would be recovered; 1 would NOT");
        says(&site, "whatif host2 --check", 4, cause);
        consoles[0].until("/findings", "/findings/unfenceable/reopen/host2");

        let api = site.api(1, "operator");
        let change = |method, body: serde_json::Value| {
            api.send(
                method,
                "/findings/unfenceable/acceptance",
                &[("content-type", "application/json")],
                &body.to_string(),
            )
            .status
        };
        assert_eq!(change("DELETE", json!({"subject": "host2"})), 200);
        assert_eq!(api.get("/findings").json()["items"][0]["state"], "needs_person");
        assert_eq!(change("PUT", json!({"all": true, "lastsMs": 3000, "reason": "a moment"})), 200);
        says(&site, "event list", 0, "finding unfenceable is no longer accepted");
        says(&site, "status --check", 4, cause);
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_storm_limit_that_is_used_up_shows_before_it_trips() {
        let mut site = green(1);
        site.must("settings set --storm-fences-max 1");
        site.must("segment set rack --minimum-healthy 0 --check-interval 1s");
        write(&site.lab.path("bmc3/obeys"), &format!("kill -9 {}", site.hosts[&3].1));
        site.lab.signal(site.hosts[&3].1, rustix::process::Signal::STOP);
        says(
            &site,
            "whatif host2 --check",
            4,
            "would be fenced if it lost power, but NOT if it hung: the storm limit is used up",
        );
        site.must("arm --reason reset");
        says(&site, "whatif host2 --check", 0, "1 of its 1 guest(s) would run elsewhere");
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn hosts_that_joined_and_are_not_enrolled_fail_every_check() {
        let mut site = Site::start(1);
        site.add_hosts();
        write(
            &site.lab.path("site.yaml"),
            "segments:\n  - name: rack\nhosts:\n  - {name: host2.example.org, segment: rack}\n",
        );
        site.must("site apply site.yaml --yes");
        let cause = "3 hosts joined and are not enrolled";
        for line in ["status --check", "doctor", "arm --reason first"] {
            says(&site, line, 4, cause);
        }
        says(&site, "finding list -o wide", 0, "Host host2.example.org is declared, and has no agent");
        site.must("arm --reason first --despite test");
        says(&site, "status --check", 4, "0 of 1 guests would be recovered");
    }

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn switching_protection_off_and_on_is_sent() {
        let site = green(1);
        let hook = Receiver::webhook(&site, "hook");
        for line in [
            "segment set rack --ha off --yes",
            "segment set rack --stop-grace 5m",
            "segment set rack --ha on",
            "disarm --reason work",
        ] {
            site.must(line);
        }
        let types = Vec::from_iter(hook.until("cluster.disarmed").iter().map(|request| request.json()["type"].take()));
        assert_eq!(
            types,
            ["ha.off", "ha.on", "cluster.disarmed"].map(|topic| json!(format!("dev.quorumfence.{topic}")))
        );
        says(&site, "status --check", 0, "0 of 1 guests would be recovered");
    }
}
