//! Registers the Instance HA service and its endpoints in Keystone's catalog.

use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Nova;
use super::diagnostics::LookupError;

/// The service type of Masakari's API.
pub(super) const SERVICE_TYPE: &str = "instance-ha";

/// An endpoint that the catalog should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Registration {
    /// `public`, `internal` or `admin`.
    pub interface: &'static str,
    /// Its URL.
    pub url: String,
    /// The URL that the catalog had before.
    pub previous: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    #[serde(default)]
    interface: String,
    #[serde(default)]
    region_id: Option<String>,
    #[serde(default)]
    url: String,
}

#[derive(Deserialize)]
struct Rows {
    #[serde(alias = "services", alias = "endpoints")]
    rows: Vec<Row>,
}

#[derive(Deserialize)]
struct CreatedService {
    service: Row,
}

impl Nova {
    /// Makes the catalog name these endpoints in a region, by default Nova's. Fills in what it named before.
    ///
    /// With `apply` off nothing is changed.
    pub async fn register(
        &self,
        wanted: &mut [Registration],
        region: Option<&str>,
        apply: bool,
    ) -> Result<(), LookupError> {
        let (keystone, session) = (self.session.keystone_url().await?, &self.session);
        let region = if region.is_some() { region.map(String::from) } else { session.region().await? };
        let services = format!("{keystone}/services");
        let Rows { rows } = session.call(Method::GET, &format!("{services}?type={SERVICE_TYPE}"), None).await?;
        let service = match rows.into_iter().next() {
            Some(service) => service.id,
            None if apply => {
                let body = json!({"service": {"type": SERVICE_TYPE, "name": "masakari", "description": "Instance HA by Quorumfence"}});
                session.call::<CreatedService>(Method::POST, &services, Some(&body)).await?.service.id
            }
            None => return Ok(()),
        };
        let endpoints = format!("{keystone}/endpoints");
        let Rows { rows } = session.call(Method::GET, &format!("{endpoints}?service_id={service}"), None).await?;
        for Registration { interface, url, previous } in wanted {
            let known = rows.iter().find(|row| row.interface == *interface && row.region_id == region);
            *previous = known.map(|row| row.url.clone());
            if apply && previous.as_ref() != Some(url) {
                let body = json!({"endpoint": {"service_id": service, "interface": interface, "region_id": region, "url": url}});
                let (method, to) = known.map_or((Method::POST, endpoints.clone()), |row| {
                    (Method::PATCH, format!("{endpoints}/{}", row.id))
                });
                let _: serde::de::IgnoredAny = session.call(method, &to, Some(&body)).await?;
            }
        }
        Ok(())
    }
}
