//! The console's certificate of the cluster's CA, for an operator who has provided none.

use std::path::PathBuf;
use std::time::SystemTime;

use quorumfence_drivers::secret::Secret;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::{ControllerDirectory, Error};
use crate::file::{self, Readers};
use crate::validity::Validity;

/// One file has the certificate and the key, so that they are replaced together.
const CONSOLE: &str = "console.pem";

impl ControllerDirectory {
    /// Returns the file of a certificate for these host names and addresses.
    ///
    /// It signs a new one only if the names or the CA have changed, or the last one is due. Browsers remember an
    /// exception for one certificate.
    pub fn console_certificate(&self, names: &[String], now: SystemTime) -> Result<PathBuf, Error> {
        let path = self.root.join(CONSOLE);
        let authority = self.authority()?;
        let heading = format!("For {} under the CA {}\n", names.join(" "), authority.fingerprint());
        if let Ok(text) = file::read_private(&path).map(Secret::new)
            && text.expose().starts_with(heading.as_bytes())
            && validity(text.expose()).is_some_and(|validity| !validity.is_due(now))
        {
            return Ok(path);
        }
        let signed = authority.issue_for_browsers(names, now);
        let signed = signed.map_err(|source| Error::Authority { path: self.root.clone(), source })?;
        let text = Secret::new([heading.as_bytes(), signed.expose()].concat());
        file::replace(&path, text.expose(), Readers::Owner)?;
        Ok(path)
    }
}

fn validity(pem: &[u8]) -> Option<Validity> {
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    Validity::of_certificate(&certificate).ok()
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{ClusterId, ControllerId};

    use super::*;
    use crate::authority::PERSON_LIFE;
    use crate::directory::{ControllerDescription, ControllerFiles, Entry, generate_cluster_key};
    use crate::identity::is_signed_by;
    use crate::sample::{authority, controller, member};

    #[test]
    fn a_certificate_is_kept_until_it_is_due_or_its_names_change_and_is_no_members() {
        let place = tempfile::tempdir().expect("a directory");
        let authority = authority();
        let description = ControllerDescription {
            cluster: ClusterId([7; 16]),
            cluster_name: "lab".into(),
            controller: ControllerId(1),
        };
        let files = ControllerFiles {
            description: &description,
            authority: &authority,
            identity: &member(&authority, &controller(1)),
            cluster_key: &generate_cluster_key().expect("entropy"),
            entry: Entry::Founds,
        };
        let directory = ControllerDirectory::create(place.path(), &files).expect("it is empty");
        let text = |name: &str, now| {
            let path = directory.console_certificate(&[name.into()], now).expect("it can sign");
            file::read_private(&path).expect("it is private")
        };
        let now = SystemTime::now();
        let first = text("192.0.2.1", now);
        assert_eq!(text("192.0.2.1", now + PERSON_LIFE / 2), first);
        assert_ne!(text("192.0.2.1", now + PERSON_LIFE), first);

        let renamed = text("admin.operator", now);
        let leaf = CertificateDer::from_pem_slice(renamed.as_bytes()).expect("a certificate");
        assert!(renamed.starts_with("For admin.operator ") && !is_signed_by(&[leaf], authority.certificate_pem()));
    }
}
