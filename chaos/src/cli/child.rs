//! Child processes for runs, so that one that aborts, hangs or leaks harms no other.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::Context;
use quorumfence_chaos::mutants;

use super::case::{self, Report};
use super::making::{Making, readable};

/// A run that takes this long hangs: a hundred times the usual.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Tries at making a sweep's first failure smaller: about two minutes, which is less than [`TIMEOUT`].
const TRIES_MAX: &str = "100";

/// What is run.
#[derive(Debug, Clone)]
pub(crate) struct Child {
    pub(crate) program: PathBuf,
    /// The bug that is awake, in a program that has bugs.
    pub(crate) planted: Option<String>,
    /// What a seed makes of a run.
    pub(crate) making: Making,
}

impl Child {
    /// Returns this very program, with the bug that is awake in it.
    pub(crate) fn this() -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("the path of this program cannot be determined")?;
        Ok(Self { program, planted: std::env::var(mutants::VARIABLE).ok(), making: Making::default() })
    }

    /// Plays one seed.
    pub(crate) fn seed(&self, seed: u64) -> anyhow::Result<Report> {
        let (number, making) = (seed.to_string(), self.making.arguments()?);
        let arguments = ["run", "--json", "--seed", &number].into_iter().chain(making.iter().map(String::as_str));
        self.tell(seed, &arguments.collect::<Vec<_>>())
    }

    /// Plays one case.
    pub(crate) fn case(&self, path: &Path) -> anyhow::Result<Report> {
        let run = case::read(path)?;
        self.tell(run.seed, &["replay", "--json", readable(path)?])
    }

    /// Plays the scenario of a directory.
    pub(crate) fn scenario(&self, place: &Path) -> anyhow::Result<Report> {
        self.tell(0, &["run", "--json", "--scenario", readable(place)?])
    }

    /// Plays one canary.
    pub(crate) fn canary(&self, seed: u64, guilt: &str) -> anyhow::Result<Report> {
        self.tell(seed, &["canary", guilt, "--seed", &seed.to_string()])
    }

    /// Looks for the fewest faults of a case that still break its promise, writes them as a case of their own, and returns
    /// what there is to say of them. Nothing when it takes too long.
    pub(crate) fn shrink(&self, case: &Path, small: &Path) -> anyhow::Result<Option<String>> {
        let (case, small) = (readable(case)?, readable(small)?);
        let ended = self.ended(case, &["shrink", "--case", case, "--out", small, "--tries", TRIES_MAX])?;
        Ok(ended.filter(|(status, _)| status.success()).map(|(_, said)| said))
    }

    /// Returns what the process reported. One that says nothing has broken the promise to end in order.
    fn tell(&self, seed: u64, arguments: &[&str]) -> anyhow::Result<Report> {
        let Some((status, text)) = self.ended(&format!("seed {seed}"), arguments)? else {
            return Ok(Report::lost(seed, format!("the process did not end within {TIMEOUT:?}")));
        };
        let lost = |_| Report::lost(seed, format!("the process ended with {status} and printed {text:?}"));
        Ok(serde_json::from_str(&text).unwrap_or_else(lost))
    }

    /// Returns how a process ended and what it said; nothing when it hangs.
    fn ended(&self, what: &str, arguments: &[&str]) -> anyhow::Result<Option<(ExitStatus, String)>> {
        let mut command = Command::new(&self.program);
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        command.env_remove(mutants::VARIABLE).envs(self.planted.iter().map(|name| (mutants::VARIABLE, name)));
        let mut child = command.spawn().with_context(|| format!("{what} cannot be started"))?;
        let mut output = child.stdout.take().context("a piped output is there")?;
        let (sender, said) = mpsc::sync_channel(1);
        let reader = std::thread::spawn(move || {
            let mut text = String::new();
            let read = output.read_to_string(&mut text);
            // Who gave up waiting does not want it any more.
            drop(sender.send(read.map(|_| text)));
        });
        let Ok(text) = said.recv_timeout(TIMEOUT) else {
            child.kill().and_then(|()| child.wait()).with_context(|| format!("{what} hangs and does not end"))?;
            return Ok(None);
        };
        let status = child.wait().with_context(|| format!("{what} does not end"))?;
        reader.join().ok().context("the reader does not panic")?;
        Ok(Some((status, text.with_context(|| format!("{what} cannot be read"))?)))
    }
}
