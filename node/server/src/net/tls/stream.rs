//! TLS stream that closes when the peer's certificate is revoked or its CA is retired.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_node_pki::identity::{AGENT_PROTOCOL, Identity, Peer, is_signed_by};
use quorumfence_node_pki::presented::PeerCredentials;
use quorumfence_node_pki::revocation::RevocationCache;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::{Connected, TcpConnectInfo};

/// An established TLS connection.
pub(crate) struct RevocableStream<C> {
    stream: TlsStream<C>,
    /// Completes when the connection must close. `None` if the peer has no certificate, or one already revoked.
    cut: Option<BoxFuture<'static, ()>>,
    is_cut: bool,
}

impl<C> RevocableStream<C> {
    /// `own` MUST NOT have seen a newer identity than the one used in the handshake.
    pub(crate) fn new(
        stream: TlsStream<C>,
        revocations: &RevocationCache,
        own: watch::Receiver<Arc<Identity>>,
    ) -> Self {
        let chain = stream.get_ref().1.peer_certificates();
        let cut = chain.and_then(|chain| {
            let (revoked, retired) = (revocations.track_connection(chain.first()?)?, retired(chain.to_vec(), own));
            Some(select(revoked.boxed(), retired.boxed()).map(drop).boxed())
        });
        Self { stream, cut, is_cut: false }
    }

    /// Returns the connection under the TLS.
    pub(crate) fn inner(&self) -> &C {
        self.stream.get_ref().0
    }

    /// Returns whether the peer negotiated the agent protocol rather than gRPC.
    pub(crate) fn is_agent_protocol(&self) -> bool {
        self.stream.get_ref().1.alpn_protocol() == Some(AGENT_PROTOCOL)
    }
}

/// Completes when this node stops trusting the chain's CA.
///
/// Agents are exempt: their connections outlive certificates, so all hosts would go silent at once. One that missed
/// the rotation is revoked instead. A certificate with a future log index would escape that, so it is not exempt.
async fn retired(chain: Vec<CertificateDer<'static>>, mut own: watch::Receiver<Arc<Identity>>) {
    while own.changed().await.is_ok() {
        let present = Arc::clone(&own.borrow_and_update());
        let may_stay = |claims: CertClaims| matches!(claims.peer, Peer::Agent(_)) && claims.as_of <= present.as_of();
        let stays = chain.first().is_some_and(|leaf| CertClaims::of_der(leaf).is_ok_and(may_stay));
        if !stays && !is_signed_by(&chain, present.authority_pem()) {
            return;
        }
    }
    std::future::pending::<()>().await;
}

impl<C: Connected<ConnectInfo = TcpConnectInfo>> Connected for RevocableStream<C> {
    type ConnectInfo = PeerCredentials;

    fn connect_info(&self) -> PeerCredentials {
        PeerCredentials::of(self.stream.connect_info())
    }
}

/// Servers read continuously, so closing is implemented in the read path.
impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for RevocableStream<C> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.cut.as_mut().is_some_and(|cut| cut.poll_unpin(cx).is_ready()) {
            (this.cut, this.is_cut) = (None, true);
        }
        if this.is_cut {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut this.stream).poll_read(cx, buf)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncWrite for RevocableStream<C> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
