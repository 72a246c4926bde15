//! HTTP/1.1 client with one connection per request. Nothing outlives the future that sends it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::handshake;
use hyper::http::uri::Scheme;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::input;
use crate::names::NAMES;
use crate::order::SendDeadline;
use quorumfence_machine::address::without_brackets;

/// A system's whole CA bundle has a few hundred kilobytes.
pub(crate) const CA_FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Longer than the system's resolver tries. Callers have their own deadlines.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Locations of the system's CA bundle.
const BUNDLES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// Reaches servers over HTTP and HTTPS.
#[derive(Clone)]
pub(crate) struct HttpClient {
    tls: TlsConnector,
    body_bytes_max: usize,
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("it has no host, or is not http or https")]
    Address,
    #[error("no connection")]
    Connect(#[source] io::Error),
    #[error("the send deadline passed while connecting")]
    Late,
    #[error("the connection broke")]
    Broken(#[source] hyper::Error),
    #[error("the answer broke off, or is too large")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl HttpClient {
    /// Uses the caller's TLS configuration, and refuses longer answers than it expects.
    pub(crate) fn with_tls(config: ClientConfig, body_bytes_max: usize) -> Self {
        Self { tls: TlsConnector::from(Arc::new(config)), body_bytes_max }
    }

    /// Sends a request with an absolute URI. One that carries a [`SendDeadline`] is sent only before it expires.
    pub(crate) async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, Error> {
        let uri = request.uri().clone();
        let (Some(authority), Some(host)) = (uri.authority(), uri.host()) else { return Err(Error::Address) };
        let is_tls = uri.scheme() == Some(&Scheme::HTTPS);
        if !is_tls && uri.scheme() != Some(&Scheme::HTTP) {
            return Err(Error::Address);
        }
        let host = without_brackets(host);
        let port = authority.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let header = authority.as_str().parse().map_err(|_| Error::Address)?;
        request.headers_mut().insert("host", header);
        *request.uri_mut() = uri.path_and_query().map_or_else(Uri::default, |path| Uri::from(path.clone()));
        let addresses = NAMES.resolve(host, port, RESOLVE_TIMEOUT).await.map_err(Error::Connect)?;
        let stream = TcpStream::connect(&addresses[..]).await.map_err(Error::Connect)?;
        // A handshake and a request are several small writes, each of which would wait for a delayed acknowledgement.
        stream.set_nodelay(true).map_err(Error::Connect)?;
        if !is_tls {
            return exchange(stream, request, self.body_bytes_max).await;
        }
        let name = ServerName::try_from(host.to_string()).map_err(|_| Error::Address)?;
        exchange(self.tls.connect(name, stream).await.map_err(Error::Connect)?, request, self.body_bytes_max).await
    }
}

/// Begins a TLS configuration with the safe protocol versions.
pub(crate) fn tls_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    builder.with_safe_default_protocol_versions().expect("ring supports the default versions")
}

/// Returns the system's authorities; none if it has no bundle.
pub(crate) fn system_roots() -> io::Result<RootCertStore> {
    let bundle = BUNDLES.map(Path::new).into_iter().find(|bundle| bundle.exists());
    bundle.map_or_else(|| Ok(RootCertStore::empty()), read_roots)
}

fn read_roots(file: &Path) -> io::Result<RootCertStore> {
    parse_roots(&input::file_bytes(file, CA_FILE_BYTES_MAX)?)
}

/// Comments between certificates may be in any encoding, and each concatenated file may bring a byte order mark.
pub(crate) fn clean_pem(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace('\u{feff}', "");
    Vec::from_iter(text.split(['\r', '\n']).map(str::trim_end)).join("\n")
}

/// Reads the certificates in PEM text.
pub(crate) fn parse_certificates(bytes: &[u8]) -> io::Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(clean_pem(bytes).as_bytes()).collect::<Result<_, _>>().map_err(io::Error::other)
}

/// Reads authorities from PEM text.
pub(crate) fn parse_roots(bytes: &[u8]) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(parse_certificates(bytes)?);
    if added == 0 {
        let encoding = input::text(bytes, CA_FILE_BYTES_MAX).err();
        let cause = encoding.map(|error| format!(": {error}")).unwrap_or_default();
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("it holds no PEM certificate{cause}")));
    }
    Ok(roots)
}

async fn exchange<S>(stream: S, request: Request<Full<Bytes>>, body_bytes_max: usize) -> Result<Response<Bytes>, Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(Error::Broken)?;
    let answer = async move {
        if request.extensions().get::<SendDeadline>().is_some_and(|send_deadline| !send_deadline.lasts()) {
            return Err(Error::Late);
        }
        let (head, body) = sender.send_request(request).await.map_err(Error::Broken)?.into_parts();
        let body = Limited::new(body, body_bytes_max).collect().await.map_err(Error::Body)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    };
    // The connection ends when the response future drops the sender.
    let (answer, ended) = tokio::join!(answer, connection);
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection did not close cleanly");
    }
    answer
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn what_has_no_leave_any_more_when_the_connection_stands_is_not_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let request =
            Request::post(url).extension(SendDeadline::new(|| false)).body(Full::default()).expect("a request");
        let http_client =
            HttpClient::with_tls(tls_builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth(), 0);
        let (sent, accepted) = tokio::join!(http_client.send(request), listener.accept());
        assert!(matches!(sent, Err(Error::Late)), "{sent:?}");
        let mut read = Vec::new();
        accepted.expect("a connection").0.read_to_end(&mut read).await.expect("it ends");
        assert!(read.is_empty(), "{read:?}");
    }

    const CA: &str = "-----BEGIN CERTIFICATE-----
MIIBMjCB5aADAgECAhQ/sgGf2xkHG43uNgNObbD155P+WjAFBgMrZXAwDzENMAsG
A1UEAwwEdGVzdDAeFw0yNjEyMjkwNzA0NDJaFw0yNzAxMjgwNzA0NDJaMA8xDTAL
BgNVBAMMBHRlc3QwKjAFBgMrZXADIQBKBMS8mDGSFcE8AeseZ86GbYUiYL68kiO5
Jm6vwZ8wDKNTMFEwHQYDVR0OBBYEFBXrczq0I9hBogyIKG1k1h2XpBmeMB8GA1Ud
IwQYMBaAFBXrczq0I9hBogyIKG1k1h2XpBmeMA8GA1UdEwEB/wQFMAMBAf8wBQYD
K2VwA0EArfKlSDVuiMlMzlV5YGEPJgy1sxrCur0PWO+go+8OgrNYhCc5IEbK3Qlg
1cEQJVtiuSi/VagqFc0P3CXiHgdaAA==
-----END CERTIFICATE-----
";

    fn count_roots(saved: &[u8]) -> io::Result<usize> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), saved).unwrap();
        read_roots(file.path()).map(|roots| roots.len())
    }

    #[test]
    fn a_ca_file_is_read_however_an_editor_saved_it() {
        for saved in [CA.into(), format!("\u{feff}{CA}"), CA.replace('\n', " \t\r\n"), CA.replace('\n', "\r")] {
            assert_eq!(count_roots(saved.as_bytes()).unwrap(), 1, "{saved:?}");
        }
        assert_eq!(count_roots(&[&b"# caf\xe9\n"[..], CA.as_bytes()].concat()).unwrap(), 1);
    }

    #[test]
    fn an_unusable_ca_file_is_refused_with_its_cause() {
        assert_eq!(count_roots(b"").unwrap_err().to_string(), "it holds no PEM certificate");
        assert!(count_roots(b"\xff\xfe-\0").unwrap_err().to_string().contains("UTF-16"));
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(CA_FILE_BYTES_MAX + 1).unwrap();
        assert_eq!(read_roots(file.path()).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
