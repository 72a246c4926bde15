//! Failures of requests to OpenStack, and their outcomes.

use hyper::StatusCode;
use quorumfence_machine::{Doubt, Outcome, Refusal};

use super::super::messages::ErrorBody;
use crate::http;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(in super::super) enum Error {
    #[error("the login or the discovery of Nova failed, so the request was not sent")]
    Login(#[source] Box<Error>),
    #[error("the cloud's configuration cannot be loaded")]
    Source(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the cloud's TLS files cannot be used")]
    Authorities(#[source] std::io::Error),
    #[error("{0} does not answer")]
    Unreachable(String, #[source] http::Error),
    #[error("{url} answers {status}: {}", why.message)]
    Status { url: String, status: StatusCode, why: ErrorBody },
    #[error(
        "{url} redirects to {to}; a redirect to another host or out of TLS is not followed, so write that address into clouds.yaml"
    )]
    Redirect { url: String, to: String },
    #[error("the catalog has no {0} endpoint for this region and interface")]
    NoService(&'static str),
    #[error("{0} is Quorumfence's own API, and not Masakari's; name Masakari with --masakari-url")]
    NotMasakari(String),
    #[error("the response from {url} cannot be parsed")]
    Garbled { url: String, source: serde_json::Error },
    #[error(
        "Keystone refused the login of clouds.yaml a moment ago; check the password, which is tried again in a minute"
    )]
    LoginPause,
    #[error(
        "the catalog has no compute endpoint for this region and interface, or several regions; write region_name into clouds.yaml"
    )]
    Catalog,
    #[error("Nova speaks API versions up to {0}, and 2.59 is needed")]
    TooOld(String),
    #[error("Nova's list exceeds the page limit")]
    Endless,
    #[error("the cell of the host is down")]
    CellDown,
    #[error("a cell of Nova is down")]
    CellsDown,
    #[error("it lists no {0} at all")]
    Empty(&'static str),
    #[error("two lists of the host's servers differ")]
    Unsteady,
    #[error("Nova has {0} compute services of that name; the host's name must match exactly one")]
    NoSuchHost(usize),
    #[error("the server is to stay in its segment, which has no other compute host")]
    NoOtherHost,
}

impl Error {
    /// Maps the error to an outcome. Only an explicit rejection is a refusal.
    pub(in super::super) fn outcome<T>(&self) -> Outcome<T> {
        match self {
            Self::Unreachable(..) => Outcome::Unknown(Doubt::Unreachable),
            Self::CellDown | Self::CellsDown => Outcome::Unknown(Doubt::Unreachable),
            Self::Unsteady => Outcome::Unknown(Doubt::Busy),
            Self::Garbled { .. } | Self::Endless | Self::Empty(_) => Outcome::Unknown(Doubt::Garbled),
            Self::Login(error) => error.outcome(),
            Self::LoginPause | Self::Source(_) | Self::Authorities(_) => Outcome::Refused(Refusal::Credentials),
            Self::Catalog
            | Self::Redirect { .. }
            | Self::NoService(_)
            | Self::NotMasakari(_)
            | Self::TooOld(_)
            | Self::NoOtherHost
            | Self::NoSuchHost(_) => Outcome::Refused(Refusal::Unsupported),
            Self::Status { status, .. } => match *status {
                StatusCode::UNAUTHORIZED => Outcome::Refused(Refusal::Credentials),
                StatusCode::FORBIDDEN => Outcome::Refused(Refusal::Privilege),
                StatusCode::NOT_FOUND | StatusCode::NOT_ACCEPTABLE => Outcome::Refused(Refusal::Unsupported),
                StatusCode::BAD_REQUEST | StatusCode::CONFLICT => Outcome::Refused(Refusal::Hypervisor),
                _ => Outcome::Unknown(Doubt::Busy),
            },
        }
    }

    /// Formats the error and its causes on one line.
    pub(in super::super) fn with_causes(&self) -> String {
        let causes = std::iter::successors(std::error::Error::source(self), |&cause| cause.source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }

    /// Returns whether the service failed on a valid request.
    pub(in super::super) fn is_server_error(&self) -> bool {
        matches!(self, Self::Status { status, .. } if status.is_server_error())
    }

    /// Returns whether the token was not accepted.
    pub(in super::super) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::UNAUTHORIZED, .. })
    }

    /// Returns whether the answer had this status.
    pub(in super::super) fn has_status(&self, wanted: StatusCode) -> bool {
        matches!(self, Self::Status { status, .. } if *status == wanted)
    }

    /// Returns whether Nova knows no such thing.
    pub(in super::super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::NOT_FOUND, why, .. } if why.name == "itemNotFound")
    }

    /// Returns whether the request may have been read. What was not sent does not arrive later either.
    pub(in super::super) fn was_sent(&self) -> bool {
        !matches!(
            self,
            Self::Login(_) | Self::Unreachable(_, http::Error::Address | http::Error::Connect(_) | http::Error::Late)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_says_no_is_a_refusal() {
        let outcome = |status| Error::Status { url: String::new(), status, why: ErrorBody::default() }.outcome::<()>();
        assert_eq!(outcome(StatusCode::UNAUTHORIZED), Outcome::Refused(Refusal::Credentials));
        assert_eq!(outcome(StatusCode::CONFLICT), Outcome::Refused(Refusal::Hypervisor));
        for unclear in [StatusCode::INTERNAL_SERVER_ERROR, StatusCode::GATEWAY_TIMEOUT, StatusCode::TOO_MANY_REQUESTS] {
            assert_eq!(outcome(unclear), Outcome::Unknown(Doubt::Busy), "{unclear}");
        }
    }
}
