//! Sends one request to an OpenStack service, follows its redirects, and turns a failure status into an error.

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::LOCATION;
use hyper::{Request, Response, Uri};
use serde::de::DeserializeOwned;

use super::super::messages::ErrorBody;
use super::super::traffic::Meter;
use super::Error;
use crate::http::HttpClient;

const REDIRECTS_MAX: usize = 5;

/// Redirects that ask for the same request elsewhere.
const REDIRECTS: [u16; 4] = [301, 302, 307, 308];

/// Longest error message that is quoted from Nova.
const EXPLANATION_MAX: usize = 300;

pub(super) async fn send(
    http_client: &HttpClient,
    meter: &Meter,
    mut request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, Error> {
    for _ in 0..=REDIRECTS_MAX {
        let url = request.uri().to_string();
        let under_way = meter.begin(&request);
        let answer = http_client.send(request.clone()).await.map_err(|error| Error::Unreachable(url.clone(), error))?;
        let status = answer.status();
        under_way.answered(status.as_u16());
        if status.is_success() {
            return Ok(answer);
        }
        let location = answer.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        let Some(to) = location.filter(|_| REDIRECTS.contains(&status.as_u16())) else {
            let mut why = ErrorBody::of(answer.body());
            why.message = why.message.chars().take(EXPLANATION_MAX).collect();
            return Err(Error::Status { url, status, why });
        };
        *request.uri_mut() = redirected(request.uri(), to).ok_or_else(|| Error::Redirect { url, to: to.into() })?;
    }
    Err(Error::Redirect { url: request.uri().to_string(), to: "itself, again and again".into() })
}

/// Returns the target of a redirect, unless it would take a password or token to another host or out of TLS.
fn redirected(from: &Uri, location: &str) -> Option<Uri> {
    let to: Uri = match location.strip_prefix('/') {
        Some(path) => format!("{}://{}/{path}", from.scheme()?, from.authority()?).parse().ok()?,
        None => location.parse().ok()?,
    };
    let is_as_secure = to.scheme() == from.scheme() || to.scheme_str() == Some("https");
    (is_as_secure && to.host()?.eq_ignore_ascii_case(from.host()?)).then_some(to)
}

pub(super) fn parse<T: DeserializeOwned>(url: &str, body: &Bytes) -> Result<T, Error> {
    serde_json::from_slice(body).map_err(|source| Error::Garbled { url: url.into(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_stays_on_its_host_and_in_tls() {
        let to = |from: &str, location| redirected(&from.parse().unwrap(), location).map(|uri| uri.to_string());
        assert_eq!(to("https://a:5000/v3", "/identity/v3").as_deref(), Some("https://a:5000/identity/v3"));
        assert_eq!(to("http://a/v3", "https://a:13000/v3").as_deref(), Some("https://a:13000/v3"));
        assert_eq!(to("https://a/v3", "http://a/v3"), None);
        assert_eq!(to("https://a/v3", "https://b/v3"), None);
    }
}
