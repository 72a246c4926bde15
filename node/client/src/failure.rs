//! Command failures and their exit codes.

use std::error::Error;
use std::fmt;
use std::io::Write;
use std::process::ExitCode;

use crate::output::printable;
use quorumfence_machine::Rejected;
use quorumfence_proto::status::{self, Detail};
use tonic::{Code, Status};

/// Exit codes, which are stable for scripts. Success is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// It failed.
    Failed = 1,
    /// The arguments or a configuration are wrong.
    Usage = 2,
    /// The named object does not exist.
    NotFound = 3,
    /// The safety policy refuses.
    Held = 4,
    /// It timed out, or the outcome is unknown.
    TimedOut = 5,
    /// No controller could be reached.
    Unreachable = 6,
    /// It conflicts with existing state.
    Conflict = 7,
}

/// Why a command did not do what it should: what happened, what it means, what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The process's exit code.
    pub exit: Exit,
    /// What happened and what to do.
    pub message: String,
    /// The causes, nearest first.
    pub causes: Vec<String>,
    /// The field of the request that is wrong, by its key in JSON.
    pub field: Option<String>,
}

impl Failure {
    /// Creates a failure without a deeper cause.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), causes: Vec::new(), field: None }
    }

    /// Names the field that is wrong.
    #[must_use]
    pub fn at(self, field: impl Into<String>) -> Self {
        Self { field: Some(field.into()), ..self }
    }

    /// Creates a failure from an error and its sources.
    pub fn of(exit: Exit, error: &(dyn Error + 'static)) -> Self {
        Self::new(exit, error.to_string()).because(error.source())
    }

    /// Adds causes. One that says the same as the line before is left out.
    #[must_use]
    pub fn because(mut self, cause: Option<&(dyn Error + 'static)>) -> Self {
        for cause in std::iter::successors(cause, |&cause| cause.source()) {
            let line = cause.to_string();
            if self.causes.last().unwrap_or(&self.message) != &line {
                self.causes.push(line);
            }
        }
        self
    }

    /// Writes the failure to standard error and returns the exit code.
    pub fn report(&self) -> ExitCode {
        let mut out = std::io::stderr().lock();
        if write!(out, "{self}").is_err() {
            // Standard error is closed; the exit code still reports the failure.
            return ExitCode::from(self.exit as u8);
        }
        ExitCode::from(self.exit as u8)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "error: {}", printable(&self.message))?;
        self.causes.iter().try_for_each(|cause| writeln!(f, "  because: {}", printable(cause)))
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let field = status::field(&status).map(String::from);
        if let Some(Detail::Rejected(rejected)) = status::detail(&status) {
            return Self { field, ..rejected.into() };
        }
        if status.code() == Code::Unimplemented {
            let message =
                "the controller does not know this command, so nothing was done; update the controllers first";
            return Self::new(Exit::Failed, message);
        }
        let exit = match status.code() {
            Code::NotFound => Exit::NotFound,
            Code::InvalidArgument => Exit::Usage,
            Code::FailedPrecondition => Exit::Held,
            Code::AlreadyExists | Code::Aborted => Exit::Conflict,
            Code::DeadlineExceeded => Exit::TimedOut,
            Code::Unavailable => Exit::Unreachable,
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Internal
            | Code::DataLoss
            | Code::Unauthenticated => Exit::Failed,
        };
        Self { field, ..Self::new(exit, status.message()).because(status.source()) }
    }
}

impl From<Rejected> for Failure {
    fn from(rejected: Rejected) -> Self {
        Self::new(exit_of(&rejected), rejected.to_string())
    }
}

fn exit_of(rejected: &Rejected) -> Exit {
    match rejected {
        Rejected::UnknownHost(_)
        | Rejected::UnknownSegment(_)
        | Rejected::UnknownJoinToken(_)
        | Rejected::NoAssignment(_) => Exit::NotFound,
        Rejected::ClusterExists
        | Rejected::SegmentExists(_)
        | Rejected::JoinTokenExists(_)
        | Rejected::HostTaken(_)
        | Rejected::DeviceTaken { .. }
        | Rejected::NotAVoter(_)
        | Rejected::NoParent(_)
        | Rejected::Conflict(_)
        | Rejected::WrongBoot(_) => Exit::Conflict,
        Rejected::Invalid(_) => Exit::Usage,
        Rejected::NoCluster | Rejected::JoinToken(_) => Exit::Failed,
        Rejected::WrongMachine { .. } | Rejected::HostLives(_) | Rejected::Held(_) | Rejected::NeedsVersion(_) => {
            Exit::Held
        }
    }
}
