//! IPMI errors, and their classification as refused or unknown.

use std::io;

use ipmi_rs::connection::NotEnoughData;
use quorumfence_machine::{Doubt, Refusal};

/// Why an access cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// Longer than IPMI carries.
    #[error("the user name has {bytes} bytes; IPMI has room for {}", super::USER_BYTES_MAX)]
    UserLength {
        /// What was given.
        bytes: usize,
    },
    /// Longer than IPMI allows. The length is not disclosed.
    #[error("the password or the Kg is longer than the {} bytes that IPMI 2.0 has room for", super::KEY_BYTES_MAX)]
    KeyLength,
    /// Not one of the two suites that authenticate, protect and encrypt.
    #[error("cipher suite {number} is not supported; use 17 or 3")]
    Suite {
        /// What was given.
        number: u8,
    },
}

/// Why a request to a BMC failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("no answer in time; check the address, that IPMI over LAN is on, and that UDP reaches the BMC")]
    Timeout,
    #[error("the BMC answered, but did not finish the login in time; check the user name, or raise --login-timeout")]
    LoginTimeout,
    #[error("the permit ended before the order was answered")]
    PermitEnded,
    #[error("the BMC is unreachable: {0}")]
    Network(#[source] io::Error),
    #[error("{} (RMCP+ {stage} was answered with status {status:#04x})", setup_meaning(*status))]
    Setup { stage: Stage, status: u8 },
    #[error("the BMC does not offer cipher suite {}, status {status:#04x}", suite.number())]
    SuiteRefused { suite: super::Suite, status: u8 },
    #[error("asked for cipher suite {}, the BMC chose other algorithms", suite.number())]
    Downgraded { suite: super::Suite },
    #[error("the password does not match the BMC's")]
    Password,
    #[error(
        "the password is right, but the BMC has another key (Kg); give the right one with --kg-file, or none if it has none"
    )]
    BmcKey,
    #[error("the account lacks the privilege that was asked for (it was granted level {granted})")]
    Privilege { granted: u8 },
    #[error("the BMC answered with completion code {code:#04x}")]
    Completion { code: u8 },
    #[error("the answer is too short")]
    Truncated,
    #[error("the session ended after an unanswered request")]
    Over,
}

/// A step of the RMCP+ handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    OpenSession,
    Rakp2,
    Rakp4,
}

/// Whether an error is a definite refusal or leaves the outcome unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorClass {
    Refused(Refusal),
    Unknown(Doubt),
}

impl Error {
    /// Classifies the error, which decides whether a retry is allowed.
    pub(super) fn classify(&self) -> ErrorClass {
        match self {
            Self::PermitEnded => ErrorClass::Refused(Refusal::PermitEnded),
            Self::Timeout | Self::LoginTimeout | Self::Over => ErrorClass::Unknown(Doubt::Timeout),
            Self::Network(_) => ErrorClass::Unknown(Doubt::Unreachable),
            Self::Setup { status, .. } => classify_setup(*status),
            Self::SuiteRefused { .. } | Self::Downgraded { .. } => ErrorClass::Refused(Refusal::Insecure),
            Self::Password | Self::BmcKey => ErrorClass::Refused(Refusal::Credentials),
            Self::Privilege { .. } => ErrorClass::Refused(Refusal::Privilege),
            Self::Completion { code } => classify_completion(*code),
            Self::Truncated => ErrorClass::Unknown(Doubt::Garbled),
        }
    }

    /// Returns whether the handshake may be begun again: a datagram came twice and the BMC went on from the other.
    /// The BMC has proven by then that it knows the password, so no account is locked by it.
    pub(super) fn is_transient_handshake_error(&self) -> bool {
        matches!(
            self,
            Self::Setup { stage: Stage::Rakp4, status: INVALID_SESSION | INACTIVE_SESSION | INVALID_INTEGRITY_CHECK }
        )
    }
}

impl From<NotEnoughData> for Error {
    fn from(_: NotEnoughData) -> Self {
        Self::Truncated
    }
}

impl std::fmt::Display for Stage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Self::OpenSession => "Open Session",
            Self::Rakp2 => "RAKP 1",
            Self::Rakp4 => "RAKP 3",
        })
    }
}

/// Status codes of IPMI 2.0, table 13-15.
const NO_RESOURCES: u8 = 0x01;
const INVALID_SESSION: u8 = 0x02;
const INACTIVE_SESSION: u8 = 0x08;
const INVALID_ROLE: u8 = 0x09;
const UNAUTHORIZED_ROLE: u8 = 0x0a;
const NO_RESOURCES_FOR_ROLE: u8 = 0x0b;
const INVALID_NAME_LENGTH: u8 = 0x0c;
const UNAUTHORIZED_NAME: u8 = 0x0d;
const UNAUTHORIZED_GUID: u8 = 0x0e;
pub(super) const INVALID_INTEGRITY_CHECK: u8 = 0x0f;

/// Returns whether a status of Open Session says that the proposed algorithms are not offered.
pub(super) fn is_about_the_suite(status: u8) -> bool {
    matches!(status, 0x04..=0x07 | 0x10 | 0x11)
}

fn setup_meaning(status: u8) -> &'static str {
    match classify_setup(status) {
        ErrorClass::Unknown(Doubt::Busy) => "the BMC has no free session",
        ErrorClass::Refused(Refusal::Privilege) => "the account lacks the privilege that was asked for",
        ErrorClass::Refused(Refusal::Credentials) => "the BMC does not know the user",
        ErrorClass::Refused(_) | ErrorClass::Unknown(_) => "the BMC refused the login",
    }
}

fn classify_setup(status: u8) -> ErrorClass {
    match status {
        NO_RESOURCES | NO_RESOURCES_FOR_ROLE => ErrorClass::Unknown(Doubt::Busy),
        INVALID_ROLE | UNAUTHORIZED_ROLE => ErrorClass::Refused(Refusal::Privilege),
        INVALID_NAME_LENGTH | UNAUTHORIZED_NAME | UNAUTHORIZED_GUID => ErrorClass::Refused(Refusal::Credentials),
        _ => ErrorClass::Unknown(Doubt::Garbled),
    }
}

/// Returns whether a completion code (IPMI 2.0, table 5-2) says that the BMC does not have what the command asks for.
pub(super) fn is_unknown_command(code: u8) -> bool {
    matches!(code, 0xc1 | 0xc2 | 0xcb | 0xd6)
}

fn classify_completion(code: u8) -> ErrorClass {
    match code {
        // Node busy, out of space, in update or initialisation.
        0xc0 | 0xc4 | 0xce | 0xd0..=0xd2 => ErrorClass::Unknown(Doubt::Busy),
        0xc3 => ErrorClass::Unknown(Doubt::Timeout),
        0xd4 => ErrorClass::Refused(Refusal::Privilege),
        // "Not supported in present state": for example, off for a machine that just went off. Another read settles it.
        0xd5 => ErrorClass::Unknown(Doubt::Ambiguous),
        0xcc => ErrorClass::Refused(Refusal::Unsupported),
        code if is_unknown_command(code) => ErrorClass::Refused(Refusal::Unsupported),
        _ => ErrorClass::Unknown(Doubt::Garbled),
    }
}
