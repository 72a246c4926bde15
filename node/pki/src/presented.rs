//! Peer credentials: the certificate presented in the TLS handshake, parsed once per connection.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

use super::identity::Error;
use crate::claims::CertClaims;

/// The peer's credentials, attached as an extension to every request of a connection.
///
/// TLS has checked the signature and dates, but accepts an agent within its renewal grace. Revocation can happen
/// later, so it is checked separately in the revocation cache.
#[derive(Debug, Clone)]
pub struct PeerCredentials(Arc<Parsed>);

#[derive(Debug)]
struct Parsed {
    tls: TlsConnectInfo<TcpConnectInfo>,
    claims: Result<Option<CertClaims>, Error>,
    expired: Option<CertClaims>,
}

impl PeerCredentials {
    /// Reads the certificate of a connection.
    pub fn of(tls: TlsConnectInfo<TcpConnectInfo>) -> Self {
        let claims = tls.peer_certs().and_then(|chain| Some(CertClaims::of_der(chain.first()?))).transpose();
        if let Ok(Some(claims)) = &claims
            && let Some(ended) = claims.validity.ended(&claims.peer, SystemTime::now())
        {
            return Self(Arc::new(Parsed { tls, claims: Err(Error::Expired(ended)), expired: Some(claims.clone()) }));
        }
        Self(Arc::new(Parsed { tls, claims, expired: None }))
    }

    /// Returns the claims of a certificate that had expired when the connection was opened. It permits only renewal,
    /// so [`Self::claims`] fails.
    pub fn expired(&self) -> Option<&CertClaims> {
        self.0.expired.as_ref()
    }

    /// Returns the certificate's claims, or `None` if the peer presented none, as when joining.
    pub fn claims(&self) -> Result<Option<&CertClaims>, &Error> {
        self.0.claims.as_ref().map(Option::as_ref)
    }

    /// Returns the certificate chain.
    pub fn chain(&self) -> Option<Arc<Vec<CertificateDer<'static>>>> {
        self.0.tls.peer_certs()
    }

    /// Returns the connection as tonic describes it.
    pub fn tls(&self) -> &TlsConnectInfo<TcpConnectInfo> {
        &self.0.tls
    }
}
