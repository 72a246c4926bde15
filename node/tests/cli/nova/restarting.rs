//! Restart of a guest that crashes on a healthy host.

use quorumfence_drivers::calendar::instant;
use quorumfence_raft::{Clock, SystemClock};

use super::entering::openstack;
use super::site::Site;

/// Reports a crash as masakari-instancemonitor does, and returns the notification.
fn report(site: &Site, server: &str, generated: &str) -> Result<String, String> {
    let payload =
        format!(r#"{{"event": "LIFECYCLE", "instance_uuid": "{server}", "vir_domain_event": "STOPPED_FAILED"}}"#);
    let words = ["notification", "create", "VM", "cmp-1", generated, &payload, "-fvalue", "-cnotification_uuid"];
    openstack(&site.lab, "password", &words)
}

fn now() -> String {
    instant(SystemClock.wall())
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_server_that_crashes_is_rebooted_once_and_moved_when_it_does_so_again() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let rules = "segment recovery north --restart-instances true --restart-metadata-key keep --max-restart-attempts 1";
    site.lab.must(&rules.split(' ').collect::<Vec<_>>());
    let [web, stopped, untagged, mended] =
        ["web", "stopped", "untagged", "mended"].map(|name| site.cloud.boot("cmp-1", name));
    for (server, key) in [(&web, "keep"), (&stopped, "keep"), (&mended, "keep"), (&untagged, "HA_Enabled")] {
        site.cloud.ask::<()>(&format!("tag/{server}/{key}/True"));
    }

    site.cloud.ask::<()>(&format!("crash/{web}"));
    site.cloud.ask::<()>("lose/1");
    let taken = report(&site, &web, &now()).expect("it is taken");
    site.wait_for_a_call();
    site.restart_controller();
    site.wait_for_event(&format!("{web} runs again"));
    assert_eq!(site.cloud.guests()["cmp-1"][&web], "running");

    // This time Nova notices, and has it as stopped. The rest happens during the back-off.
    site.cloud.ask::<()>(&format!("crash/{web}/noticed"));
    let generated = now();
    report(&site, &web, &generated).expect("it is another crash");
    let twice = report(&site, &web, &generated).expect_err("it is the same");
    assert!(twice.contains("duplicate"), "{twice}");
    let shown = openstack(&site.lab, "password", &["notification", "show", taken.trim()]).expect("it is kept");
    assert!(shown.contains("finished") && shown.contains("RestartInstance"), "{shown}");
    let crashed = now();
    for (order, server) in [("stop", &stopped), ("crash", &untagged), ("reboot", &mended)] {
        site.cloud.ask::<()>(&format!("{order}/{server}"));
        report(&site, server, &crashed).expect("it is taken");
    }
    site.wait_for_event(&format!("{web} runs again, on another host"));
    let ends = (0..20).map(|_| openstack(&site.lab, "password", &["notification", "list", "-fvalue", "-cstatus"]));
    let ends = ends.flatten().find(|ends| !ends.contains("running")).expect("all are settled");
    assert_eq!((ends.matches("finished").count(), ends.matches("ignored").count()), (3, 2), "{ends}");
    let guests = site.cloud.guests();
    assert_eq!(
        guests["cmp-1"],
        [(stopped, "stopped".into()), (untagged, "stopped".into()), (mended, "running".into())].into()
    );
    assert_eq!(guests.values().filter_map(|there| there.get(&web)).collect::<Vec<_>>(), ["running"]);
    assert_eq!(site.cloud.calls(), vec![(web, 202); 3], "two reboots and a migration");
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn with_their_switches_a_server_in_error_is_rebooted_and_its_own_attempts_move_it_within_its_segment() {
    let site = Site::with_hosts("nova-shared-disks", "credential", &["cmp-1", "cmp-2", "cmp-3", "cmp-4"]);
    let run = |line: &str| site.lab.must(&line.split(' ').collect::<Vec<_>>());
    run("segment create south --instances nova");
    run("host set cmp-2 --segment south");
    run("host set cmp-3 --segment south");
    run("segment recovery north --restart-instances true --process-all-instances true --stay-in-segment true");
    run("segment recovery north --own-restart-attempts true --restart-instances-in-error-state true");
    let [broken, restless] = ["broken", "restless"].map(|name| site.cloud.boot("cmp-1", name));
    // The scheduler would choose an empty host.
    site.cloud.boot("cmp-4", "ballast");
    site.cloud.ask::<()>(&format!("make/{broken}/broken"));
    site.cloud.ask::<()>(&format!("tag/{restless}/quorumfence:max-restart-attempts/0"));
    for server in [&broken, &restless] {
        site.cloud.ask::<()>(&format!("crash/{server}"));
        report(&site, server, &now()).expect("it is taken");
    }
    site.wait_for_event(&format!("{broken} runs again"));
    site.wait_for_event(&format!("{restless} runs again, on another host"));
    let guests = site.cloud.guests();
    assert_eq!([&guests["cmp-1"][&broken], &guests["cmp-4"][&restless]], ["running"; 2]);
}
