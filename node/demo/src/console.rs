//! Console output of the demo.

use std::io::Write;

use quorumfence_node_client::{Exit, Failure, output};

/// Where human-readable output goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Console {
    /// To standard output.
    Stdout,
    /// To standard error, because standard output belongs to a program.
    Stderr,
    /// Discarded: the caller reports progress itself.
    Silent,
}

impl Console {
    /// Prints one or more lines.
    pub(super) fn print(self, text: &str) -> Result<(), Failure> {
        match self {
            Self::Stdout => output::write(&format!("{text}\n")),
            Self::Stderr => {
                writeln!(std::io::stderr().lock(), "{text}").map_err(|error| Failure::of(Exit::Failed, &error))
            }
            Self::Silent => Ok(()),
        }
    }

    /// Prints a command's output, indented.
    pub(super) fn quote(self, text: &str) -> Result<(), Failure> {
        let lines: Vec<String> = text.lines().map(|line| format!("    {line}").trim_end().to_string()).collect();
        self.print(&lines.join("\n"))
    }
}
