//! The policy of segments, and what they inherit from locations.

use serde_json::{Value, json};

use super::enrolling::lab_with_a_host;
use super::lab::Lab;
use super::operating::{change, each_once, refused, words};

fn segments(lab: &Lab) -> Value {
    lab.items(&["segment", "list"])
}

/// Returns what the first segment has of the inheritable values, and which of them it inherits.
fn inheritance(lab: &Lab) -> Value {
    let segment = &segments(lab)[0];
    json!(["haEnabled", "failureThreshold", "evacuationEnabled", "inherited"].map(|key| &segment[key]))
}

#[test]
fn a_new_segment_waits_ninety_seconds_also_under_the_fast_profile() {
    let (lab, _) = Lab::with_one_controller();
    assert_eq!(change(&lab, "segment create a"), "segment a created; a silent host is fenced after 90s (3 x 30s)");
    let remark = "The fast profile speeds up only hosts whose BMC reads Off. Each segment has its own wait for a silent host.\n  \
                  a: a silent host is fenced after 90s (3 x 30s); 'quorumfence segment set a --check-interval TIME' changes the wait\n";
    assert!(lab.must(&words("settings set --profile fast")).ends_with(remark));
    assert_eq!(lab.run(&words("-o json settings set --profile fast")).err, remark);
    change(&lab, "settings set --profile default");
    assert_eq!(
        change(&lab, "segment set a --check-interval 50ms"),
        "segment a changed; a silent host is fenced after 3s (the least that the heartbeat settings allow)"
    );
}

#[test]
fn set_takes_every_value_that_create_takes() {
    let (lab, _) = Lab::with_one_controller();
    change(&lab, "location create dc");
    let values = "--ha off --failure-threshold 5 --check-interval 7s --no-evacuation --minimum-healthy 10 --power-on on \
                  --stop-grace 1h --location dc --overcommit 1.5 --shared-storage /srv/vm --storage-heartbeat rados:vms \
                  --recover-after-shutdown on";
    change(&lab, &format!("segment create a {values}"));
    change(&lab, "segment create b --instances nova");
    each_once(&lab, &["segment set b --instances libvirt", &format!("segment set b {values} --yes --reason moved")]);
    let expected = |name| {
        json!({
            "name": name, "failureThreshold": 5, "checkIntervalMs": 7000, "evacuationEnabled": false, "method": "auto",
            "minimumHealthyPercent": 10, "instances": "libvirt", "overcommitPercent": 150, "sharedStorage": ["/srv/vm"],
            "haEnabled": false, "powerOn": true, "stopGraceMs": 3_600_000, "location": "dc", "inherited": [],
            "storageHeartbeat": "rados:vms", "recoverAfterShutdown": true,
        })
    };
    assert_eq!(segments(&lab), json!([expected("a"), expected("b")]));
    assert_eq!(lab.must(&words("event list")).matches(": moved").count(), 1);
}

#[test]
fn an_opt_in_against_dark_hosts_names_its_risk_once_and_refuses_wrong_values() {
    let (lab, _) = Lab::with_one_controller();
    let fsid = "0a1b2c3d-0000-4000-8000-00000000abcd";
    let said = change(&lab, &format!("segment create a --ceph-fencing {fsid} --bmc-heartbeat on"));
    assert!(said.contains("may still run its guests"), "{said}");
    let said = change(&lab, "segment set a --watchdog-fencing /srv/mailboxes --watchdog-lease 2m");
    assert!(said.contains("all of them reset") && !said.contains("may still run"), "{said}");
    let segment = &segments(&lab)[0];
    let values = ["cephFencing", "watchdogFencing", "watchdogLeaseMs", "bmcHeartbeat"].map(|key| &segment[key]);
    assert_eq!(json!(values), json!([fsid, "/srv/mailboxes", 120_000, true]));
    let site = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&site, format!("segments: [{{name: b, watchdog_fencing: /srv/b, ceph_fencing: {fsid}}}]")).unwrap();
    let plan = lab.run(&words(&format!("site apply {} --dry-run", site.path().display())));
    let plan = plan.out + &plan.err;
    assert!(plan.contains("all of them reset") && plan.contains("may still run"), "{plan}");
    for (options, why) in [
        ("--watchdog-lease 10s", "from 20 s to 30 min"),
        ("--watchdog-fencing on", "the absolute path of a directory"),
        ("--ceph-fencing vms", "'ceph fsid' prints"),
    ] {
        let refusal = lab.run(&words(&format!("segment set a {options}"))).err;
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn the_failures_to_recover_from_name_their_risk_and_may_be_a_list_in_a_site_file() {
    let (lab, _) = Lab::with_one_controller();
    assert!(!change(&lab, "segment create a --recover-from uplink").contains("loses its memory"));
    assert!(
        change(&lab, "segment set a --recover-from storage,uplink --recover-after 2m").contains("loses its memory")
    );
    let segment = &segments(&lab)[0];
    assert_eq!(json!([segment["recoverFrom"], segment["recoverAfterMs"]]), json!(["uplink,storage", 120_000]));

    let site = tempfile::NamedTempFile::new().unwrap();
    for (value, expected) in [
        ("[storage, uplink]", "The cluster matches the file"),
        ("'uplink, storage'", "The cluster matches the file"),
        ("off", "uplink,storage to off"),
        ("[]", "uplink,storage to off"),
        ("[uplink, disks]", "some of uplink, storage and frozen"),
        ("[frozen]", "set --bmc-heartbeat on"),
    ] {
        std::fs::write(&site, format!("segments: [{{name: a, recover_from: {value}}}]")).unwrap();
        let plan = lab.run(&words(&format!("site apply {} --dry-run", site.path().display())));
        let plan = plan.out + &plan.err;
        assert!(plan.contains(expected), "{value}: {plan}");
    }
}

#[test]
fn a_refused_or_rehearsed_change_of_a_segment_changes_nothing() {
    let lab = lab_with_a_host();
    change(&lab, "host enrol host1 --segment default");
    let before = segments(&lab);
    for (options, code, why) in [
        ("--yes", 2, "give at least one value"),
        ("--ha off", 2, "it is not fenced and its instances stay down"),
        ("--check-interval 1ms", 2, "at least 50 ms"),
        ("--check-interval 1m --overcommit 99", 2, "from 0.1 to 10"),
        ("--instances nova", 7, "has hosts"),
        ("--instances nova --overcommit 2", 2, "overcommit and shared storage are for libvirt"),
        ("--inherit ha", 2, "has no location"),
        ("--location nosuch", 3, "location nosuch is not known"),
    ] {
        refused(&lab, &format!("segment set default {options}"), code, why);
    }
    refused(&lab, "segment create other --location nosuch", 3, "location nosuch is not known");
    assert!(lab.must(&words("segment set default --ha off --dry-run")).contains("HA off"));
    assert_eq!(segments(&lab), before);
}

#[test]
fn a_segment_follows_its_location_except_where_it_sets_a_value() {
    let (lab, _) = Lab::with_one_controller();
    change(&lab, "location create dc --failure-threshold 4");
    assert_eq!(
        change(&lab, "segment create a --location dc"),
        "segment a created; a silent host is fenced after 2m (4 x 30s)"
    );
    assert_eq!(inheritance(&lab), json!([true, 4, true, ["ha", "failure-threshold", "evacuation"]]));

    change(&lab, "segment set a --evacuation on");
    let off = "location set dc --ha off --evacuation off";
    refused(&lab, off, 2, "needs a person to confirm");
    assert_eq!(
        change(&lab, &format!("{off} --yes")),
        "location dc has HA off, failure threshold 4, evacuation off; segment a keeps its own value"
    );
    assert_eq!(inheritance(&lab), json!([false, 4, true, ["ha", "failure-threshold"]]));
    assert_eq!(
        lab.must(&words("location list")),
        "LOCATION  HA   THRESHOLD  EVACUATION  SEGMENTS\n\
         dc        off  4          off         a\n"
    );

    change(&lab, "segment set a --inherit evacuation --ha on");
    assert_eq!(inheritance(&lab), json!([true, 4, false, ["failure-threshold", "evacuation"]]));
    refused(&lab, "location delete dc --yes", 7, "segment a is in location dc");
    change(&lab, "segment set a --no-location");
    change(&lab, "location set dc --failure-threshold 9");
    assert_eq!(inheritance(&lab), json!([true, 4, false, []]));
}

#[test]
fn locations_have_dry_runs_request_ids_and_the_usual_exit_codes() {
    let (lab, _) = Lab::with_one_controller();
    each_once(
        &lab,
        &["location create old", "location set old --ha on", "location delete old --yes", "location create dc"],
    );
    for command in ["create other", "set dc --ha off", "delete dc"] {
        assert!(lab.must(&words(&format!("location {command} --dry-run"))).contains("It would do this"), "{command}");
    }
    refused(&lab, "location create dc", 7, "exists already");
    refused(&lab, "location set dc", 2, "give at least one value");
    refused(&lab, "location delete dc", 2, "needs a person to confirm");
    refused(&lab, "location set old --ha on", 3, "is not known");
    refused(&lab, "location delete old --yes", 3, "is not known");
    let dc =
        json!({ "name": "dc", "haEnabled": true, "failureThreshold": 3, "evacuationEnabled": true, "segments": [] });
    assert_eq!(lab.items(&words("location list")), json!([dc]));
}
