//! Configuration errors, with the file and line that they concern.

use std::fmt;
use std::path::PathBuf;

use super::FILE_BYTES_MAX;

/// Why a configuration was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read the configuration {}; check its path and permissions", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The file exceeds the size limit.
    #[error("{} is larger than {FILE_BYTES_MAX} bytes, the limit for a configuration; check that it is the right file", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// A key is unknown.
    #[error("{location}: unknown key '{key}'{}; the known keys are {}", suggestion(*near), known.join(", "))]
    UnknownKey {
        /// Its location.
        location: Location,
        /// The key.
        key: String,
        /// The known key that was probably meant.
        near: Option<&'static str>,
        /// All known keys.
        known: Vec<&'static str>,
    },
    /// The text is not TOML, or a value does not fit its key.
    #[error("{location}: {message}; correct it and try again")]
    Value {
        /// Its location.
        location: Location,
        /// What is wrong.
        message: String,
    },
    /// Two keys contradict each other, or a value cannot work.
    #[error("{}: {message}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// What is wrong and what to do.
        message: String,
    },
}

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The file.
    pub path: PathBuf,
    /// The line, from 1.
    pub line: usize,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.path.display(), self.line)
    }
}

fn suggestion(near: Option<&'static str>) -> String {
    near.map_or_else(String::new, |near| format!(" (did you mean '{near}'?)"))
}
