//! Endpoints as proxies and installers present them: TLS, redirects, and URLs without a version.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::super::{Nova, clouds};

fn certificate(directory: &Path, name: &str, extension: &str) {
    let line = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN={name} -keyout {name}.key -out {name}.pem -addext {extension}"
    );
    assert!(Command::new("openssl").args(line.split(' ')).current_dir(directory).output().unwrap().status.success());
}

fn acceptor(directory: &Path) -> TlsAcceptor {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let roots = crate::http::parse_roots(&std::fs::read(directory.join("client.pem")).unwrap()).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap();
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let chain = vec![CertificateDer::from_pem_file(directory.join("server.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(directory.join("server.key")).unwrap();
    Arc::new(builder.with_client_cert_verifier(clients).with_single_cert(chain, key).unwrap()).into()
}

/// A Keystone that has moved, and a Nova whose catalog URL has no version.
async fn serve(listener: TcpListener, acceptor: TlsAcceptor) {
    let endpoint = format!(r#"{{"interface": "public", "url": "https://{}/compute"}}"#, listener.local_addr().unwrap());
    let catalog = format!(r#"{{"token": {{"catalog": [{{"type": "compute", "endpoints": [{endpoint}]}}]}}}}"#);
    while let Ok((stream, _)) = listener.accept().await {
        let Ok(stream) = acceptor.accept(stream).await else { continue };
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.read_line(&mut line).await.unwrap();
        let (status, body) = match line.split(' ').nth(1).unwrap() {
            "/v3/auth/tokens" => ("308 -\r\nLocation: /identity/v3/auth/tokens", ""),
            "/identity/v3/auth/tokens" => ("201 -\r\nX-Subject-Token: t", catalog.as_str()),
            "/compute/" => {
                ("200 -", r#"{"versions": [{"id": "v2.0", "version": ""}, {"id": "v2.1", "version": "2.96"}]}"#)
            }
            "/compute/v2.1/os-services?binary=nova-compute" => ("200 -", r#"{"services": [{"host": "cmp-1"}]}"#),
            _ => ("404 -", ""),
        };
        stream
            .write_all(format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .await
            .unwrap();
        drop(stream.read_to_end(&mut Vec::new()).await);
    }
}

#[tokio::test]
async fn a_self_signed_server_that_wants_a_client_certificate_is_reached_only_as_configured() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["server", "other"] {
        certificate(directory.path(), name, "subjectAltName=IP:127.0.0.1");
    }
    certificate(directory.path(), "client", "basicConstraints=critical,CA:FALSE");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = tokio::spawn(serve(listener, acceptor(directory.path())));
    let client = "cert: DIR/client.pem, key: DIR/client.key";
    for (host, tls, works) in [
        ("127.0.0.1", format!("cacert: DIR/server.pem, {client}"), true),
        ("127.0.0.1", format!("verify: false, {client}"), true),
        ("127.0.0.1", "cacert: DIR/server.pem".into(), false),
        ("127.0.0.1", format!("cacert: DIR/other.pem, {client}"), false),
        ("localhost", format!("cacert: DIR/server.pem, {client}"), false),
    ] {
        let auth = format!(
            "auth_url: 'https://{host}:{port}', application_credential_id: a, application_credential_secret: b"
        );
        let text =
            format!("clouds: {{it: {{auth: {{{auth}}}, {tls}}}}}").replace("DIR", directory.path().to_str().unwrap());
        let nova = Nova::new(Box::new(move || Ok(clouds::Cloud::parse(&text, "it")?)));
        let listed = nova.compute_services(Duration::from_secs(60)).await.unwrap();
        assert_eq!(listed.clone().ok(), works.then(|| vec!["cmp-1".to_string()]), "{host} {tls}: {listed:?}");
    }
    server.abort();
}
