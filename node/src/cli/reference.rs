//! Command reference: generates `deploy/docs/cli.md` from `--help`.
//!
//! `QUORUMFENCE_BLESS=1 ./deploy/cargo.sh test --workspace --lib reference` regenerates it.

use std::fmt::Write;

use clap::{Command, CommandFactory};

use super::Cli;

const PAGE: &str = "../deploy/docs/cli.md";

const HEAD: &str = "# Commands\n\n\
    What `quorumfence help` and `quorumfence VERB --help` say, on one page. The options that every command takes are listed once, at the top.\n";

#[test]
fn the_page_of_commands_says_what_their_help_says() {
    let path = std::env::current_dir().expect("tests run in their package").join(PAGE);
    let written = page();
    if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &written).expect("the page can be written");
    }
    let known = std::fs::read_to_string(&path).expect("the page is there");
    let differs = written.lines().zip(known.lines()).find(|(new, old)| new != old);
    assert_eq!(differs, None, "the help changed; read the difference and bless it");
    assert_eq!(written.lines().count(), known.lines().count(), "the help changed; read the difference and bless it");
}

fn page() -> String {
    let mut all = super::help::grouped(Cli::command()).term_width(100);
    all.build();
    let mut page = HEAD.to_string();
    section(&mut page, &all, "quorumfence");
    page
}

/// Writes one command and everything below it.
fn section(page: &mut String, command: &Command, name: &str) {
    let mut shown = command.clone().disable_help_subcommand(true).term_width(100);
    if command.get_name() != "quorumfence" {
        shown = shown.mut_args(|argument| if argument.is_global_set() { argument.hide(true) } else { argument });
    }
    let help = shown.render_long_help().to_string();
    let help: String = help.lines().map(|line| line.trim_end().to_string() + "\n").collect();
    write!(page, "\n## {name}\n\n```\n{}\n```\n", help.trim_end()).expect("a text grows as needed");
    for below in command.get_subcommands().filter(|below| below.get_name() != "help" && !below.is_hide_set()) {
        section(page, below, &format!("{name} {}", below.get_name()));
    }
}
