//! HTTP client for other people's servers: receivers of notifications, and the provider of single sign-on.

use std::time::Duration;

use reqwest::Url;
use rustls::pki_types::CertificateDer;

use super::https::with_causes;

/// Time limit of one request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a client for a URL that follows no redirect, and trusts these CAs beside the system's.
pub(crate) fn for_url(url: &Url, authorities: &[CertificateDer<'_>]) -> Result<reqwest::Client, String> {
    let authorities: Result<Vec<_>, _> = authorities.iter().map(|der| reqwest::Certificate::from_der(der)).collect();
    let client = reqwest::Client::builder().timeout(TIMEOUT).redirect(reqwest::redirect::Policy::none());
    let client = client.user_agent(concat!("quorumfence/", env!("CARGO_PKG_VERSION")));
    // Plain HTTP must work on a machine without CA certificates.
    let is_plain = url.scheme() == "http";
    let built = authorities
        .and_then(|own| if is_plain { client.tls_certs_only(own) } else { client.tls_certs_merge(own) }.build());
    built.map_err(|error| with_causes(&error))
}
