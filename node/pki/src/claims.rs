//! Certificate claims: the member, the validity period and the log index at signing.

use quorumfence_machine::LogIndex;

use super::authority::signed_as_of;
use super::identity::{Error, Peer};
use super::validity::Validity;

/// The claims of one certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertClaims {
    /// The subject.
    pub peer: Peer,
    /// The log index that the signer had applied.
    pub as_of: LogIndex,
    /// The validity period.
    pub validity: Validity,
}

impl CertClaims {
    /// Parses a DER certificate without verifying its signature.
    pub fn of_der(certificate: &[u8]) -> Result<Self, Error> {
        let parsed = x509_parser::parse_x509_certificate(certificate);
        let (_, parsed) = parsed.map_err(|_| Error::NotACertificate { what: "what the peer sent" })?;
        Ok(Self {
            peer: Peer::of_certificate(&parsed)?,
            as_of: signed_as_of(parsed.raw_serial()),
            validity: Validity::of_certificate(&parsed)?,
        })
    }
}
