//! Sessions: logging in with a one-time link, the cookie, and the token against cross-site requests.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use askama::Template;
use axum::Extension;
use axum::extract::{Path, State};
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use crate::api::web::{Credential, Web, lock};
use crate::service::User;
use crate::service::api_tokens::hash;

/// After this many wrong links within the window, an address must wait for the window's end.
const FAILURES_MAX: u32 = 10;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

/// Addresses that are remembered. A link has 256 bits, so guessing from further ones gains nothing.
const ADDRESSES_MAX: usize = 4096;

/// Wrong links by address, and when the first came.
#[derive(Debug, Default)]
pub(in crate::api) struct FailedLogins(Mutex<BTreeMap<IpAddr, (Instant, u32)>>);

/// A logged-in browser.
pub(super) struct Session {
    pub(super) user: User,
    pub(super) secret: String,
}

#[derive(Template)]
#[template(path = "login.html")]
struct LoginPage<'a> {
    base: &'a str,
    has_link: bool,
    message: &'a str,
}

impl Session {
    pub(super) fn of(web: &Web, headers: &HeaderMap) -> Option<Self> {
        let name = cookie_name(web);
        let mut cookies =
            headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
        let secret = cookies.find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))?;
        let user = web.logins.user(secret, SystemTime::now())?;
        Some(Self { user: web.backend().authenticate(Credential::Session(user))?, secret: secret.into() })
    }

    /// Returns the token that each form carries. It does not give the session away.
    pub(super) fn csrf(&self) -> String {
        hex::encode(hash(&format!("csrf {}", self.secret)))
    }

    pub(super) fn has_csrf(&self, given: &str) -> bool {
        self.csrf().as_bytes().ct_eq(given.as_bytes()).into()
    }
}

/// Browsers share cookies between the ports of a host, so the name differs for each console.
fn cookie_name(web: &Web) -> String {
    let prefix = match (web.logins.url.starts_with("https:"), web.base()) {
        (false, _) => "",
        // Browsers take this prefix only for a cookie of the whole host.
        (true, "") => "__Host-",
        (true, _) => "__Secure-",
    };
    format!("{prefix}quorumfence-{}", hex::encode(&hash(&web.logins.url)[..4]))
}

pub(super) fn cookie(web: &Web, secret: Option<&str>) -> [(axum::http::HeaderName, String); 1] {
    let secure = if web.logins.url.starts_with("https:") { "; Secure" } else { "" };
    let (name, ended) = (cookie_name(web), if secret.is_none() { "; Max-Age=0" } else { "" });
    let path = if web.base().is_empty() { "/" } else { web.base() };
    [(SET_COOKIE, format!("{name}={}; Path={path}; HttpOnly; SameSite=Lax{secure}{ended}", secret.unwrap_or_default()))]
}

/// Sends the browser to one of the console's own paths.
pub(super) fn redirect(web: &Web, path: &str) -> Redirect {
    Redirect::to(&format!("{}{path}", web.base()))
}

pub(super) fn is_cross_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin")
}

pub(super) fn login_page(web: &Web, status: StatusCode, message: &str) -> Response {
    let page = LoginPage { base: web.base(), has_link: status == StatusCode::OK, message };
    (status, Html(page.render().expect("it only writes text"))).into_response()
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
    let mut failures = lock(&web.failed_logins.0);
    failures.retain(|_, (first, _)| first.elapsed() < FAILURE_WINDOW);
    if failures.get(&from).is_some_and(|(_, count)| *count >= FAILURES_MAX) {
        return login_page(
            &web,
            StatusCode::TOO_MANY_REQUESTS,
            "Too many wrong links came from your address. Wait a minute.",
        );
    }
    let Some(secret) = web.logins.redeem(&link, SystemTime::now()) else {
        tracing::warn!(%from, "refused a login: its link was used already, has expired, or is another controller's");
        if failures.len() < ADDRESSES_MAX || failures.contains_key(&from) {
            failures.entry(from).or_insert((Instant::now(), 0)).1 += 1;
        }
        return login_page(
            &web,
            StatusCode::UNAUTHORIZED,
            "This link was used already, has expired, or is for another controller.",
        );
    };
    let user = web.logins.user(&secret, SystemTime::now()).map(|user| user.peer.to_string());
    tracing::info!(user, %from, "logged in to the console");
    (cookie(&web, Some(&secret)), redirect(&web, "/")).into_response()
}
