//! Pinned literals: the texts and constants that a released `apply` uses are still in the state layer.
//!
//! No set of journals reaches every refusal, or meets each threshold exactly. So `pinned/RELEASE/literals.txt` lists
//! them, one on each line. A new cluster version may bring new ones, and must keep these for the older versions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::{digests, pinned};

/// The modules below `src` that are not in the state layer.
const OTHER_MODULES: [&str; 4] = ["agent", "policy", "health", "tests"];

fn read_state_layer(path: &Path, literals: &mut BTreeSet<String>) {
    let is_top_level = path.parent().is_some_and(|parent| parent.ends_with("src"));
    let module = path.file_stem().and_then(|name| name.to_str()).expect("a module has a name");
    if module == "tests" || (is_top_level && OTHER_MODULES.contains(&module)) {
        return;
    }
    if path.is_dir() {
        digests::list(path).iter().for_each(|entry| read_state_layer(entry, literals));
        return;
    }
    let source = fs::read_to_string(path).expect("a source can be read");
    let without_tests = source.split("\nmod tests {").next().expect("a split has a first part");
    literals.extend(literals_of(without_tests));
}

/// Returns each text as `"TEXT"`, and each constant as `NAME = VALUE`.
fn literals_of(source: &str) -> Vec<String> {
    let lines = source.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    // A backslash at the end of a line continues a text.
    let code = Vec::from_iter(lines).join("\n").replace("\\\n", "").replace('\n', " ");
    let code = code.replace("'\"'", "QUOTE").replace("\\\"", "QUOTE");

    let mut literals = Vec::new();
    for text in code.split('"').skip(1).step_by(2) {
        literals.push(format!("\"{}\"", without_placeholder_names(text)));
    }
    for definition in code.split("const ").skip(1) {
        let Some((name, rest)) = definition.split_once(": ") else { continue };
        let is_constant = name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_');
        if is_constant && let Some((_, rest)) = rest.split_once(" = ") {
            let value = rest.split(';').next().expect("a split has a first part");
            literals.push(format!("{name} = {}", without_placeholder_names(value)));
        }
    }
    literals
}

/// Writes `{host}` as `{}`, so that a variable may be renamed.
fn without_placeholder_names(text: &str) -> String {
    let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut parts = text.split('{');
    let first = parts.next().into_iter();
    Vec::from_iter(first.chain(parts.map(|part| part.trim_start_matches(is_in_name)))).join("{")
}

#[test]
fn every_text_and_constant_of_a_released_apply_is_still_in_the_state_layer() {
    let mut present = BTreeSet::new();
    read_state_layer(Path::new("src"), &mut present);
    for release in pinned::releases() {
        let path = release.join("literals.txt");
        let pinned = fs::read_to_string(&path).expect("each release has its list");
        let missing = Vec::from_iter(pinned.lines().filter(|literal| !present.contains(*literal)));
        assert!(
            missing.is_empty(),
            "Controllers of an earlier release go on using these, so keep them for its cluster versions ({}):\n{}",
            path.display(),
            missing.join("\n")
        );
    }
}

#[test]
fn literals_are_found_however_their_lines_are_broken() {
    let source = r#"
        /// The "grace".
        pub const GRACE: Millis =
            Millis(30_000);
        const fn refusal(host: &str) -> String {
            format!("{host} is not up; \
                     see {}", '"')
        }"#;
    assert_eq!(literals_of(source), ["\"{} is not up; see {}\"", "GRACE = Millis(30_000)"]);
}
