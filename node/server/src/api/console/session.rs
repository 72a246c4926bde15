//! Sessions: logging in with a one-time link, logging out, and the token against cross-site requests.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use askama::Template;
use axum::Extension;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{AppendHeaders, Html, IntoResponse, Redirect, Response};
use quorumfence_node_pki::identity::Peer;
use quorumfence_raft::{Clock, SystemClock};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use super::cookies::{Cookie, SetCookie};
use crate::api::web::{Credential, Web, lock};
use crate::notify::channel::shortened;
use crate::service::User;
use crate::service::api_tokens::hash;
use crate::service::logins::{Purpose, Recorded, Refusal};

/// After this many refused logins within the window, an address must wait for the window's end.
const FAILURES_MAX: u32 = 10;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

/// Addresses that are remembered. A signature has 256 bits, so guessing from further ones gains nothing.
const ADDRESSES_MAX: usize = 4096;

/// So that a notice fits into a cookie.
const NOTICE_CHARS_MAX: usize = 600;

/// A longer address would not fit into a cookie, and leads to the overview after a login.
const WANTED_BYTES_MAX: usize = 1000;

/// Refused logins by address, and when the first came.
#[derive(Debug, Default)]
pub(in crate::api) struct FailedLogins(Mutex<BTreeMap<IpAddr, (Instant, u32)>>);

/// A logged-in browser.
pub(super) struct Session {
    pub(super) user: User,
    secret: String,
    /// The result of its last action, which any controller may have served.
    pub(super) notice: Option<String>,
}

#[derive(Template)]
#[template(path = "login.html")]
struct LoginPage<'a> {
    base: &'a str,
    has_link: bool,
    has_provider: bool,
    message: &'a str,
}

impl FailedLogins {
    /// Returns the refusal for an address that has to wait.
    pub(super) fn hold(&self, web: &Web, from: IpAddr) -> Option<Response> {
        let mut failures = lock(&self.0);
        failures.retain(|_, (first, _)| first.elapsed() < FAILURE_WINDOW);
        let must_wait = failures.get(&from).is_some_and(|(_, count)| *count >= FAILURES_MAX);
        let message = "Too many logins from your address were refused. Wait a minute.";
        must_wait.then(|| login_page(web, StatusCode::TOO_MANY_REQUESTS, message))
    }

    /// Counts a refused login, and logs its cause.
    pub(super) fn add(&self, from: IpAddr, why: &impl Display) {
        tracing::warn!(%from, why = why.to_string(), "refused a login to the console");
        let mut failures = lock(&self.0);
        if failures.len() < ADDRESSES_MAX || failures.contains_key(&from) {
            failures.entry(from).or_insert((Instant::now(), 0)).1 += 1;
        }
    }
}

impl Session {
    /// Returns the session of a request, or the page that says why it has none.
    pub(super) fn of(web: &Web, headers: &HeaderMap, from: Option<IpAddr>) -> Result<Self, Box<Response>> {
        let message = "You are not logged in, or your login has ended.";
        let Some(secret) = Cookie::Session.get(web, headers) else {
            return Err(login_page(web, StatusCode::UNAUTHORIZED, message).into());
        };
        let refuse = |why: &str| {
            tracing::info!(from = from.map(tracing::field::display), why, "refused a session of the console");
            Box::new(
                ([Cookie::Session.set(web, None)], login_page(web, StatusCode::UNAUTHORIZED, message)).into_response(),
            )
        };
        let user = match web.logins.user(secret, web.login_log().as_deref(), SystemClock.wall()) {
            Ok(user) => user,
            // Anybody can send such a cookie, and would fill the log.
            Err(Refusal::Forged) => return Err(login_page(web, StatusCode::UNAUTHORIZED, message).into()),
            Err(Refusal::Behind) => return Err(catching_up(web).into()),
            Err(why) => return Err(refuse(&why.to_string())),
        };
        let name = user.peer.to_string();
        let mut user = web
            .backend()
            .authenticate(Credential::Session(user))
            .ok_or_else(|| refuse(&format!("{name} was revoked")))?;
        if web.logins.read_only_for(secret).is_some()
            && let Peer::Operator(name) = user.peer
        {
            user = User { peer: Peer::Reader(name), as_of: None };
        }
        let notice = Cookie::Notice.get(web, headers).and_then(|text| web.logins.seal.open(Purpose::Notice, text));
        Ok(Self { user, secret: secret.into(), notice })
    }

    /// Returns the token that each form carries. It does not give the session away.
    pub(super) fn csrf(&self) -> String {
        hex::encode(hash(&format!("csrf {}", self.secret)))
    }

    pub(super) fn has_csrf(&self, given: &str) -> bool {
        self.csrf().as_bytes().ct_eq(given.as_bytes()).into()
    }

    pub(super) async fn log_out(&self, web: &Web) -> Response {
        let recorded = web.logins.log_out(&self.secret, web.login_log().as_deref(), SystemClock.wall()).await;
        let cookie = [Cookie::Session.set(web, None)];
        if recorded == Recorded::NotYet {
            let message = "This browser is logged out. A copy of its cookie would still work at the other controllers \
                           until the quorum is back.";
            return (cookie, login_page(web, StatusCode::ACCEPTED, message)).into_response();
        }
        (cookie, redirect(web, "/")).into_response()
    }
}

/// Returns the cookie that makes the next page show a notice.
pub(super) fn notice(web: &Web, text: &str) -> SetCookie {
    Cookie::Notice.set(web, Some(&web.logins.seal.sign(Purpose::Notice, &shortened(text, NOTICE_CHARS_MAX))))
}

/// Sends the browser to one of the console's own paths.
pub(super) fn redirect(web: &Web, path: &str) -> Redirect {
    Redirect::to(&format!("{}{path}", web.base()))
}

/// Makes the browser remember the page that it was refused, so that a login leads there.
pub(super) fn remember_page(web: &Web, request: &Parts, refusal: Response) -> Response {
    let page = request.uri.path_and_query().map_or("/", |page| page.as_str());
    let is_document = request.headers.get("sec-fetch-dest").is_none_or(|kind| kind == "document");
    let is_visit = request.method == Method::GET && is_document && refusal.status() == StatusCode::UNAUTHORIZED;
    if !is_visit || page.len() > WANTED_BYTES_MAX {
        return refusal;
    }
    (AppendHeaders([Cookie::Wanted.set(web, Some(&hex::encode(page)))]), refusal).into_response()
}

/// Gives a browser its session, and sends it to the page that it had asked for.
pub(super) fn welcome(web: &Web, session: &str, headers: &HeaderMap) -> Response {
    let mut cookies = vec![Cookie::Session.set(web, Some(session))];
    let used = [Cookie::SignOn, Cookie::Wanted].into_iter().filter(|cookie| cookie.get(web, headers).is_some());
    cookies.extend(used.map(|cookie| cookie.set(web, None)));
    let wanted = Cookie::Wanted.get(web, headers).and_then(|page| String::from_utf8(hex::decode(page).ok()?).ok());
    let page = wanted.as_deref().filter(|page| is_own_page(page)).unwrap_or("/");
    (AppendHeaders(cookies), redirect(web, page)).into_response()
}

/// Browsers take `//name` and `/\name` for another site.
fn is_own_page(page: &str) -> bool {
    let begins_with_word = page.strip_prefix('/').is_some_and(|rest| rest.starts_with(char::is_alphanumeric));
    begins_with_word && page.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn is_cross_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin")
}

pub(super) fn login_page(web: &Web, status: StatusCode, message: &str) -> Response {
    let has_provider = web.provider().is_some();
    let page = LoginPage { base: web.base(), has_link: status == StatusCode::OK, has_provider, message };
    (status, Html(page.render().expect("it only writes text"))).into_response()
}

/// The login may well be valid, so the browser keeps it.
fn catching_up(web: &Web) -> Response {
    let message = "This controller is still catching up, and cannot check logins yet. Try again in a moment.";
    login_page(web, StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Only the button uses the link up: chat programs and browsers fetch links ahead of time.
pub(super) async fn offer(State(web): State<Arc<Web>>) -> Response {
    login_page(&web, StatusCode::OK, "This link works once.")
}

pub(super) async fn log_in(
    State(web): State<Arc<Web>>,
    Extension(from): Extension<IpAddr>,
    Path(link): Path<String>,
    headers: HeaderMap,
) -> Response {
    if is_cross_site(&headers) {
        return login_page(&web, StatusCode::FORBIDDEN, "Another site sent this request, so it was refused.");
    }
    if let Some(refusal) = web.failed_logins.hold(&web, from) {
        return refusal;
    }
    match web.logins.redeem(&link, web.login_log().as_deref(), SystemClock.wall()).await {
        Ok((user, session)) => {
            tracing::info!(user = user.peer.to_string(), %from, "logged in to the console");
            welcome(&web, &session, &headers)
        }
        Err(Refusal::Behind) => catching_up(&web),
        Err(why) => {
            web.failed_logins.add(from, &format!("its link: {why}"));
            login_page(&web, StatusCode::UNAUTHORIZED, &format!("This link does not work: {why}."))
        }
    }
}
