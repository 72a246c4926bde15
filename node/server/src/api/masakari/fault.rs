//! Faults: error responses in Masakari's format, and their mapping from service errors.

use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use quorumfence_machine::Rejected;
use quorumfence_raft::ProposeError;
use schemars::JsonSchema;
use serde::Serialize;

use super::body::Json;
use crate::service::{Error, masakari};

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    status: StatusCode,
    message: String,
}

impl Fault {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// The request has no valid credentials.
    pub(super) fn unauthenticated() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "The request you have made requires authentication.")
    }

    pub(super) fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn missing(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// A field has an invalid value.
    pub(super) fn invalid(field: &str, why: impl std::fmt::Display) -> Self {
        masakari::invalid_field(field, why).into()
    }

    /// Puts Masakari's phrase for a caller without the right role before a refusal. `path` is below the version.
    pub(super) fn by_policy(self, method: &Method, path: &str) -> Self {
        if self.status != StatusCode::FORBIDDEN {
            return self;
        }
        let parts = Vec::from_iter(path.split('/').filter(|part| !part.is_empty()));
        let resource =
            parts.iter().step_by(2).next_back().map_or("", |name| if *name == "hosts" { "os-hosts" } else { name });
        let action = match *method {
            Method::POST => "create",
            Method::PUT => "update",
            Method::DELETE => "delete",
            _ if parts.len() % 2 == 0 => "detail",
            _ => "index",
        };
        Self {
            message: format!(
                "Policy doesn't allow os_masakari_api:{resource}:{action} to be performed. {}",
                self.message
            ),
            ..self
        }
    }

    /// Returns the JSON key by which clients distinguish faults.
    fn key(&self) -> &'static str {
        match self.status.as_u16() {
            400 => "badRequest",
            403 => "forbidden",
            404 => "itemNotFound",
            405 => "badMethod",
            409 => "conflictingRequest",
            413 | 429 => "overLimit",
            415 => "badMediaType",
            503 => "serviceUnavailable",
            _ => "masakariFault",
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Words", deny_unknown_fields)]
pub(super) struct FaultBody<'a> {
    code: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<&'a str>,
    message: &'a str,
}

impl IntoResponse for Fault {
    fn into_response(self) -> Response {
        let code = self.status.as_u16();
        let mut body = FaultBody { code, title: None, message: &self.message };
        if self.status == StatusCode::TOO_MANY_REQUESTS {
            return (self.status, [(RETRY_AFTER, "1")], Json([(self.key(), body)])).into_response();
        }
        if self.status != StatusCode::UNAUTHORIZED {
            return (self.status, Json([(self.key(), body)])).into_response();
        }
        // In Masakari, a 401 comes from keystonemiddleware, which uses another format.
        body.title = Some("Unauthorized");
        let mut response = (self.status, Json([("error", body)])).into_response();
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Token realm=\"quorumfence\""));
        response
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        let (status, message) = match error {
            Error::Field(_, error) => return (*error).into(),
            Error::PermissionDenied(message) => (StatusCode::FORBIDDEN, message),
            Error::InvalidArgument(message) => (StatusCode::BAD_REQUEST, message),
            Error::NotFound(message) => (StatusCode::NOT_FOUND, message),
            Error::AlreadyExists(message) | Error::FailedPrecondition(message) | Error::Aborted(message) => {
                (StatusCode::CONFLICT, message)
            }
            Error::Unavailable(message) => (StatusCode::SERVICE_UNAVAILABLE, message),
            Error::OutcomeUnknown(message) => (StatusCode::GATEWAY_TIMEOUT, message),
            Error::Internal(message) => (StatusCode::INTERNAL_SERVER_ERROR, message),
            Error::Rejected(rejected) => (status(&rejected), rejected.to_string()),
            // Followers forward this API's requests, so this means that no leader was reachable.
            Error::NotLeader(leader) => (StatusCode::SERVICE_UNAVAILABLE, ProposeError::NotLeader(leader).to_string()),
            Error::Stopping => (StatusCode::SERVICE_UNAVAILABLE, ProposeError::Stopped.to_string()),
        };
        Self { status, message }
    }
}

fn status(rejected: &Rejected) -> StatusCode {
    match rejected {
        Rejected::UnknownHost(_) | Rejected::UnknownSegment(_) | Rejected::NoParent(_) => StatusCode::NOT_FOUND,
        Rejected::Invalid(_) => StatusCode::BAD_REQUEST,
        Rejected::SegmentExists(_) | Rejected::Conflict(_) | Rejected::Held(_) => StatusCode::CONFLICT,
        // Monitors send it again: an upgrade is about to end.
        Rejected::NeedsVersion(_) => StatusCode::SERVICE_UNAVAILABLE,
        Rejected::ClusterExists
        | Rejected::NoCluster
        | Rejected::JoinToken(_)
        | Rejected::JoinTokenExists(_)
        | Rejected::UnknownJoinToken(_)
        | Rejected::HostTaken(_)
        | Rejected::DeviceTaken { .. }
        | Rejected::WrongMachine { .. }
        | Rejected::HostLives(_)
        | Rejected::NotAVoter(_)
        | Rejected::WrongBoot(_)
        | Rejected::NoAssignment(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
