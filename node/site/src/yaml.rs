//! YAML reader. A scalar that is wanted as text stays as it is written, so the password `0815` keeps its zero.

use serde::de::DeserializeOwned;
use serde_saphyr::Error;

/// Reads one document. The message names the line and the cause.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    read(text).map_err(|error| {
        let (error, line) = (error.without_snippet(), error.location().map_or(0, |at| at.line()));
        // This tag may be a password in the wrong place.
        if matches!(error, Error::UnsupportedTag { .. }) {
            return format!("line {line}: a value that begins with '!' needs quotes");
        }
        let message = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
        ["invalid u8", "invalid u32"]
            .iter()
            .fold(message, |message, terse| message.replace(terse, "not a whole number in range"))
    })
}

/// Reads a document that holds secrets. The parser's own message might quote one, so `expected` stands in for it.
pub(crate) fn parse_secret<T: DeserializeOwned>(text: &str, expected: &str) -> Result<T, String> {
    read(text).map_err(|error| {
        let line = error.location().map(|at| format!("line {}: ", at.line())).unwrap_or_default();
        format!("{line}expected {expected}, with each key once and with quotes around a value that begins with a sign")
    })
}

fn read<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    // Many hosts that share one anchor are normal here. The other limits still bound what aliases expand to.
    let budget = serde_saphyr::budget! { enforce_alias_anchor_ratio: false, max_merge_keys: 50_000 };
    // A password such as `!abc` is a tag, and would read as empty.
    let options = serde_saphyr::options! { budget: budget, with_snippet: false, reject_unsupported_tags: true };
    serde_saphyr::from_str_with_options(text, options)
}
