//! Service discovery: an endpoint from the catalog, and Nova's API root and microversion from that.

use http_body_util::Full;
use hyper::Request;
use hyper::header::HeaderValue;
use serde::Deserialize;

use super::super::clouds::Selector;
use super::super::messages::CatalogEntry;
use super::super::traffic::Meter;
use super::transport::{parse, send};
use super::{Authenticated, Error};

/// The preferred microversion. From 2.95 on an evacuated instance stays stopped.
const PREFERRED_VERSION: (u32, u32) = (2, 94);

/// The first microversion that paginates migrations.
const VERSION_MIN: (u32, u32) = (2, 59);

/// Where and how Nova is called.
pub(super) struct Api {
    pub(super) url: String,
    pub(super) version: HeaderValue,
    /// The newest microversion that Nova has.
    pub(super) newest: (u32, u32),
}

/// The document of one version, or the list of all.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Versions {
    Version(Version),
    Versions(Vec<Version>),
}

#[derive(Deserialize)]
struct Version {
    #[serde(default)]
    id: String,
    #[serde(default)]
    version: String,
}

/// Returns a service's URL: the first wanted interface's, by default the internal one's before the public one's. Of
/// several regions one must be named.
pub(super) fn endpoint(catalog: &[CatalogEntry], wanted: &Selector) -> Option<String> {
    let is_wanted = |entry: &&CatalogEntry| {
        entry.kind == wanted.service_type.as_deref().unwrap_or("compute")
            && wanted.service_name.as_ref().is_none_or(|name| *name == entry.name)
    };
    let endpoints = catalog.iter().filter(is_wanted).flat_map(|entry| &entry.endpoints);
    let endpoints: Vec<_> = endpoints.filter(|row| wanted.region.is_none() || row.region == wanted.region).collect();
    let first = &endpoints.first()?.region;
    if endpoints.iter().any(|row| row.region != *first) {
        return None;
    }
    let usual = ["internal".to_string(), "public".to_string()];
    let interfaces = if wanted.interfaces.is_empty() { &usual[..] } else { &wanted.interfaces };
    interfaces.iter().find_map(|name| endpoints.iter().find(|row| row.interface == *name)).map(|row| row.url.clone())
}

/// Drops a placeholder for the project, which Nova does not need, and replaces the legacy root, which has no microversions.
pub(super) fn normalised(url: &str) -> String {
    let parts = url.trim_end_matches('/').split('/').filter(|part| !part.ends_with("_id)s"));
    let parts = parts.enumerate().map(|(at, part)| if at > 2 && part == "v2" { "v2.1" } else { part });
    Vec::from_iter(parts).join("/")
}

/// Finds Nova's API below an endpoint, and negotiates the microversion.
pub(super) async fn negotiate(login: &Authenticated, meter: &Meter) -> Result<Api, Error> {
    let read = async |root: &str| {
        let url = format!("{root}/");
        let request = Request::get(&url).header("X-Auth-Token", &login.token).body(Full::default());
        parse::<Versions>(&url, send(&login.http_client, meter, request.map_err(|_| Error::Catalog)?).await?.body())
    };
    // Older catalogs name the project behind the version.
    let base = login.endpoint.split_once("/v2.1").map(|(base, _)| base);
    let root = base.map_or_else(|| login.endpoint.clone(), |base| format!("{base}/v2.1"));
    let found = match (read(&root).await, base) {
        // Some pipelines want a token here, and then refuse one with access rules. The list of versions is open.
        (Err(error), Some(base)) if error.is_unauthorized() => read(base).await.map_err(|_| error)?,
        (found, _) => found?,
    };
    let (url, newest) = match found {
        Versions::Version(one) => (login.endpoint.clone(), one.version),
        Versions::Versions(all) => {
            let newest = all.into_iter().find(|row| row.id == "v2.1").map(|row| row.version).unwrap_or_default();
            (base.map_or_else(|| format!("{root}/v2.1"), |_| login.endpoint.clone()), newest)
        }
    };
    let numbers = newest.split_once('.').and_then(|(major, minor)| Some((major.parse().ok()?, minor.parse().ok()?)));
    let Some(numbers) = numbers.filter(|numbers| *numbers >= VERSION_MIN) else { return Err(Error::TooOld(newest)) };
    let (major, minor) = numbers.min(PREFERRED_VERSION);
    Ok(Api {
        url,
        version: format!("compute {major}.{minor}").try_into().map_err(|_| Error::Catalog)?,
        newest: numbers,
    })
}

#[cfg(test)]
mod tests {
    use super::super::super::messages::Endpoint;
    use super::*;

    fn catalog(endpoints: &[(&str, &str, &str)]) -> Vec<CatalogEntry> {
        let endpoint = |(region, interface, url): &(&str, &str, &str)| Endpoint {
            region: Some((*region).into()),
            interface: (*interface).into(),
            url: (*url).into(),
        };
        let entry = |kind: &str, endpoints| CatalogEntry { kind: kind.into(), name: String::new(), endpoints };
        vec![
            entry("image", vec![endpoint(&("one", "internal", "glance"))]),
            entry("compute", endpoints.iter().map(endpoint).collect()),
        ]
    }

    #[test]
    fn the_internal_endpoint_of_the_one_region_is_taken_unless_another_is_named() {
        let one = catalog(&[("one", "public", "p"), ("one", "internal", "i"), ("one", "admin", "a")]);
        let two = catalog(&[("one", "public", "p"), ("two", "public", "q")]);
        let found = |catalog, region: Option<&str>, interfaces: &[&str]| {
            let interfaces = interfaces.iter().map(ToString::to_string).collect();
            endpoint(catalog, &Selector { region: region.map(Into::into), interfaces, ..Selector::default() })
        };
        assert_eq!(found(&one, None, &[]).as_deref(), Some("i"));
        assert_eq!(found(&one, Some("one"), &["other", "public"]).as_deref(), Some("p"));
        assert_eq!(found(&one, Some("two"), &[]), None);
        assert_eq!(found(&two, None, &[]), None, "it could be either");
        assert_eq!(found(&two, Some("two"), &[]).as_deref(), Some("q"));
    }

    #[test]
    fn legacy_roots_and_placeholders_are_replaced() {
        assert_eq!(normalised("http://v2/v2/%(tenant_id)s"), "http://v2/v2.1");
        assert_eq!(normalised("http://nova/compute/v2.1/5f1c/"), "http://nova/compute/v2.1/5f1c");
    }
}
