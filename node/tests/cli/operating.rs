//! Everyday operator commands.

use serde_json::json;

use super::bmc::Bmc;
use super::enrolling::{MACHINE, enrol, lab_with_a_host};
use super::lab::{Lab, failed, write};

#[test]
fn a_reason_with_two_lines_and_a_colour_is_one_plain_line_for_people_and_exact_in_json() {
    let (lab, _) = Lab::with_one_controller();
    let reason = "one\nattention   two \u{1b}[31m";
    lab.must(&["arm", "--reason", "first"]);
    lab.must(&["disarm", "--reason", reason]);
    for command in [&["status"][..], &["event", "list"], &["bug-report"]] {
        let printed = lab.run(command).out;
        assert!(printed.contains("one attention   two  [31m"), "{printed}");
        assert!(!printed.contains("one\nattention") && !printed.contains('\u{1b}'), "{printed}");
    }
    assert_eq!(lab.items(&["status"])[0]["armedReason"], reason);
}

#[test]
fn a_cluster_begins_disarmed_and_every_change_has_a_reason_and_a_name() {
    let (lab, _) = Lab::with_one_controller();
    let status = &lab.items(&["status"])[0];
    assert_eq!((&status["cluster"], &status["armed"], &status["leader"]), (&json!("lab"), &json!(false), &json!(1)));

    let ran = lab.run(&["arm"]);
    assert_eq!(ran.code, 2);
    assert!(ran.err.starts_with("error: the following required arguments were not provided:\n  --reason <REASON>\n"));
    let blank = "error: this needs a reason of 1 to 1024 bytes; it is recorded in the history\n";
    assert_eq!(lab.run(&["arm", "--reason", " "]), failed(2, blank));

    lab.must(&["arm", "--reason", "drill"]);
    lab.must(&["disarm", "--reason", "drill is over"]);
    let events = lab.items(&["event", "list"]);
    let told: Vec<(&str, &str)> = events
        .as_array()
        .expect("a list")
        .iter()
        .map(|event| (event["by"].as_str().expect("a name"), event["message"].as_str().expect("words")))
        .collect();
    assert_eq!(
        told,
        [
            ("controller-1", "cluster lab created"),
            ("controller-1", "controller-1 joined"),
            ("operator admin", "armed: drill"),
            ("operator admin", "disarmed: drill is over"),
        ]
    );
}

#[test]
fn a_cluster_that_is_disarmed_for_a_while_says_for_how_long_and_arms_itself() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["arm", "--reason", "drill"]);
    lab.must(&["disarm", "--reason", "new switches", "--for", "1h"]);
    let status = &lab.items(&["status"])[0];
    let left = status["rearmInMs"].as_u64().expect("a number");
    assert!(status["armed"] == false && (3_000_000..=3_600_000).contains(&left), "{status}");
    let told = lab.must(&["status"]);
    assert!(told.contains("fences nothing (new switches); it arms itself in 59 min"), "{told}");

    lab.must(&["arm", "--reason", "done early"]);
    lab.must(&["disarm", "--reason", "one more cable", "--for", "500ms"]);
    lab.eventually(&["status"], |ran| ran.out.contains("armed (the time for which it was disarmed is over)\n"));
}

#[test]
fn a_command_that_is_given_again_under_its_request_id_changes_nothing_more() {
    let (lab, _) = Lab::with_one_controller();
    let once = |verb: &str| lab.run(&[verb, "--reason", "drill", "--request-id", "ticket-4711"]);
    let is_armed = || lab.items(&["status"])[0]["armed"] == true;
    lab.must(&["arm", "--reason", "at first"]);
    assert_eq!((once("disarm").code, is_armed()), (0, false));
    assert_eq!((once("arm").code, is_armed()), (0, true), "another command under the same text is another request");
    let again = once("disarm");
    assert_eq!((again.code, again.out.as_str(), is_armed()), (7, "", true), "it takes nothing back, and says so");
    assert!(again.err.starts_with("error: this request was carried out before (log #"), "{again:?}");
}

#[test]
fn a_request_id_holds_also_where_the_change_depends_on_what_is_in_force() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["segment", "create", "default"]);
    let exported = lab.must(&["settings", "export"]);
    write(&lab.path("exported.toml"), &exported.replace("storm_fences_max = 5", "storm_fences_max = 6"));
    write(&lab.path("other.toml"), "attempts_per_level = 4\n");
    let commands = [
        "settings apply exported.toml",
        "settings apply other.toml",
        "settings set --storm-fences-max 7",
        "settings set --storm-fences-max 8",
        "settings set --starts-per-host-max 8",
        "segment recovery default --method auto",
        "segment recovery default --method rh_priority",
        "segment recovery default --method reserved_host",
    ];
    each_once(&lab, &commands);
    assert_eq!(lab.items(&["settings", "show"])[0]["stormFencesMax"], 8);
    lab.must(&[&["settings", "apply", "other.toml", "--dry-run"][..], &REQUEST_ID].concat());
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_request_id_holds_also_where_a_controller_seals_a_password_or_a_member_renews() {
    let lab = lab_with_a_host();
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    let enrol = enrol(&bmc.address, "admin", "password");
    lab.eventually(&enrol, |ran| ran.code == 0);
    write(&lab.path("same"), "s3cret\n");
    let commands = [
        "host enrol host1 --segment default",
        &enrol.join(" "),
        "host credentials host1 --password-file password",
        "cert rotate host1.agent",
        "cert rotate controller-1",
    ];
    each_once(&lab, &commands);
    let again = lab.run(&[&["host", "credentials", "host1", "--password-file", "same"][..], &REQUEST_ID].concat());
    assert_eq!((again.code, again.err.contains("Passwords are not compared")), (7, true), "{again:?}");
}

#[test]
fn an_authority_is_replaced_once_under_one_request_id() {
    let (lab, _) = Lab::with_one_controller();
    let [rotate, retire] = ["authority rotate", "authority retire --yes"];
    each_once(&lab, &[rotate]);
    lab.eventually(&["authority", "retire", "--dry-run"], |ran| ran.code == 0);
    each_once(&lab, &[retire]);
    none_again(&lab, &[rotate]);
    lab.must(&["authority", "rotate"]);
    none_again(&lab, &[retire]);
}

/// Splits a command line that has no quotes.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Makes a change, and returns its message.
pub(crate) fn change(lab: &Lab, line: &str) -> String {
    lab.items(&words(line))[0]["message"].as_str().expect("a message").into()
}

/// Checks that a command fails with an exit code, and that its error says why.
#[track_caller]
pub(crate) fn refused(lab: &Lab, line: &str, code: i32, why: &str) {
    let ran = lab.run(&words(line));
    assert_eq!((ran.code, ran.err.contains(why)), (code, true), "{line}: {ran:?}");
}

pub(crate) const REQUEST_ID: [&str; 2] = ["--request-id", "ticket-4711"];

/// Gives all commands under one text, which makes each a request of its own, and then all of them again.
pub(crate) fn each_once(lab: &Lab, commands: &[&str]) {
    for command in commands {
        lab.must(&command.split(' ').chain(REQUEST_ID).collect::<Vec<_>>());
    }
    none_again(lab, commands);
}

pub(crate) fn none_again(lab: &Lab, commands: &[&str]) {
    let done = || {
        let events = lab.items(&["event", "list"]);
        events.as_array().expect("a list").iter().filter(|event| event["by"] == "operator admin").count()
    };
    let before = done();
    for command in commands {
        let again = lab.run(&command.split(' ').chain(REQUEST_ID).collect::<Vec<_>>());
        let is_told = again.err.starts_with("error: this request was carried out before (log #");
        assert_eq!((again.code, is_told, done()), (7, true, before), "{command}: {again:?}");
    }
}

#[test]
fn segments_are_printed_as_a_table_and_as_a_document() {
    let (lab, _) = Lab::with_one_controller();
    assert_eq!(lab.must(&["segment", "list"]), "No segment exists; 'quorumfence segment create NAME' makes one.\n");
    let created = lab.must(&["segment", "create", "rack-1", "--failure-threshold", "5", "--check-interval", "500ms"]);
    assert!(
        created.starts_with("segment rack-1 created; a silent host is fenced after 2500ms (5 x 500ms) (log #"),
        "{created}"
    );
    assert_eq!(
        lab.must(&["segment", "list"]),
        "SEGMENT  THRESHOLD  INTERVAL  EVACUATION  METHOD  KEEPS HEALTHY  HA  POWER ON  GRACE   LOCATION  INHERITED\n\
         rack-1   5          0.500 s   on          auto    50 %           on  off       15 min  -         -\n"
    );
    assert_eq!(
        lab.must(&["segment", "list", "-o", "json"]),
        r#"{
  "apiVersion": "quorumfence.dev/v1",
  "kind": "Segment",
  "items": [
    {
      "name": "rack-1",
      "failureThreshold": 5,
      "checkIntervalMs": 500,
      "evacuationEnabled": true,
      "method": "auto",
      "minimumHealthyPercent": 50,
      "instances": "libvirt",
      "overcommitPercent": 100,
      "sharedStorage": [],
      "haEnabled": true,
      "powerOn": false,
      "stopGraceMs": 900000,
      "storageHeartbeat": "off",
      "recoverAfterShutdown": false,
      "location": null,
      "inherited": []
    }
  ]
}
"#
    );
    assert_eq!(lab.run(&["segment", "create", "rack-1"]), failed(7, "error: segment rack-1 exists already\n"));
}

#[test]
fn settings_that_contradict_each_other_are_refused() {
    let (lab, _) = Lab::with_one_controller();
    assert_eq!(lab.items(&["settings", "show"])[0]["profile"], "fast");
    let expected = "error: suspect_after is not above heartbeat_interval: every host would be suspected all the time. \
                    'quorumfence status -o json' shows the settings in force.\n";
    assert_eq!(lab.run(&["settings", "set", "--suspect-after", "100ms"]), failed(2, expected));
    assert_eq!(lab.items(&["settings", "show"])[0]["profile"], "fast");
    lab.must(&["settings", "set", "--storm-fences-max", "9"]);
    let settings = &lab.items(&["settings", "show"])[0];
    assert_eq!((&settings["profile"], &settings["stormFencesMax"]), (&json!("custom"), &json!(9)));
    lab.must(&["settings", "set", "--profile", "default"]);
    assert_eq!(lab.items(&["settings", "show"])[0]["profile"], "default");
}

#[test]
fn what_is_not_there_is_not_found() {
    let (lab, _) = Lab::with_one_controller();
    let no_host = failed(3, "error: host nosuch is not known; 'quorumfence host list' shows the known ones\n");
    for command in [
        &["host", "show", "nosuch"][..],
        &["explain", "host", "nosuch"],
        &["fence", "status", "nosuch"],
        &["fence", "test", "nosuch"],
        &["fence", "cancel", "nosuch"],
        &["host", "fence", "nosuch", "--reason", "x", "--yes"],
        &["host", "power", "on", "nosuch"],
        &["host", "power", "off", "nosuch", "--reason", "x", "--yes"],
        &["host", "power", "status", "nosuch"],
        &["host", "set", "nosuch", "--no-ping"],
        &["host", "set", "nosuch", "--end-quarantine"],
        &["host", "remove", "nosuch", "--yes"],
        &["host", "maintenance", "on", "nosuch", "--reason", "x"],
        &["host", "confirm-dead", "nosuch", "--reason", "x", "--yes"],
    ] {
        assert_eq!(lab.run(command), no_host, "{command:?}");
    }
    let instance = "6b8b4567-327b-43c6-8643-3c9869b39f2d";
    let expected =
        format!("error: instance {instance} is not known; 'quorumfence instance list' shows the known ones\n");
    assert_eq!(lab.run(&["instance", "show", instance]), failed(3, &expected));
}

#[test]
fn a_death_is_confirmed_by_a_person() {
    let lab = Lab::empty();
    let expected = "error: this needs a person to confirm it, and there is no terminal; nothing was done. Its guests will \
                    start wherever a host can take them. If host host1 still runs, they run twice and their disks are \
                    destroyed. Give --yes if a script has made sure of it.\n";
    assert_eq!(lab.run(&["host", "confirm-dead", "host1", "--reason", "x"]), failed(2, expected));
}

#[test]
fn a_cluster_that_nobody_serves_is_unreachable() {
    let lab = Lab::empty();
    let address = lab.found();
    let expected = format!(
        "error: no controller of cluster lab can be reached, so nothing was done; check that one runs and that this \
         machine can reach it\n  because: controller-1 at {address}: it cannot be reached (Connection refused (os error \
         111))\n"
    );
    assert_eq!(lab.run(&["status"]), failed(6, &expected));
    assert_eq!(lab.run(&["arm", "--reason", "x"]), failed(6, &expected));
}

#[test]
fn an_operator_without_a_context_is_told_where_one_comes_from() {
    let lab = Lab::empty();
    let context = lab.path("operator.toml").display().to_string();
    let expected = format!(
        "error: the operator context cannot be used. On a controller's machine, root gets one with 'quorumfence \
         operator issue --name root'; elsewhere use 'quorumfence operator join', or name the file in \
         QUORUMFENCE_CONTEXT. A new site begins with 'quorumfence cluster init'\n  because: cannot open \
         {context}\n  because: No such file or directory (os error 2)\n"
    );
    assert_eq!(lab.run(&["status"]), failed(1, &expected));
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    fn a_minority_changes_nothing_and_says_so() {
        let (mut lab, known) = Lab::with_one_controller();
        let token = lab.must(&["token", "create", "--role", "controller"]);
        let address = crate::lab::free_address();
        lab.must(&[
            "controller",
            "join",
            "--token",
            token.trim(),
            "--controller",
            &known,
            "--listen",
            &address,
            "--advertise",
            &address,
            "--data-dir",
            "c2",
            "--profile",
            "fast",
        ]);
        let second = lab.start_controller("c2");
        lab.must(&["member", "add", "2", "--promote", "--wait"]);
        lab.kill(second);
        let ran = lab.run(&["status", "--timeout", "2s"]);
        assert_eq!((ran.code, ran.out.as_str()), (5, ""), "{ran:?}");
        let beginning = "error: cluster lab has no leader that a quorum confirms, so nothing was done; a majority of its \
                         controllers must run and reach each other. 'quorumfence status --local' shows what one of them has. \
                         If a majority is lost for good, 'quorumfence cluster recover' goes on with a survivor\n";
        assert!(ran.err.starts_with(beginning), "{ran:?}");
        assert_eq!(lab.items(&["status", "--local"])[0]["cluster"], "lab");
        assert_eq!(lab.run(&["segment", "create", "rack-1", "--timeout", "2s"]).code, 5);
    }
}
