//! HTTPS certificate reloader, for clients that do not trust the cluster's CA.
//!
//! The files are renewed externally, so they are polled. An invalid pair leaves the last valid one in use.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_node_pki::file;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

/// Interval between reads of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Why the files cannot be used.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// A file cannot be read, or others can read the key.
    #[error("the HTTPS certificate or key cannot be read")]
    File(#[from] file::Error),
    /// The certificate file is malformed.
    #[error("{} holds no certificate in PEM form; write the server's certificate there, followed by its chain", path.display())]
    NoCertificate { path: PathBuf },
    /// The key file is malformed.
    #[error("{} holds no private key in PEM form; write the key of the certificate there", path.display())]
    NoKey { path: PathBuf },
    /// The client CA file cannot be read.
    #[error("the client CA file cannot be read")]
    Authorities(#[source] file::Error),
    /// The client CA file is malformed.
    #[error("{} must contain one or more CA certificates (CA:TRUE) in PEM form, and no others", path.display())]
    NoAuthority { path: PathBuf },
    /// The key does not match the certificate.
    #[error("the key in {} does not fit the certificate in {}", key.display(), certificate.display())]
    KeyMismatch {
        key: PathBuf,
        certificate: PathBuf,
        #[source]
        source: rustls::Error,
    },
}

/// Keeps a port's TLS configuration in step with its files.
#[derive(Debug)]
pub(crate) struct CertificateReloader {
    files: TlsFiles,
    /// Hash at the last poll. Contents that are still changing may be half written.
    contents: Option<Hash>,
    /// Hash of the contents last accepted or rejected.
    evaluated: Option<Hash>,
    /// The last error logged, to avoid repeating it.
    last_error: String,
    shown: watch::Sender<Option<Arc<ServerConfig>>>,
}

/// Handle to the newest valid TLS configuration.
#[derive(Debug, Clone)]
pub(crate) struct TlsHandle(watch::Receiver<Option<Arc<ServerConfig>>>);

/// Paths of a port's certificate, key and optional client CAs.
#[derive(Debug, Clone)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) client_ca: Option<PathBuf>,
}

/// The contents of the files.
struct FileContents {
    certificate: String,
    key: String,
    client_ca: Option<String>,
}

type Hash = [u8; 32];

impl CertificateReloader {
    /// Reads the files. While they are unusable the port drops connections, but the controller keeps running.
    pub(crate) fn open(files: TlsFiles) -> Self {
        let (contents, evaluated, last_error) = (None, None, String::new());
        let mut opened = Self { files, contents, evaluated, last_error, shown: watch::Sender::new(None) };
        let read = opened.files.read();
        opened.contents = read.as_ref().ok().map(FileContents::hash);
        opened.update(read);
        opened
    }

    /// Returns a handle that follows reloads.
    pub(crate) fn shown(&self) -> TlsHandle {
        TlsHandle(self.shown.subscribe())
    }

    /// Polls the files until dropped.
    pub(crate) async fn follow(mut self) {
        loop {
            sleep(POLL_INTERVAL).await;
            let files = self.files.clone();
            if let Ok(read) = spawn_blocking(move || files.read()).await {
                self.update(read);
            }
        }
    }

    fn update(&mut self, read: Result<FileContents, Error>) {
        let made = read.and_then(|contents| {
            let hash = contents.hash();
            let is_stable = self.contents.replace(hash) == Some(hash);
            if !is_stable || self.evaluated.replace(hash) == Some(hash) {
                return Ok(None);
            }
            self.files.tls(&contents).map(Some)
        });
        match made {
            // After a successful read, the same error is logged again.
            Ok(None) => self.last_error.clear(),
            Ok(Some(tls)) => {
                self.last_error.clear();
                self.shown.send_replace(Some(tls));
                tracing::info!(certificate = %self.files.certificate.display(), "loaded the HTTPS certificate");
            }
            Err(error) => {
                if matches!(error, Error::Authorities(_) | Error::NoAuthority { .. }) {
                    // Fail closed: removing the client CAs must stop their certificates from being accepted.
                    self.shown.send_replace(None);
                    self.evaluated = None;
                }
                let why = with_causes(&error);
                if self.last_error != why {
                    let is_shown = self.shown.borrow().is_some();
                    let until =
                        if is_shown { "the last good one stays in use" } else { "HTTPS connections are dropped" };
                    tracing::error!(why, "a certificate cannot be used; until it can, {until}");
                    self.last_error = why;
                }
            }
        }
    }
}

/// Formats an error with its chain of causes.
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

impl TlsHandle {
    /// Returns nothing while there is no certificate.
    pub(crate) fn acceptor(&self) -> Option<TlsAcceptor> {
        self.0.borrow().clone().map(TlsAcceptor::from)
    }
}

impl FileContents {
    fn hash(&self) -> Hash {
        let Self { certificate, key, client_ca } = self;
        let hash = Sha256::new().chain_update(certificate).chain_update([0]).chain_update(key);
        hash.chain_update([0]).chain_update(client_ca.as_deref().unwrap_or_default()).finalize().into()
    }
}

impl TlsFiles {
    /// Checks that the files are usable.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.read().and_then(|contents| self.tls(&contents)).map(drop).map_err(|error| with_causes(&error))
    }

    fn read(&self) -> Result<FileContents, Error> {
        let client_ca = self.client_ca.as_deref().map(file::read_pem).transpose().map_err(Error::Authorities)?;
        Ok(FileContents {
            certificate: file::read_pem(&self.certificate)?,
            key: file::read_private_pem(&self.key)?,
            client_ca,
        })
    }

    fn tls(&self, contents: &FileContents) -> Result<Arc<ServerConfig>, Error> {
        let no_certificate = || Error::NoCertificate { path: self.certificate.clone() };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(contents.certificate.as_bytes()).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or_else(no_certificate)?;
        let key = PrivateKeyDer::from_pem_slice(contents.key.as_bytes());
        let key = key.map_err(|_| Error::NoKey { path: self.key.clone() })?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("the provider has cipher suites for both versions of TLS");
        let config = match self.client_ca.as_deref().zip(contents.client_ca.as_deref()) {
            Some((path, text)) => config.with_client_cert_verifier(verifier(provider, path, text)?),
            None => config.with_no_client_auth(),
        };
        let mut config = config.with_single_cert(chain, key).map_err(|source| {
            let Self { certificate, key, .. } = self.clone();
            Error::KeyMismatch { key, certificate, source }
        })?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        // A resumed session would skip the certificate check.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(Arc::new(config))
    }
}

/// Returns the client certificate verifier. A certificate is optional, since a client may have a token.
fn verifier(provider: Arc<CryptoProvider>, path: &Path, text: &str) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let no_authority = || Error::NoAuthority { path: path.into() };
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let authority = authority.ok().filter(may_sign).ok_or_else(no_authority)?;
        roots.add(authority).map_err(|_| no_authority())?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
    verifier.allow_unauthenticated().build().map_err(|_| no_authority())
}

/// Returns whether a certificate is an authority's: a client's own would let its holder sign others.
fn may_sign(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| parsed.is_ca())
}

#[cfg(test)]
mod tests {
    use quorumfence_node_pki::sample::{authority, controller, member, untidy};

    use super::*;

    #[test]
    fn files_saved_by_an_editor_are_accepted_and_an_endless_one_is_not() {
        let folder = tempfile::tempdir().expect("a directory");
        let save = |name: &str, text: &str| {
            let path = folder.path().join(name);
            file::create(&path, untidy(text).as_bytes(), file::Readers::Owner).expect("it can be written");
            path
        };
        let identity = member(&authority(), &controller(1));
        let mut files = TlsFiles {
            certificate: save("server.pem", identity.certificate_pem()),
            key: save("server.key", std::str::from_utf8(identity.key_pem().expose()).expect("PEM is text")),
            client_ca: Some(save("ca.pem", identity.authority_pem())),
        };
        assert_eq!(files.check(), Ok(()));
        files.certificate = "/dev/zero".into();
        assert!(files.check().is_err_and(|why| why.contains("is larger than")));
    }
}
