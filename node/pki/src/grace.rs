//! TLS client verifier that also accepts an agent's certificate within its renewal grace.
//!
//! [`super::presented::PeerCredentials`] then restricts such a connection to renewal.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::claims::CertClaims;

/// Returns the time as of which a chain is checked: `now`, or its beginning if a dead clock battery makes that later.
pub(super) fn not_before_start(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> UnixTime {
    let start =
        |der| u64::try_from(x509_parser::parse_x509_certificate(der).ok()?.1.validity().not_before.timestamp()).ok();
    let starts = intermediates.iter().map(AsRef::as_ref).chain([leaf.as_ref()]).filter_map(start);
    UnixTime::since_unix_epoch(Duration::from_secs(starts.fold(now.as_secs(), u64::max)))
}

/// Has the inner verifier check such a certificate as of its last valid second.
#[derive(Debug)]
pub(super) struct GraceVerifier(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for GraceVerifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(leaf, intermediates, not_before_start(leaf, intermediates, now)).or_else(|error| {
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs());
            let claims = CertClaims::of_der(leaf).ok().filter(|claims| claims.validity.is_in_grace(&claims.peer, now));
            let last = claims.and_then(|claims| claims.validity.ends.duration_since(SystemTime::UNIX_EPOCH).ok());
            self.0.verify_client_cert(leaf, intermediates, UnixTime::since_unix_epoch(last.ok_or(error)?))
        })
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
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
