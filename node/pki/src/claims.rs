//! What a certificate says: whose it is, how long it is good for, and as of which entry of the log it was signed.

use quorumfence_machine::LogIndex;

use super::authority::signed_as_of;
use super::identity::{Error, Peer};
use super::validity::Validity;

/// The bearer of one certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bearer {
    /// Who it is.
    pub peer: Peer,
    /// The entry of the log that the signer knew.
    pub as_of: LogIndex,
    /// How long the certificate is good for.
    pub validity: Validity,
}

impl Bearer {
    /// Reads a certificate in DER form. Says nothing about who signed it.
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
