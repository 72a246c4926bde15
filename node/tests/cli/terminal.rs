//! Terminal interaction: confirmation prompts, progress and watch mode.

use std::io::Write;

use rustix::process::Signal;
use serde_json::json;

use super::lab::Lab;

const WORKING: &str = "working for ";
const ERASE_LINE: &str = "\x1b[2K";
const ERASE_SCREEN: &str = "\x1b[H\x1b[2J";

/// Waits until some words are on a screen, and returns all that was written to it.
fn shows(lab: &Lab, screen: &str, words: &str) -> String {
    let read = || std::fs::read_to_string(lab.path(screen)).expect("it was made");
    lab.eventually(&["--version"], |_| read().contains(words));
    read()
}

fn running() -> (Lab, u32) {
    let mut lab = Lab::empty();
    lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    lab.must(&["segment", "create", "rack-1"]);
    (lab, controller)
}

#[test]
fn what_hurts_is_done_only_when_its_name_is_typed() {
    let (mut lab, _) = running();
    let refused = "error: that was not 'rack-1'; nothing was done";
    for (typed, code, told, left) in [
        ("yes", 1, refused, json!("rack-1")),
        ("", 1, refused, json!("rack-1")),
        ("rack-1", 0, "segment rack-1 deleted", json!(null)),
    ] {
        let (process, mut keyboard) = lab.start_on_a_terminal(&["segment", "delete", "rack-1"], "screen.log");
        shows(&lab, "screen.log", "Type the name 'rack-1' to go on: ");
        writeln!(keyboard, "{typed}").expect("it listens");
        assert_eq!(lab.ended(process), Some(code), "{typed}");
        shows(&lab, "screen.log", told);
        assert_eq!(lab.items(&["segment", "list"])[0]["name"], left, "{typed}");
    }
}

#[test]
fn a_slow_command_shows_that_it_works_and_never_over_a_prompt_or_an_answer() {
    let (mut lab, controller) = running();
    let _asks = lab.start_on_a_terminal(&["segment", "delete", "rack-1"], "prompt.log");
    let _follows = lab.start_on_a_terminal(&["event", "list", "--follow"], "events.log");
    let _watches = lab.start_on_a_terminal(&["segment", "list", "--watch=1m"], "watch.log");
    let _reads = lab.start_on_a_terminal(&["host", "credentials", "h", "--password-file", "-"], "password.log");
    let waiting = [("prompt.log", "to go on: "), ("events.log", "rack-1"), ("watch.log", "rack-1")];
    for (screen, words) in waiting {
        shows(&lab, screen, words);
    }

    lab.signal(controller, Signal::STOP);
    let (backup, _keyboard) = lab.start_on_a_terminal(&["cluster", "backup", "lab.backup"], "backup.log");
    shows(&lab, "backup.log", "working for 2 s");
    lab.signal(controller, Signal::CONT);
    assert_eq!(lab.ended(backup), Some(0));
    let screen = shows(&lab, "backup.log", "digest");
    let (_, left) = screen.rsplit_once(ERASE_LINE).expect("the line was taken away");
    assert!(left.starts_with("backup   lab.backup, ") && !left.contains(WORKING), "{screen:?}");
    for (screen, words) in waiting.into_iter().chain([("password.log", "")]) {
        let screen = shows(&lab, screen, words);
        assert!(screen.split_once(words).is_some_and(|(_, since)| !since.contains(WORKING)), "{screen:?}");
    }
}

#[test]
fn who_watches_sees_a_change_also_after_the_cluster_was_away() {
    let (mut lab, controller) = running();
    let _person = lab.start_on_a_terminal(&["segment", "list", "--watch=100ms", "--columns", "segment"], "screen.log");
    lab.start_printing(&["cert", "list", "--watch=100ms", "-o", "json"], "script");
    shows(&lab, "screen.log", &format!("{ERASE_SCREEN}SEGMENT\r\nrack-1\r\n{ERASE_SCREEN}"));
    lab.kill(controller);
    shows(&lab, "screen.log", "error: no controller of cluster lab can be reached");
    lab.start_controller("c1");
    lab.eventually(&["segment", "create", "rack-2"], |ran| ran.code == 0);
    shows(&lab, "screen.log", &format!("{ERASE_SCREEN}SEGMENT\r\nrack-1\r\nrack-2\r\n"));
    lab.must(&["cert", "revoke", "anna.operator", "--yes"]);
    let documents = shows(&lab, "script", r#"{"member":"anna.operator","state":"revoked""#);
    assert!(documents.lines().all(|line| line.starts_with(r#"{"apiVersion":"#)), "one a line: {documents}");
}
