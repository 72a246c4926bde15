//! TLS clients with their own rule for certificates. Under every rule, the server must prove that it has the key.

use std::fmt::Debug;
use std::sync::Arc;

use ring::signature::{RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName, SignatureVerificationAlgorithm, UnixTime, alg_id,
};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, SignatureScheme, WantsVerifier};
use webpki::RawPublicKeyEntity;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

/// What a server has presented, and what it is checked against.
#[derive(Debug)]
pub struct Presented<'a> {
    pub certificate: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    pub name: &'a ServerName<'a>,
    pub now: UnixTime,
    pub algorithms: WebPkiSupportedAlgorithms,
}

/// A rule that accepts or refuses a server's certificate.
pub trait CertificateCheck: Debug + Send + Sync {
    fn check(&self, presented: Presented<'_>) -> Result<(), rustls::Error>;
}

/// Begins the configuration of a client that follows a rule.
pub fn client_with(rule: Arc<dyn CertificateCheck>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    following(crate::http::tls_builder(), rule)
}

/// As [`client_with`], for a server whose RSA key is shorter than 2048 bits. ring verifies only PKCS#1 signatures of such
/// keys, which TLS 1.3 does not have.
pub(crate) fn client_for_short_keys(rule: Arc<dyn CertificateCheck>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let mut provider = rustls::crypto::ring::default_provider();
    provider.signature_verification_algorithms.mapping = &[(SignatureScheme::RSA_PKCS1_SHA256, &[&ShortRsa])];
    let builder =
        ClientConfig::builder_with_provider(provider.into()).with_protocol_versions(&[&rustls::version::TLS12]);
    following(builder.expect("ring supports TLS 1.2"), rule)
}

/// Returns whether a certificate needs [`client_for_short_keys`].
pub(crate) fn has_short_key(certificate: &CertificateDer<'_>) -> bool {
    public_key(certificate).is_ok_and(|key| matches!(key.parsed(), Ok(PublicKey::RSA(rsa)) if rsa.key_size() < 2048))
}

/// rustls would refuse X.509 version 1 here, which old BMCs have. Whether a certificate is acceptable is up to the rule.
fn public_key<'a>(certificate: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfo<'a>, CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki)
}

#[derive(Debug)]
struct ShortRsa;

impl SignatureVerificationAlgorithm for ShortRsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = UnparsedPublicKey::new(&RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY, key);
        key.verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_PKCS1_SHA256
    }
}

fn following(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    rule: Arc<dyn CertificateCheck>,
) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let algorithms = builder.crypto_provider().signature_verification_algorithms;
    builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier { rule, algorithms }))
}

#[derive(Debug)]
struct Verifier {
    rule: Arc<dyn CertificateCheck>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.rule.check(Presented { certificate, intermediates, name, now, algorithms: self.algorithms })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?.raw.into();
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        // A scheme of TLS 1.2 does not name the curve, so it has several algorithms.
        let offered = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        for algorithm in offered.flat_map(|(_, algorithms)| *algorithms) {
            if key.verify_signature(*algorithm, message, signature.signature()).is_ok() {
                return Ok(HandshakeSignatureValid::assertion());
            }
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?.raw.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
