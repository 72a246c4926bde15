//! One authority takes the place of another, and nobody has to hear of it first.
//!
//! ```text
//!   old ──signs──▶ bridge (name and key of the next) ──signs──▶ member      for whoever trusts the old one
//!                  next                              ──signs──▶ member      for whoever has renewed
//! ```
//!
//! During a rotation an authority's text is three certificates: next, bridge, old. Members show the bridge behind their own.

use std::time::SystemTime;

use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{AuthorityRecord, ControllerId, LogIndex, SealedAuthority};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, KeyUsagePurpose};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::der_parser::asn1_rs::Tag;

use super::super::identity::{Identity, Peer};
use super::super::unguessable;
use super::{Authority, Error, Fingerprint, certificates, serial};

impl Authority {
    /// Returns the authority that the log names.
    pub fn open(row: &AuthorityRecord, key: &ClusterKey) -> Result<Self, Error> {
        let bridge = row.rotation.as_ref().map_or("", |rotation| &rotation.bridge);
        let trusted = format!("{}{bridge}", row.signer.certificate);
        Self::from_pem(&trusted, &key.open_authority(&row.signer.sealed_key)?)
    }

    /// Returns it as the log holds it.
    pub fn seal(&self, key: &ClusterKey) -> Result<SealedAuthority, Error> {
        Ok(SealedAuthority {
            fingerprint: self.fingerprint.to_string(),
            certificate: self.own().into(),
            sealed_key: key.seal_authority(&self.key_pem(), unguessable()?)?.0,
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

    /// Returns the bridge to the next authority, with this one's certificate behind it.
    ///
    /// It is tried out first: what the next one signs must be good to whoever trusts only one of the two.
    pub fn vouch_for(&self, next: &Self, now: SystemTime) -> Result<String, Error> {
        if self.issuer.key().public_key_raw() == next.issuer.key().public_key_raw() {
            return Err(Error::SameKey);
        }
        // Its dates are left wide open, as nobody looks at an authority's: one wrong clock would shut everybody out.
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(next.own()).ok_or(Error::NoBridge)?;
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
        trial.map(|()| bridge).map_err(|_| Error::NoBridge)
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
