//! Texts about accepted and announced findings.

use std::fmt;

use crate::findings::{FindingChange, FindingEvent};
use crate::names::named;
use crate::time::span;

fn title(code: &str, subject: &str) -> String {
    if subject.is_empty() { format!("finding {code}") } else { format!("finding {code} of {subject}") }
}

impl fmt::Display for FindingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accept { code, subject, .. } => write!(f, "accept {}", title(code, subject)),
            Self::Reopen { code, subject } => write!(f, "reopen {}", title(code, subject)),
            Self::Began { code, .. } => write!(f, "announce finding {code}"),
            Self::Ended { code, .. } => write!(f, "announce the end of finding {code}"),
            Self::QuorumRegained { .. } => f.write_str("announce that the quorum is back"),
            Self::Incidents(_) => f.write_str("announce incidents"),
        }
    }
}

impl fmt::Display for FindingEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { code, subject, reason, lasts } => {
                let lasts = lasts.map(|lasts| format!(" for {}", span(lasts))).unwrap_or_default();
                write!(f, "{} accepted{lasts}: {reason}", title(code, subject))
            }
            Self::Reopened { code, subject } => write!(f, "{} is no longer accepted", title(code, subject)),
            Self::Began { text, .. } => f.write_str(text),
            Self::Incidents(news) => write!(f, "announced: {}", news.text.lines().next().unwrap_or_default()),
            Self::Ended { code, subjects } => {
                let names = named(&Vec::from_iter(subjects.values().cloned()));
                write!(f, "{} no longer needs a person", title(code, &names))
            }
            Self::QuorumRegained { lasted: Some(lasted), .. } => {
                write!(f, "the quorum is back after {}; nothing could be fenced or recovered meanwhile", span(*lasted))
            }
            Self::QuorumRegained { lasted: None, .. } => f.write_str(
                "the quorum is back after a restart of the controllers; nothing was fenced while they were down",
            ),
        }
    }
}
