//! HTTP server for the monitoring port, the Masakari API and the console, optionally with TLS.
//!
//! Connections are short-lived and come from a pool shared fairly between addresses. A client that holds connections
//! open thus cannot starve others, such as a liveness probe whose failure would restart the process.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::middleware::map_request;
use futures_util::{FutureExt, TryFutureExt};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tower::{ServiceExt, service_fn};

use super::https::{CertificateReloader, TlsHandle};
use super::slots::{SlotId, SlotPool};
use crate::api::masakari::certificates::ClientCertificate;

/// Many times what a few scrapers and probes open at once.
const PROBES_MAX: usize = 64;

/// When a host dies, the monitors of all others report it at once, and behind a proxy from one address.
const CLIENTS_MAX: usize = 256;

/// Size limit of request headers, which are read before authentication. Hyper's default is four times this.
const HEAD_BYTES_MAX: usize = 100 << 10;

/// Lifetime of a monitoring connection: ample for one response over a slow network.
const PROBE_LIFETIME: Duration = Duration::from_secs(10);

/// How long a request may take that changes something: two reads and a change may each wait for an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(35);

/// Lifetime of a connection to the console port: longer than an event stream lasts.
const WEB_LIFETIME: Duration = Duration::from_secs(360);

/// After this age the next response has `Connection: close`, so that no request runs into the lifetime limit.
const KEEP_ALIVE_AGE_MAX: Duration = Duration::from_secs(2);

/// A connection is closed when the head of its next request does not come in this time.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Backoff after a failed accept, usually for lack of file descriptors, which tends to persist.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A port could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}; another process may use it, or the address is not this machine's")]
pub struct BindError {
    address: String,
    #[source]
    source: std::io::Error,
}

/// Binds a port.
pub(crate) async fn listen(address: &str) -> Result<TcpListener, BindError> {
    TcpListener::bind(address).await.map_err(|source| BindError { address: address.into(), source })
}

/// The kind of client that a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientKind {
    /// Monitoring, with one request per connection.
    Probes,
    /// API clients, which may reuse a connection.
    Clients,
    /// Browsers and REST clients, which may also follow a stream.
    Web,
}

impl ClientKind {
    /// Returns how many connections there are at most.
    fn connections_max(self) -> usize {
        match self {
            Self::Probes => PROBES_MAX,
            Self::Clients | Self::Web => CLIENTS_MAX,
        }
    }

    /// Returns how long a connection lives at most.
    fn life(self) -> Duration {
        match self {
            Self::Probes => PROBE_LIFETIME,
            Self::Clients => KEEP_ALIVE_AGE_MAX + HEADER_TIMEOUT + WRITE_TIMEOUT,
            Self::Web => WEB_LIFETIME,
        }
    }
}

/// The routes and TLS settings of a port.
#[derive(Debug)]
pub(crate) struct Site {
    routes: Router,
    callers: ClientKind,
    tls: Option<TlsHandle>,
    _renewal: JoinSet<()>,
}

impl Site {
    /// Answers over plain HTTP.
    pub(crate) fn plain(routes: Router, callers: ClientKind) -> Self {
        Self { routes, callers, tls: None, _renewal: JoinSet::new() }
    }

    /// Answers over TLS.
    pub(crate) fn secured(routes: Router, callers: ClientKind, certificate: CertificateReloader) -> Self {
        let (tls, mut renewal) = (Some(certificate.shown()), JoinSet::new());
        renewal.spawn(certificate.follow());
        Self { routes: routes.layer(map_request(mark_https)), callers, tls, _renewal: renewal }
    }
}

/// A port that is served until it is dropped.
#[derive(Debug)]
pub(crate) struct Port {
    address: String,
    site: watch::Sender<Site>,
    _server: JoinSet<()>,
}

impl Port {
    /// Binds `address` unless `present` has it already. Nothing changes until the binding is served.
    pub(crate) async fn bind(present: Option<&Self>, address: Option<&str>) -> Result<Option<Binding>, BindError> {
        let Some(address) = address else { return Ok(None) };
        if present.is_some_and(|port| port.address == address) {
            return Ok(Some(Binding::Existing));
        }
        Ok(Some(Binding::New { address: address.into(), listener: listen(address).await? }))
    }
}

/// A bound port.
#[derive(Debug)]
pub(crate) enum Binding {
    /// Already being served.
    Existing,
    /// Newly bound.
    New { address: String, listener: TcpListener },
}

impl Binding {
    /// Serves `site`, replacing `present`. If the port is unchanged, requests in flight finish with the old routes.
    pub(crate) fn serve(self, present: Option<Port>, site: Site) -> Port {
        match self {
            Self::Existing => {
                let port = present.expect("it was claimed because it is there");
                port.site.send_replace(site);
                port
            }
            Self::New { address, listener } => {
                let (site, mut server) = (watch::Sender::new(site), JoinSet::new());
                server.spawn(accept(listener, site.subscribe()));
                Port { address, site, _server: server }
            }
        }
    }
}

/// Marks a request as HTTPS in the way a proxy would, so that links in the response get the right scheme.
async fn mark_https(mut request: Request) -> Request {
    request.headers_mut().insert("x-forwarded-proto", HeaderValue::from_static("https"));
    request
}

async fn accept(listener: TcpListener, site: watch::Receiver<Site>) {
    let mut connections = JoinSet::new();
    let mut pool = SlotPool::new(site.borrow().callers.connections_max());
    let mut active: BTreeMap<SlotId, (IpAddr, AbortHandle)> = BTreeMap::new();
    loop {
        tokio::select! {
            Some(ended) = connections.join_next(), if !connections.is_empty() => {
                active.retain(|slot, (from, connection)| {
                    let stays = !connection.is_finished();
                    if !stays {
                        pool.release(*from, *slot);
                    }
                    stays
                });
                if let Err(error) = ended {
                    tracing::debug!(%error, "a connection over HTTP was cut off");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => {
                    let (slot, evicted) = pool.acquire(from.ip());
                    if let Some((_, connection)) = evicted.and_then(|slot| active.remove(&slot)) {
                        connection.abort();
                    }
                    let answer = answer(stream, site.clone(), active.len());
                    active.insert(slot, (from.ip(), connections.spawn(answer)));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

async fn answer(stream: TcpStream, mut site: watch::Receiver<Site>, others: usize) {
    let (routes, callers, tls) = {
        let site = site.borrow_and_update();
        (site.routes.clone(), site.callers, site.tls.clone())
    };
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY on an HTTP connection");
    }
    let routes = match stream.peer_addr().ok().filter(|_| callers == ClientKind::Web) {
        Some(from) => Router::new().fallback_service(routes).layer(axum::Extension(from.ip())),
        None => routes,
    };
    // Idle keep-alive connections must not cause the eviction of an active one.
    let keep_alive = callers != ClientKind::Probes && others <= CLIENTS_MAX / 2;
    let answered = async {
        let Some(tls) = tls else { return exchange(stream, routes, keep_alive, None, site).await };
        let Some(acceptor) = tls.acceptor() else { return };
        match acceptor.accept(stream).await {
            Ok(stream) => {
                let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
                let shown = shown.map(|certificate| ClientCertificate(certificate.to_vec().into()));
                exchange(stream, routes, keep_alive, shown, site).await;
            }
            Err(error) => tracing::debug!(%error, "a client of HTTPS did not finish its handshake"),
        }
    };
    if timeout(callers.life(), answered).await.is_err() {
        tracing::debug!("a request over HTTP was cut off; it took too long");
    }
}

/// Serves a connection. `routes` holds the API tokens as of its opening, so a reload closes it: at once if idle, or
/// after its first or current request.
async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    routes: Router,
    keep_alive: bool,
    shown: Option<ClientCertificate>,
    mut site: watch::Receiver<Site>,
) {
    let (opened, (asks, mut asked)) = (Instant::now(), watch::channel(()));
    let routes = service_fn(move |mut request: Request<_>| {
        asks.send_replace(());
        if let Some(shown) = &shown {
            request.extensions_mut().insert(shown.clone());
        }
        routes.clone().oneshot(request).map_ok(move |mut answer| {
            if opened.elapsed() > KEEP_ALIVE_AGE_MAX {
                answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            answer
        })
    });
    let mut server = Builder::new(TokioExecutor::new()).http1_only();
    server.http1().keep_alive(keep_alive).max_buf_size(HEAD_BYTES_MAX);
    server.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes)));
    let ended = tokio::select! {
        biased;
        _ = asked.changed().then(|_| site.changed()) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
        ended = connection.as_mut() => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a request over HTTP was not answered");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn two_hundred_monitors_behind_one_proxy_all_get_their_answer() {
        const MONITORS: usize = 200;
        let all = Arc::new(Barrier::new(MONITORS));
        let routes = Router::new().fallback(move || async move { all.wait().map(drop).await });
        let listener = listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let port = Binding::New { address, listener }.serve(None, Site::plain(routes, ClientKind::Clients));
        let mut monitors = Vec::new();
        for _ in 0..MONITORS {
            let mut monitor = TcpStream::connect(&port.address).await.unwrap();
            monitor.write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
            monitors.push(monitor);
        }
        for (number, mut monitor) in monitors.into_iter().enumerate() {
            let mut answer = String::new();
            monitor.read_to_string(&mut answer).await.unwrap();
            assert!(answer.starts_with("HTTP/1.1 200"), "monitor {number}: {answer:?}");
        }
    }
}
