//! Certificate checks that ignore the date from which a member's certificate is valid.
//!
//! A machine with a dead clock battery boots years in the past, and its time server may be one of the guests that wait
//! for it. That date protects nothing here, since only the cluster's own authority signs. The end is checked as usual.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// A chain has a member's certificate and, during a rotation, a bridge. Each may begin later than the clock.
const CHAIN_LENGTH_MAX: usize = 2;

/// Verifies a chain as of `now`, or as of its beginning if that is later.
fn verify_from_its_start<T>(mut now: UnixTime, verify: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    for _ in 0..CHAIN_LENGTH_MAX {
        match verify(now) {
            Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. })) => now = not_before,
            verdict => return verdict,
        }
    }
    verify(now)
}

/// Returns the verifier of controllers whose certificates one of these authorities has signed.
pub fn controller_verifier(authorities_pem: &[u8]) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(authorities_pem) {
        roots.add(authority.map_err(|_| CertificateError::BadEncoding)?)?;
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
    Ok(Arc::new(FromItsStart(usual.map_err(|error| Error::General(error.to_string()))?)))
}

#[derive(Debug)]
struct FromItsStart(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for FromItsStart {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_from_its_start(now, |then| self.0.verify_server_cert(leaf, intermediates, name, ocsp, then))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
