//! Digests of pinned journals, and the files that hold them.
//!
//! `deploy/pin-journals.sh` also compiles this file and `entry.rs` against a released machine, so both may use only
//! what that release has.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command as Program;

use quorumfence_machine::{Applied, Command, Reply, RequestId, State};

use crate::entry::{self, Entry, Payload};

/// The line that begins a journal, in a file of journals and in a file of digests. Its name follows.
pub(crate) const HEADING: &str = "# journal ";

/// The log of one run.
#[derive(Debug)]
pub(crate) struct Journal {
    pub(crate) name: String,
    pub(crate) entries: Vec<Entry>,
}

/// Returns the entries of a folder, sorted.
pub(crate) fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut paths = Vec::from_iter(entries.map(|entry| entry.expect("a folder can be listed").path()));
    paths.sort();
    paths
}

/// Returns a release's files of journals, each with the path of its digests.
pub(crate) fn files_of(release: &Path) -> Vec<(PathBuf, PathBuf)> {
    let mut files = Vec::new();
    for path in list(release) {
        if let Some(stem) = path.to_string_lossy().strip_suffix(".log.gz") {
            files.push((path.clone(), PathBuf::from(format!("{stem}.digests.gz"))));
        }
    }
    files
}

/// Returns the text of a compressed file.
pub(crate) fn unpack(path: &Path) -> String {
    let unpacked = Program::new("gzip").args(["--decompress", "--stdout"]).arg(path).output().expect("gzip runs");
    assert!(unpacked.status.success(), "{}", String::from_utf8_lossy(&unpacked.stderr));
    String::from_utf8(unpacked.stdout).expect("it is text")
}

/// Reads a file of journals.
pub(crate) fn read(path: &Path) -> Vec<Journal> {
    let text = unpack(path);
    let journals = sections(&text).into_iter();
    journals.map(|(name, lines)| Journal { name: name.into(), entries: entry::read(&lines.join("\n")) }).collect()
}

/// Splits a file at its headings, and returns each name with the lines below it.
pub(crate) fn sections(text: &str) -> Vec<(&str, Vec<&str>)> {
    let mut sections = Vec::new();
    for line in text.lines() {
        match line.strip_prefix(HEADING) {
            Some(name) => sections.push((name, Vec::new())),
            None => sections.last_mut().expect("a file begins with a heading").1.push(line),
        }
    }
    sections
}

/// Applies one entry. A command without a request id gets one, so that its reply is stored and counts in the digest.
pub(crate) fn apply(state: &mut State, entry: &Entry) -> Applied {
    match &entry.payload {
        Payload::Command(command) => {
            let own_id = RequestId((u128::MAX - u128::from(entry.at.0)).to_be_bytes());
            let command = Command { request: command.request.or(Some(own_id)), ..Command::clone(command) };
            state.apply(entry.at, &command)
        }
        Payload::Voters(voters) => Applied { reply: Ok(Reply::Done), events: state.apply_voters(entry.at, voters) },
    }
}
