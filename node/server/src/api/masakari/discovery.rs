//! Version discovery and microversion negotiation.

use axum::http::header::HOST;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::body::Json;
use super::fault::Fault;

pub(super) const MICROVERSION_HEADER: HeaderName = HeaderName::from_static("openstack-api-version");

/// The service's name in that header.
const SERVICE: &str = "instance-ha";

/// A microversion: `1.N`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Microversion(u32);

impl Microversion {
    const FIRST: Self = Self(0);
    /// From this one on a notification shows what was done about it.
    pub(super) const SHOWS_WORKFLOWS: Self = Self(1);
    /// From this one on a segment can be switched off.
    pub(super) const SWITCHES_SEGMENTS: Self = Self(2);
    pub(super) const NEWEST: Self = Self(3);

    /// Returns the supported header values.
    pub(super) fn supported() -> Vec<String> {
        let numbers = (Self::FIRST.0..=Self::NEWEST.0).map(|minor| Self(minor).to_string());
        numbers.chain(["latest".into()]).map(|version| format!("{SERVICE} {version}")).collect()
    }

    /// Returns the requested microversion; the default is the first.
    pub(super) fn requested(headers: &HeaderMap) -> Result<Self, Fault> {
        let values = headers.get_all(MICROVERSION_HEADER).iter().filter_map(|value| value.to_str().ok());
        let words = values.flat_map(|value| value.split(',')).filter_map(|value| value.trim().split_once(' '));
        let mut ours = words.filter(|(service, _)| service.eq_ignore_ascii_case(SERVICE));
        ours.next_back().map_or(Ok(Self::FIRST), |(_, version)| Self::of(version.trim()))
    }

    fn of(text: &str) -> Result<Self, Fault> {
        if text.eq_ignore_ascii_case("latest") {
            return Ok(Self::NEWEST);
        }
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        let parts = text.split_once('.').filter(|(major, minor)| is_number(major) && is_number(minor));
        let Some((major, minor)) = parts.filter(|(major, _)| !major.starts_with('0')) else {
            return Err(Fault::bad(format!(
                "API Version String {text} is of invalid format. Must be of format MajorNum.MinorNum."
            )));
        };
        let known = minor.parse().ok().map(Self).filter(|version| major == "1" && *version <= Self::NEWEST);
        known.ok_or_else(|| {
            let (least, most) = (Self::FIRST, Self::NEWEST);
            let why = format!("Version {text} is not supported by the API. Minimum is {least} and maximum is {most}.");
            Fault::new(StatusCode::NOT_ACCEPTABLE, why)
        })
    }
}

impl std::fmt::Display for Microversion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "1.{}", self.0)
    }
}

impl From<Microversion> for HeaderValue {
    fn from(version: Microversion) -> Self {
        Self::try_from(format!("{SERVICE} {version}")).expect("it is made of letters and digits")
    }
}

#[derive(Serialize)]
struct Version {
    id: &'static str,
    status: &'static str,
    version: String,
    min_version: String,
    updated: &'static str,
    links: Vec<Link>,
    #[serde(rename = "media-types", skip_serializing_if = "Vec::is_empty")]
    media_types: Vec<MediaType>,
}

#[derive(Serialize)]
struct Link {
    rel: &'static str,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    href: String,
}

#[derive(Serialize)]
struct MediaType {
    base: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
}

impl Version {
    /// Links use the address at which the client sees this API, as a proxy in front of it reports that.
    fn seen_by(headers: &HeaderMap) -> Self {
        // Each further proxy appends its own value.
        let text = |name: &str| Some(headers.get(name)?.to_str().ok()?.split(',').next()?.trim());
        let host = text("x-forwarded-host").or_else(|| text(HOST.as_str())).unwrap_or("localhost");
        let scheme = if text("x-forwarded-proto") == Some("https") { "https" } else { "http" };
        let prefix = text("x-forwarded-prefix").unwrap_or_default().split('/').filter(|part| !part.is_empty());
        let host = prefix.fold(host.to_string(), |url, part| format!("{url}/{part}"));
        Self {
            id: "v1.0",
            status: "CURRENT",
            version: Microversion::NEWEST.to_string(),
            min_version: Microversion::FIRST.to_string(),
            updated: "2016-07-01T11:33:21Z",
            links: vec![Link { rel: "self", kind: None, href: format!("{scheme}://{host}/v1/") }],
            media_types: Vec::new(),
        }
    }
}

pub(super) async fn versions(headers: HeaderMap) -> Response {
    Json([("versions", [Version::seen_by(&headers)])]).into_response()
}

pub(super) async fn version(headers: HeaderMap) -> Response {
    let mut version = Version::seen_by(&headers);
    let href = "https://docs.openstack.org/api-ref/instance-ha/".into();
    version.links.push(Link { rel: "describedby", kind: Some("text/html"), href });
    let kind = "application/vnd.openstack.masakari+json;version=1";
    version.media_types.push(MediaType { base: "application/json", kind });
    Json([("version", version)]).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(values: &[&'static str]) -> Result<Microversion, Fault> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(MICROVERSION_HEADER, HeaderValue::from_static(value));
        }
        Microversion::requested(&headers)
    }

    #[test]
    fn the_last_version_that_is_asked_of_this_service_counts() {
        let table: [(&[&'static str], u32); 8] = [
            (&[], 0),
            (&["1.3"], 0),
            (&["compute 2.90"], 0),
            (&["instance-ha 1.1"], 1),
            (&["Instance-HA latest"], 3),
            (&["instance-ha 1.1, compute 2.90"], 1),
            (&["instance-ha 1.1,instance-ha 1.2"], 2),
            (&["instance-ha 1.1", "instance-ha 1.3"], 3),
        ];
        for (values, minor) in table {
            assert_eq!(requested(values), Ok(Microversion(minor)), "{values:?}");
        }
    }

    #[test]
    fn a_version_that_nobody_speaks_is_not_acceptable_and_nonsense_is_bad() {
        let not_spoken = |text: &str| {
            let why = format!("Version {text} is not supported by the API. Minimum is 1.0 and maximum is 1.3.");
            Err(Fault::new(StatusCode::NOT_ACCEPTABLE, why))
        };
        assert_eq!(requested(&["instance-ha 1.4"]), not_spoken("1.4"));
        assert_eq!(requested(&["instance-ha 2.0"]), not_spoken("2.0"));
        assert_eq!(requested(&["instance-ha 1.99999999999"]), not_spoken("1.99999999999"));
        for text in ["instance-ha 0.9", "instance-ha abc", "instance-ha 1", "instance-ha 1.", "instance-ha 1.x"] {
            assert!(requested(&[text]).is_err_and(|fault| fault != not_spoken("").unwrap_err()), "{text}");
        }
    }
}
