//! Maps service errors to gRPC statuses.
//!
//! `DeadlineExceeded` always means that the outcome is unknown; `Unavailable` always means that nothing was done here.

use quorumfence_proto::status;
use tonic::Status;

use crate::service::{Error, members};

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::PermissionDenied(message) => Self::permission_denied(message),
            Error::InvalidArgument(message) => Self::invalid_argument(message),
            Error::NotFound(message) => Self::not_found(message),
            Error::AlreadyExists(message) => Self::already_exists(message),
            Error::FailedPrecondition(message) => Self::failed_precondition(message),
            Error::Aborted(message) => Self::aborted(message),
            Error::Unavailable(message) => Self::unavailable(message),
            Error::OutcomeUnknown(message) => Self::deadline_exceeded(message),
            Error::Internal(message) => Self::internal(message),
            Error::Rejected(rejected) => status::rejected(&rejected),
            Error::NotLeader(leader) => status::not_leader(leader.as_ref().map(members::peer)),
            Error::Field(field, error) => status::with_field((*error).into(), field),
            Error::Stopping => Self::unavailable(error.to_string()),
        }
    }
}
