//! CA rotation: the old CA cross-signs the next, so members can switch in any order.
//!
//! ```text
//!   old ──signs──▶ bridge (name and key of the next) ──signs──▶ member      for peers that trust the old CA
//!                  next                              ──signs──▶ member      for peers that have renewed
//! ```
//!
//! During a rotation the trust bundle is next, bridge, old. Members present the bridge after their own certificate.

use std::time::SystemTime;

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{AuthorityRecord, ControllerId, LogIndex, SealedAuthority};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, KeyUsagePurpose};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::der_parser::asn1_rs::Tag;

use super::super::identity::{Identity, Peer};
use super::super::random_bytes;
use super::{Authority, Error, Fingerprint, certificates, serial};

impl Authority {
    /// Unseals the CA stored in the replicated state.
    pub fn open(row: &AuthorityRecord, key: &ClusterKey) -> Result<Self, Error> {
        let bridge = row.rotation.as_ref().map_or("", |rotation| &rotation.bridge);
        let trusted = format!("{}{bridge}", row.signer.certificate);
        Self::from_pem(&trusted, &key.open_authority(&row.signer.sealed_key)?)
    }

    /// Seals the CA for the replicated state.
    pub fn seal(&self, key: &ClusterKey) -> Result<SealedAuthority, Error> {
        Ok(SealedAuthority {
            fingerprint: self.fingerprint.to_string(),
            certificate: self.own().into(),
            sealed_key: key.seal_authority(&self.key_pem(), random_bytes()?)?.0,
        })
    }

    /// Returns the bridge and the old authority's certificate, during a rotation.
    pub fn bridge(&self) -> Option<&str> {
        self.old().map(|_| &self.certificate[self.own().len()..])
    }

    /// Returns the authority that is trusted beside this one, during a rotation.
    pub fn old(&self) -> Option<Fingerprint> {
        certificates(&self.certificate).nth(2).and_then(|old| Fingerprint::of_pem(old).ok())
    }

    /// Cross-signs the next CA. Returns the bridge certificate followed by this CA's.
    ///
    /// Verified with a trial certificate, which must be valid for a peer that trusts only one of the two CAs.
    pub fn cross_sign(&self, next: &Self, now: SystemTime) -> Result<String, Error> {
        if self.issuer.key().public_key_raw() == next.issuer.key().public_key_raw() {
            return Err(Error::SameKey);
        }
        // Dates are left wide open, as a root's are not checked either: one wrong clock would lock all members out.
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(next.own()).ok_or(Error::CrossSignFailed)?;
        params.serial_number = Some(serial(LogIndex(0))?.into());
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(next.issuer.key(), &self.issuer);
        let bridge =
            signed.map_err(|source| Error::Certificate { what: "the next authority", source })?.pem() + self.own();

        let both = Self::from_pem(&format!("{}{bridge}", next.own()), &next.key_pem())?;
        let trial = both.issue(&Peer::Controller(ControllerId(1)), now, LogIndex(0)).and_then(|member| {
            Identity::from_pem(member.certificate_pem(), member.key_pem().clone(), self.own())?.verify(now)
        });
        trial.map(|()| bridge).map_err(|_| Error::CrossSignFailed)
    }

    fn own(&self) -> &str {
        certificates(&self.certificate).next().expect("an authority has a certificate")
    }
}

/// Returns a certificate's name with each part in the encoding that it has: names are compared byte by byte.
fn subject(certificate: &str) -> Option<DistinguishedName> {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
    let mut name = DistinguishedName::new();
    for part in parsed.subject().iter_attributes() {
        let (text, kind): (&str, Vec<u64>) = (part.as_str().ok()?, part.attr_type().iter()?.collect());
        let value = match part.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => text.into(),
        };
        name.push(DnType::from_oid(&kind), value);
    }
    Some(name)
}
