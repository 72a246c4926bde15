//! Operators' commands that test the protection, with their words in scripts.

use std::fmt;

use quorumfence_machine::HostId;
use quorumfence_machine::protection::HostFailure;

/// A test of the protection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProtectionDeed {
    /// The forecast for a host's guests is read, and at the same moment the host fails in that way, for good.
    Forecast(HostId, HostFailure),
    /// `fence drill --recover`, with a guest of the script.
    RecoveryDrill(HostId, String),
    /// An operator reads `status`, and runs the first command that each alarm about a guest advises.
    FollowAdvice,
    /// `status --check` is run, and L6 is judged by it. A seed with this step is not healed.
    CheckStatus,
}

fn word(failure: HostFailure) -> String {
    failure.name().replace('_', "-")
}

impl ProtectionDeed {
    pub(super) fn read(words: &[&str]) -> Option<Self> {
        match words {
            ["forecast", host, how] => Some(Self::Forecast(
                host.parse().ok()?,
                HostFailure::ALL.into_iter().find(|failure| word(*failure) == *how)?,
            )),
            ["recovery-drill", host, guest] => Some(Self::RecoveryDrill(host.parse().ok()?, (*guest).into())),
            ["follow-advice"] => Some(Self::FollowAdvice),
            ["check-status"] => Some(Self::CheckStatus),
            _ => None,
        }
    }
}

impl fmt::Display for ProtectionDeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forecast(host, failure) => write!(f, "forecast {host} {}", word(*failure)),
            Self::RecoveryDrill(host, guest) => write!(f, "recovery-drill {host} {guest}"),
            Self::FollowAdvice => f.write_str("follow-advice"),
            Self::CheckStatus => f.write_str("check-status"),
        }
    }
}
