//! Errors of the service layer. Each API maps them to its own status codes.

use quorumfence_machine::Rejected;
use quorumfence_proto::convert;
use quorumfence_raft::{MembershipError, Peer, ProposeError, ReadError, TakeError};

/// Why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller may not do this.
    #[error("{0}")]
    PermissionDenied(String),
    /// The request is malformed, whatever the state.
    #[error("{0}")]
    InvalidArgument(String),
    /// The request names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A name, an address or a request id is already in use.
    #[error("{0}")]
    AlreadyExists(String),
    /// The current state does not allow it.
    #[error("{0}")]
    FailedPrecondition(String),
    /// A concurrent change or a lagging member prevented it; a later attempt may succeed.
    #[error("{0}")]
    Aborted(String),
    /// Nothing was done here; another controller may be able to answer.
    #[error("{0}")]
    Unavailable(String),
    /// The change may or may not take effect. Retry with the same request id.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// A failure inside this controller.
    #[error("{0}")]
    Internal(String),
    /// The state machine refused the change.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// Nothing was done, because the operation needs the leader. Holds the last known leader.
    #[error("this controller is not the leader")]
    NotLeader(Option<Peer>),
    /// Nothing was done, because this controller is shutting down.
    #[error("this controller is stopping")]
    Stopping,
    /// An error about one field of the request, which is named by its key in JSON.
    #[error("{1}")]
    Field(&'static str, Box<Self>),
}

impl Error {
    pub(super) fn missing_field(field: &str) -> Self {
        Self::InvalidArgument(format!("field '{field}': it is missing"))
    }

    pub(super) fn at(self, field: &'static str) -> Self {
        Self::Field(field, Box::new(self))
    }
}

impl From<convert::Error> for Error {
    fn from(error: convert::Error) -> Self {
        Self::InvalidArgument(error.to_string())
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(rejected) => Self::Rejected(rejected),
            ProposeError::NotLeader(leader) => Self::NotLeader(leader),
            ProposeError::Unknown(_) => Self::OutcomeUnknown(error.to_string()),
            ProposeError::Stopped => Self::Stopping,
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader(leader) => Self::NotLeader(leader),
            ReadError::TimedOut => Self::Unavailable(error.to_string()),
            ReadError::Stopped => Self::Stopping,
        }
    }
}

impl From<TakeError> for Error {
    fn from(error: TakeError) -> Self {
        match error {
            TakeError::Read(error) => error.into(),
            // Another controller's records may be whole.
            TakeError::Records(cause) => {
                Self::Unavailable(format!("this controller's records cannot be read: {cause}"))
            }
        }
    }
}

impl From<MembershipError> for Error {
    fn from(error: MembershipError) -> Self {
        match error {
            MembershipError::NotLeader(leader) => Self::NotLeader(leader),
            MembershipError::UnknownController(_) => Self::NotFound(error.to_string()),
            MembershipError::NotCaughtUp { .. } | MembershipError::Silent(_) | MembershipError::InProgress => {
                Self::Aborted(error.to_string())
            }
            MembershipError::Leads(_)
            | MembershipError::LastVoter(_)
            | MembershipError::LosesQuorum { .. }
            | MembershipError::StillVotes(_)
            | MembershipError::NoVote(_)
            | MembershipError::NoSuccessor
            | MembershipError::NoVoteToGive { .. }
            | MembershipError::BothVote { .. } => Self::FailedPrecondition(error.to_string()),
            MembershipError::OtherAddress { .. } => Self::AlreadyExists(error.to_string()),
            MembershipError::Unknown(_) => Self::OutcomeUnknown(error.to_string()),
            MembershipError::Stopped => Self::Stopping,
        }
    }
}
