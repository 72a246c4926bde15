//! Confirmation prompts and the `--reason` option of destructive commands.

use std::io::{BufRead, IsTerminal, Read, Write};

use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::{Exit, Failure};

use super::Globals;

/// The longest line that a terminal delivers.
const ANSWER_BYTES_MAX: u64 = 4096;

/// The optional `--reason` of a change.
#[derive(Debug, clap::Args)]
pub(super) struct ReasonArgs {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: Option<String>,
}

impl ReasonArgs {
    /// Returns the reason; it is empty where none was given.
    pub(super) fn as_str(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }
}

/// Fails unless there is a terminal or `--yes` to confirm `meaning`.
pub(super) fn require_terminal_or_yes(globals: &Globals, meaning: &str) -> Result<(), Failure> {
    if globals.yes || std::io::stdin().is_terminal() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Usage,
        format!(
            "this needs a person to confirm it, and there is no terminal; nothing was done. {meaning} Give --yes if a script has made sure of it."
        ),
    ))
}

/// Asks the operator to type the name of the affected object, unless `--yes` was given.
///
/// `meaning` describes the consequences. Without a terminal and without `--yes` the answer is no.
pub(super) fn confirm_by_name(globals: &Globals, name: &str, meaning: &str) -> Result<(), Failure> {
    require_terminal_or_yes(globals, meaning)?;
    if globals.yes {
        return Ok(());
    }
    let unusable = |error: std::io::Error| Failure::of(Exit::Failed, &error);
    let _pause = Pause::begin();
    let mut out = std::io::stderr().lock();
    write!(out, "{meaning}\nType the name '{name}' to go on: ").and_then(|()| out.flush()).map_err(unusable)?;
    let mut line = String::new();
    std::io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut line).map_err(unusable)?;
    if line.trim() == name {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, format!("that was not '{name}'; nothing was done")))
}
