//! The command line's surface, read from `--help`: commands, flags, their values, and what is required.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::lab::Lab;

/// Every command, by its words after `quorumfence`.
pub(super) type Commands = BTreeMap<String, Command>;

#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(super) struct Command {
    /// Ways to call it, such as `--yes`, `-o=`, `--timeout=`, `--output=json` and `argument 1=on`.
    accepts: BTreeSet<String>,
    /// Flags and arguments that must be given.
    requires: BTreeSet<String>,
}

/// Reads every command of the program that a laboratory runs. The global flags are listed at the root only.
pub(super) fn of(lab: &Lab) -> Commands {
    let mut commands = Commands::new();
    let mut open = vec![String::new()];
    while let Some(name) = open.pop() {
        let help = help(lab, &name, &[]).expect("a listed command has a help");
        // The top-level help has its commands under several headings.
        let sections =
            help.split("\n\n").take_while(|text| !text.starts_with("Options:") && !text.starts_with("Global"));
        let listed = sections.filter(|text| name.is_empty() || text.starts_with("Commands:")).flat_map(str::lines);
        let below = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let below = below.filter(|word| !["", "help"].contains(word));
        open.extend(below.map(|word| format!("{name} {word}").trim().to_string()));
        let mut command = parse(&help);
        if let Some(root) = commands.get("") {
            command.accepts = &command.accepts - &root.accepts;
        }
        commands.insert(name, command);
    }
    commands
}

/// Returns what the program that a laboratory runs no longer accepts, or newly requires.
pub(super) fn breaks(lab: &Lab, released: &Commands) -> Vec<String> {
    let mut breaks = Vec::new();
    for (name, then) in released {
        let Some(now) = help(lab, name, &[]).map(|help| parse(&help)) else {
            breaks.push(format!("'{name}' is gone"));
            continue;
        };
        let inherited = released[""].accepts.iter().filter(|flag| !["--version", "-V"].contains(&flag.as_str()));
        // A flag that the help does not list may live on as a hidden alias.
        let is_hidden = |flag: &str| flag.starts_with('-') && help(lab, name, &[&with_a_value(flag)]).is_some();
        let wanted: BTreeSet<&String> = then.accepts.iter().chain(inherited).collect();
        let gone = wanted.into_iter().filter(|way| !now.accepts.contains(*way) && !is_hidden(way));
        breaks.extend(gone.map(|way| format!("'{name}' does not accept {way}")));
        breaks.extend(now.requires.difference(&then.requires).map(|way| format!("'{name}' requires {way}")));
    }
    breaks
}

fn with_a_value(flag: &str) -> String {
    if flag.ends_with('=') { format!("{flag}1") } else { flag.into() }
}

fn help(lab: &Lab, name: &str, flags: &[&str]) -> Option<String> {
    let words: Vec<&str> = name.split_whitespace().collect();
    // At the top level, only this way of asking lists everything.
    let asked = if words.is_empty() && flags.is_empty() { "help" } else { "--help" };
    let ran = lab.run(&[&words[..], flags, &[asked]].concat());
    // A command with arguments takes an unknown word for one of them, and prints its own help.
    (ran.code == 0 && ran.out.contains(&format!("Usage: quorumfence {name}"))).then_some(ran.out)
}

fn parse(help: &str) -> Command {
    let mut command = Command::default();
    let (mut current, mut arguments) = (String::new(), 0);
    for line in help.lines() {
        let text = line.trim_start();
        let is_entry = (2..=6).contains(&(line.len() - text.len()));
        if let Some(usage) = line.strip_prefix("Usage: ") {
            command.requires.extend(usage.split(' ').filter(|word| word.starts_with("--")).map(String::from));
        } else if is_entry && text.starts_with('-') {
            let head = text.split("  ").next().unwrap_or(text);
            let takes_value = if head.contains(" <") { "=" } else { "" };
            for flag in head.split([' ', ',', '[']).filter(|word| word.starts_with('-')) {
                command.accepts.insert(format!("{flag}{takes_value}"));
                current = flag.into();
            }
        } else if is_entry && text.starts_with(['<', '[']) {
            arguments += 1;
            current = format!("argument {arguments}");
            command.accepts.insert(current.clone());
            command.requires.extend(text.starts_with('<').then(|| current.clone()));
        } else if let Some(choice) = text.strip_prefix("- ").and_then(|choice| choice.split(':').next()) {
            command.accepts.insert(format!("{current}={choice}"));
        }
        if let Some((choices, _)) = text.split_once("[possible values: ").and_then(|(_, rest)| rest.split_once(']')) {
            command.accepts.extend(choices.split(", ").map(|choice| format!("{current}={choice}")));
        }
    }
    command
}

#[test]
fn a_lost_command_flag_value_or_argument_and_a_new_requirement_are_found() {
    let command = |accepts: &[&str], requires: &[&str]| Command {
        accepts: accepts.iter().map(ToString::to_string).collect(),
        requires: requires.iter().map(ToString::to_string).collect(),
    };
    let released = Commands::from([
        (String::new(), command(&["--output=json", "-o="], &[])),
        ("arm".into(), command(&["--reason=", "--force", "--output=xml", "argument 1"], &[])),
        ("host explode".into(), command(&[], &[])),
    ]);
    assert_eq!(
        breaks(&Lab::empty(), &released),
        [
            "'arm' does not accept --force",
            "'arm' does not accept --output=xml",
            "'arm' does not accept argument 1",
            "'arm' requires --reason",
            "'host explode' is gone"
        ]
    );
}
