//! CA pinning: checks that an address belongs to the cluster that a join token names.
//!
//! The first connection is unverified and only fetches the server's chain. If a CA in it has the token's hash, a
//! second connection trusts that CA alone.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::tls::{CertificateCheck, Presented, client_with};
use quorumfence_machine::ControllerId;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::ClientTlsConfig;

use super::authority::Fingerprint;
use super::identity::{self, HANDSHAKE_TIMEOUT, Peer};
use super::install_crypto;

/// Why an address was not accepted as the token's cluster. The token's secret was not sent in any of these cases.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The TCP connection failed.
    #[error("{address} cannot be reached; check the address, and that a controller runs there")]
    Unreachable {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The handshake timed out.
    #[error("{address} did not finish a TLS handshake within {} s; check the address, and that a controller runs there", limit.as_secs_f64())]
    TimedOut {
        /// The address.
        address: String,
        /// The timeout.
        limit: Duration,
    },
    /// The TLS handshake failed.
    #[error("{address} answered, but not as a controller does; check the port")]
    Handshake {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// Another cluster, or an impostor.
    #[error(
        "{address} belongs to the authority {found}, but the join token names {expected}; this is another cluster \
         or somebody between you and it, and the token's secret was not sent; compare the address and the token with \
         'quorumfence token create' on a controller that you trust"
    )]
    WrongAuthority {
        /// The address.
        address: String,
        /// What the token names.
        expected: Fingerprint,
        /// The last certificate of the server's chain.
        found: Fingerprint,
    },
    /// The server's certificate does not name a controller.
    #[error("{address} did not present a controller's certificate; check the address")]
    NotAController {
        /// The address.
        address: String,
        /// What is wrong with it, unless it names another kind of member.
        #[source]
        source: Option<identity::Error>,
    },
}

/// An address that showed the expected authority, and the controller that it claims to be.
///
/// The claim is proven by the connection that [`Pinned::client_tls`] makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pinned {
    /// The authority that the token names.
    pub authority: Fingerprint,
    /// Who the server says it is.
    pub controller: ControllerId,
    anchor: TrustAnchor<'static>,
}

impl Pinned {
    /// Returns TLS that trusts the pinned authority alone, only for this controller, and shows no certificate.
    pub fn client_tls(&self) -> ClientTlsConfig {
        install_crypto();
        ClientTlsConfig::new()
            .trust_anchor(self.anchor.clone())
            .domain_name(Peer::Controller(self.controller).dns_name())
            .timeout(HANDSHAKE_TIMEOUT)
    }
}

/// Fetches the authority that `address` (`host:port`) shows and compares it with the join token's, within `limit`.
pub async fn fetch_authority(address: &str, expected: Fingerprint, limit: Duration) -> Result<Pinned, Error> {
    match tokio::time::timeout(limit, fetch_chain(address)).await {
        Ok(chain) => compare(address, &chain?, expected),
        Err(_) => Err(Error::TimedOut { address: address.into(), limit }),
    }
}

async fn fetch_chain(address: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let mut config = client_with(Arc::new(AnyChain)).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];

    let unreachable = |source| Error::Unreachable { address: address.into(), source };
    let handshake = |source| Error::Handshake { address: address.into(), source };
    let socket = TcpStream::connect(address).await.map_err(unreachable)?;
    // The name is not verified; only the chain matters.
    let any_name = ServerName::try_from("controller").expect("it is a DNS name");
    let stream = TlsConnector::from(Arc::new(config)).connect(any_name, socket).await.map_err(handshake)?;
    Ok(stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec())
}

fn compare(address: &str, chain: &[CertificateDer<'static>], expected: Fingerprint) -> Result<Pinned, Error> {
    let not_a_controller = |source| Error::NotAController { address: address.into(), source };
    let (Some(leaf), Some(last)) = (chain.first(), chain.last()) else { return Err(not_a_controller(None)) };
    let Some(authority) = chain.iter().find(|certificate| Fingerprint::of_der(certificate) == expected) else {
        let found = Fingerprint::of_der(last);
        return Err(Error::WrongAuthority { address: address.into(), expected, found });
    };
    let controller = match Peer::from_certificate(leaf).map_err(|source| not_a_controller(Some(source)))? {
        Peer::Controller(id) => id,
        Peer::Agent(_) | Peer::Operator(_) | Peer::Reader(_) => return Err(not_a_controller(None)),
    };
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone()).map_err(|_| not_a_controller(None))?;
    let anchor = roots.roots.pop().expect("one anchor was added").to_owned();
    Ok(Pinned { authority: expected, controller, anchor })
}

/// Accepts every chain. MUST NOT be used for a connection that sends data.
#[derive(Debug)]
struct AnyChain;

impl CertificateCheck for AnyChain {
    fn check(&self, _: Presented<'_>) -> Result<(), rustls::Error> {
        Ok(())
    }
}
