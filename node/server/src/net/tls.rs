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
use quorumfence_node_pki::revocation::Register;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use self::stream::Secured;

/// Established connections queued for the server. Matches the connection limiter's pool, because a server on a busy
/// thread drains the queue only once per scheduler round.
pub(crate) const WAITING_MAX: usize = 512;

/// Backoff after a failed accept, usually for lack of file descriptors, which tends to persist.
const PAUSE: Duration = Duration::from_millis(100);

/// Stream of established TLS connections. Dropping it drops the listener.
#[derive(Debug)]
pub(crate) struct Handshakes<C> {
    done: mpsc::Receiver<Secured<C>>,
    _task: JoinSet<()>,
}

impl<C: AsyncRead + AsyncWrite + Unpin + Send + 'static> Handshakes<C> {
    /// Runs the handshake of each incoming connection, and records its certificate in the revocation cache.
    pub(crate) fn with<S>(incoming: S, identity: &CurrentIdentity, register: Arc<Register>) -> Result<Self, Error>
    where
        S: Stream<Item = io::Result<C>> + Send + 'static,
    {
        let (through, done) = mpsc::channel(WAITING_MAX);
        let mut task = JoinSet::new();
        task.spawn(shake_hands(incoming, Present::of(identity)?, Host { register, through }));
        Ok(Self { done, _task: task })
    }
}

impl<C> Stream for Handshakes<C> {
    type Item = io::Result<Secured<C>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.done.poll_recv(context).map(|connection| connection.map(Ok))
    }
}

/// The server configuration, rebuilt when the identity changes.
struct Present {
    identity: watch::Receiver<Arc<Identity>>,
    tls: Arc<ServerConfig>,
}

impl Present {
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
                Err(error) => tracing::error!(%error, "the renewed certificate cannot be shown; the old one is"),
            }
        }
        TlsAcceptor::from(Arc::clone(&self.tls))
    }
}

/// Receives the connections whose handshake succeeded.
struct Host<C> {
    register: Arc<Register>,
    through: mpsc::Sender<Secured<C>>,
}

async fn shake_hands<S, C>(incoming: S, mut present: Present, host: Host<C>)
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
                    tracing::error!(%error, "a TLS handshake failed by a mistake of this program");
                }
            }
            connection = incoming.next() => match connection {
                Some(Ok(connection)) => {
                    let (register, through) = (Arc::clone(&host.register), host.through.clone());
                    let (acceptor, own) = (present.acceptor(), present.identity.clone());
                    handshakes.spawn(shake_hand(connection, acceptor, own, Host { register, through }));
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "a connection could not be taken");
                    sleep(PAUSE).await;
                }
                None => return,
            },
        }
    }
}

async fn shake_hand<C>(connection: C, acceptor: TlsAcceptor, own: watch::Receiver<Arc<Identity>>, host: Host<C>)
where
    C: AsyncRead + AsyncWrite + Unpin,
{
    match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(connection)).await {
        Ok(Ok(stream)) => {
            if host.through.send(Secured::new(stream, &host.register, own)).await.is_err() {
                tracing::debug!("a connection came while the port was being closed");
            }
        }
        Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake failed"),
        Err(_) => tracing::debug!("a TLS handshake took too long"),
    }
}
