//! Certificate authority (CA): signs member certificates and chooses the name that each carries.

mod rotation;

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ClusterId, LogIndex};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, DnsName};
use sha2::{Digest, Sha256};

use super::identity::{self, Identity, Peer, PendingIdentity, SignedCertificate};
use super::{NoEntropy, decode_hex, random_bytes};

/// How long the authority's own certificate is valid: changing it touches every member, so it is rare.
pub const AUTHORITY_LIFE: Duration = days(3650);

/// Lifetime of a node's certificate. It is renewed after two thirds, which leaves a month to fix failures.
pub const NODE_LIFE: Duration = days(90);

/// Lifetime of a person's certificate: it is renewed only when used, which may be only in an emergency.
pub const PERSON_LIFE: Duration = days(365);

/// Certificates are backdated by this much, so that a member whose clock is hours ahead does not lock itself out
/// when it renews its own.
pub const CLOCK_SKEW_MAX: Duration = days(1);

/// Length of a serial number that embeds a log index. Other lengths carry none.
const SERIAL_BYTES: usize = 19;

/// A signing request is one public key and one signature; more is a mistake or an attack.
pub const REQUEST_BYTES_MAX: usize = 8 * 1024;

/// Why the authority could not be made, loaded, or made to sign.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A certificate or key could not be made or read.
    #[error("{what} is unusable")]
    Certificate {
        /// Which one.
        what: &'static str,
        /// Why.
        #[source]
        source: rcgen::Error,
    },
    /// The PEM text contains no certificate.
    #[error("{what} is not a certificate in PEM form")]
    Pem {
        /// Which text.
        what: &'static str,
    },
    /// The key does not belong to the certificate.
    #[error("the authority's key does not belong to its certificate; restore both files from the same copy")]
    KeyMismatch,
    /// The signing request is too large.
    #[error("the signing request has {bytes} bytes, more than {REQUEST_BYTES_MAX}")]
    RequestSize {
        /// Its size.
        bytes: usize,
    },
    /// The signing request's key is of another kind than ours.
    #[error("the signing request's key is not ECDSA P-256; make the request with this program")]
    RequestKey,
    /// The member's name is not a valid DNS name.
    #[error("'{name}' cannot be used in a certificate because it is not a valid DNS name; choose another name")]
    Name {
        /// The DNS name that the certificate would carry.
        name: String,
    },
    /// The clock is set before 1970.
    #[error("this machine's clock is set before 1970, so no certificate would be valid; set the clock")]
    Clock,
    /// The key could not be sealed or unsealed.
    #[error(
        "the authority's key in the log does not fit this controller's cluster key; copy that from another controller"
    )]
    Sealed(#[from] quorumfence_drivers::secret::Error),
    /// The new CA has the current CA's key.
    #[error("this authority has the same key as the current one, so nothing would be replaced; use another one")]
    SameKey,
    /// Cross-signing failed, so members would reject the new CA's certificates.
    #[error(
        "the current authority cannot cross-sign this one, so members would be locked out; use one with a simpler subject name"
    )]
    CrossSignFailed,
    /// No random bytes.
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
}

/// The SHA-256 of an authority's certificate: what a join token carries, and what a person compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// Returns the fingerprint of a certificate in DER form.
    pub fn of_der(certificate: &[u8]) -> Self {
        Self(Sha256::digest(certificate).into())
    }

    /// Returns the fingerprint of the first certificate in a PEM text.
    pub fn of_pem(certificate: &str) -> Result<Self, Error> {
        let der = CertificateDer::from_pem_slice(certificate.as_bytes());
        der.map(|der| Self::of_der(&der)).map_err(|_| Error::Pem { what: "the authority" })
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&hex::encode(self.0))
    }
}

/// The text is not 64 lower-case hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a SHA-256 in 64 lower-case hexadecimal digits")]
pub struct FingerprintError {
    text: String,
}

impl FromStr for Fingerprint {
    type Err = FingerprintError;
    fn from_str(text: &str) -> Result<Self, FingerprintError> {
        decode_hex(text).map(Self).ok_or_else(|| FingerprintError { text: text.into() })
    }
}

/// The authority with its private key. Its Debug shows no key.
#[derive(Debug)]
pub struct Authority {
    /// Trust bundle: its own certificate, followed during a rotation by the bridge and the old CA's.
    certificate: String,
    fingerprint: Fingerprint,
    issuer: Issuer<'static, KeyPair>,
    /// Configured lifetime of the certificates that it signs.
    life: Option<Duration>,
}

impl Authority {
    /// Makes the authority of a cluster, valid for [`AUTHORITY_LIFE`].
    pub fn create(cluster: &ClusterId, now: SystemTime) -> Result<Self, Error> {
        let unusable = |source| Error::Certificate { what: "the authority", source };
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(unusable)?;
        let name = format!("quorumfence cluster {cluster}");
        let mut params = params(&name, now, AUTHORITY_LIFE, serial(LogIndex(0))?)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(unusable)?;
        let fingerprint = Fingerprint::of_der(certificate.der());
        Ok(Self { certificate: certificate.pem(), fingerprint, issuer: Issuer::new(params, key), life: None })
    }

    /// Loads an authority and refuses a key that is not the certificate's.
    pub fn from_pem(certificate: &str, key: &Secret) -> Result<Self, Error> {
        let unusable = |source| Error::Certificate { what: "the authority", source };
        let key = std::str::from_utf8(key.expose()).map_err(|_| Error::Pem { what: "the authority's key" })?;
        let key =
            KeyPair::from_pem(key).map_err(|source| Error::Certificate { what: "the authority's key", source })?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes());
        let der = der.map_err(|_| Error::Pem { what: "the authority" })?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(&der).map_err(|_| Error::Pem { what: "the authority" })?;
        if *parsed.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err(Error::KeyMismatch);
        }
        let fingerprint = Fingerprint::of_der(&der);
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(unusable)?;
        Ok(Self { certificate: certificate.into(), fingerprint, issuer, life: None })
    }

    /// Signs for this long instead of [`NODE_LIFE`] and [`PERSON_LIFE`].
    #[must_use]
    pub fn with_life(self, life: Option<Duration>) -> Self {
        Self { life, ..self }
    }

    /// Returns the certificates that every member trusts, its own first.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// Returns the private key, which is enough to issue any member's certificate.
    pub fn key_pem(&self) -> Secret {
        Secret::new(self.issuer.key().serialize_pem())
    }

    /// Returns the hash that join tokens carry.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Makes a key here and returns it with a certificate for a member.
    pub fn issue(&self, peer: &Peer, now: SystemTime, as_of: LogIndex) -> Result<Identity, identity::Error> {
        let pending = PendingIdentity::generate()?;
        let certificate_pem = self.sign(pending.request_pem(), peer, now, as_of)?;
        let reply = SignedCertificate {
            certificate_pem: &certificate_pem,
            authority_pem: &self.certificate,
            pinned: self.fingerprint,
        };
        pending.complete(&reply, peer, now)
    }

    /// Returns a certificate for a web server with these host names and addresses, and then its new key, in PEM form.
    /// It cannot authenticate a client, so no controller takes it for a member's.
    pub(crate) fn issue_for_browsers(&self, names: &[String], now: SystemTime) -> Result<Secret, Error> {
        let unusable = |source| Error::Certificate { what: "the console's certificate", source };
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(unusable)?;
        let mut params = params("quorumfence console", now, PERSON_LIFE, serial(LogIndex(0))?)?;
        params.subject_alt_names = CertificateParams::new(names).map_err(unusable)?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).map_err(unusable)?;
        let bridge = certificates(&self.certificate).nth(1).unwrap_or_default();
        Ok(Secret::new(certificate.pem() + bridge + &key.serialize_pem()))
    }

    /// Returns a certificate in PEM form for the request's key; during a rotation the bridge follows it.
    ///
    /// The CA sets name, usage and dates; everything else in the request is ignored. `as_of` is a log index that the
    /// signer has applied: later revocations and renewal requests for the member cover this certificate.
    pub fn sign(&self, request_pem: &str, peer: &Peer, now: SystemTime, as_of: LogIndex) -> Result<String, Error> {
        if request_pem.len() > REQUEST_BYTES_MAX {
            return Err(Error::RequestSize { bytes: request_pem.len() });
        }
        let request = CertificateSigningRequestParams::from_pem(request_pem)
            .map_err(|source| Error::Certificate { what: "the signing request", source })?;
        if request.public_key.algorithm() != &PKCS_ECDSA_P256_SHA256 {
            return Err(Error::RequestKey);
        }
        let name = peer.dns_name();
        let unusable_name = || Error::Name { name: name.clone() };
        DnsName::try_from(name.as_str()).map_err(|_| unusable_name())?;

        let life = self.life.unwrap_or(match peer {
            Peer::Controller(_) | Peer::Agent(_) => NODE_LIFE,
            Peer::Operator(_) | Peer::Reader(_) => PERSON_LIFE,
        });
        let mut params = params(&name, now, life, serial(as_of)?)?;
        params.subject_alt_names = vec![SanType::DnsName(name.clone().try_into().map_err(|_| unusable_name())?)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match peer {
            Peer::Controller(_) | Peer::Agent(_) => {
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
            }
            Peer::Operator(_) | Peer::Reader(_) => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&request.public_key, &self.issuer);
        certificate
            .map(|certificate| certificate.pem() + certificates(&self.certificate).nth(1).unwrap_or_default())
            .map_err(|source| Error::Certificate { what: "the member's certificate", source })
    }
}

/// Returns each certificate of a PEM text that this program wrote.
pub fn certificates(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive("-----END CERTIFICATE-----\n")
}

fn params(common_name: &str, now: SystemTime, life: Duration, serial: Vec<u8>) -> Result<CertificateParams, Error> {
    let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).map_err(|_| Error::Clock)?;
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.serial_number = Some(serial.into());
    params.not_before = epoch + since_epoch.saturating_sub(CLOCK_SKEW_MAX);
    params.not_after = epoch + since_epoch + life;
    Ok(params)
}

/// Generates a serial number: a byte that makes it positive and of full length, the log index, and random bytes.
fn serial(as_of: LogIndex) -> Result<Vec<u8>, NoEntropy> {
    let mut serial: [u8; SERIAL_BYTES] = random_bytes()?;
    serial[0] = serial[0] & 0x7f | 0x40;
    serial[1..9].copy_from_slice(&as_of.0.to_be_bytes());
    Ok(serial.to_vec())
}

/// Returns the log index embedded in a serial number, or 0 if it has none.
pub fn signed_as_of(serial: &[u8]) -> LogIndex {
    match serial {
        [_, rest @ ..] if serial.len() == SERIAL_BYTES => {
            LogIndex(rest.first_chunk().map_or(0, |entry| u64::from_be_bytes(*entry)))
        }
        _ => LogIndex(0),
    }
}

const fn days(count: u64) -> Duration {
    Duration::from_secs(count * 24 * 60 * 60)
}
