//! Console output of the demo.

use std::io::Write;

use quorumfence_node_client::{Exit, Failure, output};

/// Where human-readable output goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Console {
    /// To standard output.
    People,
    /// To standard error, because standard output belongs to a program.
    Programs,
    /// Discarded: the caller reports progress itself.
    Nowhere,
}

impl Console {
    /// Prints one or more lines.
    pub(super) fn say(self, text: &str) -> Result<(), Failure> {
        match self {
            Self::People => output::write(&format!("{text}\n")),
            Self::Programs => {
                writeln!(std::io::stderr().lock(), "{text}").map_err(|error| Failure::of(Exit::Failed, &error))
            }
            Self::Nowhere => Ok(()),
        }
    }

    /// Prints a command's output, indented.
    pub(super) fn quote(self, text: &str) -> Result<(), Failure> {
        let lines: Vec<String> = text.lines().map(|line| format!("    {line}").trim_end().to_string()).collect();
        self.say(&lines.join("\n"))
    }
}
