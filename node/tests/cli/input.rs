//! Operator input: options, help, and files as editors save them.

use super::lab::Lab;

#[test]
fn global_options_have_their_own_heading() {
    let lab = Lab::empty();
    for command in [&["--help"][..], &["host", "enrol", "--help"], &["arm", "-h"]] {
        let help = lab.must(command);
        let (_, global) = help.split_once("\nGlobal options:\n").expect("the heading");
        let entries = global.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        let flags: Vec<&str> = entries.filter_map(|line| line.split(' ').find(|word| word.starts_with("--"))).collect();
        assert_eq!(flags, ["--output", "--timeout", "--yes", "--context", "--log"], "{help}");
    }
}

#[test]
fn enroll_is_an_alias_of_enrol() {
    let lab = Lab::empty();
    assert_eq!(lab.must(&["host", "enroll", "--help"]), lab.must(&["host", "enrol", "--help"]));
}
