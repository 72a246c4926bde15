//! The console's pages, and the request that each is made for.

pub(super) mod cluster;
pub(super) mod downtime;
pub(super) mod events;
pub(super) mod findings;
mod fleet;
pub(super) mod hosts;
pub(super) mod incidents;
pub(super) mod instances;
mod listing;
pub(super) mod locations;
pub(super) mod overview;
mod present;
pub(super) mod readiness;
pub(super) mod rules;
pub(super) mod segments;
mod servers;

use std::net::IpAddr;
use std::sync::Arc;

use askama::Template;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use quorumfence_machine::{Cluster, Host, Instance};
use quorumfence_node_client::{Exit, Failure};

use super::cookies::Cookie;
use super::form::{Field, Kind};
use super::navigation::Navigation;
use super::not_found;
use super::page::{Action, ActionKind, Block, Body, Cell, Page, Tone, sentence, time};
use super::session::{self, Session};
use crate::api::web::call::Parameters;
use crate::api::web::{Web, status_of};
use crate::service::snapshot::Snapshot;

/// Rows of a table on one page.
const ROWS_MAX: usize = 100;

/// A request of a logged-in user.
pub(super) struct PageRequest {
    pub(super) web: Arc<Web>,
    pub(super) session: Session,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) uri: Uri,
    pub(super) parameters: Parameters,
    pub(super) is_cross_site: bool,
    query: Parameters,
    /// The page is fetched again by itself.
    is_update: bool,
    is_get: bool,
}

#[derive(Template)]
#[template(path = "page.html")]
struct Layout<'a> {
    page: Page,
    /// What stands before each of the console's paths.
    base: &'a str,
    cluster: &'a str,
    armed: Cell,
    stale: Option<String>,
    notice: Option<String>,
    navigation: Navigation,
    /// The words before the title of the tab.
    alarm: String,
    /// Which guests are down, unless the page begins with that itself.
    down: Option<String>,
    user: String,
    may_change: bool,
    csrf: String,
    source: String,
    /// The page's own address, if it updates.
    live: Option<String>,
    /// The link that pauses or resumes the updates.
    pause: Option<Action>,
}

impl Layout<'_> {
    fn help(&self, message: &str) -> super::advice::Help {
        message.into()
    }
}

impl FromRequestParts<Arc<Web>> for PageRequest {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, web: &Arc<Web>) -> Result<Self, Response> {
        let from = parts.extensions.get::<IpAddr>().copied();
        let session =
            Session::of(web, &parts.headers, from).map_err(|refusal| session::remember_page(web, parts, *refusal))?;
        // The change that the notice is about may have gone through another controller.
        if session.notice.is_some() && !parts.headers.contains_key("hx-request") {
            web.expire_snapshot().await;
        }
        let parameters =
            Path::<Parameters>::from_request_parts(parts, web).await.map(|path| path.0).unwrap_or_default();
        Ok(Self {
            web: Arc::clone(web),
            snapshot: web.page_snapshot(&session.user).await,
            query: form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect(),
            uri: parts.uri.clone(),
            is_cross_site: session::is_cross_site(&parts.headers),
            is_update: parts.headers.contains_key("hx-request"),
            is_get: parts.method == Method::GET,
            session,
            parameters,
        })
    }
}

impl PageRequest {
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn query(&self, name: &str) -> &str {
        self.query.get(name).map_or("", |value| value.trim())
    }

    pub(super) fn cluster(&self) -> Result<&Cluster, Failure> {
        let none = || {
            Failure::new(Exit::Unreachable, "this controller has no state yet; add it with 'quorumfence member add'")
        };
        self.snapshot.state.cluster().ok_or_else(none)
    }

    pub(super) fn host(&self) -> Result<&Host, Failure> {
        self.parameter("host")
            .parse()
            .ok()
            .and_then(|id| self.snapshot.state.host(&id))
            .ok_or_else(|| not_found("host"))
    }

    pub(super) fn instance(&self) -> Result<&Instance, Failure> {
        let found = self.parameter("instance").parse().ok().and_then(|id| self.snapshot.state.instance(&id));
        found.ok_or_else(|| not_found("guest"))
    }

    /// Returns a field of the page's search, with what the query has for it.
    fn search(&self, field: Field) -> Field {
        let value = self.query(field.name).to_string();
        field.value(value)
    }

    fn search_text(&self, name: &'static str, label: &str) -> Field {
        self.search(Field::new(name, label, Kind::Text))
    }

    fn search_choice(
        &self,
        name: &'static str,
        label: &str,
        choices: impl IntoIterator<Item = impl ToString>,
    ) -> Field {
        let choices = std::iter::once(String::new()).chain(choices.into_iter().map(|choice| choice.to_string()));
        self.search(Field::choice(name, label, choices))
    }

    /// Returns this page's address with some values of the query replaced.
    fn with_query(&self, values: &[(&str, &str)]) -> String {
        let others = self.query.iter().filter(|(key, _)| values.iter().all(|(name, _)| name != key));
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(others).extend_pairs(values).finish();
        format!("{}?{query}", self.uri.path())
    }

    pub(super) fn respond(&self, page: Result<Page, Failure>) -> Response {
        match page {
            Ok(page) if page.filter.iter().any(|field| field.error.is_some()) => {
                self.render(StatusCode::BAD_REQUEST, page)
            }
            Ok(page) => self.render(StatusCode::OK, page),
            Err(failure) => self.refuse(status_of(&failure), &failure.message, &failure.causes),
        }
    }

    pub(super) fn refuse(&self, status: StatusCode, why: &str, causes: &[String]) -> Response {
        let block = Block::new("", Body::Notes(vec![Tone::Bad.cell(sentence(why)).advise(causes.join("; "))]));
        self.render(
            status,
            Page { is_still: true, ..Page::new(status.canonical_reason().unwrap_or("Error"), vec![block]) },
        )
    }

    pub(super) fn render(&self, status: StatusCode, page: Page) -> Response {
        let (snapshot, path) = (&self.snapshot, self.uri.path());
        let cluster = snapshot.state.cluster();
        let headline = present::headline(snapshot);
        let has_headline =
            page.blocks.iter().any(|block| matches!(&block.body, Body::Present(own, ..) if own.text == headline.text));
        let (is_paused, may_update) = (self.query("live") == "off", !page.is_still && self.is_get);
        let (text, next) = if is_paused { ("Resume updates", "on") } else { ("Pause updates", "off") };
        let stale = format!(
            "Stale: {} reaches no quorum. This is its own copy, which may be out of date. Nothing can be changed or fenced \
             through it until a majority of the controllers is back.",
            snapshot.controller
        );
        let layout = Layout {
            base: self.web.base(),
            cluster: cluster.map_or("", |cluster| &cluster.name),
            armed: overview::armed(snapshot),
            stale: snapshot.is_stale.then_some(stale),
            notice: self.session.notice.clone().filter(|_| !self.is_update),
            navigation: Navigation::at(path),
            alarm: present::alarm(snapshot),
            down: if headline.tone == Tone::Bad && !has_headline { Some(headline.text) } else { None },
            user: quorumfence_machine::Actor::from(self.session.user.peer.clone()).to_string(),
            may_change: self.session.user.is_operator(),
            csrf: self.session.csrf(),
            source: format!("{} at {} UTC", snapshot.controller, time(snapshot.taken)),
            live: (may_update && !is_paused).then(|| self.with_query(&[("live", "on")])),
            pause: may_update.then(|| ActionKind::Look.to(text, self.with_query(&[("live", next)]))),
            page,
        };
        let shown = layout.notice.as_ref().map(|_| [Cookie::Notice.set(&self.web, None)]);
        (status, shown, Html(layout.render().expect("it only writes text"))).into_response()
    }
}
