//! Redfish requests: redirects within the service, and what each failure means.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{HeaderName, HeaderValue, LOCATION};
use hyper::{Method, Request, Response, StatusCode, Uri};
use quorumfence_machine::{Doubt, Refusal};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::tls::{Pin, Trust};
use crate::fencing::{ConfigError, DeviceError, quoted, with_port};
use crate::http::{self, HttpClient};
use crate::order::SendDeadline;
use crate::secret::Secret;

/// A System with all of its vendor's extensions has some tens of kilobytes.
const BODY_BYTES_MAX: usize = 1024 * 1024;

const REDIRECTS_MAX: usize = 4;

/// The header that authenticates a request. Its value is marked as sensitive.
pub(super) type Authorization = (HeaderName, HeaderValue);

#[derive(Debug, Clone)]
pub(super) struct Credentials {
    pub(super) user: String,
    pub(super) password: Secret,
}

/// One request.
pub(super) struct Call<'a> {
    pub(super) method: Method,
    pub(super) path: &'a str,
    pub(super) authorization: Option<&'a Authorization>,
    pub(super) body: Option<Value>,
    /// Checked after each connection is made, right before the request leaves.
    pub(super) permit: Option<&'a SendDeadline>,
}

/// Sends requests to one service, each on a new connection: some BMCs mishandle keep-alive.
#[derive(Clone)]
pub(super) struct Client {
    address: String,
    credentials: Credentials,
    http: HttpClient,
    pin: Option<Arc<Pin>>,
}

/// Returns the path that a link points to.
pub(super) fn link(value: &Value) -> Option<String> {
    path(&value["@odata.id"])
}

/// Returns the paths in a list of links.
pub(super) fn links(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(link).collect()
}

/// Returns a JSON string if it is a path, which leaves no way to name another server.
pub(super) fn path(value: &Value) -> Option<String> {
    let is_path =
        |text: &&str| text.starts_with('/') && text.len() <= 256 && text.bytes().all(|byte| byte.is_ascii_graphic());
    value.as_str().filter(is_path).map(Into::into)
}

impl Client {
    pub(super) fn new(address: &str, credentials: Credentials, trust: &Trust) -> Result<Self, ConfigError> {
        let (config, pin) = trust.config()?;
        Ok(Self { address: address.into(), credentials, http: HttpClient::with_tls(config, BODY_BYTES_MAX), pin })
    }

    /// Returns the fingerprint of the certificate that the service showed last, unless a CA is used.
    pub(super) fn fingerprint(&self) -> Option<String> {
        self.pin.as_ref()?.seen()
    }

    pub(super) fn basic(&self) -> Authorization {
        let Credentials { user, password } = &self.credentials;
        let encoded = STANDARD.encode([user.as_bytes(), b":", password.expose()].concat());
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).expect("Base64 is valid in a header");
        value.set_sensitive(true);
        (hyper::header::AUTHORIZATION, value)
    }

    pub(super) fn user(&self) -> &str {
        &self.credentials.user
    }

    pub(super) fn login_body(&self) -> Value {
        json!({ "UserName": self.credentials.user, "Password": String::from_utf8_lossy(self.credentials.password.expose()) })
    }

    /// Returns the service's words without the password, which some repeat in their errors.
    pub(super) fn quoted(&self, text: &str) -> String {
        quoted(text, [self.credentials.password.expose()])
    }

    /// Reads a resource.
    pub(super) async fn get(
        &self,
        path: &str,
        authorization: Option<&Authorization>,
        deadline: Duration,
    ) -> Result<Value, DeviceError> {
        let call = Call { method: Method::GET, path, authorization, body: None, permit: None };
        let body = self.send(call, deadline).await?.into_body();
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        // Fields such as AssetTag come straight from an EEPROM, with whatever bytes that holds.
        let text = String::from_utf8_lossy(body).replace(char::is_control, " ");
        serde_json::from_str(&text).ok().filter(Value::is_object).ok_or_else(|| {
            let what = if body.trim_ascii_start().starts_with(b"<") { "HTML" } else { "something else" };
            let message = format!(
                "it answered {path} with {what} instead of JSON; check that Redfish is enabled at this address"
            );
            DeviceError::unknown(Doubt::Garbled, message)
        })
    }

    /// Sends a request, and returns the answer if it reports success.
    pub(super) async fn send(&self, call: Call<'_>, deadline: Duration) -> Result<Response<Bytes>, DeviceError> {
        let late = |_| DeviceError::unknown(Doubt::Timeout, format!("no complete answer to {} in time", call.path));
        let answer = timeout(deadline, self.follow(&call)).await.map_err(late)??;
        if answer.status().is_success() { Ok(answer) } else { Err(self.rejection(&call, &answer)) }
    }

    /// Keeps method and body across redirects: some BMCs redirect a POST to add a trailing slash.
    async fn follow(&self, call: &Call<'_>) -> Result<Response<Bytes>, DeviceError> {
        let mut path = call.path.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.exchange(self.request(call, &path)?).await.map_err(|error| self.failure(error))?;
            if !matches!(answer.status().as_u16(), 301 | 302 | 307 | 308) {
                return Ok(answer);
            }
            path = self.location(&answer).ok_or_else(|| {
                let to = answer.headers().get(LOCATION).map(|to| String::from_utf8_lossy(to.as_bytes()));
                let to = self.quoted(&to.unwrap_or_default());
                DeviceError::unknown(
                    Doubt::Garbled,
                    format!("it redirects {path} to {to:?}, which is not at the enrolled address"),
                )
            })?;
        }
        Err(DeviceError::unknown(Doubt::Garbled, format!("it redirects {} more than {REDIRECTS_MAX} times", call.path)))
    }

    /// A short key shows in a handshake, which then fails before anything is sent.
    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, http::Error> {
        let for_short_key = || self.pin.as_ref()?.config_for_short_key();
        let config = match for_short_key() {
            Some(config) => config,
            None => match (self.http.send(request.clone()).await, for_short_key()) {
                (Err(http::Error::Connect(_)), Some(config)) => config,
                (answer, _) => return answer,
            },
        };
        HttpClient::with_tls(config, BODY_BYTES_MAX).send(request).await
    }

    /// Returns the path in an answer's `Location`, unless that is at another server.
    pub(super) fn location(&self, answer: &Response<Bytes>) -> Option<String> {
        let uri: Uri = answer.headers().get(LOCATION)?.to_str().ok()?.parse().ok()?;
        let is_here = uri.authority().is_none_or(|authority| {
            uri.scheme_str() == Some("https") && with_port(authority.as_str(), Some(443)).as_ref() == Ok(&self.address)
        });
        uri.path_and_query().filter(|_| is_here).and_then(|found| path(&found.as_str().into()))
    }

    fn request(&self, call: &Call<'_>, path: &str) -> Result<Request<Full<Bytes>>, DeviceError> {
        let malformed = || DeviceError::unknown(Doubt::Garbled, format!("{path:?} is not a path"));
        if !path.starts_with('/') {
            return Err(malformed());
        }
        let mut request = Request::builder()
            .method(call.method.clone())
            .uri(format!("https://{}{path}", self.address.trim_end_matches(":443")))
            .header("accept", "application/json")
            .header("odata-version", "4.0")
            .header("connection", "close");
        if let Some((name, value)) = call.authorization {
            request = request.header(name, value);
        }
        if call.body.is_some() {
            request = request.header("content-type", "application/json");
        }
        if let Some(permit) = call.permit {
            request = request.extension(permit.clone());
        }
        request.body(call.body.as_ref().map(Value::to_string).unwrap_or_default().into()).map_err(|_| malformed())
    }

    fn failure(&self, error: http::Error) -> DeviceError {
        let cause = match error {
            http::Error::Late => {
                return DeviceError::refused(Refusal::PermitEnded, "the permit ended while connecting");
            }
            http::Error::Address => {
                return DeviceError::unknown(Doubt::Internal, "its address cannot be used in a URL");
            }
            http::Error::Broken(cause) => {
                return DeviceError::unknown(Doubt::Garbled, format!("the connection broke: {cause}"));
            }
            http::Error::Body(_) => {
                return DeviceError::unknown(
                    Doubt::Garbled,
                    format!("its answer broke off, or is over {BODY_BYTES_MAX} bytes"),
                );
            }
            http::Error::Connect(cause) => cause,
        };
        match (cause.get_ref().and_then(|inner| inner.downcast_ref()), self.fingerprint()) {
            (
                Some(rustls::Error::InvalidCertificate(rustls::CertificateError::ApplicationVerificationFailure)),
                Some(seen),
            ) => {
                let message = format!(
                    "its certificate is not the pinned one, so no password was sent. If it was replaced on purpose, run \
                     'quorumfence host device set HOST DEVICE --option fingerprint={seen}'"
                );
                DeviceError::refused(Refusal::Certificate, message)
            }
            (Some(rustls::Error::InvalidCertificate(why)), _) => {
                let why = if matches!(why, rustls::CertificateError::Other(_)) {
                    "it is no server's certificate from a CA".into()
                } else {
                    why.to_string()
                };
                let message =
                    format!("its certificate is not accepted: {why}. Without the option ca it is pinned instead");
                DeviceError::refused(Refusal::Certificate, message)
            }
            (Some(rustls::Error::InvalidMessage(_)), _) => {
                DeviceError::unknown(Doubt::Garbled, "TLS failed: this port does not speak TLS; give the HTTPS port")
            }
            (Some(why), _) => {
                let message =
                    format!("TLS failed: {why}. A BMC without TLS 1.2 and ECDHE needs the agent fence_redfish");
                DeviceError::unknown(Doubt::Garbled, message)
            }
            (None, _) => DeviceError::unknown(Doubt::Unreachable, format!("no connection: {cause}")),
        }
    }

    fn rejection(&self, call: &Call<'_>, answer: &Response<Bytes>) -> DeviceError {
        let (status, body) = (answer.status(), serde_json::from_slice(answer.body()).unwrap_or(Value::Null));
        let detail = &body["error"]["@Message.ExtendedInfo"][0];
        let id = detail["MessageId"].as_str().or(body["error"]["code"].as_str()).unwrap_or_default();
        let words = detail["Message"].as_str().or(body["error"]["message"].as_str()).unwrap_or(id);
        let said = self.quoted(words);
        let message = format!(
            "it answered {} {} with {status}{}{said}",
            call.method,
            call.path,
            if said.is_empty() { "" } else { ": " }
        );
        let has_token = call.authorization.is_some_and(|(name, _)| name != hyper::header::AUTHORIZATION);
        match status {
            _ if id.ends_with("SessionLimitExceeded") => DeviceError::unknown(Doubt::Busy, message),
            // The session has expired, which says nothing about the password.
            StatusCode::UNAUTHORIZED if has_token => DeviceError::unknown(Doubt::Garbled, message),
            StatusCode::UNAUTHORIZED => DeviceError::refused(Refusal::Credentials, message),
            // iLO rejects a wrong password this way.
            StatusCode::BAD_REQUEST if id.ends_with("UnauthorizedLoginAttempt") => {
                DeviceError::refused(Refusal::Credentials, message)
            }
            StatusCode::FORBIDDEN => DeviceError::refused(Refusal::Privilege, message),
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED => {
                DeviceError::refused(Refusal::Unsupported, message)
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                DeviceError::unknown(Doubt::Busy, message)
            }
            // Vendors say "already off" and "busy" in these ways. The next reading tells which.
            StatusCode::BAD_REQUEST | StatusCode::CONFLICT if call.permit.is_some() => {
                DeviceError::unknown(Doubt::Ambiguous, message)
            }
            _ => DeviceError::unknown(Doubt::Garbled, message),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("address", &self.address).finish_non_exhaustive()
    }
}
