//! Compatibility with each release: programs written against it keep working, and what it stored opens whole.
//!
//! `released/RELEASE/` holds what that release stored and printed. The tests in this file need only those files. The ones
//! in `live.rs` run the release's own program, and one of them wrote the files.

mod commands;
mod compare;
mod live;
mod outputs;
mod site;

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::lab::{BINARY, Lab};

/// What a release stored: a controller's and two agents' directories, an operator's context, a backup, an audit file
/// and a policy file. Their keys and passwords protect nothing else.
const STORED: &str = "stored.tar.gz";

/// What the release printed about those files.
const OUTPUTS: &str = "outputs.json";

/// The release's commands, flags and arguments.
const COMMANDS: &str = "commands.json";

const RELEASES: [&str; 4] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"];

fn baseline(release: &str) -> PathBuf {
    std::path::absolute("tests/cli/released").expect("tests run in their package").join(release)
}

fn read(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).expect("it is recorded")).expect("JSON")
}

/// Fails unless this build, given the files that a release stored, prints everything that the release printed.
fn check_outputs(recorded: &Path) {
    let now = outputs::of(Path::new(BINARY), &recorded.join(STORED));
    let breaks = compare::breaks(&read(&recorded.join(OUTPUTS)), &now);
    assert!(breaks.is_empty(), "{} breaks:\n{}", recorded.display(), breaks.join("\n"));
}

#[test]
fn what_each_release_stored_opens_whole_and_keeps_its_keys_and_metrics() {
    for release in RELEASES {
        check_outputs(&baseline(release));
    }
}

#[test]
fn every_command_and_flag_of_each_release_is_accepted() {
    for release in RELEASES {
        let released = serde_json::from_value(read(&baseline(release).join(COMMANDS))).expect("commands");
        assert_eq!(commands::breaks(&Lab::empty(), &released), Vec::<String>::new(), "{release}");
    }
}
