//! Client certificate authentication. The common name identifies the client, and the unit `monitor` restricts it to
//! notifications. Any other unit is refused, since it may be a misspelling.

use std::fmt;
use std::sync::Arc;

use axum::http::StatusCode;
use quorumfence_machine::PersonId;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::fault::Fault;

/// The unit (OU) of monitors.
const MONITOR: &str = "monitor";

/// A client's certificate in DER form, already verified against the configured CA.
#[derive(Clone)]
pub struct ClientCertificate(pub Arc<[u8]>);

/// The subject of a client certificate.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) name: PersonId,
    /// Whether it is a monitor.
    pub(super) is_monitor: bool,
}

impl ClientCertificate {
    /// Returns the certificate's subject.
    pub(super) fn holder(&self) -> Result<Holder, Fault> {
        let refused =
            |why: &str| Fault::new(StatusCode::FORBIDDEN, format!("Your certificate has no usable name: {why}."));
        let (_, certificate) = X509Certificate::from_der(&self.0).map_err(|_| refused("it cannot be read"))?;
        let subject = certificate.subject();
        let name = subject.iter_common_name().next().and_then(|name| name.as_str().ok());
        let name = name.ok_or_else(|| refused("it has no common name"))?;
        let name = name.parse().map_err(|error: quorumfence_machine::ParseError| refused(&error.to_string()))?;
        let mut units = subject.iter_organizational_unit().map(|unit| unit.as_str());
        let is_monitor = match units.next() {
            None => false,
            Some(Ok(MONITOR)) if units.next().is_none() => true,
            Some(_) => return Err(refused("its unit (OU) may be 'monitor' or missing")),
        };
        Ok(Holder { name, is_monitor })
    }
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn holder(names: &[(DnType, &str)]) -> Result<Holder, Fault> {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for (kind, name) in names {
            params.distinguished_name.push(kind.clone(), *name);
        }
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        ClientCertificate(certificate.der().to_vec().into()).holder()
    }

    #[test]
    fn a_certificate_says_who_and_whether_it_is_a_monitor() {
        let name = |text: &str| text.parse().expect("a name");
        let ada = [(DnType::CommonName, "ada")];
        assert_eq!(holder(&ada), Ok(Holder { name: name("ada"), is_monitor: false }));
        let monitor = [(DnType::CommonName, "compute01"), (DnType::OrganizationalUnitName, "monitor")];
        assert_eq!(holder(&monitor), Ok(Holder { name: name("compute01"), is_monitor: true }));
    }

    #[test]
    fn a_certificate_without_a_usable_name_lets_nobody_in() {
        let misspelt = [(DnType::CommonName, "compute01"), (DnType::OrganizationalUnitName, "monitors")];
        let unauthenticated = [(DnType::OrganizationalUnitName, "monitor")];
        for names in [&[][..], &[(DnType::CommonName, "Ada Lovelace")], &unauthenticated, &misspelt] {
            assert!(holder(names).is_err(), "{names:?}");
        }
        assert!(ClientCertificate([1, 2, 3].as_slice().into()).holder().is_err());
    }
}
