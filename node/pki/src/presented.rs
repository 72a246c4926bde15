//! What the other end of a connection showed in the handshake, read once for all its requests.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};

use super::identity::Error;
use crate::claims::Bearer;

/// One connection's other end. Every request that comes over it has this among its extensions.
///
/// TLS has checked the certificate's signature and dates, but lets an agent through within its renewal grace. Whether it was revoked
/// changes, and is the register's to say.
#[derive(Debug, Clone)]
pub struct Presented(Arc<Read>);

#[derive(Debug)]
struct Read {
    tls: TlsConnectInfo<TcpConnectInfo>,
    bearer: Result<Option<Bearer>, Error>,
    expired: Option<Bearer>,
}

impl Presented {
    /// Reads the certificate of a connection.
    pub fn of(tls: TlsConnectInfo<TcpConnectInfo>) -> Self {
        let bearer = tls.peer_certs().and_then(|chain| Some(Bearer::of_der(chain.first()?))).transpose();
        if let Ok(Some(bearer)) = &bearer
            && let Some(ended) = bearer.validity.ended(&bearer.peer, SystemTime::now())
        {
            return Self(Arc::new(Read { tls, bearer: Err(Error::Expired(ended)), expired: Some(bearer.clone()) }));
        }
        Self(Arc::new(Read { tls, bearer, expired: None }))
    }

    /// Returns the bearer of a certificate that had expired when the connection was opened. It is good for renewal only, so
    /// [`Self::bearer`] fails.
    pub fn expired(&self) -> Option<&Bearer> {
        self.0.expired.as_ref()
    }

    /// Returns whose certificate it is; nothing when none was shown, as by somebody who joins.
    pub fn bearer(&self) -> Result<Option<&Bearer>, &Error> {
        self.0.bearer.as_ref().map(Option::as_ref)
    }

    /// Returns the certificate with those that came with it.
    pub fn chain(&self) -> Option<Arc<Vec<CertificateDer<'static>>>> {
        self.0.tls.peer_certs()
    }

    /// Returns the connection as tonic describes it.
    pub fn tls(&self) -> &TlsConnectInfo<TcpConnectInfo> {
        &self.0.tls
    }
}
