//! The top-level help: `--help` has the commands of daily work, and `help` has all of them by task.

use std::ffi::OsString;
use std::fmt::Write;

use clap::Command;

/// These have shorter descriptions than their own help, so that the whole fits on a screen of 80 by 24.
const DAILY: [(&str, &str); 11] = [
    ("status", "Show which guests are down, and what to do"),
    ("doctor", "Check the site for what would hinder a recovery"),
    ("whatif", "Show what would follow if a host died now"),
    ("incident", "Show present and past outages"),
    ("instance", "List, protect, start, stop or move guests"),
    ("host", "List, drain, power or fence hosts"),
    ("site", "Apply the file that describes hosts, BMCs and policy"),
    ("arm", "Let the cluster fence hosts and recover their guests"),
    ("disarm", "Stop that"),
    ("console", "Log in to the web console"),
    ("bug-report", "Gather what a bug report needs"),
];

/// Returns the command with the help that these arguments ask for.
pub(super) fn for_arguments(command: Command, arguments: &[OsString]) -> Command {
    if matches!(arguments, [_, only] if only == "help") { grouped(command) } else { daily(command) }
}

fn daily(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let mut template = format!(
        "Restarts the guests of a dead hypervisor elsewhere, once it is proven off.\n\n\
         {{usage-heading}} {{usage}}\n\n{heading}Daily work:{heading:#}\n"
    );
    for (name, about) in DAILY {
        writeln!(template, "  {name:<12} {about}").expect("a string grows");
    }
    template += "\n'quorumfence help' lists all commands, the global options and the exit codes.\n\
                 To set up a site, read /usr/share/doc/quorumfence/deploy/docs/guide.md.\n";
    command.help_template(template)
}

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
    ("Get help", &["help", "bug-report", "manual", "completions"]),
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
    fn the_daily_help_fits_on_a_screen_and_names_real_commands() {
        let help = daily(Cli::command()).render_long_help().to_string();
        assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
        assert!(DAILY.iter().all(|(name, _)| Cli::command().find_subcommand(name).is_some()));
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
