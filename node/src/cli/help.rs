//! The top-level help, which groups the commands by task.

use std::fmt::Write;

use clap::Command;

const GROUPS: [(&str, &[&str]); 7] = [
    ("Try it and set it up", &["demo", "cluster", "controller", "agent", "site", "openstack", "config"]),
    (
        "See what is going on",
        &["status", "incident", "finding", "doctor", "whatif", "explain", "event", "audit", "console"],
    ),
    ("Operate hosts and guests", &["arm", "disarm", "host", "fence", "instance"]),
    ("Set the policy", &["segment", "location", "rule", "settings", "notify"]),
    ("Maintain controllers", &["member", "leader", "store", "bench"]),
    ("Grant access", &["token", "operator", "api-token", "cert", "authority", "cluster-key"]),
    ("Get help", &["help", "manual", "completions"]),
];

/// Returns the command with its grouped help. clap itself has headings only for options.
pub(super) fn grouped(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        writeln!(template, "\n{heading}{title}:{heading:#}").expect("a string grows");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_else(|| "Print the help of a command".into(), ToString::to_string);
            writeln!(template, "  {name:<12} {about}").expect("a string grows");
        }
    }
    write!(template, "\n{heading}Global options:{heading:#}\n{{options}}{{after-help}}").expect("a string grows");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_command_is_in_one_group() {
        let command = Cli::command();
        let mut all = Vec::from_iter(command.get_subcommands().map(Command::get_name).chain(["help"]));
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn a_command_that_has_wait_or_no_wait_takes_both() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let flags = command.get_arguments().filter(|flag| matches!(flag.get_long(), Some("wait" | "no-wait")));
            assert_ne!(flags.count(), 1, "{command}");
            commands.extend(command.get_subcommands().cloned());
        }
    }
}
