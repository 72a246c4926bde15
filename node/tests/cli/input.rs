//! Operator input: options, help, and files as editors save them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::bmc::Bmc;
use super::enrolling::{MACHINE, enrol, lab_with_a_host};
use super::lab::{Lab, write};

#[test]
fn global_options_have_their_own_heading() {
    let lab = Lab::empty();
    for command in [&["help"][..], &["host", "enrol", "--help"], &["arm", "-h"]] {
        let help = lab.must(command);
        let (_, global) = help.split_once("\nGlobal options:\n").expect("the heading");
        let entries = global.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        let flags: Vec<&str> = entries.filter_map(|line| line.split(' ').find(|word| word.starts_with("--"))).collect();
        let mut expected = vec!["--output", "--timeout", "--yes", "--context", "--log"];
        // The top level has no options of its own, so it has only this heading.
        if command == ["help"] {
            expected.extend(["--help", "--version"]);
        }
        assert_eq!(flags, expected, "{help}");
    }
}

#[test]
fn enroll_is_an_alias_of_enrol() {
    let lab = Lab::empty();
    assert_eq!(lab.must(&["host", "enroll", "--help"]), lab.must(&["host", "enrol", "--help"]));
}

#[track_caller]
fn assert_refused(lab: &Lab, command: &str, code: i32, cause: &str) {
    let ran = lab.run(&Vec::from_iter(command.split(' ')));
    assert!(ran.code == code && ran.err.contains(cause), "{command}: {ran:?}");
}

#[test]
fn a_join_token_has_one_limit_on_its_lifetime() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["token", "create", "--role", "agent", "--ttl", "366d"]);
    for ttl in ["0s", "367d", "4000d"] {
        assert_refused(&lab, &format!("token create --role agent --ttl {ttl}"), 2, "from 1ms to 366d");
    }
}

#[test]
fn the_examples_of_restore_and_recover_name_the_dead_controllers() {
    for verb in ["restore", "recover"] {
        assert!(Lab::empty().must(&["cluster", verb, "--help"]).contains("--dead 2 --dead 3"));
    }
}

/// Adds a byte order mark, trailing blanks and CRLF line endings.
fn as_edited(text: &str) -> String {
    format!("\u{feff}{}\r\n", text.replace('\n', " \t\r\n"))
}

#[test]
fn a_settings_file_is_applied_whole_or_refused() {
    let (lab, _) = Lab::with_one_controller();
    let long = format!("#{}\nstorm_fences_max = 9\n", "x".repeat(64 << 10));
    for (text, cause) in [("", "has no settings"), ("# none\n", "has no settings"), (long.as_str(), "65536 bytes")] {
        write(&lab.path("s.toml"), text);
        assert_refused(&lab, "settings apply s.toml", 2, cause);
    }
    assert_refused(&lab, "settings apply -", 2, "has no settings");
    assert_refused(&lab, "settings apply /dev/zero", 2, "65536 bytes");

    let exported = lab.must(&["settings", "export"]).replace("storm_fences_max = 5", "storm_fences_max = 7");
    write(&lab.path("s.toml"), &as_edited(&exported));
    lab.must(&["settings", "apply", "s.toml"]);
    assert_eq!(lab.items(&["settings", "show"])[0]["stormFencesMax"], 7);
}

#[test]
fn a_configuration_is_bounded_and_validated_with_its_token_file() {
    let lab = Lab::empty();
    assert_refused(&lab, "config validate /dev/zero", 2, "65536 bytes");
    lab.found();
    let config = fs::read_to_string(lab.path("c1/controller.toml")).expect("it was written");
    let config = format!("{config}masakari_listen = '127.0.0.1:15868'\nmasakari_tokens = 'api-tokens'\n");
    write(&lab.path("c.toml"), &as_edited(&config));
    assert_refused(&lab, "config validate c.toml", 2, "api-tokens");

    let tokens = lab.path("api-tokens");
    write(&tokens, "ada short\n");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("its owner may");
    assert_refused(&lab, "config validate c.toml", 2, "api-tokens:1: ");
    write(&tokens, &as_edited(&format!("ada {}\n", "a".repeat(32))));
    lab.must(&["config", "validate", "c.toml"]);
}

#[test]
fn an_endless_or_huge_file_is_refused_as_a_backup_without_being_read() {
    let lab = Lab::empty();
    assert_refused(&lab, "cluster backup --verify /dev/zero", 1, "is not a valid backup");
    fs::File::create(lab.path("huge")).expect("a file").set_len(2 << 30).expect("it is sparse");
    assert_refused(&lab, "cluster backup --verify huge", 1, "the limit for a backup");
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_password_file_works_as_saved_or_the_cause_is_named() {
    let lab = lab_with_a_host();
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    let enrol = enrol(&bmc.address, "admin", "password");
    write(&lab.path("password"), "\u{feff}s3cret\r\n\r\n");
    lab.eventually(&enrol, |ran| ran.code == 0);

    let long = "x".repeat(1025);
    for (text, cause) in [
        ("s3cret \n", "trailing blanks"),
        ("s3cret\nnote\n", "several lines"),
        ("\u{feff}\r\n", "holds no password"),
        ("s\0e\0", "UTF-16"),
        (long.as_str(), "1024 bytes"),
    ] {
        write(&lab.path("password"), text);
        let ran = lab.run(&enrol);
        assert!(ran.code != 0 && ran.err.contains(cause) && !ran.err.contains("s3cret"), "{ran:?}");
    }
}

#[test]
fn an_audit_file_is_verified_as_saved_or_the_cause_is_named() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["segment", "create", "north"]);
    let (trail, path) = (lab.must(&["audit", "export"]), lab.path("trail"));
    let verify = |text: &str| {
        write(&path, text);
        lab.run(&["audit", "verify", "--offline", "trail"])
    };
    assert_eq!(verify(&trail), verify(&as_edited(&trail)));
    lab.must(&["segment", "create", "south"]);
    lab.must(&["audit", "export", "trail"]);
    lab.must(&["audit", "verify", "trail"]);

    assert!(verify(&as_edited(&trail.replace("north", "west"))).err.contains("was changed"));
    assert!(verify(&trail.replace('\n', "\r")).err.contains("CR alone"));
    assert!(verify(trail.trim_end()).err.contains("no line ending"));
    assert!(verify("{\0}\0\n\0").err.contains("UTF-16"));
    assert_refused(&lab, "audit verify --offline /dev/zero", 1, "longer than the limit");
}

#[test]
fn the_start_guard_refuses_a_definition_past_its_limit() {
    let lab = Lab::empty();
    let mut hook = std::process::Command::new(env!("CARGO_BIN_EXE_quorumfence"));
    hook.args(["agent", "guard", "hook"]).arg(lab.path("a1")).arg("prepare");
    let output = hook.stdin(fs::File::open("/dev/zero").expect("it exists")).output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("33554432 bytes"), "{output:?}");
}

#[test]
fn switching_a_location_off_names_the_segments_that_still_fence() {
    let (lab, _) = Lab::with_one_controller();
    lab.must(&["location", "create", "dc"]);
    lab.must(&["segment", "create", "a", "--location", "dc", "--ha", "on"]);
    lab.must(&["segment", "create", "b", "--location", "dc", "--ha", "off"]);
    assert_refused(&lab, "location set dc --ha off", 2, "Segments with their own value are not affected");
    let printed = lab.must(&["location", "set", "dc", "--ha", "off", "--yes"]);
    let expected = "segment a keeps its own value, so its hosts can still be fenced; segment b keeps its own value (";
    assert!(printed.contains(expected), "{printed}");
}
