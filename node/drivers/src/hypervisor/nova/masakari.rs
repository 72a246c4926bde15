//! Reads the segments and hosts of a running Masakari, for an import, and to find one that covers the same hosts.

use std::io::ErrorKind;

use hyper::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::catalog::SERVICE_TYPE;
use super::diagnostics::LookupError;
use super::session::Error;
use super::{Nova, PAGES_MAX};
use crate::http;

/// What segments and hosts have in common.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Row<T> {
    /// Its number.
    pub id: u64,
    /// Its UUID.
    pub uuid: String,
    /// Its name.
    pub name: String,
    /// When it was created.
    pub created_at: Option<String>,
    /// When it was changed last.
    pub updated_at: Option<String>,
    /// The fields of its kind.
    #[serde(flatten)]
    pub fields: T,
}

/// A failover segment.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Segment {
    /// Free text.
    pub service_type: String,
    /// Free text.
    pub description: Option<String>,
    /// Where instances are recovered.
    pub recovery_method: String,
    /// Absent before Wallaby, where every segment is enabled.
    pub enabled: Option<bool>,
    /// Its hosts.
    #[serde(skip)]
    pub hosts: Vec<Row<Host>>,
}

/// A host of a failover segment.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Host {
    /// Free text.
    #[serde(rename = "type")]
    pub kind: String,
    /// Free text.
    pub control_attributes: String,
    /// Whether it is kept free for recoveries.
    pub reserved: bool,
    /// Whether its failures are ignored.
    pub on_maintenance: bool,
}

#[derive(Deserialize)]
struct Page<T> {
    #[serde(alias = "segments", alias = "hosts")]
    rows: Vec<Row<T>>,
}

/// Returns whether an error shows that no other Masakari runs. A proxy answers 502 or 503 for an API that is stopped. A
/// Masakari that runs answers 503 too, when it cannot reach Keystone, and says so.
fn shows_absence(error: &Error) -> bool {
    let is_refused = matches!(error, Error::Unreachable(_, http::Error::Connect(cause)) if cause.kind() == ErrorKind::ConnectionRefused);
    let is_stopped = matches!(
        error,
        Error::Status { status: StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE, why, .. } if !why.blames_keystone
    );
    is_refused || is_stopped || matches!(error, Error::NotMasakari(_))
}

impl Nova {
    /// Returns the address of a Masakari in Keystone's catalog, if that has one.
    pub async fn masakari_in_catalog(&self) -> Result<Option<String>, LookupError> {
        match self.session.endpoint_of(SERVICE_TYPE).await {
            Err(Error::NoService(_)) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Lists the segments of the Masakari at an address. There are none if none runs there, or if it is this product.
    pub async fn other_masakari_segments(&self, url: &str) -> Result<Vec<Row<Segment>>, LookupError> {
        match self.segments_at(url).await {
            Err(error) if shows_absence(&error) => Ok(Vec::new()),
            listed => Ok(listed?),
        }
    }

    /// Lists Masakari's segments with their hosts. Without a URL, the catalog's is used.
    pub async fn masakari_segments(&self, url: Option<&str>) -> Result<Vec<Row<Segment>>, LookupError> {
        let url = match url {
            Some(url) => url.into(),
            None => self.session.endpoint_of(SERVICE_TYPE).await?,
        };
        Ok(self.segments_at(&url).await?)
    }

    async fn segments_at(&self, url: &str) -> Result<Vec<Row<Segment>>, Error> {
        let base = url.split_once("/v1").map_or(url, |(base, _)| base).trim_end_matches('/');
        // The catalog may name this cluster already, and importing from it would hide what has changed in Masakari.
        let described =
            self.session.call::<serde_json::Value>(Method::GET, &format!("{base}/openapi.json"), None).await;
        if described
            .is_ok_and(|api| api["info"]["title"].as_str().is_some_and(|title| title.starts_with("Quorumfence")))
        {
            return Err(Error::NotMasakari(base.into()));
        }
        let root = format!("{base}/v1");
        let mut segments = self.masakari_list::<Segment>(&format!("{root}/segments")).await?;
        for segment in &mut segments {
            segment.fields.hosts = self.masakari_list(&format!("{root}/segments/{}/hosts", segment.uuid)).await?;
        }
        Ok(segments)
    }

    /// Masakari has no links to further pages, so only an empty page ends a list.
    async fn masakari_list<T: DeserializeOwned>(&self, url: &str) -> Result<Vec<Row<T>>, Error> {
        let mut all: Vec<Row<T>> = Vec::new();
        for _ in 0..PAGES_MAX {
            let marker = all.last().map_or_else(String::new, |last| format!("&marker={}", last.id));
            let Page { rows } =
                self.session.call(Method::GET, &format!("{url}?sort_key=id&sort_dir=asc{marker}"), None).await?;
            if rows.is_empty() {
                return Ok(all);
            }
            all.extend(rows);
        }
        Err(Error::Endless)
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::ErrorBody;
    use super::*;

    #[test]
    fn a_proxy_without_a_backend_shows_absence_and_a_masakari_without_keystone_does_not() {
        let answer = |body: &str| {
            let why = ErrorBody::of(body.as_bytes());
            Error::Status { url: String::new(), status: StatusCode::SERVICE_UNAVAILABLE, why }
        };
        assert!(shows_absence(&answer("<html><body><h1>503 Service Unavailable</h1></body></html>")));
        assert!(!shows_absence(&answer(r#"{"message": "The Keystone service is temporarily unavailable."}"#)));
    }
}
