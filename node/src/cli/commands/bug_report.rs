//! `quorumfence bug-report`
//!
//! The report is the output of other commands, none of which prints a secret. A command that fails has its error in
//! the report, because the cluster may well be broken when somebody makes one.

use std::ffi::OsString;
use std::fmt::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorumfence_node_client::{Exit, Failure, output};
use tokio::process::Command;
use tokio::time::timeout;

use crate::cli::Globals;

/// Hosts whose devices are asked. Each test logs in to a BMC.
const HOSTS_MAX: usize = 20;

/// Of longer output, the report keeps this many lines from the end, and says so.
const LINES_MAX: usize = 1000;

/// Commands that run at once. Without a quorum, each waits for its whole timeout.
const CONCURRENT_MAX: usize = 4;

/// The `--timeout` of each question to the cluster, and the time after which any command is ended.
const CLUSTER_TIMEOUT: &str = "10s";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);

const QUESTIONS: [&str; 9] = [
    "status --local",
    "cluster status",
    "finding list --local",
    "incident list --local",
    "segment list --local -o wide",
    "host list --local -o wide",
    "instance list --local -o wide",
    "settings show",
    "event list --since 7d",
];

/// Of each watchdog, these attributes in sysfs. Reading them does not arm it.
const WATCHDOG_ATTRIBUTES: [&str; 7] =
    ["identity", "state", "timeout", "pretimeout", "nowayout", "options", "bootstatus"];

/// Arguments of `bug-report`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Run it as root on a host that had the trouble: the logs and the watchdogs are those of this \
    machine. It changes nothing. The report has no password, key, token or definition of a guest, but it has names and \
    addresses, so read it before you publish it.\n\n\
    Example:\n  quorumfence bug-report >report.txt")]
pub struct Args {
    /// The hosts whose BMCs and watchdogs to describe [default: the first 20].
    #[arg(value_name = "HOST")]
    hosts: Vec<quorumfence_machine::HostId>,
}

pub(super) async fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    if args.hosts.len() > HOSTS_MAX {
        return Err(Failure::new(Exit::Usage, format!("name at most {HOSTS_MAX} hosts")));
    }
    let program = std::env::current_exe().map_err(|error| Failure::of(Exit::Failed, &error))?;
    let mut prefix: Vec<OsString> = vec![program.into(), "--timeout".into(), CLUSTER_TIMEOUT.into()];
    if let Some(context) = &globals.context {
        prefix.extend(["--context".into(), context.into()]);
    }
    let own = |line: &str| Step { title: format!("quorumfence {line}"), words: [prefix.clone(), words(line)].concat() };
    let other = |line: &str| Step { title: line.into(), words: words(line) };

    let mut steps = vec![own("--version")];
    steps.extend(["date -u", "uname -a", "cat /etc/os-release", "virsh version --daemon"].map(other));
    steps.extend(QUESTIONS.map(own));
    let mut hosts = Vec::from_iter(args.hosts.iter().map(ToString::to_string));
    if hosts.is_empty()
        && let Ok(names) = own("host list --local -o name").output().await
    {
        hosts.extend(names.lines().map(String::from));
    }
    for host in hosts.iter().take(HOSTS_MAX) {
        steps.extend([own(&format!("host show {host} --local")), own(&format!("fence test {host} -o yaml"))]);
    }
    steps.push(other(&format!("journalctl --no-pager --utc --lines {LINES_MAX} --unit quorumfence-*")));

    let mut sections = stream::iter(steps).map(Step::section).buffered(CONCURRENT_MAX);
    while let Some(section) = sections.next().await {
        output::write(&section)?;
    }
    output::write(&format!("===== watchdogs of this machine\n{}\n", watchdogs(Path::new("/sys/class/watchdog"))))?;
    if hosts.len() > HOSTS_MAX {
        output::write(&format!("The devices of {} more hosts were not asked.\n", hosts.len() - HOSTS_MAX))?;
    }
    Ok(())
}

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(Into::into).collect()
}

/// One command of the report.
struct Step {
    title: String,
    words: Vec<OsString>,
}

impl Step {
    /// Returns what the command printed, as an error if it failed.
    async fn output(&self) -> Result<String, String> {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).stdin(Stdio::null()).kill_on_drop(true);
        let Ok(ran) = timeout(COMMAND_TIMEOUT, command.output()).await else {
            return Err(format!("(it did not end within {} s)", COMMAND_TIMEOUT.as_secs()));
        };
        let ran = ran.map_err(|error| format!("(it cannot be run: {error})"))?;
        let printed = String::from_utf8_lossy(&ran.stdout).into_owned();
        if ran.status.success() {
            return Ok(printed);
        }
        Err(format!("{printed}{}({})", String::from_utf8_lossy(&ran.stderr), ran.status))
    }

    async fn section(self) -> String {
        let (Ok(printed) | Err(printed)) = self.output().await;
        let lines = Vec::from_iter(printed.lines());
        let skipped = lines.len().saturating_sub(LINES_MAX);
        let note = if skipped > 0 { format!("({skipped} earlier lines are left out)\n") } else { String::new() };
        format!("===== {}\n{note}{}\n\n", self.title, output::printable(&lines[skipped..].join("\n")))
    }
}

fn watchdogs(class: &Path) -> String {
    let mut text = String::new();
    for device in std::fs::read_dir(class).into_iter().flatten().flatten() {
        for name in WATCHDOG_ATTRIBUTES {
            if let Ok(value) = std::fs::read_to_string(device.path().join(name)) {
                writeln!(text, "{} {name}: {}", device.file_name().display(), value.trim()).expect("a string grows");
            }
        }
    }
    match quorumfence_drivers::feeder::free_watchdog() {
        Ok(driver) => text + &format!("Self-fencing could use {driver}.\n"),
        Err(why) => text + &format!("None is free for self-fencing: {why}.\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watchdog_is_described_by_the_attributes_that_it_has() {
        let class = tempfile::tempdir().expect("a directory");
        let device = class.path().join("watchdog0");
        std::fs::create_dir(&device).expect("a directory");
        std::fs::write(device.join("identity"), "iTCO_wdt\n").expect("a file");
        std::fs::write(device.join("timeout"), "30\n").expect("a file");
        assert!(watchdogs(class.path()).starts_with("watchdog0 identity: iTCO_wdt\nwatchdog0 timeout: 30\n"));
    }
}
