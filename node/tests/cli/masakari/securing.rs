//! The API over HTTPS, with a certificate that clients know and that is renewed under way.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ConfigBuilder, RootCertStore, StreamOwned};

use super::asking::Api;
use crate::lab::{Lab, write};

/// Writes a new server certificate and a private key file, and returns a client that trusts only that certificate.
fn certify(lab: &Lab) -> Arc<ClientConfig> {
    certify_as(lab, "localhost")
}

fn certify_as(lab: &Lab, name: &str) -> Arc<ClientConfig> {
    let made = rcgen::generate_simple_self_signed(["localhost".into(), name.into()]).expect("it can be made");
    write(&lab.path("api.key"), &made.signing_key.serialize_pem());
    std::fs::set_permissions(lab.path("api.key"), Permissions::from_mode(0o600)).expect("its owner may");
    write(&lab.path("api.pem"), &made.cert.pem());
    Arc::new(trusting(lab).with_no_client_auth())
}

/// Returns a client that trusts only the last certificate written.
fn trusting(lab: &Lab) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let certificate = CertificateDer::from_pem_file(lab.path("api.pem")).expect("it was written");
    let mut roots = RootCertStore::empty();
    roots.add(certificate).expect("it is a certificate");
    let client = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    client.with_safe_default_protocol_versions().expect("there are some").with_root_certificates(roots)
}

/// An authority that signs certificates of clients.
struct Authority(rcgen::CertifiedIssuer<'static, rcgen::KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = rcgen::CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().expect("a key");
        Self(rcgen::CertifiedIssuer::self_signed(params, key).expect("an authority"))
    }

    /// Returns a certificate with this name, and this unit if any, and its key.
    fn sign(&self, name: &str, unit: Option<&str>) -> (rcgen::Certificate, rcgen::KeyPair) {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        if let Some(unit) = unit {
            params.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, unit);
        }
        let key = rcgen::KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.0).expect("a certificate"), key)
    }

    /// Returns a client that shows such a certificate.
    fn client(&self, lab: &Lab, name: &str, unit: Option<&str>) -> Arc<ClientConfig> {
        let (certificate, key) = self.sign(name, unit);
        let key = PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).expect("it was just made");
        let client = trusting(lab).with_client_auth_cert(vec![certificate.der().clone()], key);
        Arc::new(client.expect("the key fits"))
    }
}

/// Sends a request as `client`, and returns the status line and the whole response.
fn ask(api: &Api, client: &Arc<ClientConfig>, path: &str) -> std::io::Result<(String, String)> {
    let name = ServerName::try_from("localhost").expect("a name");
    let connection = ClientConnection::new(Arc::clone(client), name).expect("a client");
    let mut stream = StreamOwned::new(connection, TcpStream::connect(&api.address)?);
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok((answer.lines().next().unwrap_or_default().into(), answer))
}

/// Returns what the controller has logged.
fn log(lab: &Lab) -> String {
    std::fs::read_to_string(lab.path("c1.log")).expect("it was started")
}

fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let came = (0..300).any(|_| {
        std::thread::park_timeout(Duration::from_millis(200));
        is_so()
    });
    assert!(came, "{what} within a minute");
}

#[test]
fn clients_are_answered_over_https_also_once_the_certificate_is_another() {
    let mut lab = Lab::empty();
    lab.found();
    let old = certify(&lab);
    let api = Api::open(&lab, "c1", "masakari_certificate = \"api.pem\"\nmasakari_key = \"api.key\"\n");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    assert_eq!(ask(&api, &old, "/v1/segments").expect("it is trusted").0, "HTTP/1.1 200 OK");
    let (_, version) = ask(&api, &old, "/v1").expect("it is trusted");
    assert!(version.contains("https://localhost/v1/"), "links lead to the same port: {version}");

    write(&lab.path("api.pem"), "nonsense");
    eventually("a complaint", || log(&lab).contains("holds no certificate in PEM form"));
    assert!(ask(&api, &old, "/v1").is_ok(), "the last good one is shown");

    let new = certify(&lab);
    eventually("the new certificate", || ask(&api, &new, "/v1").is_ok());
    assert!(ask(&api, &old, "/v1").is_err(), "no other is shown");
}

#[test]
#[ignore = "needs OpenStack's clients"]
fn clients_may_show_a_certificate_in_place_of_a_token() {
    let mut lab = Lab::empty();
    lab.found();
    let (authority, another) = (Authority::new(), Authority::new());
    write(&lab.path("clients.pem"), &authority.0.pem());
    let ours = "masakari_certificate = \"api.pem\"\nmasakari_key = \"api.key\"\nmasakari_client_ca = \"clients.pem\"\n";
    let api = Api::open(&lab, "c1", ours);
    let (here, _) = api.address.rsplit_once(':').expect("a port");
    let nobody = certify_as(&lab, here);
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let answers = |client: &Arc<ClientConfig>, path: &str| ask(&api, client, path).map(|(first, _)| first).ok();
    let said = |words: &str| Some(format!("HTTP/1.1 {words}"));
    assert_eq!(answers(&nobody, "/v1/segments"), said("401 Unauthorized"));
    assert_eq!(answers(&authority.client(&lab, "ada", None), "/v1/segments"), said("200 OK"));
    let monitor = authority.client(&lab, "compute01", Some("monitor"));
    assert_eq!(answers(&monitor, "/v1/notifications"), said("200 OK"));
    assert_eq!(answers(&monitor, "/v1/segments"), said("403 Forbidden"));
    assert_eq!(answers(&authority.client(&lab, "Ada Lovelace", None), "/v1/segments"), said("403 Forbidden"));
    let other = another.client(&lab, "ada", None);
    assert_eq!(answers(&other, "/v1/segments"), None, "nobody trusts who signed it");
    assert_eq!(openstack(&lab, &api, &authority), "[]\n");

    std::fs::remove_file(lab.path("clients.pem")).expect("it is there");
    eventually("a closed port", || answers(&nobody, "/v1").is_none());
    assert!(log(&lab).contains("the client CA file cannot be read"));
    write(&lab.path("clients.pem"), &another.0.pem());
    eventually("the other authority", || answers(&other, "/v1/segments") == said("200 OK"));
    assert_eq!(answers(&authority.client(&lab, "ada", None), "/v1/segments"), None, "it was taken away");
}

/// Returns what OpenStack's own client prints of the segments, when it shows a certificate.
fn openstack(lab: &Lab, api: &Api, authority: &Authority) -> String {
    let (certificate, key) = authority.sign("ada", None);
    write(&lab.path("ada.pem"), &certificate.pem());
    write(&lab.path("ada.key"), &key.serialize_pem());
    let place = std::env::var("QUORUMFENCE_TEST_OPENSTACK").map(PathBuf::from).unwrap_or_default();
    let ran = Command::new(place.join("openstack"))
        .current_dir(lab.path(""))
        .args(["--os-auth-type", "none", "--os-endpoint", &format!("https://{}/v1", api.address)])
        .args(["--os-cacert", "api.pem", "--os-cert", "ada.pem", "--os-key", "ada.key"])
        .args(["segment", "list", "-f", "json"])
        .output()
        .expect("the clients are installed, as node/tests/cli/masakari/clients.rs says");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).expect("text")
}

#[test]
fn a_controller_votes_without_a_certificate_and_shows_it_once_it_is_good() {
    let mut lab = Lab::empty();
    lab.found();
    let api = Api::open(&lab, "c1", "masakari_certificate = \"api.pem\"\nmasakari_key = \"api.key\"\n");
    let client = certify(&lab);
    std::fs::set_permissions(lab.path("api.key"), Permissions::from_mode(0o644)).expect("its owner may");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    assert!(ask(&api, &client, "/v1").is_err());
    let said = log(&lab);
    assert!(said.contains("others can read it") && said.contains("HTTPS connections are dropped"), "{said}");
    std::fs::set_permissions(lab.path("api.key"), Permissions::from_mode(0o600)).expect("its owner may");
    eventually("the certificate", || ask(&api, &client, "/v1").is_ok());
}

#[test]
fn a_controller_votes_also_where_the_tokens_cannot_be_read() {
    let mut lab = Lab::empty();
    lab.found();
    let api = Api::open(&lab, "c1", "masakari_tokens = \"nowhere\"\n");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    assert!(TcpStream::connect(&api.address).is_err(), "nobody is let in without a token");
    let said = log(&lab);
    assert!(said.contains("the Masakari API is not served") && said.contains("No such file"), "{said}");
}
