//! Web console: its routes. A page is a function from a snapshot to a [`page::Page`], which one template renders.

mod advice;
mod chart;
mod cookies;
mod form;
mod forms;
mod navigation;
mod page;
mod pages;
pub(super) mod session;
mod sign_on;
mod submit;

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use quorumfence_node_client::{Exit, Failure};

use self::page::Page;
use self::pages::{
    PageRequest, cluster, downtime, events, findings, hosts, incidents, instances, locations, overview, readiness,
    rules, segments,
};
use super::web::Web;

/// htmx is release 4.0.2 of htmx.org, unchanged, under the Zero-Clause BSD licence.
const ASSETS: [(&str, &str, &str); 4] = [
    ("console.css", "text/css", include_str!("../../assets/console.css")),
    ("console.js", "text/javascript", include_str!("../../assets/console.js")),
    ("htmx.min.js", "text/javascript", include_str!("../../assets/htmx.min.js")),
    ("icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
];

pub(super) fn routes() -> Router<Arc<Web>> {
    let form = |build| {
        get(move |request| submit::show(request, build)).post(move |request, body| submit::act(request, body, build))
    };
    Router::new()
        .route("/", page(overview::show))
        .route("/findings", page(findings::list))
        .route("/findings/{code}/{action}", form(forms::findings::of as forms::Build))
        .route("/findings/{code}/{action}/{subject}", form(forms::findings::of))
        .route("/hosts", page(hosts::list))
        .route("/hosts/{host}", get(async |request: PageRequest| request.respond(hosts::show(&request).await)))
        .route("/hosts/{host}/test", post(submit::read_devices))
        .route("/hosts/{host}/{action}", form(forms::hosts::of))
        .route("/hosts/{host}/devices/{device}/{action}", form(forms::devices::of))
        .route("/hosts/{host}/levels/{level}/vouch", form(forms::devices::vouch))
        .route("/segments", page(segments::list))
        .route("/segments/{segment}/{action}", form(forms::segments::of))
        .route("/locations", page(locations::list))
        .route("/locations/{location}/{action}", form(forms::locations::of))
        .route("/rules", page(rules::list))
        .route("/rules/{rule}/{action}", form(forms::rules::of))
        .route("/instances", page(instances::list))
        .route("/instances/{instance}", page(instances::show))
        .route("/instances/{instance}/{action}", form(forms::instances::of))
        .route("/incidents", page(incidents::list))
        .route("/incidents/{incident}", page(incidents::show))
        .route("/incidents/{incident}/report.md", get(incidents::export))
        .route("/downtime", page(downtime::show))
        .route("/downtime.csv", get(downtime::export))
        .route("/new-host", post(submit::add_host))
        .route("/events", page(events::list))
        .route("/notifications", page(events::notifications))
        .route("/audit", page(events::audit))
        .route("/readiness", get(async |request: PageRequest| request.respond(readiness::show(&request).await)))
        .route("/whatif", page(readiness::what_if))
        .route("/controllers", page(cluster::controllers))
        .route("/controllers/{controller}/{action}", form(forms::cluster::of_controller))
        .route("/settings", get(async |request: PageRequest| request.respond(cluster::settings(&request).await)))
        .route("/targets/{name}/{action}", form(forms::targets::of))
        .route("/new-target/{protocol}", form(forms::targets::create))
        .route("/cluster/{action}", form(forms::cluster::of))
        .route("/demo/{fault}/{subject}", post(submit::break_demo))
        .route("/login/{link}", get(session::offer).post(session::log_in))
        .route("/sso", get(sign_on::start))
        .route(sign_on::CALLBACK, get(sign_on::finish))
        .route("/logout", post(submit::log_out))
        .route("/assets/{name}", get(asset))
        .fallback(async |request: PageRequest| request.respond(Err(not_found("page"))))
}

/// Renders off the runtime's threads, which also run consensus.
fn page(build: fn(&PageRequest) -> Result<Page, Failure>) -> MethodRouter<Arc<Web>> {
    get(async move |request: PageRequest| {
        let rendered = tokio::task::spawn_blocking(move || request.respond(build(&request))).await;
        rendered.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
    })
}

fn not_found(what: &str) -> Failure {
    Failure::new(Exit::NotFound, format!("there is no such {what}; it may have been removed"))
}

async fn asset(Path(name): Path<String>) -> Response {
    match ASSETS.iter().find(|(known, ..)| *known == name) {
        Some((_, kind, text)) => ([(CONTENT_TYPE, *kind), (CACHE_CONTROL, "max-age=300")], *text).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
