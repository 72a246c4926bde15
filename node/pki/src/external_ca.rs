//! External CA: reads and validates a CA that an operator supplies.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ControllerId, LogIndex};
use rcgen::KeyPair;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::certificate::X509Certificate;

use super::authority::{self, Authority, PERSON_LIFE};
use super::file;
use super::identity::{self, Peer};
use super::validity::Validity;

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// Why an external CA was rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file was not read.
    #[error(transparent)]
    File(#[from] file::Error),
    /// The file does not contain exactly one certificate.
    #[error("{} holds {count} certificates in PEM form; give only the CA certificate, because every member will trust it", path.display())]
    Count {
        /// The file.
        path: PathBuf,
        /// How many certificates it holds.
        count: usize,
    },
    /// The file's certificate cannot be read.
    #[error("{} holds no certificate that can be read", path.display())]
    NotACertificate {
        /// The file.
        path: PathBuf,
    },
    /// The certificate is not a CA certificate.
    #[error("{} is not a CA certificate: its 'basicConstraints' or 'keyUsage' does not let it sign others", path.display())]
    NotAnAuthority {
        /// The file.
        path: PathBuf,
    },
    /// The CA expires too soon.
    #[error("the authority in {} expires on {ends}, before some certificates that it would sign; use one that is valid for more than a year", path.display())]
    ExpiresSoon {
        /// The file.
        path: PathBuf,
        /// Its expiry date.
        ends: String,
    },
    /// The key's file holds no key that this program reads.
    #[error("{} holds no private key that can be read; 'openssl pkcs8 -topk8 -nocrypt' writes one in the right form", path.display())]
    Key {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: rcgen::Error,
    },
    /// Key and certificate do not make an authority.
    #[error(transparent)]
    Authority(#[from] authority::Error),
    /// A trial certificate signed by the CA is invalid.
    #[error("the authority in {} cannot sign member names such as 'controller-1'; use one that may sign any name", path.display())]
    CannotSign {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: identity::Error,
    },
}

/// Reads an authority from the files of its certificate and its key.
///
/// All other content of the files is dropped, because the certificate is distributed to every member.
pub fn read(certificate: &Path, key: &Path, now: SystemTime) -> Result<Authority, Error> {
    let pem = checked_certificate(certificate, &file::read_pem(certificate)?, now)?;
    let pair = KeyPair::from_pem(&file::read_private_pem(key)?);
    let pair = pair.map_err(|source| Error::Key { path: key.into(), source })?;
    let authority = Authority::from_pem(&pem, &Secret::new(pair.serialize_pem()))?;
    let issued = authority.issue(&Peer::Controller(ControllerId(1)), now, LogIndex(0));
    issued.map_err(|source| Error::CannotSign { path: certificate.into(), source })?;
    Ok(authority)
}

/// Returns the authority's certificate in a text, and nothing else of it. Errors say that the text came from `path`.
pub fn checked_certificate(path: &Path, text: &str, now: SystemTime) -> Result<String, Error> {
    let pem = only_certificate(path, text)?;
    validate(path, &pem, now)?;
    Ok(pem)
}

fn only_certificate(path: &Path, text: &str) -> Result<String, Error> {
    let count = text.matches(PEM_BEGIN).count();
    let found = text.find(PEM_BEGIN).filter(|_| count == 1).ok_or_else(|| Error::Count { path: path.into(), count })?;
    let (certificate, _) =
        text[found..].split_once(PEM_END).ok_or_else(|| Error::NotACertificate { path: path.into() })?;
    Ok(format!("{certificate}{PEM_END}\n"))
}

fn validate(path: &Path, pem: &str, now: SystemTime) -> Result<(), Error> {
    let unreadable = || Error::NotACertificate { path: path.into() };
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| unreadable())?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).map_err(|_| unreadable())?;
    if !may_sign(&certificate) {
        return Err(Error::NotAnAuthority { path: path.into() });
    }
    let validity = Validity::of_certificate(&certificate).map_err(|_| unreadable())?;
    if validity.ends <= now + PERSON_LIFE {
        return Err(Error::ExpiresSoon { path: path.into(), ends: validity.until() });
    }
    Ok(())
}

/// Returns whether a certificate may sign others. Unreadable extensions count as no.
fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let constraints = certificate.basic_constraints().ok().flatten();
    let usage = certificate.key_usage();
    constraints.is_some_and(|constraints| constraints.value.ca)
        && usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}
