//! The list of extensions, which Masakari's clients may ask for.

use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::Json;
use super::fault::Fault;

/// Names and what they do, by alias.
const EXTENSIONS: [(&str, &str, &str); 6] = [
    ("extensions", "Extensions", "Extension information."),
    ("notifications", "Notifications", "Notifications of monitors."),
    ("os-hosts", "Hosts", "Hosts of a failover segment."),
    ("segments", "Segments", "Failover segments."),
    ("versions", "Versions", "API version information."),
    ("vmoves", "VMoves", "Instances that a recovery moves."),
];

#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Extension {
    name: &'static str,
    alias: &'static str,
    description: &'static str,
    namespace: &'static str,
    updated: &'static str,
    links: [(); 0],
}

#[derive(Debug, Deserialize)]
pub(super) struct PathParams {
    alias: String,
}

pub(super) fn aliases() -> Vec<&'static str> {
    all().map(|extension| extension.alias).collect()
}

fn all() -> impl Iterator<Item = Extension> {
    EXTENSIONS.into_iter().map(|(alias, name, description)| Extension {
        name,
        alias,
        description,
        namespace: "",
        updated: "",
        links: [],
    })
}

pub(super) async fn list() -> Response {
    Json([("extensions", all().collect::<Vec<_>>())]).into_response()
}

pub(super) async fn show(Path(PathParams { alias }): Path<PathParams>) -> Result<Response, Fault> {
    let extension = all().find(|extension| extension.alias == alias);
    let extension = extension.ok_or_else(|| Fault::missing(format!("Extension with name {alias} does not exist")))?;
    Ok(Json([("extension", extension)]).into_response())
}
