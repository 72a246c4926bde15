use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
    PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, SignatureAlgorithm,
};
use tempfile::TempDir;

use super::super::authority::{self, AUTHORITY_LIFE, Authority, Fingerprint, PERSON_LIFE};
use super::{DAY, cluster, controller, member, peer, untidy};
use crate::external_ca;
use crate::external_ca::Error;

/// An authority as a company's own tools make it.
fn usual() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.not_after = (SystemTime::now() + 5 * PERSON_LIFE).into();
    params
}

struct Files {
    place: TempDir,
}

impl Files {
    fn of(certificate: &str, key: &str) -> Self {
        let files = Self { place: tempfile::tempdir().expect("a directory") };
        std::fs::write(files.place.path().join("ca.pem"), certificate).expect("it can be written");
        std::fs::write(files.place.path().join("ca.key"), key).expect("it can be written");
        files.set_key_mode(0o600);
        files
    }

    fn made(params: &CertificateParams, algorithm: &'static SignatureAlgorithm) -> Self {
        let key = KeyPair::generate_for(algorithm).expect("a key");
        Self::of(&params.self_signed(&key).expect("a certificate").pem(), &key.serialize_pem())
    }

    fn set_key_mode(&self, mode: u32) {
        let key = self.place.path().join("ca.key");
        std::fs::set_permissions(key, Permissions::from_mode(mode)).expect("the mode can be set");
    }

    fn read(&self) -> Result<Authority, Error> {
        let place = self.place.path();
        external_ca::read(&place.join("ca.pem"), &place.join("ca.key"), SystemTime::now())
    }
}

#[test]
fn an_external_ca_signs_for_every_kind_of_member() {
    for algorithm in [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &PKCS_ED25519] {
        let authority = Files::made(&usual(), algorithm).read().expect("an authority");
        for name in ["controller-1", "h1.agent", "ada.operator", "wall-screen.reader"] {
            assert_eq!(member(&authority, &peer(name)).peer(), &peer(name));
        }
        let again = Authority::from_pem(authority.certificate_pem(), &authority.key_pem()).expect("its own files");
        assert_eq!(again.fingerprint(), authority.fingerprint(), "as the next start reads it");
    }
}

#[test]
fn nothing_but_the_certificate_is_kept_of_its_file() {
    let key = KeyPair::generate().expect("a key");
    let certificate = usual().self_signed(&key).expect("a certificate").pem();
    let both = format!("Subject: our authority\n{}{certificate}", key.serialize_pem());
    let authority = Files::of(&both, &key.serialize_pem()).read().expect("an authority");
    assert!(authority.certificate_pem().starts_with("-----BEGIN CERTIFICATE-----"));
    assert!(!authority.certificate_pem().contains("PRIVATE"), "everybody gets it");
    assert_eq!(authority.fingerprint(), Fingerprint::of_pem(&certificate).expect("a certificate"));
}

#[test]
fn an_unsuitable_ca_is_refused() {
    let refused = |change: fn(&mut CertificateParams)| {
        let mut params = usual();
        change(&mut params);
        Files::made(&params, &PKCS_ECDSA_P256_SHA256).read().expect_err("it is refused")
    };
    assert!(matches!(refused(|params| params.is_ca = IsCa::NoCa), Error::NotAnAuthority { .. }));
    assert!(matches!(refused(|params| params.is_ca = IsCa::ExplicitNoCa), Error::NotAnAuthority { .. }));
    let signs_no_other = refused(|params| params.key_usages = vec![KeyUsagePurpose::CrlSign]);
    assert!(matches!(signs_no_other, Error::NotAnAuthority { .. }));
    let ends_soon = refused(|params| params.not_after = (SystemTime::now() + PERSON_LIFE - DAY).into());
    assert!(matches!(ends_soon, Error::ExpiresSoon { .. }));
    let of_one_domain = refused(|params| {
        let permitted_subtrees = vec![GeneralSubtree::DnsName("example.com".into())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    });
    assert!(matches!(of_one_domain, Error::CannotSign { .. }), "{of_one_domain}");
}

#[test]
fn files_that_do_not_hold_what_they_should_are_refused() {
    let key = KeyPair::generate().expect("a key");
    let (certificate, key) = (usual().self_signed(&key).expect("a certificate").pem(), key.serialize_pem());
    let refused = |certificate: &str, key: &str| Files::of(certificate, key).read().expect_err("it is refused");
    assert!(matches!(refused(&certificate.repeat(2), &key), Error::Count { count: 2, .. }), "a whole chain");
    assert!(matches!(refused(&key, &key), Error::Count { count: 0, .. }));
    assert!(matches!(refused(&certificate.replace("-----END", "-----"), &key), Error::NotACertificate { .. }));
    assert!(matches!(refused(&certificate, &certificate), Error::Key { .. }));
    let of_another = KeyPair::generate().expect("a key").serialize_pem();
    assert!(matches!(refused(&certificate, &of_another), Error::Authority(authority::Error::KeyMismatch)));
    let files = Files::of(&certificate, &key);
    files.set_key_mode(0o644);
    assert!(matches!(files.read().expect_err("others can read the key"), Error::File(_)));
}

#[test]
fn an_authority_that_ended_stops_no_member() {
    let long_ago = SystemTime::now() - AUTHORITY_LIFE - DAY;
    let ended = Authority::create(&cluster(), long_ago).expect("an authority");
    member(&ended, &controller(1)).verify(SystemTime::now()).expect("its own days count");
}

#[test]
fn files_saved_by_an_editor_give_the_same_authority() {
    let key = KeyPair::generate().expect("a key");
    let certificate = usual().self_signed(&key).expect("a certificate").pem();
    let authority = Files::of(&untidy(&certificate), &untidy(&key.serialize_pem())).read().expect("an authority");
    assert_eq!(authority.certificate_pem(), certificate);
}
