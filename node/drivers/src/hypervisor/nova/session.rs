//! Keystone session: logs in and sends authenticated requests to Nova.
//!
//! A token is used until Nova rejects it. One new login follows, with the current `clouds.yaml`. A refused login backs
//! off, because Keystone may lock the account.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri};
use quorumfence_machine::{Doubt, Outcome, Refusal, Token};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use super::clouds::Cloud;
use super::credential::{CredentialRequest, CredentialResponse};
use super::messages::{CatalogEntry, ErrorBody, LoginRequest, TokenBody, TokenEnvelope, TokenInfo, Versioned};
use super::traffic::Meter;
use crate::http::{self, HttpClient};
use crate::order::SendDeadline;

/// The preferred microversion. From 2.95 on an evacuated instance stays stopped.
const PREFERRED_VERSION: (u32, u32) = (2, 94);

/// The first microversion that paginates migrations.
const VERSION_MIN: (u32, u32) = (2, 59);

/// A refused login is not tried again for this long.
const LOGIN_PAUSE: Duration = Duration::from_secs(60);

/// A Nova endpoint that has never returned its version is looked up again after this long.
const WRONG_AFTER: Duration = Duration::from_secs(10);

/// One that has is looked up again when nothing was answered for this long: more likely Nova is down, and a login does not help.
const MOVED_AFTER: Duration = Duration::from_secs(120);

/// 4xx statuses that do not mean a bad login.
const BUSY: [StatusCode; 2] = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];

/// Longest error message that is quoted from Nova.
const EXPLANATION_MAX: usize = 300;

/// Loads the cloud's configuration for each login.
pub type Source = Box<dyn Fn() -> Result<Cloud, Box<dyn std::error::Error + Send + Sync>> + Send + Sync>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the Keystone login failed, so the request was not sent")]
    Login(#[source] Box<Error>),
    #[error("the cloud's configuration cannot be loaded")]
    Source(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the cloud's CA file (cacert) cannot be read")]
    Authorities(#[source] std::io::Error),
    #[error("{0} does not answer")]
    Unreachable(String, #[source] http::Error),
    #[error("{url} answers {status}: {}", why.message)]
    Status { url: String, status: StatusCode, why: ErrorBody },
    #[error("the response from {url} cannot be parsed")]
    Garbled { url: String, source: serde_json::Error },
    #[error("Keystone refused the login a moment ago; it is tried again in a minute")]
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
    #[error("two lists of the host's servers differ")]
    Unsteady,
    #[error("Nova has {0} compute services of that name; the host's name must match exactly one")]
    NoSuchHost(usize),
}

impl Error {
    /// Maps the error to an outcome. Only an explicit rejection is a refusal.
    pub(super) fn outcome<T>(&self) -> Outcome<T> {
        match self {
            Self::Unreachable(..) => Outcome::Unknown(Doubt::Unreachable),
            Self::CellDown => Outcome::Unknown(Doubt::Unreachable),
            Self::Unsteady => Outcome::Unknown(Doubt::Busy),
            Self::Garbled { .. } | Self::Endless => Outcome::Unknown(Doubt::Garbled),
            Self::Login(error) => error.outcome(),
            Self::LoginPause | Self::Source(_) | Self::Authorities(_) => Outcome::Refused(Refusal::Credentials),
            Self::Catalog | Self::TooOld(_) | Self::NoSuchHost(_) => Outcome::Refused(Refusal::Unsupported),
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
    pub(super) fn with_causes(&self) -> String {
        let causes = std::iter::successors(std::error::Error::source(self), |&cause| cause.source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }

    /// Returns whether Nova knows no such thing.
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::NOT_FOUND, why, .. } if why.name == "itemNotFound")
    }

    /// Returns whether the request may have been read. What was not sent does not arrive later either.
    pub(super) fn was_sent(&self) -> bool {
        !matches!(
            self,
            Self::Login(_) | Self::Unreachable(_, http::Error::Address | http::Error::Connect(_) | http::Error::Late)
        )
    }
}

/// An authenticated client of Nova.
pub(super) struct Session {
    source: Source,
    login_state: Mutex<LoginState>,
    pub(super) meter: Meter,
}

#[derive(Default)]
struct LoginState {
    authenticated: Option<Arc<Authenticated>>,
    refused: Option<Instant>,
}

/// The token and endpoints from one login.
struct Authenticated {
    http_client: HttpClient,
    token: HeaderValue,
    keystone: String,
    endpoint: String,
    /// Negotiated before the first Nova request, so that tokens can be validated while Nova is down.
    version: OnceCell<HeaderValue>,
    /// Whether this endpoint returned its version under an earlier login.
    is_known: bool,
    /// Since when requests to Nova have gone unanswered.
    sought: std::sync::Mutex<Option<Instant>>,
}

/// The recipient of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recipient {
    Keystone,
    Nova,
}

impl Authenticated {
    fn has_answered(&self) -> bool {
        self.is_known || self.version.initialized()
    }

    /// Records a request to Nova. Returns true periodically while none is answered: the endpoint may be wrong.
    fn needs_endpoint_lookup(&self) -> bool {
        let mut sought = self.sought.lock().unwrap_or_else(PoisonError::into_inner);
        sought.get_or_insert_with(Instant::now);
        let timeout = if self.has_answered() { MOVED_AFTER } else { WRONG_AFTER };
        sought.take_if(|since| since.elapsed() >= timeout).is_some()
    }

    /// Sends a request, and notes whether Nova is still there. A server's error may be that of a proxy with nothing behind it.
    async fn send(
        &self,
        recipient: Recipient,
        meter: &Meter,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, Error> {
        let answer = send(&self.http_client, meter, request).await;
        let is_refusal = matches!(&answer, Err(Error::Status { status, .. }) if status.is_client_error());
        if recipient == Recipient::Nova && (answer.is_ok() || is_refusal) {
            *self.sought.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        answer
    }

    /// Builds a Nova request with the negotiated microversion, or an older one.
    fn request(
        &self,
        method: &Method,
        path: &str,
        version: Option<&'static str>,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, Error> {
        let settled = || self.version.get().expect("a pass for Nova has its version").clone();
        let version = version.map_or_else(settled, HeaderValue::from_static);
        let request = Request::builder().method(method).uri(format!("{}{path}", self.endpoint));
        let request = request.header("X-Auth-Token", &self.token).header("OpenStack-API-Version", version);
        request.header(CONTENT_TYPE, "application/json").body(Full::new(body)).map_err(|_| Error::Catalog)
    }

    /// Builds Keystone's token validation request.
    fn validation_request(&self, token: &HeaderValue) -> Result<Request<Full<Bytes>>, Error> {
        let request = Request::get(format!("{}/auth/tokens?nocatalog", self.keystone));
        let request = request.header("X-Auth-Token", &self.token).header("X-Subject-Token", token);
        request.body(Full::default()).map_err(|_| Error::Catalog)
    }
}

/// Returns the request id that OpenStack logs for a fence. It must be a UUID, so the fencing token forms its last
/// digits, written as in the history.
fn request_id(token: Token) -> HeaderValue {
    let text = format!("req-00000000-0000-0000-0000-{:012}", token.0.0);
    text.try_into().expect("letters and digits are a header")
}

impl Session {
    pub(super) fn new(source: Source) -> Self {
        Self { source, login_state: Mutex::default(), meter: Meter::default() }
    }

    /// Sends a GET request.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.get_in(None, path).await
    }

    /// The same in an older version of Nova's API, where one is named.
    pub(super) async fn get_in<T: DeserializeOwned>(
        &self,
        version: Option<&'static str>,
        path: &str,
    ) -> Result<T, Error> {
        let answer = self
            .send_authenticated(Recipient::Nova, |authenticated| {
                authenticated.request(&Method::GET, path, version, Bytes::new())
            })
            .await?;
        parse(path, answer.body())
    }

    /// Sends a change before its send deadline, optionally with an older microversion. Ignores the response body.
    pub(super) async fn change(
        &self,
        (method, path): (&Method, &str),
        version: Option<&'static str>,
        body: &impl Serialize,
        send_deadline: &SendDeadline,
    ) -> Result<(), Error> {
        let body = encode(body);
        let request = |authenticated: &Authenticated| {
            let mut request = authenticated.request(method, path, version, body.clone())?;
            request.extensions_mut().insert(send_deadline.clone());
            if let Some(token) = send_deadline.token {
                request.headers_mut().insert("X-OpenStack-Request-ID", request_id(token));
            }
            Ok(request)
        };
        self.send_authenticated(Recipient::Nova, request).await.map(drop)
    }

    /// Asks Keystone whose token this is; `None` where it knows none.
    pub(super) async fn validate_token(&self, token: &str) -> Result<Option<TokenInfo>, Error> {
        let Ok(mut shown) = HeaderValue::try_from(token) else { return Ok(None) };
        shown.set_sensitive(true);
        match self
            .send_authenticated(Recipient::Keystone, |authenticated| authenticated.validation_request(&shown))
            .await
        {
            Ok(answer) => parse::<TokenEnvelope<TokenInfo>>("/auth/tokens", answer.body()).map(|body| Some(body.token)),
            Err(Error::Status { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Asks Keystone who is logged in.
    pub(super) async fn own(&self) -> Result<TokenInfo, Error> {
        let validation_request = |authenticated: &Authenticated| {
            let mut validation_request = authenticated.validation_request(&authenticated.token)?;
            // Keystone validates a token with access rules only if the caller declares support for them. It is our own.
            validation_request.headers_mut().insert("OpenStack-Identity-Access-Rules", HeaderValue::from_static("1.0"));
            Ok(validation_request)
        };
        let answer = self.send_authenticated(Recipient::Keystone, validation_request).await?;
        parse::<TokenEnvelope<TokenInfo>>("/auth/tokens", answer.body()).map(|body| body.token)
    }

    /// Creates an application credential for the logged-in user.
    pub(super) async fn make_credential(&self, wanted: &CredentialRequest<'_>) -> Result<CredentialResponse, Error> {
        let (user, body) = (self.own().await?.user.id, encode(wanted));
        let answer = self.send_authenticated(Recipient::Keystone, |authenticated| {
            let request = Request::post(format!("{}/users/{user}/application_credentials", authenticated.keystone));
            let request = request.header("X-Auth-Token", &authenticated.token).header(CONTENT_TYPE, "application/json");
            request.body(Full::new(body.clone())).map_err(|_| Error::Catalog)
        });
        parse("/application_credentials", answer.await?.body())
    }

    /// Returns the path of Nova's URL.
    pub(super) async fn path_of_nova(&self) -> Result<String, Error> {
        let authenticated = self.authenticated_for(Recipient::Nova, None).await?;
        let url: Uri = authenticated.endpoint.parse().map_err(|_| Error::Catalog)?;
        Ok(url.path().trim_end_matches('/').into())
    }

    /// A request with a rejected token had no effect, so it is retried once with a new token.
    async fn send_authenticated(
        &self,
        recipient: Recipient,
        request: impl Fn(&Authenticated) -> Result<Request<Full<Bytes>>, Error>,
    ) -> Result<Response<Bytes>, Error> {
        let authenticated = self.authenticated_for(recipient, None).await?;
        let answer = authenticated.send(recipient, &self.meter, request(&authenticated)?).await;
        if !matches!(answer, Err(Error::Status { status: StatusCode::UNAUTHORIZED, .. })) {
            return answer;
        }
        let authenticated = self.authenticated_for(recipient, Some(&authenticated)).await?;
        authenticated.send(recipient, &self.meter, request(&authenticated)?).await
    }

    async fn authenticated_for(
        &self,
        recipient: Recipient,
        stale: Option<&Arc<Authenticated>>,
    ) -> Result<Arc<Authenticated>, Error> {
        let unsent = |error| Error::Login(Box::new(error));
        let mut authenticated = self.authenticated(stale).await.map_err(unsent)?;
        if recipient == Recipient::Nova {
            // Only a login reads an address that was corrected. Before asking, as the old one may hang until the caller gives up.
            if authenticated.needs_endpoint_lookup() {
                match self.authenticated(Some(&authenticated)).await {
                    Ok(new) => authenticated = new,
                    Err(error) => tracing::warn!(
                        error = error.with_causes(),
                        "Nova did not answer, and its address cannot be looked up again; the old one is tried"
                    ),
                }
            }
            authenticated
                .version
                .get_or_try_init(|| version(&authenticated.http_client, &self.meter, &authenticated.endpoint))
                .await
                .map_err(unsent)?;
        }
        Ok(authenticated)
    }

    /// Returns the current login, or a new one if that is `stale`. Concurrent callers share one login.
    async fn authenticated(&self, stale: Option<&Arc<Authenticated>>) -> Result<Arc<Authenticated>, Error> {
        let mut login_state = self.login_state.lock().await;
        if let Some(authenticated) = login_state
            .authenticated
            .as_ref()
            .filter(|authenticated| stale.is_none_or(|stale| !Arc::ptr_eq(authenticated, stale)))
        {
            return Ok(Arc::clone(authenticated));
        }
        if login_state.refused.is_some_and(|at| at.elapsed() < LOGIN_PAUSE) {
            return Err(Error::LoginPause);
        }
        let made = self.login(login_state.authenticated.as_deref()).await;
        let is_refused =
            matches!(&made, Err(Error::Status { status, .. }) if status.is_client_error() && !BUSY.contains(status));
        login_state.refused = is_refused.then(Instant::now);
        login_state.authenticated = Some(Arc::new(made?));
        login_state.authenticated.clone().ok_or(Error::LoginPause)
    }

    async fn login(&self, old: Option<&Authenticated>) -> Result<Authenticated, Error> {
        let cloud = (self.source)().map_err(Error::Source)?;
        let http_client = HttpClient::new(cloud.authorities.as_deref()).map_err(Error::Authorities)?;
        let url = format!("{}/auth/tokens", cloud.auth_url);
        let request = Request::post(&url).header(CONTENT_TYPE, "application/json");
        let request = request.body(Full::new(encode(&LoginRequest::of(&cloud.login))));
        let answer = send(&http_client, &self.meter, request.map_err(|_| Error::Catalog)?).await?;
        let mut token = answer.headers().get("X-Subject-Token").cloned().ok_or(Error::Catalog)?;
        token.set_sensitive(true);
        let endpoint = match cloud.compute {
            Some(endpoint) => endpoint,
            None => {
                let TokenEnvelope::<TokenBody> { token } = parse(&url, answer.body())?;
                let (region, interface) = (cloud.region.as_deref(), cloud.interface.as_deref());
                compute_endpoint(&token.catalog, region, interface).ok_or(Error::Catalog)?
            }
        };
        let endpoint = endpoint.trim_end_matches('/').to_string();
        let is_known = old.is_some_and(|old| old.endpoint == endpoint && old.has_answered());
        let (version, sought) = Default::default();
        Ok(Authenticated { http_client, token, keystone: cloud.auth_url, endpoint, version, is_known, sought })
    }
}

async fn send(
    http_client: &HttpClient,
    meter: &Meter,
    request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, Error> {
    let url = request.uri().to_string();
    let under_way = meter.begin(&request);
    let answer = http_client.send(request).await.map_err(|error| Error::Unreachable(url.clone(), error))?;
    under_way.answered(answer.status().as_u16());
    if answer.status().is_success() {
        return Ok(answer);
    }
    let mut why = ErrorBody::of(answer.body());
    why.message = why.message.chars().take(EXPLANATION_MAX).collect();
    Err(Error::Status { url, status: answer.status(), why })
}

/// Negotiates the microversion, which needs no token.
async fn version(http_client: &HttpClient, meter: &Meter, endpoint: &str) -> Result<HeaderValue, Error> {
    // Older catalogs name the project behind the version.
    let root = endpoint.find("/v2.1").map_or(endpoint, |at| &endpoint[..at + 5]);
    let url = format!("{root}/");
    let request = Request::get(&url).body(Full::default()).map_err(|_| Error::Catalog)?;
    let Versioned { version } = parse(&url, send(http_client, meter, request).await?.body())?;
    let newest = version.newest().ok_or_else(|| Error::TooOld(version.version.clone()))?;
    if newest < VERSION_MIN {
        return Err(Error::TooOld(version.version));
    }
    let (major, minor) = newest.min(PREFERRED_VERSION);
    HeaderValue::try_from(format!("compute {major}.{minor}")).map_err(|_| Error::Catalog)
}

fn encode(body: &impl Serialize) -> Bytes {
    serde_json::to_vec(body).expect("its keys are words, and no value fails").into()
}

fn parse<T: DeserializeOwned>(url: &str, body: &Bytes) -> Result<T, Error> {
    serde_json::from_slice(body).map_err(|source| Error::Garbled { url: url.into(), source })
}

/// Returns Nova's URL: the wanted interface's, or the internal one's before the public one's. Of several regions one must be named.
fn compute_endpoint(catalog: &[CatalogEntry], region: Option<&str>, interface: Option<&str>) -> Option<String> {
    let endpoints = catalog.iter().filter(|entry| entry.kind == "compute").flat_map(|entry| &entry.endpoints);
    let endpoints: Vec<_> =
        endpoints.filter(|endpoint| region.is_none_or(|region| endpoint.region.as_deref() == Some(region))).collect();
    let first = endpoints.first()?.region.as_deref();
    if endpoints.iter().any(|endpoint| endpoint.region.as_deref() != first) {
        return None;
    }
    let wanted = interface.map_or_else(|| vec!["internal", "public"], |interface| vec![interface]);
    let mut found = wanted.iter().filter_map(|wanted| endpoints.iter().find(|row| row.interface == *wanted));
    found.next().map(|endpoint| endpoint.url.clone())
}

#[cfg(test)]
mod tests {
    use super::super::messages::Endpoint;
    use super::*;

    fn catalog(endpoints: &[(&str, &str, &str)]) -> Vec<CatalogEntry> {
        let endpoint = |(region, interface, url): &(&str, &str, &str)| Endpoint {
            region: Some((*region).into()),
            interface: (*interface).into(),
            url: (*url).into(),
        };
        let other = CatalogEntry { kind: "image".into(), endpoints: vec![endpoint(&("one", "internal", "glance"))] };
        vec![other, CatalogEntry { kind: "compute".into(), endpoints: endpoints.iter().map(endpoint).collect() }]
    }

    #[test]
    fn the_internal_endpoint_of_the_one_region_is_taken_unless_another_is_named() {
        let one = catalog(&[("one", "public", "p"), ("one", "internal", "i"), ("one", "admin", "a")]);
        let two = catalog(&[("one", "public", "p"), ("two", "public", "q")]);
        assert_eq!(compute_endpoint(&one, None, None).as_deref(), Some("i"));
        assert_eq!(compute_endpoint(&one, Some("one"), Some("public")).as_deref(), Some("p"));
        assert_eq!(compute_endpoint(&one, Some("two"), None), None);
        assert_eq!(compute_endpoint(&two, None, None), None, "it could be either");
        assert_eq!(compute_endpoint(&two, Some("two"), None).as_deref(), Some("q"));
    }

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
