//! TLS handshakes of incoming connections, each with the node's current certificate.
//!
//! Open connections are unaffected by a renewal.

pub(super) mod stream;
#[cfg(test)]
mod tests;

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use quorumfence_node_pki::current::CurrentIdentity;
use quorumfence_node_pki::identity::{Error, HANDSHAKE_TIMEOUT, Identity};
use quorumfence_node_pki::revocation::RevocationCache;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use self::stream::RevocableStream;

/// Established connections queued for the server. Matches the connection limiter's pool, because a server on a busy
/// thread drains the queue only once per scheduler round.
pub(crate) const WAITING_MAX: usize = 512;

/// Backoff after a failed accept, usually for lack of file descriptors, which tends to persist.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Takes a connection whose handshake has failed over a certificate, and the cause in words.
pub(crate) type OnRefusal<C> = Box<dyn Fn(&C, &str) + Send + Sync>;

/// Stream of established TLS connections. Dropping it drops the listener.
#[derive(Debug)]
pub(crate) struct Handshakes<C> {
    done: mpsc::Receiver<RevocableStream<C>>,
    _task: JoinSet<()>,
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> Handshakes<C> {
    /// Runs the handshake of each incoming connection, and records its certificate in the revocation cache.
    pub(crate) fn with<S>(
        incoming: S,
        identity: &CurrentIdentity,
        revocations: Arc<RevocationCache>,
        on_refusal: OnRefusal<C>,
    ) -> Result<Self, Error>
    where
        S: Stream<Item = io::Result<C>> + Send + 'static,
    {
        let (established, done) = mpsc::channel(WAITING_MAX);
        let mut task = JoinSet::new();
        let sink = Arc::new(ConnectionSink { revocations, established, on_refusal });
        task.spawn(accept_loop(incoming, CurrentConfig::of(identity)?, sink));
        Ok(Self { done, _task: task })
    }
}

impl<C> Stream for Handshakes<C> {
    type Item = io::Result<RevocableStream<C>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.done.poll_recv(context).map(|connection| connection.map(Ok))
    }
}

/// The server configuration, rebuilt when the identity changes.
struct CurrentConfig {
    identity: watch::Receiver<Arc<Identity>>,
    tls: Arc<ServerConfig>,
}

impl CurrentConfig {
    fn of(identity: &CurrentIdentity) -> Result<Self, Error> {
        let mut identity = identity.watch();
        let tls = identity.borrow_and_update().server_tls()?;
        Ok(Self { identity, tls })
    }

    fn acceptor(&mut self) -> TlsAcceptor {
        if self.identity.has_changed().is_ok_and(|changed| changed) {
            let made = self.identity.borrow_and_update().server_tls();
            match made {
                Ok(tls) => self.tls = tls,
                Err(error) => tracing::error!(%error, "the renewed certificate is unusable; the old one stays in use"),
            }
        }
        TlsAcceptor::from(Arc::clone(&self.tls))
    }
}

/// Receives the connections whose handshake is over.
struct ConnectionSink<C> {
    revocations: Arc<RevocationCache>,
    established: mpsc::Sender<RevocableStream<C>>,
    on_refusal: OnRefusal<C>,
}

async fn accept_loop<S, C>(incoming: S, mut config: CurrentConfig, sink: Arc<ConnectionSink<C>>)
where
    S: Stream<Item = io::Result<C>>,
    C: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut incoming = pin!(incoming);
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            Some(ended) = handshakes.join_next(), if !handshakes.is_empty() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a TLS handshake's task panicked; this is a bug");
                }
            }
            connection = incoming.next() => match connection {
                Some(Ok(connection)) => {
                    let (acceptor, own) = (config.acceptor(), config.identity.clone());
                    handshakes.spawn(handshake(connection, acceptor, own, Arc::clone(&sink)));
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_BACKOFF).await;
                }
                None => return,
            },
        }
    }
}

async fn handshake<C>(
    connection: C,
    acceptor: TlsAcceptor,
    own: watch::Receiver<Arc<Identity>>,
    sink: Arc<ConnectionSink<C>>,
) where
    C: AsyncRead + AsyncWrite + Unpin,
{
    match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection).into_fallible()).await {
        Ok(Ok(stream)) => {
            if sink.established.send(RevocableStream::new(stream, &sink.revocations, own)).await.is_err() {
                tracing::debug!("a connection came while the port was being closed");
            }
        }
        Ok(Err((error, connection))) => {
            tracing::debug!(%error, "a TLS handshake failed");
            if let Some(words) = certificate_trouble(&error) {
                (sink.on_refusal)(&connection, words);
            }
        }
        Err(_) => tracing::debug!("a TLS handshake took too long"),
    }
}

/// Says which side has refused the other's certificate; `None` if a handshake has failed for another reason.
#[expect(clippy::wildcard_enum_match_arm, reason = "most errors are not about certificates")]
fn certificate_trouble(error: &io::Error) -> Option<&'static str> {
    use rustls::AlertDescription::{BadCertificate, CertificateExpired, DecryptError, UnknownCA};
    use rustls::CertificateError::{Expired, ExpiredContext};

    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    if let rustls::Error::InvalidCertificate(cause) = error {
        let has_expired = matches!(cause, Expired | ExpiredContext { .. });
        return Some(if has_expired {
            "its certificate expired too long ago to be renewed"
        } else {
            "its certificate is not signed by the cluster's present CA"
        });
    }
    match error {
        rustls::Error::AlertReceived(CertificateExpired) => Some("it takes the controllers' certificates for expired"),
        rustls::Error::AlertReceived(UnknownCA | BadCertificate | DecryptError) => {
            Some("it does not trust the cluster's present CA")
        }
        _ => None,
    }
}
