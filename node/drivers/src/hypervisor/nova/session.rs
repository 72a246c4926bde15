//! Keystone session: logs in and sends authenticated requests to Nova.
//!
//! A token is used until Nova rejects it. One new login follows, with the current `clouds.yaml`. A refused login backs
//! off, because Keystone may lock the account.

mod discovery;
mod error;
mod transport;

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri};
use quorumfence_machine::Token;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use self::discovery::Api;
pub(super) use self::error::Error;
use self::transport::{parse, send};
use super::clouds::{Cloud, Selector};
use super::credential::{CredentialRequest, CredentialResponse};
use super::messages::{CatalogEntry, LoginRequest, TokenBody, TokenEnvelope, TokenInfo};
use super::traffic::Meter;
use crate::http::HttpClient;
use crate::order::SendDeadline;

/// A refused login is not tried again for this long.
const LOGIN_PAUSE: Duration = Duration::from_secs(60);

/// A Nova endpoint that has never returned its version is looked up again after this long.
const WRONG_AFTER: Duration = Duration::from_secs(10);

/// One that has is looked up again when nothing was answered for this long: more likely Nova is down, and a login does not help.
const MOVED_AFTER: Duration = Duration::from_secs(120);

/// Tells periodic readings from those of a recovery, in the logs of Nova's web server.
const BACKGROUND_AGENT: &str = "quorumfence-background";

/// 4xx statuses that do not mean a bad login.
const BUSY: [StatusCode; 2] = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];

/// Loads the cloud's configuration for each login.
pub type Source = Box<dyn Fn() -> Result<Cloud, Box<dyn std::error::Error + Send + Sync>> + Send + Sync>;

/// An authenticated client of Nova.
pub(super) struct Session {
    source: Source,
    login_state: Mutex<LoginState>,
    pub(super) meter: Meter,
    /// Whether its readings are marked as no part of a recovery.
    pub(super) is_background: bool,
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
    catalog: Vec<CatalogEntry>,
    selector: Selector,
    /// Negotiated before the first Nova request, so that tokens can be validated while Nova is down.
    api: OnceCell<Api>,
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
        self.is_known || self.api.initialized()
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
        let api = self.api.get().expect("it is negotiated before the first request to Nova");
        let version = version.map_or_else(|| api.version.clone(), HeaderValue::from_static);
        let request = Request::builder().method(method).uri(format!("{}{path}", api.url));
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

/// Cinder and Neutron let only this role clean up after a live migration.
pub(super) const SERVICE_ROLE: &str = "service";

impl Session {
    pub(super) fn new(source: Source) -> Self {
        Self { source, login_state: Mutex::default(), meter: Meter::default(), is_background: false }
    }

    /// Reads the cloud's configuration.
    pub(super) fn cloud(&self) -> Result<Cloud, Error> {
        (self.source)().map_err(Error::Source)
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
        let request = |authenticated: &Authenticated| {
            let mut request = authenticated.request(&Method::GET, path, version, Bytes::new())?;
            if self.is_background {
                request.headers_mut().insert(hyper::header::USER_AGENT, HeaderValue::from_static(BACKGROUND_AGENT));
            }
            Ok(request)
        };
        parse(path, self.send_authenticated(Recipient::Nova, request).await?.body())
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
        let url: Uri = authenticated.api.get().ok_or(Error::Catalog)?.url.parse().map_err(|_| Error::Catalog)?;
        Ok(url.path().trim_end_matches('/').into())
    }

    /// Returns whether Nova has a microversion.
    pub(super) async fn has_version(&self, version: (u32, u32)) -> Result<bool, Error> {
        let authenticated = self.authenticated_for(Recipient::Nova, None).await?;
        Ok(authenticated.api.get().is_some_and(|api| api.newest >= version))
    }

    /// Returns Keystone's URL.
    pub(super) async fn keystone_url(&self) -> Result<String, Error> {
        Ok(self.authenticated(None).await?.keystone.clone())
    }

    /// Returns the region of the Nova in use.
    pub(super) async fn region(&self) -> Result<Option<String>, Error> {
        let login = self.authenticated(None).await?;
        let mut endpoints = login.catalog.iter().flat_map(|entry| &entry.endpoints);
        let of_nova = endpoints.find(|row| discovery::normalised(&row.url) == login.endpoint);
        Ok(login.selector.region.clone().or_else(|| of_nova?.region.clone()))
    }

    /// Returns the catalog's URL of another service, in Nova's region and interface.
    pub(super) async fn endpoint_of(&self, kind: &'static str) -> Result<String, Error> {
        let login = self.authenticated(None).await?;
        let wanted = Selector { service_type: Some(kind.into()), service_name: None, ..login.selector.clone() };
        discovery::endpoint(&login.catalog, &wanted).ok_or(Error::NoService(kind))
    }

    /// Sends a request to another service than Nova.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        url: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<T, Error> {
        let answer = self.send_authenticated(Recipient::Keystone, |authenticated| {
            let request = Request::builder().method(&method).uri(url).header("X-Auth-Token", &authenticated.token);
            let request =
                request.header(CONTENT_TYPE, "application/json").body(Full::new(body.map(encode).unwrap_or_default()));
            request.map_err(|_| Error::Unreachable(url.into(), crate::http::Error::Address))
        });
        parse(url, answer.await?.body())
    }

    /// Reads from another service than Nova, in one of its microversions if it has those.
    pub(super) async fn read<T: DeserializeOwned>(&self, url: &str, version: Option<&'static str>) -> Result<T, Error> {
        let answer = self.send_authenticated(Recipient::Keystone, |authenticated| {
            let mut request = Request::get(url).header("X-Auth-Token", &authenticated.token);
            request = request.header(hyper::header::ACCEPT, "application/json");
            if let Some(version) = version {
                request = request.header("OpenStack-API-Version", version);
            }
            if self.is_background {
                request = request.header(hyper::header::USER_AGENT, BACKGROUND_AGENT);
            }
            request.body(Full::default()).map_err(|_| Error::Unreachable(url.into(), crate::http::Error::Address))
        });
        parse(url, answer.await?.body())
    }

    pub(super) async fn has_service_role(&self) -> Result<bool, Error> {
        Ok(self.own().await?.roles.iter().any(|role| role.name == SERVICE_ROLE))
    }

    /// Deletes something at another service than Nova, before the send deadline.
    ///
    /// A login with the role `service` asks as a service. For a mere user, Cinder would trade the token for another one
    /// to ask Nova, and Keystone refuses that for an application credential.
    pub(super) async fn delete(
        &self,
        url: &str,
        version: Option<&'static str>,
        send_deadline: &SendDeadline,
    ) -> Result<(), Error> {
        let is_service = self.has_service_role().await?;
        let answer = self.send_authenticated(Recipient::Keystone, |authenticated| {
            let mut request = Request::delete(url).header("X-Auth-Token", &authenticated.token);
            if is_service {
                request = request.header("X-Service-Token", &authenticated.token);
            }
            request = request.extension(send_deadline.clone());
            if let Some(version) = version {
                request = request.header("OpenStack-API-Version", version);
            }
            request.body(Full::default()).map_err(|_| Error::Unreachable(url.into(), crate::http::Error::Address))
        });
        answer.await.map(drop)
    }

    /// A request with a rejected token had no effect, so it is retried once with a new token.
    async fn send_authenticated(
        &self,
        recipient: Recipient,
        request: impl Fn(&Authenticated) -> Result<Request<Full<Bytes>>, Error>,
    ) -> Result<Response<Bytes>, Error> {
        let authenticated = self.authenticated_for(recipient, None).await?;
        let answer = authenticated.send(recipient, &self.meter, request(&authenticated)?).await;
        if !answer.as_ref().is_err_and(Error::is_unauthorized) {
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
            match self.negotiate(&authenticated).await {
                // The token may have expired before its first use with Nova.
                Err(error) if error.is_unauthorized() && stale.is_none() => {
                    authenticated = self.authenticated(Some(&authenticated)).await.map_err(unsent)?;
                    self.negotiate(&authenticated).await.map_err(unsent)?;
                }
                negotiated => negotiated.map_err(unsent)?,
            }
        }
        Ok(authenticated)
    }

    async fn negotiate(&self, login: &Authenticated) -> Result<(), Error> {
        login.api.get_or_try_init(|| discovery::negotiate(login, &self.meter)).await.map(drop)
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
        let cloud = self.cloud()?;
        let http_client = cloud.tls.client().map_err(Error::Authorities)?;
        let url = format!("{}/auth/tokens", cloud.auth_url);
        let request = Request::post(&url).header(CONTENT_TYPE, "application/json");
        let request = request.body(Full::new(encode(&LoginRequest::of(&cloud.login))));
        let answer = send(&http_client, &self.meter, request.map_err(|_| Error::Catalog)?).await?;
        let mut token = answer.headers().get("X-Subject-Token").cloned().ok_or(Error::Catalog)?;
        token.set_sensitive(true);
        let TokenEnvelope { token: TokenBody { catalog } } = parse(&url, answer.body())?;
        let Cloud { auth_url: keystone, selector, compute, .. } = cloud;
        let endpoint = compute.or_else(|| discovery::endpoint(&catalog, &selector)).ok_or(Error::Catalog)?;
        let endpoint = discovery::normalised(&endpoint);
        let is_known = old.is_some_and(|old| old.endpoint == endpoint && old.has_answered());
        let (api, sought) = Default::default();
        Ok(Authenticated { http_client, token, keystone, endpoint, catalog, selector, api, is_known, sought })
    }
}

fn encode(body: &impl Serialize) -> Bytes {
    serde_json::to_vec(body).expect("its keys are words, and no value fails").into()
}
