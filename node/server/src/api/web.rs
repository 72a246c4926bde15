//! The console's port: what the console and the REST API share.
//!
//! Pages are rendered from a [`Snapshot`] of this controller. Every change, and every read of the REST API, goes to the
//! service layer by the command line's own client, on the user's behalf. So it finds the leader, is retried across an
//! election, and is authorized and audited as a command is.

pub(super) mod actions;
mod backend;
mod cache;
pub(super) mod call;
pub(super) mod jobs;
pub mod playground;
mod proxy;
pub(crate) mod sso;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::get;
use ipnet::IpNet;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_raft::{Clock, SystemClock};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

pub use self::backend::{Backend, Credential};
use self::cache::Cache;
use self::jobs::Jobs;
use self::playground::FaultSender;
use self::sso::Provider;
use super::{console, rest};
use crate::service::User;
use crate::service::logins::{LoginLog, Logins, Seal};
use crate::service::snapshot::Snapshot;

/// Size limit of a request's body.
const BODY_BYTES_MAX: usize = 64 * 1024;

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// As the command line's default.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A page does without what only the leader knows, rather than wait longer than this.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// The ends of logins that found no quorum are proposed again this often.
const RECORD_INTERVAL: Duration = Duration::from_secs(2);

/// Concurrent requests of each kind. Reads have their own, so that they cannot keep an operator from disarming.
const READS_MAX: usize = 4;
const CHANGES_MAX: usize = 32;
pub(super) const STREAMS_MAX: usize = 64;

const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// The state of one console and its REST API.
#[derive(Debug)]
pub(crate) struct Web {
    pub(crate) logins: Arc<Logins>,
    backend: Mutex<Arc<dyn Backend>>,
    provider: Mutex<Option<Arc<Provider>>>,
    /// The client whose connections all requests share, and the certificate and addresses that it was made for.
    connections: Mutex<Option<(String, Client)>>,
    snapshots: Cache<Snapshot>,
    pub(super) jobs: Jobs,
    pub(super) failed_logins: console::session::FailedLogins,
    pub(super) reads: Semaphore,
    pub(super) changes: Semaphore,
    pub(super) streams: Arc<Semaphore>,
    /// Only the demo has one.
    pub(super) playground: Option<FaultSender>,
}

impl Web {
    pub(crate) fn new(backend: Arc<dyn Backend>, url: String, playground: Option<FaultSender>) -> Arc<Self> {
        let seal = Seal { key: backend.login_key(), cluster: backend.context().0.cluster };
        let web = Arc::new(Self {
            logins: Arc::new(Logins::new(url, seal)),
            provider: Mutex::default(),
            backend: Mutex::new(backend),
            connections: Mutex::default(),
            snapshots: Cache::new(),
            jobs: Jobs::default(),
            failed_logins: Default::default(),
            reads: Semaphore::new(READS_MAX),
            changes: Semaphore::new(CHANGES_MAX),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            playground,
        });
        web.jobs.spawn(record_logins(Arc::downgrade(&web)));
        web
    }

    /// Switches single sign-on on or off.
    pub(crate) fn set_provider(&self, provider: Option<Provider>) {
        *lock(&self.provider) = provider.map(Arc::new);
    }

    pub(super) fn provider(&self) -> Option<Arc<Provider>> {
        lock(&self.provider).clone()
    }

    pub(super) fn login_log(&self) -> Option<Arc<dyn LoginLog>> {
        self.backend().login_log()
    }

    /// `proxies` may name the client's address in `X-Forwarded-For`.
    pub(crate) fn routes(self: &Arc<Self>, proxies: Vec<IpNet>) -> Router {
        let routes = console::routes()
            .nest(rest::PREFIX, rest::routes(self.base()))
            .route("/livez", get(async || "ok\n"))
            .route("/readyz", get(ready))
            .layer(map_response(secure))
            .with_state(Arc::clone(self));
        proxy::behind(routes, self.base(), proxies)
    }

    /// Returns the path below which browsers reach the console; empty for the root.
    pub(super) fn base(&self) -> &str {
        proxy::path_of(&self.logins.url)
    }

    pub(super) fn backend(&self) -> Arc<dyn Backend> {
        Arc::clone(&lock(&self.backend))
    }

    /// Returns a client that acts for a user.
    pub(super) fn client(&self, user: &User) -> Client {
        let (context, leader) = self.backend().context();
        let key = format!("{}{:?}", context.identity.certificate_pem(), context.controllers);
        let mut shared = lock(&self.connections);
        shared.take_if(|(known, _)| *known != key);
        let (_, client) = shared.get_or_insert_with(|| (key, Client::new(context, Default::default(), CALL_TIMEOUT)));
        client.on_behalf_of(user.peer.clone().into(), user.as_of, leader).patient()
    }

    /// Returns a snapshot that is at most a second old.
    pub(super) async fn snapshot(&self, user: &User) -> Arc<Snapshot> {
        self.snapshots.current(|earlier| self.take_snapshot(user, earlier)).await
    }

    /// The same, but a large fleet's page gets the last snapshot while the next one is taken.
    pub(super) async fn page_snapshot(self: &Arc<Self>, user: &User) -> Arc<Snapshot> {
        let Some(recent) = self.snapshots.recent_if_slow() else { return self.snapshot(user).await };
        let web = Arc::clone(self);
        let user = user.clone();
        self.jobs.spawn(async move { drop(web.snapshot(&user).await) });
        recent
    }

    async fn take_snapshot(&self, user: &User, earlier: Option<Arc<Snapshot>>) -> Snapshot {
        let mut snapshot = self.backend().snapshot(earlier).await;
        if snapshot.leader.is_some_and(|leader| leader != snapshot.controller)
            && let Ok(Ok(members)) = timeout(LEADER_TIMEOUT, read::members(&mut self.client(user), false)).await
        {
            snapshot.members = members;
        }
        snapshot
    }

    /// Makes the next snapshot show every change that is committed by now.
    pub(super) async fn expire_snapshot(&self) {
        self.snapshots.expire().await;
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs until its console is dropped.
async fn record_logins(web: Weak<Web>) {
    loop {
        sleep(RECORD_INTERVAL).await;
        let Some((logins, log)) = web.upgrade().map(|web| (Arc::clone(&web.logins), web.login_log())) else { return };
        if let Some(log) = log {
            logins.record_missing(&*log, SystemClock.wall()).await;
        }
    }
}

/// Tells a load balancer whether this console is current and takes changes.
async fn ready(State(web): State<Arc<Web>>) -> (StatusCode, &'static str) {
    if web.backend().has_quorum().await {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "this controller reaches no quorum\n")
    }
}

async fn secure(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Reads a request's body within its limits.
pub(super) async fn body(body: Body) -> Result<Bytes, (StatusCode, String)> {
    match timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => {
            Err((StatusCode::PAYLOAD_TOO_LARGE, format!("a request's body has at most {BODY_BYTES_MAX} bytes")))
        }
        Err(_) => Err((StatusCode::REQUEST_TIMEOUT, "the request's body did not arrive within 10 s".into())),
    }
}

pub(super) fn status_of(failure: &Failure) -> StatusCode {
    match failure.exit {
        Exit::Usage => StatusCode::BAD_REQUEST,
        Exit::NotFound => StatusCode::NOT_FOUND,
        Exit::Held | Exit::Conflict => StatusCode::CONFLICT,
        Exit::TimedOut => StatusCode::GATEWAY_TIMEOUT,
        Exit::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
        Exit::Failed => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
