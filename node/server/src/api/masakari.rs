//! The Masakari v1 API, OpenStack's Instance HA, for its clients and its monitors.
//!
//! A failover segment is a [`Segment`](quorumfence_machine::Segment), a host is one enrolled in a segment, and a
//! notification is evidence. This adapter keeps no data: a write is answered once it is committed, and a read sees
//! every earlier write. It MUST NOT claim what the product does not do: unsupported requests get a Masakari fault.

mod body;
pub mod certificates;
mod discovery;
mod extensions;
mod fault;
mod hosts;
pub mod keystone;
mod listing;
pub(crate) mod notifications;
mod openapi;
mod operations;
mod rate_limit;
mod schema;
mod segments;
pub mod tokens;
mod vmoves;
mod workflow;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN, VARY};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use futures_util::TryFutureExt;
use quorumfence_machine::address::without_brackets;
use quorumfence_machine::{ClusterId, PersonId, Platform, WallMillis};
use quorumfence_node_core::environment;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::identity::Peer;
use quorumfence_raft::{Clock, Runtime};

use self::certificates::ClientCertificate;
use self::discovery::Microversion;
use self::fault::Fault;
use self::keystone::Keystone;
use self::rate_limit::{RateLimiter, RequestClass};
use self::tokens::Tokens;
use crate::service::{Caller, Node};

/// Masakari's own limit.
const BODY_BYTES_MAX: usize = 114_688;

const TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// What keystoneauth sends for a token where there is none (`--os-auth-type none`).
const NO_TOKEN: &str = "notused";

const REQUEST_ID: HeaderName = HeaderName::from_static("x-openstack-request-id");

/// The name of unauthenticated callers in the history, and the prefix of all others.
const ACTOR_NAME: &str = "masakari";

/// State shared by all handlers.
pub struct AppState<E: Environment> {
    node: Arc<Node<E>>,
    authenticators: Authenticators,
    limiter: RateLimiter,
    /// The platform of segments that clients create.
    platform: Platform,
}

/// The enabled authentication methods. With none, the API is open, which is allowed only on a loopback address.
#[derive(Debug, Default)]
pub struct Authenticators {
    /// Accepts these API tokens.
    pub tokens: Option<Tokens>,
    /// Accepts client certificates from the CA configured for this API.
    pub takes_certificates: bool,
    /// Accepts Keystone tokens of administrators.
    pub keystone: Option<Keystone>,
}

impl<E: Environment> AppState<E> {
    /// Creates the state for one listener.
    pub fn new(node: Arc<Node<E>>, authenticators: Authenticators, platform: Platform) -> Self {
        Self { node, authenticators, limiter: RateLimiter::default(), platform }
    }

    fn cluster(&self) -> ClusterId {
        self.node.description.cluster
    }

    fn wall(&self) -> WallMillis {
        self.node.clock.wall()
    }

    /// Waits until the rate limiter admits the caller.
    async fn throttle(&self, caller: Caller, kind: RequestClass) -> Result<Caller, Fault> {
        let wait = self.limiter.wait(&caller, kind, self.node.clock.now())?;
        if !wait.is_zero() {
            E::Runtime::sleep(wait).await;
        }
        Ok(caller)
    }
}

/// Returns all routes. Each also exists under a project id, as in OpenStack catalogs; the id is ignored.
pub fn routes<E: Environment>(app: AppState<E>) -> Router {
    let app = Arc::new(app);
    let (mut api, mut described) = (Router::new(), Vec::new());
    for (operation, answer) in operations::all::<E>() {
        api = api.route(operation.path, answer);
        described.push(operation);
    }
    let document = Bytes::from(openapi::document(&described));
    let api = api
        .method_not_allowed_fallback(not_allowed)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(Arc::clone(&app), common_middleware::<E>))
        .with_state(app);
    Router::new()
        .route("/", any(discovery::versions))
        .route("/v1", get(discovery::version))
        .route("/v1/", get(discovery::version))
        .route("/healthcheck", get("OK"))
        .route("/openapi.json", get(([(CONTENT_TYPE, "application/json")], document)))
        .nest("/v1", api.clone())
        .nest("/v1/{project}", api)
        .fallback(missing)
}

async fn not_allowed() -> Fault {
    Fault::new(StatusCode::METHOD_NOT_ALLOWED, "This resource does not know the request method.")
}

async fn missing() -> Fault {
    Fault::new(StatusCode::NOT_FOUND, "The resource could not be found; the API is at /v1.")
}

/// Middleware: authenticates, limits the rate, negotiates the microversion and sets the common response headers.
async fn common_middleware<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    mut request: Request,
    next: Next,
) -> Response {
    let version = Microversion::requested(request.headers());
    let certificate = request.extensions().get::<ClientCertificate>();
    let kind = RequestClass::of(request.method(), request.uri().path());
    let caller = caller(&app, (request.method(), request.uri()), request.headers(), certificate);
    let caller = caller.and_then(|caller| app.throttle(caller, kind)).await;
    let mut response = match (version.clone(), caller, check_content_type(request.headers())) {
        (_, Err(fault), _) | (Err(fault), _, _) | (_, _, Err(fault)) => fault.into_response(),
        (Ok(version), Ok(caller), Ok(())) => {
            request.extensions_mut().insert(version);
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
    };
    let id = HeaderValue::try_from(format!("req-{}", environment::request::<E>()));
    let headers = response.headers_mut();
    headers.insert(REQUEST_ID, id.expect("it is made of letters, digits and dashes"));
    headers.insert(VARY, discovery::MICROVERSION_HEADER.into());
    if let Ok(version) = version {
        headers.insert(discovery::MICROVERSION_HEADER, version.into());
    }
    response
}

async fn caller<E: Environment>(
    app: &AppState<E>,
    (method, uri): (&Method, &Uri),
    headers: &HeaderMap,
    certificate: Option<&ClientCertificate>,
) -> Result<Caller, Fault> {
    let Authenticators { tokens, takes_certificates, keystone } = &app.authenticators;
    if tokens.is_none() && !takes_certificates && keystone.is_none() {
        return anonymous(uri, headers);
    }
    let presented = headers.get(TOKEN).and_then(|token| token.to_str().ok()).filter(|token| *token != NO_TOKEN);
    // A browser sends certificates and passwords automatically, whichever site's page makes the request.
    if !headers.contains_key(TOKEN) && headers.contains_key(ORIGIN) {
        return Err(Fault::new(StatusCode::FORBIDDEN, "Pages of a browser may use this API with a token only."));
    }
    let named = |name: &str| Caller::Peer(Peer::Operator(format!("{ACTOR_NAME}/{name}")));
    let known = |name: &PersonId, is_monitor: bool, what: &str| {
        let caller = if is_monitor { Caller::Monitor(format!("{ACTOR_NAME}/{name}")) } else { named(name.as_str()) };
        // The operation checks this too; refusing here puts the 403 before any complaint about the request.
        if caller.authorize_read().is_err() && !uri.path().starts_with("/notifications") {
            let why = format!("The {what} of '{name}' is a monitor's: it may send and read notifications.");
            return Err(Fault::new(StatusCode::FORBIDDEN, why).by_policy(method, uri.path()));
        }
        Ok(caller)
    };
    if let Some(entry) = tokens.as_ref().and_then(|tokens| tokens.entry(headers)) {
        return known(&entry.name, entry.is_monitor, "token");
    }
    if let Some(certificate) = certificate.filter(|_| *takes_certificates && presented.is_none()) {
        let holder = certificate.holder()?;
        return known(&holder.name, holder.is_monitor, "certificate");
    }
    let (Some(keystone), Some(token)) = (keystone, presented) else { return Err(Fault::unauthenticated()) };
    let now = app.node.clock.now();
    keystone
        .admin(token, now, app.wall())
        .await
        .map(|name| named(&name))
        .map_err(|fault| fault.by_policy(method, uri.path()))
}

/// A loopback address keeps other machines out, but not pages in a local browser. With DNS rebinding, a page's reads
/// carry no `Origin`, but its own name in `Host`.
fn anonymous(uri: &Uri, headers: &HeaderMap) -> Result<Caller, Fault> {
    if headers.contains_key(ORIGIN) || !targets_loopback(uri, headers) {
        let why = "This API has no authentication, so it refuses requests from browser pages. Use localhost or a loopback address.";
        return Err(Fault::new(StatusCode::FORBIDDEN, why));
    }
    Ok(Caller::Peer(Peer::Operator(ACTOR_NAME.into())))
}

/// Returns whether a request is addressed to a loopback host. One without a host is not from a browser.
fn targets_loopback(uri: &Uri, headers: &HeaderMap) -> bool {
    let header = headers.get(HOST).map(|host| Authority::try_from(host.as_bytes()).ok());
    let header = header.or_else(|| uri.authority().cloned().map(Some));
    let is_local = |host: &str| {
        let address = without_brackets(host).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
    };
    header.is_none_or(|authority| authority.is_some_and(|authority| is_local(authority.host())))
}

fn check_content_type(headers: &HeaderMap) -> Result<(), Fault> {
    const KNOWN: [&str; 4] = ["", "text/plain", "application/json", "application/vnd.openstack.masakari+json"];
    let header = headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("?")).unwrap_or_default();
    let kind = header.split(';').next().unwrap_or_default().trim();
    if KNOWN.contains(&kind) {
        return Ok(());
    }
    Err(Fault::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Unsupported Content-Type"))
}

impl<E: Environment> fmt::Debug for AppState<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppState").field("node", &self.node).field("authenticators", &self.authenticators).finish()
    }
}
