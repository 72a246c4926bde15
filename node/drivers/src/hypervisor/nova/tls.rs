//! TLS towards OpenStack's endpoints: trusted authorities, self-signed servers and client certificates.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};

use crate::http::{self, CA_FILE_BYTES_MAX, HttpClient};
use crate::input;
use crate::tls::{CertificateCheck, Presented, client_with};

/// A page of a thousand servers is a few megabytes.
const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The TLS settings of a cloud.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tls {
    /// Whether any server certificate is accepted.
    pub is_unverified: bool,
    /// The CA file; `None` for the system's bundle.
    pub authorities: Option<PathBuf>,
    /// The client certificate.
    pub certificate: Option<PathBuf>,
    /// Its key, unless the same file holds it.
    pub key: Option<PathBuf>,
}

impl Tls {
    /// Reads the files and returns a client that uses them.
    pub(super) fn client(&self) -> io::Result<HttpClient> {
        let (roots, listed) = match &self.authorities {
            _ if self.is_unverified => (None, Vec::new()),
            Some(file) => {
                read("cacert", file, |pem| Ok((Some(http::parse_roots(pem)?), http::parse_certificates(pem)?)))?
            }
            None => (Some(http::system_roots()?), Vec::new()),
        };
        let builder = client_with(Arc::new(Authorities { roots, listed }));
        let Some(certificate) = &self.certificate else {
            return Ok(HttpClient::with_tls(builder.with_no_client_auth(), BODY_BYTES_MAX));
        };
        let chain = read("cert", certificate, http::parse_certificates)?;
        let key = read("key", self.key.as_ref().unwrap_or(certificate), |pem| {
            let key = PrivateKeyDer::from_pem_slice(http::clean_pem(pem).as_bytes());
            key.map_err(|_| io::Error::other("it holds no unencrypted PEM key"))
        })?;
        let config = builder.with_client_auth_cert(chain, key);
        let config = config.map_err(|error| io::Error::other(format!("cert and key do not fit: {error}")))?;
        Ok(HttpClient::with_tls(config, BODY_BYTES_MAX))
    }
}

fn read<T>(key: &str, file: &Path, parse: impl FnOnce(&[u8]) -> io::Result<T>) -> io::Result<T> {
    let parsed = input::file_bytes(file, CA_FILE_BYTES_MAX).and_then(|bytes| parse(&bytes));
    parsed.map_err(|error| io::Error::new(error.kind(), format!("{key} {}: {error}", file.display())))
}

/// Verifies as OpenSSL does: a server may present the very certificate that the CA file lists.
#[derive(Debug)]
struct Authorities {
    /// `None` accepts every certificate.
    roots: Option<RootCertStore>,
    listed: Vec<CertificateDer<'static>>,
}

impl CertificateCheck for Authorities {
    fn check(&self, presented: Presented<'_>) -> Result<(), rustls::Error> {
        let Some(roots) = &self.roots else { return Ok(()) };
        let Presented { certificate, intermediates, name, now, algorithms } = presented;
        let parsed = ParsedCertificate::try_from(certificate)?;
        match verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms.all) {
            // `openssl req -x509` marks it as a CA. Its dates have been checked by then.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(_))) if self.listed.contains(certificate) => {
            }
            verified => verified?,
        }
        verify_server_name(&parsed, name)
    }
}
