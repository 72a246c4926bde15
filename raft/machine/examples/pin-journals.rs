//! Computes the digests of pinned journals. `deploy/pin-journals.sh` builds it against a released machine.
//!
//! For each `NAME.log.gz` in a folder, it writes `NAME.digests.gz` if that is missing, and checks it otherwise.
#![expect(clippy::disallowed_methods, reason = "the journals are files, and only the machine itself may read none")]

#[path = "../tests/journal/digests.rs"]
mod digests;
#[path = "../tests/journal/entry.rs"]
mod entry;

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use quorumfence_machine::State;

fn digests_of(journals: &Path) -> String {
    let mut text = String::new();
    for journal in digests::read(journals) {
        text += &format!("{}{}\n", digests::HEADING, journal.name);
        let mut state = State::default();
        for entry in &journal.entries {
            digests::apply(&mut state, entry);
            text += &format!("{}\n", state.digest());
        }
    }
    text
}

fn main() -> io::Result<()> {
    let folder = std::env::args().nth(1).ok_or_else(|| io::Error::other("usage: pin-journals FOLDER"))?;
    for (journals, path) in digests::files_of(Path::new(&folder)) {
        let computed = digests_of(&journals);
        if !path.exists() {
            let plain = path.with_extension("");
            fs::write(&plain, &computed)?;
            Command::new("gzip").args(["--best", "--no-name"]).arg(plain).status()?;
        }
        if digests::unpack(&path) != computed {
            return Err(io::Error::other(format!("{} is not what this machine computes", path.display())));
        }
    }
    Ok(())
}
