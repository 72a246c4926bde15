//! Reads the segments and hosts of a running Masakari, for an import.

use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::catalog::SERVICE_TYPE;
use super::diagnostics::LookupError;
use super::session::Error;
use super::{Nova, PAGES_MAX};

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

impl Nova {
    /// Lists Masakari's segments with their hosts. Without a URL, the catalog's is used.
    pub async fn masakari_segments(&self, url: Option<&str>) -> Result<Vec<Row<Segment>>, LookupError> {
        let url = match url {
            Some(url) => url.into(),
            None => self.session.endpoint_of(SERVICE_TYPE).await?,
        };
        let base = url.split_once("/v1").map_or(url.as_str(), |(base, _)| base).trim_end_matches('/');
        // The catalog may name this cluster already, and importing from it would hide what has changed in Masakari.
        let described =
            self.session.call::<serde_json::Value>(Method::GET, &format!("{base}/openapi.json"), None).await;
        if described
            .is_ok_and(|api| api["info"]["title"].as_str().is_some_and(|title| title.starts_with("Quorumfence")))
        {
            return Err(Error::NotMasakari(base.into()).into());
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
