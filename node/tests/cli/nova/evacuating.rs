//! Evacuation of a failed host's servers.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::cloud::Guests;
use super::entering::{horizon, openstack, sdk_vmoves};
use super::site::{HOSTS, Site};
use crate::lab::write;

/// Requests for a host, however many servers it has: taking its service down, the survey, and the first list of evacuations.
const REQUESTS_PER_HOST: usize = 12;

/// One read of the server, the call, and one list that shows the result.
const REQUESTS_PER_SERVER: usize = 3;

/// While evacuations take their time, they are listed so often.
const POLL_SECONDS: u64 = 2;

/// Checks how much Nova was asked to have so many servers moved.
fn check_requests(site: &Site, servers: usize, failed: SystemTime) {
    let requests = site.cloud.ask::<Vec<String>>("requests").split_off(site.setup_requests);
    let count = |words: &str| requests.iter().filter(|request| request.contains(words)).count();
    let polls = usize::try_from(failed.elapsed().expect("time goes on").as_secs() / POLL_SECONDS).expect("it fits");
    // Where Nova is slow with the list of a host, each server has one of its own.
    let lists = if count("instance_uuid=") > 0 { servers } else { 1 };
    // Nova may never update a record that has no target yet, so its server is read too.
    let unscheduled: usize = site.cloud.ask("unscheduled");
    let most = REQUESTS_PER_HOST + REQUESTS_PER_SERVER * servers + polls * lists + unscheduled;
    assert!(requests.len() <= most, "more than {most}: {requests:#?}");
    let naming_a_server = count("/servers/") - count("/servers/detail");
    assert!(
        naming_a_server <= (REQUESTS_PER_SERVER - 1) * servers + unscheduled,
        "servers were read without need: {requests:#?}"
    );
    eprintln!("{} requests of at most {most}, of which {naming_a_server} name a server", requests.len());
}

fn check_each_was_asked_for_once(site: &Site, servers: impl IntoIterator<Item = String>) {
    let mut calls = site.cloud.calls();
    calls.sort();
    assert_eq!(calls, BTreeSet::from_iter(servers).into_iter().map(|server| (server, 200)).collect::<Vec<_>>());
}

/// Everything that is on some host in a state.
fn in_state<'a>(guests: &'a Guests, state: &str) -> BTreeSet<&'a str> {
    let all = guests.values().flatten();
    all.filter(|(_, is_in)| *is_in == state).map(|(id, _)| id.as_str()).collect()
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn servers_of_a_failed_host_run_elsewhere_and_what_was_stopped_is_stopped() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let (web, batch, other) =
        (site.cloud.boot("cmp-1", "web"), site.cloud.boot("cmp-1", "batch"), site.cloud.boot("cmp-2", "other"));
    site.cloud.ask::<()>(&format!("stop/{batch}"));
    let apart = ["cmp-1", "cmp-2"].map(|host| site.cloud.boot_apart(host, "member", "apart"));
    site.fail_first_host();
    let failed = SystemTime::now();
    let guests = site.recovered();
    check_requests(&site, 3, failed);
    assert!(!guests.contains_key("cmp-1"), "its power is cut");
    assert_eq!(in_state(&guests, "stopped"), BTreeSet::from([batch.as_str()]));
    assert_eq!(in_state(&guests, "running"), BTreeSet::from([&*web, &*other, &*apart[0], &*apart[1]]));
    assert!(guests["cmp-3"].contains_key(&apart[0]), "its group's other member is on cmp-2");
    check_each_was_asked_for_once(&site, [web, batch, apart[0].clone()]);
    let names: Vec<String> = site.cloud.ask("names");
    let token = names[0].trim_start_matches(|letter| "req-0".contains(letter));
    assert_eq!(names, [names[0].as_str(); 4], "the service and each server are changed under one name");
    assert_eq!(site.events(&format!("fence cmp-1 decided, token #{token}")), 1, "{names:?}");
    let (requests, tokens): (u32, u32) = site.cloud.ask("asked");
    assert_eq!(tokens, 1, "one token serves for all {requests} requests");
    let listed = site.lab.must(&["instance", "list", "-o", "jsonl"]);
    assert!(listed.lines().all(|line| line.contains(r#""server":{"#)), "agents claim nothing: {listed}");

    let payload = r#"{"event": "STOPPED", "cluster_status": "OFFLINE", "host_status": "NORMAL"}"#;
    let report = ["notification", "create", "COMPUTE_HOST", "cmp-1", "2026-12-24T01:38:50", payload];
    let words = |more: &[&str]| openstack(&site.lab, "password", more).expect("it is answered").trim().to_string();
    let taken = words(&[&report[..], &["-f", "value", "-c", "notification_uuid"]].concat());
    let told = words(&["notification", "vmove", "list", &taken, "-f", "csv"]);
    assert_eq!((told.matches("succeeded").count(), told.matches("cmp-3").count() > 0), (3, true), "{told}");
    let moves = words(&["notification", "vmove", "list", &taken, "-f", "value", "-c", "uuid"]);
    let first = moves.lines().next().expect("there are three");
    assert_eq!(words(&["notification", "vmove", "show", &taken, first, "-f", "value", "-c", "source_host"]), "cmp-1");
    assert_eq!(sdk_vmoves(&site.lab, &taken), include_str!("ask_for_vmoves.expect"));
    assert_eq!(horizon(&site.lab, &site.cloud, &taken), include_str!("visit_horizon.expect"));
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn what_nova_finds_no_host_for_is_moved_when_there_is_one() {
    let mut site = Site::open("nova-shared-disks", "password");
    let apart = HOSTS.map(|host| site.cloud.boot_apart(host, "member", "apart"));
    site.fail_first_host();
    site.recovered();
    let explained = site.lab.must(&["explain", "host", "cmp-1"]);
    assert!(explained.contains("1 instance(s) of Nova stay: Nova finds no host for it"), "{explained}");
    assert!(site.log().contains("No valid host was found"), "Nova's own words are passed on: {}", site.log());
    site.cloud.ask::<()>(&format!("delete/{}", apart[2]));
    site.wait_for_event(&format!("Nova moved {} from cmp-1 to cmp-3", apart[0]));
    let guests = site.each_on_one_host();
    assert_eq!(in_state(&guests, "running"), BTreeSet::from([&*apart[0], &*apart[1]]));
    let calls = site.cloud.calls();
    assert!(calls.len() > 1 && calls.iter().all(|call| *call == (apart[0].clone(), 200)), "{calls:?}");
    // Nova takes each call, and says "error" of an evacuation that it gave to no host.
    let mut expected = vec![(apart[0].clone(), "error".to_string()); calls.len() - 1];
    expected.push((apart[0].clone(), "done".into()));
    assert_eq!(site.cloud.ask::<Vec<(String, String)>>("evacuations"), expected, "one call alone moved it");
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn two_hosts_fail_while_nova_fails_hangs_and_loses_answers_and_no_call_is_repeated() {
    let mut site = Site::with_hosts("nova-shared-disks", "password", &["cmp-1", "cmp-2", "cmp-3", "cmp-4", "cmp-5"]);
    let servers = BTreeSet::from(["cmp-1", "cmp-2"].map(|host| site.cloud.boot_apart(host, "web", "apart")));
    site.cloud.ask::<()>("lose/2");
    site.cloud.ask::<Vec<String>>("ail/fails/hangs/fails");
    site.fail_hosts(2);
    let report = ["notification", "create", "COMPUTE_HOST", "cmp-1", "2026-12-24T01:38:50", r#"{"event": "STOPPED"}"#];
    openstack(&site.lab, "password", &report).expect("it is taken");
    assert!(openstack(&site.lab, "password", &report).is_err_and(|why| why.contains("duplicate")));
    site.wait_for_event("recovery of cmp-2 finished");
    let guests = site.recovered();
    assert_eq!(guests.keys().collect::<Vec<_>>(), ["cmp-3", "cmp-4", "cmp-5"]);
    assert_eq!(in_state(&guests, "running"), servers.iter().map(String::as_str).collect());
    assert!(guests.values().all(|guests| guests.len() < 2), "they are of one anti-affinity group: {guests:?}");
    assert_eq!(site.cloud.ask::<Vec<String>>("ail"), Vec::<String>::new(), "Nova has suffered all of it");
    check_each_was_asked_for_once(&site, servers);
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_disk_that_was_said_to_be_shared_and_is_not_is_never_begun_anew() {
    let mut site = Site::open("nova-shared-disks", "password");
    site.cloud.ask::<()>("unshare");
    let web = site.cloud.boot("cmp-1", "web");
    site.fail_first_host();
    site.wait_for_a_call();
    let failed = [(web, "failed".to_string())];
    site.lab.eventually(&["status"], |_| site.cloud.ask::<Vec<(String, String)>>("evacuations") == failed);
    assert_eq!(site.cloud.guests().values().flatten().count(), 0);
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn another_leader_ends_what_a_dead_one_began_and_clients_are_told_all_of_it() {
    let mut site = Site::open("nova-shared-disks", "password");
    let [second, _] = [2, 3].map(|number| site.add_voter(number));
    // Members of a group are moved one after the other: two are left to the next leader.
    let servers = ["one", "two", "three"].map(|name| site.cloud.boot_apart("cmp-1", name, "soft"));
    site.cloud.ask::<()>("trap/done/POST/action");
    site.lab.must(&["leader", "transfer", "2"]);
    site.fail_first_host();
    site.wait_until_trapped(1);
    // It leads already, unless a busy machine has caused an election.
    site.lab.must(&["leader", "transfer", "2"]);
    site.lab.kill(second);
    let words = |more: &[&str]| {
        let arguments = [&["notification"], more, &["-f", "value"]].concat();
        openstack(&site.lab, "password", &arguments).expect("it is answered").trim().to_string()
    };
    let payload = r#"{"event": "STOPPED"}"#;
    let taken = words(&["create", "COMPUTE_HOST", "cmp-1", "2026-12-24T01:38:50", payload, "-c", "notification_uuid"]);
    assert_eq!(in_state(&site.recovered(), "running"), servers.iter().map(String::as_str).collect());
    check_each_was_asked_for_once(&site, servers);
    assert!(site.cloud.ask::<(u32, u32)>("asked").1 >= 2, "more than one leader asked, each under its token");
    let moves = words(&["vmove", "list", &taken, "-c", "uuid"]);
    let told: Vec<String> = moves.lines().map(|id| words(&["vmove", "show", &taken, id, "-c", "status"])).collect();
    assert_eq!(told, ["succeeded"; 3]);
    assert_eq!(words(&["show", &taken, "-c", "status"]), "finished");
}

/// The gate runs this part of the file, and a lane the rest.
mod gate {
    use super::*;

    #[test]
    #[ignore = "needs Nova and Keystone"]
    fn what_was_made_from_an_image_stays_where_disks_are_not_shared_unless_its_owner_gives_them_up() {
        let mut site = Site::open("nova", "password");
        site.cloud.ask::<()>("unshare");
        let [_, cache, spare, dear] = ["web", "cache", "spare", "dear"].map(|name| site.cloud.boot("cmp-1", name));
        for server in [&cache, &spare, &dear] {
            site.cloud.ask::<()>(&format!("tag/{server}/quorumfence:local-disk/rebuild"));
        }
        site.cloud.ask::<()>(&format!("stop/{spare}"));
        site.cloud.ask::<()>(&format!("regret/{dear}"));
        // Each further try would first listen for the dead host, for half a minute.
        let policy =
            site.lab.must(&["settings", "export"]).replace("max_restart_attempts = 3", "max_restart_attempts = 1");
        write(&site.lab.path("policy.toml"), &policy);
        site.lab.must(&["settings", "apply", "policy.toml", "--yes"]);
        let fate = site.lab.must(&["instance", "explain", &cache, "--config", "c1/controller.toml"]);
        assert!(fate.contains("its data is lost, by metadata quorumfence:local-disk=rebuild"), "{fate}");
        site.fail_first_host();
        let guests = site.recovered();
        assert_eq!((in_state(&guests, "running"), in_state(&guests, "stopped")), ([&*cache].into(), [&*spare].into()));
        check_each_was_asked_for_once(&site, [cache, spare]);
        assert_eq!(site.log().matches("also without its disks").count(), 2, "{}", site.log());
        let explained = site.lab.must(&["explain", "host", "cmp-1"]);
        assert!(explained.contains("1 instance(s) of Nova stay: its owner no longer gives up"), "{explained}");
        assert!(explained.contains("1 instance(s) of Nova stay: a disk of it is on the dead host"), "{explained}");
    }
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn servers_that_are_to_stay_in_their_segment_pass_over_an_emptier_host_outside_it() {
    let mut site = Site::open("nova", "credential");
    for line in [
        "segment create south --instances nova",
        "host set cmp-3 --segment south",
        "segment set north --minimum-healthy 0",
        "segment recovery north --stay-in-segment true",
    ] {
        site.lab.must(&line.split(' ').collect::<Vec<_>>());
    }
    let servers: [String; 2] = ["web", "db"].map(|name| site.cloud.ask(&format!("boot_volume/cmp-1/{name}")));
    for name in ["one", "two", "three"] {
        site.cloud.boot("cmp-2", name);
    }
    site.fail_first_host();
    let guests = site.recovered();
    assert_eq!(servers.each_ref().map(|server| guests["cmp-2"][server].as_str()), ["running"; 2]);
    check_each_was_asked_for_once(&site, servers);
}
