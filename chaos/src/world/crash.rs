//! Panics and crashes of real processes, read from their logs. A node that is started again hides them from every promise.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use anyhow::Context;
use quorumfence_machine::Millis;

use crate::verdict::Broken;

const PANIC: &str = "panicked at";

/// What [`note`] writes for a process that could not say it.
const CRASH: &str = "the laboratory saw this process crash";

/// What [`note`] writes for every other one.
const END: &str = "the laboratory saw this process end";

/// A store says so before it aborts, as it must (rule 46 in deploy/docs/safety.md).
const DISK_FAILED: &str = "The disk failed.";

/// Writes behind the words of a process how it ended.
pub(super) fn note(log: &Path, status: ExitStatus) -> anyhow::Result<()> {
    let is_crash = match status.signal() {
        None | Some(libc::SIGKILL | libc::SIGTERM) => false,
        Some(libc::SIGABRT) => !read(log)?.rsplit(END).next().is_some_and(|last| last.contains(DISK_FAILED)),
        Some(_) => true,
    };
    let words = if is_crash { CRASH } else { END };
    let written = OpenOptions::new().append(true).open(log).and_then(|mut log| writeln!(log, "{words}, {status}"));
    written.with_context(|| format!("{} cannot be written", log.display()))
}

/// Returns the first panic or crash in these logs.
pub(super) fn first(logs: impl IntoIterator<Item = PathBuf>, at: Millis) -> anyhow::Result<Option<Broken>> {
    for log in logs {
        if let Some(line) = read(&log)?.lines().find(|line| line.contains(PANIC) || line.contains(CRASH)) {
            return Ok(Some(Broken { promise: "panic", at, why: format!("{}: {line}", log.display()) }));
        }
    }
    Ok(None)
}

fn read(log: &Path) -> anyhow::Result<String> {
    let bytes = fs::read(log).with_context(|| format!("{} cannot be read", log.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes say something and end by a signal, one after the other.
    fn has_violation(processes: &[(&str, i32)]) -> bool {
        let mut log = tempfile::Builder::new().append(true).tempfile().unwrap();
        for (words, signal) in processes {
            writeln!(log, "{words}").unwrap();
            note(log.path(), ExitStatus::from_raw(*signal)).unwrap();
        }
        first([log.path().into()], Millis::ZERO).unwrap().is_some()
    }

    #[test]
    fn a_panic_and_a_crash_are_detected_and_a_kill_is_not() {
        assert!(has_violation(&[("thread 'main' panicked at src/main.rs:1:1:", libc::SIGKILL)]));
        assert!(has_violation(&[("ready", libc::SIGSEGV), ("ready", libc::SIGKILL)]));
        assert!(!has_violation(&[("ready", libc::SIGKILL), ("ready", libc::SIGTERM)]));
    }

    #[test]
    fn a_failed_disk_excuses_the_abort_of_its_own_process_only() {
        assert!(!has_violation(&[(DISK_FAILED, libc::SIGABRT)]));
        assert!(has_violation(&[(DISK_FAILED, libc::SIGABRT), ("ready", libc::SIGABRT)]));
    }
}
