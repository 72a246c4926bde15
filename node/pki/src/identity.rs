//! Member identities: the name in a certificate, its private key, and TLS configurations built from them.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{Actor, ControllerId, HostId, LogIndex, PersonId};
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tonic::transport::{Certificate, ClientTlsConfig};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::authority::{self, Fingerprint};
use super::file::{self, Readers};
use super::grace::{GraceVerifier, not_before_start};
use super::install_crypto;
use super::validity::{Expired, Validity};
use crate::claims::CertClaims;

/// The name of the agent protocol in the handshake of TLS (ALPN, RFC 7301).
pub const AGENT_PROTOCOL: &[u8] = b"quorumfence-line/1";

/// Limits how long an unfinished TLS handshake can hold a connection.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

const AGENT_SUFFIX: &str = ".agent";
const OPERATOR_SUFFIX: &str = ".operator";
const READER_SUFFIX: &str = ".reader";

/// Why an identity could not be created, loaded or verified.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file was not read or written.
    #[error(transparent)]
    File(#[from] file::Error),
    /// Something is not a certificate.
    #[error("{what} is not a certificate")]
    NotACertificate {
        /// Which one.
        what: &'static str,
    },
    /// The private key cannot be read.
    #[error("the private key is not a key in PEM form")]
    NotAKey,
    /// The key does not belong to the certificate.
    #[error("the private key does not belong to the certificate; restore both files from the same copy")]
    KeyMismatch,
    /// A key or signing request could not be made.
    #[error("cannot generate a key and a signing request")]
    Request(#[source] rcgen::Error),
    /// The authority did not sign.
    #[error(transparent)]
    Authority(#[from] authority::Error),
    /// The certificate does not have exactly one name.
    #[error(
        "the certificate carries {count} names, but a member's carries exactly one; it was not signed for this cluster"
    )]
    NameCount {
        /// How many names it carries.
        count: usize,
    },
    /// The name is not a member name.
    #[error("'{name}' names no member; members are controller-<id>, <host>.agent, <name>.operator and <name>.reader")]
    Name {
        /// The name.
        name: String,
    },
    /// The certificate is for another member.
    #[error("the certificate is for {found}, not for {expected}; nothing was kept")]
    OtherPeer {
        /// The expected member.
        expected: Peer,
        /// The member in the certificate.
        found: Peer,
    },
    /// A CA that is not the one that was pinned.
    #[error("the certificate came with the authority {found}, not with {expected}, which was pinned; nothing was kept")]
    OtherAuthority {
        /// The pinned one.
        expected: Fingerprint,
        /// The received one.
        found: Fingerprint,
    },
    /// The signature or the dates are invalid.
    #[error("the certificate of {peer} is not valid under its authority; renew it, and check this machine's clock")]
    NotValid {
        /// The member in the certificate.
        peer: Peer,
        /// Why.
        #[source]
        source: rustls::Error,
    },
    /// The clock is set before 1970.
    #[error("this machine's clock is set before 1970, so no certificate is valid; set the clock")]
    Clock,
    /// The certificate had expired when the connection was opened.
    #[error(transparent)]
    Expired(Expired),
}

/// A member of the cluster, as its certificate names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    /// A controller.
    Controller(ControllerId),
    /// A host's agent.
    Agent(HostId),
    /// A person with a command line; the name follows the rules of host names.
    Operator(String),
    /// A person with read-only access.
    Reader(String),
}

impl Peer {
    /// Returns the one DNS name that this member's certificate carries.
    pub fn dns_name(&self) -> String {
        match self {
            Self::Controller(id) => id.to_string(),
            Self::Agent(host) => format!("{host}{AGENT_SUFFIX}"),
            Self::Operator(name) => format!("{name}{OPERATOR_SUFFIX}"),
            Self::Reader(name) => format!("{name}{READER_SUFFIX}"),
        }
    }

    /// Returns the member named in a DER certificate, without verifying its signature.
    pub fn from_certificate(der: &[u8]) -> Result<Self, Error> {
        let parsed = x509_parser::parse_x509_certificate(der);
        let (_, certificate) = parsed.map_err(|_| Error::NotACertificate { what: "what the peer sent" })?;
        Self::of_certificate(&certificate)
    }

    pub(super) fn of_certificate(certificate: &X509Certificate<'_>) -> Result<Self, Error> {
        single_name(certificate)?.parse()
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.dns_name())
    }
}

impl FromStr for Peer {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self, Error> {
        let unknown = || Error::Name { name: text.into() };
        let peer = if let Some(host) = text.strip_suffix(AGENT_SUFFIX) {
            Self::Agent(host.parse().map_err(|_| unknown())?)
        } else if let Some(name) = text.strip_suffix(OPERATOR_SUFFIX) {
            let name: PersonId = name.parse().map_err(|_| unknown())?;
            Self::Operator(name.into())
        } else if let Some(name) = text.strip_suffix(READER_SUFFIX) {
            let name: PersonId = name.parse().map_err(|_| unknown())?;
            Self::Reader(name.into())
        } else {
            Self::Controller(text.parse().map_err(|_| unknown())?)
        };
        // "controller-07" and "7" parse too, but only the canonical name is accepted.
        if peer.dns_name() == text { Ok(peer) } else { Err(unknown()) }
    }
}

impl From<Peer> for Actor {
    fn from(peer: Peer) -> Self {
        match peer {
            Peer::Controller(id) => Self::Controller(id),
            Peer::Agent(host) => Self::Agent(host),
            Peer::Operator(name) => Self::Operator(name),
            Peer::Reader(name) => Self::Reader(name),
        }
    }
}

impl From<Actor> for Peer {
    fn from(member: Actor) -> Self {
        match member {
            Actor::Controller(id) => Self::Controller(id),
            Actor::Agent(host) => Self::Agent(host),
            Actor::Operator(name) => Self::Operator(name),
            Actor::Reader(name) => Self::Reader(name),
        }
    }
}

fn single_name<'a>(certificate: &X509Certificate<'a>) -> Result<&'a str, Error> {
    let extension = certificate.subject_alternative_name();
    let extension = extension.map_err(|_| Error::NotACertificate { what: "what the peer sent" })?;
    let names = extension.map(|extension| extension.value.general_names.as_slice()).unwrap_or_default();
    let [name] = names else { return Err(Error::NameCount { count: names.len() }) };
    if let GeneralName::DNSName(name) = name { Ok(name) } else { Err(Error::Name { name: name.to_string() }) }
}

/// A key that waits for its certificate.
#[derive(Debug)]
pub struct PendingIdentity {
    pub(crate) key: Secret,
    pub(crate) request: String,
}

impl PendingIdentity {
    /// Makes a key and its signing request. The request asks for no name: the authority decides.
    pub fn generate() -> Result<Self, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::Request)?;
        let request = CertificateParams::default().serialize_request(&key).and_then(|request| request.pem());
        Ok(Self { request: request.map_err(Error::Request)?, key: Secret::new(key.serialize_pem()) })
    }

    /// Returns the signing request in PEM form.
    pub fn request_pem(&self) -> &str {
        &self.request
    }

    /// Accepts the issued certificate if it matches the member, the pinned CA and the key, and is valid at `now`.
    pub fn complete(self, reply: &SignedCertificate<'_>, expected: &Peer, now: SystemTime) -> Result<Identity, Error> {
        let not_ours = |_| Error::NotACertificate { what: "the authority" };
        let found = Fingerprint::of_pem(reply.authority_pem).map_err(not_ours)?;
        let is_pinned = |one: &&str| Fingerprint::of_pem(one).is_ok_and(|one| one == reply.pinned);
        let Some(pinned) = authority::certificates(reply.authority_pem).find(is_pinned) else {
            return Err(Error::OtherAuthority { expected: reply.pinned, found });
        };
        let identity = Identity::from_pem(reply.certificate_pem, self.key, reply.authority_pem)?;
        if identity.peer() != expected {
            return Err(Error::OtherPeer { expected: expected.clone(), found: identity.claims.peer });
        }
        identity.verify_under(pinned, now)?;
        Ok(identity)
    }
}

/// What the cluster sends back for a signing request, with the authority that the joiner pinned.
#[derive(Debug, Clone, Copy)]
pub struct SignedCertificate<'a> {
    /// The member's certificate.
    pub certificate_pem: &'a str,
    /// The trust bundle, starting with the CA that signed it.
    pub authority_pem: &'a str,
    /// The authority that the join token named.
    pub pinned: Fingerprint,
}

/// A member's key, certificate and authority. The key belongs to the certificate; Debug shows no key.
#[derive(Debug, Clone)]
pub struct Identity {
    claims: CertClaims,
    certificate: String,
    key: Secret,
    authority: String,
}

/// Where an identity's three files are.
#[derive(Debug, Clone, Copy)]
pub struct IdentityFiles<'a> {
    /// The member's certificate.
    pub certificate: &'a Path,
    /// Its key, readable by its owner alone.
    pub key: &'a Path,
    /// The authority's certificate.
    pub authority: &'a Path,
}

impl Identity {
    /// Returns the identity of three PEM texts; refuses a key that is not the certificate's.
    pub fn from_pem(certificate: &str, key: Secret, authority: &str) -> Result<Self, Error> {
        let leaf = der(certificate, "the member's certificate")?;
        der(authority, "the authority")?;
        let private = PrivateKeyDer::from_pem_slice(key.expose()).map_err(|_| Error::NotAKey)?;
        let provider = rustls::crypto::ring::default_provider();
        CertifiedKey::from_der(vec![leaf.clone()], private, &provider).map_err(|_| Error::KeyMismatch)?;
        let claims = CertClaims::of_der(&leaf)?;
        Ok(Self { claims, certificate: certificate.into(), key, authority: authority.into() })
    }

    /// Reads an identity; refuses a key file that others can read.
    pub fn load(files: IdentityFiles<'_>) -> Result<Self, Error> {
        let key = Secret::new(file::read_private_pem(files.key)?);
        Self::from_pem(&file::read_pem(files.certificate)?, key, &file::read_pem(files.authority)?)
    }

    /// Writes the identity. Fails if any of its files exists.
    pub fn save(&self, files: IdentityFiles<'_>) -> Result<(), Error> {
        file::create(files.authority, self.authority.as_bytes(), Readers::Everyone)?;
        file::create(files.key, self.key.expose(), Readers::Owner)?;
        file::create(files.certificate, self.certificate.as_bytes(), Readers::Everyone)?;
        Ok(())
    }

    /// Returns the member whom this identity proves.
    pub fn peer(&self) -> &Peer {
        &self.claims.peer
    }

    /// Returns the certificate's claims.
    pub fn claims(&self) -> &CertClaims {
        &self.claims
    }

    /// Returns the log index at which the certificate was signed.
    pub fn as_of(&self) -> LogIndex {
        self.claims.as_of
    }

    /// Returns the certificate's validity period.
    pub fn validity(&self) -> Validity {
        self.claims.validity
    }

    /// Returns the certificate in PEM form.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// Returns the authority's certificate in PEM form.
    pub fn authority_pem(&self) -> &str {
        &self.authority
    }

    /// Returns the key in PEM form.
    pub fn key_pem(&self) -> &Secret {
        &self.key
    }

    /// Fails unless the authority signed the certificate and `now` is not after its end.
    pub fn verify(&self, now: SystemTime) -> Result<(), Error> {
        self.verify_under(&self.authority, now)
    }

    fn verify_under(&self, trusted: &str, now: SystemTime) -> Result<(), Error> {
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).map_err(|_| Error::Clock)?;
        let chain = all_der(&self.certificate, "the member's certificate")?;
        let (leaf, bridge) = chain.split_first().expect("an identity has a certificate");
        let as_of = not_before_start(leaf, bridge, UnixTime::since_unix_epoch(since_epoch));
        let verified = verifier(trusted)?.verify_client_cert(leaf, bridge, as_of);
        verified.map(drop).map_err(|source| self.not_valid(source))
    }

    /// Returns the server side of mutual TLS.
    ///
    /// The handshake accepts a peer without a certificate, which may be joining, and an agent whose certificate
    /// has expired within the renewal grace. Handlers MUST authenticate the caller with [`super::presented`].
    /// The authority is sent with the certificate, for [`super::pin`].
    pub fn server_tls(&self) -> Result<Arc<ServerConfig>, Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = Arc::new(GraceVerifier(verifier(&self.authority)?));
        let mut chain = vec![der(&self.certificate, "the member's certificate")?];
        chain.extend(all_der(&self.authority, "the authority")?);
        let key = PrivateKeyDer::from_pem_slice(self.key.expose()).map_err(|_| Error::NotAKey)?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider has cipher suites for both versions of TLS")
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(|source| self.not_valid(source))?;
        config.alpn_protocols = vec![b"h2".to_vec(), AGENT_PROTOCOL.to_vec()];
        // A resumed session would skip the certificate check, even after expiry.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(Arc::new(config))
    }

    /// Returns the client side of mutual TLS. The handshake fails unless the server is `addressed`.
    pub fn client_tls(&self, addressed: &Peer) -> ClientTlsConfig {
        self.client_tls_without_authority(addressed).ca_certificate(Certificate::from_pem(&self.authority))
    }

    /// Returns [`Self::client_tls`] for a caller that brings its own verifier.
    pub fn client_tls_without_authority(&self, addressed: &Peer) -> ClientTlsConfig {
        install_crypto();
        ClientTlsConfig::new()
            .identity(tonic::transport::Identity::from_pem(&self.certificate, self.key.expose()))
            .domain_name(addressed.dns_name())
            .timeout(HANDSHAKE_TIMEOUT)
    }

    /// Returns the client side of mutual TLS for the agent protocol. The caller supplies the controller's name.
    pub fn agent_tls(&self) -> Result<Arc<ClientConfig>, Error> {
        let chain = all_der(&self.certificate, "the member's certificate")?;
        let key = PrivateKeyDer::from_pem_slice(self.key.expose()).map_err(|_| Error::NotAKey)?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has cipher suites for both versions of TLS")
            .with_root_certificates(roots(&self.authority)?)
            .with_client_auth_cert(chain, key)
            .map_err(|source| self.not_valid(source))?;
        config.alpn_protocols = vec![AGENT_PROTOCOL.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    fn not_valid(&self, source: rustls::Error) -> Error {
        Error::NotValid { peer: self.peer().clone(), source }
    }
}

/// Returns whether a trusted CA signed the chain, ignoring expiry.
pub fn is_signed_by(chain: &[CertificateDer<'_>], trusted: &str) -> bool {
    let Some((leaf, bridge)) = chain.split_first() else { return false };
    let (Ok(claims), Ok(verifier)) = (CertClaims::of_der(leaf), verifier(trusted)) else { return false };
    let last = claims.validity.ends.duration_since(SystemTime::UNIX_EPOCH);
    last.is_ok_and(|last| verifier.verify_client_cert(leaf, bridge, UnixTime::since_unix_epoch(last)).is_ok())
}

/// Accepts certificates of these CAs, and clients without a certificate.
fn verifier(trusted: &str) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(trusted)?), provider);
    verifier.allow_unauthenticated().build().map_err(|_| Error::NotACertificate { what: "the authority" })
}

fn roots(trusted: &str) -> Result<RootCertStore, Error> {
    let what = "the authority";
    let mut roots = RootCertStore::empty();
    for authority in all_der(trusted, what)? {
        roots.add(authority).map_err(|_| Error::NotACertificate { what })?;
    }
    Ok(roots)
}

fn all_der(pem: &str, what: &'static str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let all: Result<_, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.map_err(|_| Error::NotACertificate { what })
}

fn der(pem: &str, what: &'static str) -> Result<CertificateDer<'static>, Error> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| Error::NotACertificate { what })
}
