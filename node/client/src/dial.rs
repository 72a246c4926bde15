//! Dialer: opens gRPC and agent connections to a controller.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorumfence_drivers::names::NAMES;
use quorumfence_machine::ControllerId;
use quorumfence_machine::address::split_endpoint;
use quorumfence_node_pki::identity;
use quorumfence_node_pki::identity::Identity;
use quorumfence_raft::{Peer, Resolver, controller_verifier};
use rustls::CertificateError;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Uri};
use tower::ServiceExt;

/// Idle time before a keep-alive probe is sent.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A connection that does not answer in this time is given up.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a name server may take for a name that has no known address. The C library asks the next one after 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);

/// Finds controllers at their last known addresses while the name server is down, which may be a protected guest.
pub const RESOLVER: Resolver = Resolver(|host| async move { NAMES.resolve(&host, 0, LOOKUP_TIMEOUT).await }.boxed());

/// Looks up the names in these addresses that were never resolved, so that they are known when they are needed.
pub(crate) async fn learn_names(addresses: Vec<&String>) {
    let hosts = Vec::from_iter(addresses.into_iter().filter_map(|address| split_endpoint(address)));
    let lookups = Vec::from_iter(hosts.into_iter().map(|(host, _port)| NAMES.learn(host)));
    join_all(lookups).await;
}

/// No connection was made: nothing was sent.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct NotConnected(Box<dyn std::error::Error + Send + Sync>);

/// Opens a connection to `host:port` within `limit`.
///
/// A failure is `Unavailable` with [`NotConnected`] as its source.
pub async fn connect(address: &str, tls: ClientTlsConfig, limit: Duration) -> Result<Channel, Status> {
    // The timeout is also for the handshakes of a channel that dials again by itself.
    open(endpoint(address)?.tls_config(tls.timeout(limit)).map_err(unreachable)?, limit).await
}

/// Opens a member's connection to a controller, also with a clock that is behind. Fails like [`connect`].
pub async fn connect_as(
    member: &Identity,
    controller: ControllerId,
    address: &str,
    limit: Duration,
) -> Result<Channel, Status> {
    let verifier = controller_verifier(member.authority_pem().as_bytes()).map_err(unreachable)?;
    let tls = member.client_tls_without_authority(&identity::Peer::Controller(controller)).timeout(limit);
    open(endpoint(address)?.tls_config_with_verifier(tls, verifier).map_err(unreachable)?, limit).await
}

fn endpoint(address: &str) -> Result<Endpoint, Status> {
    Endpoint::from_shared(format!("https://{address}")).map_err(unreachable)
}

async fn open(endpoint: Endpoint, limit: Duration) -> Result<Channel, Status> {
    let endpoint = endpoint
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    match timeout(limit, endpoint.connect_with_connector(RESOLVER.connector(limit))).await {
        Ok(connected) => connected.map_err(unreachable),
        Err(_) => Err(unreachable(timed_out())),
    }
}

/// Opens an agent connection to a controller within `limit`. Fails like [`connect`].
pub async fn connect_agent(
    agent: &Identity,
    controller: &Peer,
    limit: Duration,
) -> Result<TlsStream<TcpStream>, Status> {
    let mut config = Arc::unwrap_or_clone(agent.agent_tls().map_err(unreachable)?);
    config
        .dangerous()
        .set_certificate_verifier(controller_verifier(agent.authority_pem().as_bytes()).map_err(unreachable)?);
    let tls = TlsConnector::from(Arc::new(config));
    let name = ServerName::try_from(identity::Peer::Controller(controller.id).dns_name()).map_err(unreachable)?;
    let address: Uri = format!("https://{}", controller.address).parse().map_err(unreachable)?;
    let mut tcp = RESOLVER.connector(limit);
    // With infrequent heartbeats, a connection dropped by a firewall must fail long before the host is voted dead.
    tcp.set_keepalive(Some(KEEP_ALIVE_INTERVAL));
    tcp.set_keepalive_interval(Some(KEEP_ALIVE_TIMEOUT));
    tcp.set_tcp_user_timeout(Some(KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT));
    let opened = async {
        let stream = tcp.oneshot(address).await.map_err(io::Error::other)?;
        tls.connect(name, stream.into_inner()).await
    };
    let opened = timeout(limit, opened).await.unwrap_or_else(|_| Err(timed_out()));
    opened.map_err(|error| unreachable(AgentConnectError(error)))
}

#[derive(Debug, thiserror::Error)]
#[error("the agent connection failed")]
struct AgentConnectError(#[source] io::Error);

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no connection in time")
}

/// Returns whether the connection failed because the peer's certificate is not from a trusted CA.
pub fn is_foreign(status: &Status) -> bool {
    tls_errors(status).any(|error| {
        // A foreign chain with a cross-signed certificate fails the path length check before the issuer check.
        use CertificateError::{BadSignature, Other, UnknownIssuer};
        matches!(error, rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature | Other(_)))
    })
}

/// Returns whether the connection failed because, by this machine's clock, the peer's certificate has ended or not begun.
pub(crate) fn is_outside_its_dates(status: &Status) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    tls_errors(status).any(|error| {
        matches!(
            error,
            rustls::Error::InvalidCertificate(
                Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
            )
        )
    })
}

/// Returns whether either side has refused the other's certificate for its dates.
pub(crate) fn is_about_dates(status: &Status) -> bool {
    // The alert of a controller arrives after the handshake, and HTTP/2 keeps only its name.
    is_outside_its_dates(status) || format!("{status:?}").contains("CertificateExpired")
}

fn tls_errors(status: &Status) -> impl Iterator<Item = &rustls::Error> {
    let causes = std::iter::successors(std::error::Error::source(status), |&cause| cause.source());
    causes.filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}

pub(crate) fn unreachable(error: impl std::error::Error + Send + Sync + 'static) -> Status {
    let mut status = Status::unavailable("it cannot be reached");
    status.set_source(Arc::new(NotConnected(Box::new(error))));
    status
}
