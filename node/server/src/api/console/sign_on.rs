//! Single sign-on: the redirect to the provider, and the browser's return.
//!
//! The flow's only state is a signed cookie, so the browser may return to any controller.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use quorumfence_machine::{LoginEnd, WallMillis};
use quorumfence_raft::{Clock, SystemClock};
use serde::{Deserialize, Serialize};

use super::cookies::Cookie;
use super::session::{Session, login_page, redirect, welcome};
use crate::api::web::Web;
use crate::api::web::call::Parameters;
use crate::api::web::sso::{Error, Flow, Provider};
use crate::notify::channel::shortened;
use crate::service::User;
use crate::service::logins::{Basis, LINK_LIFE, Purpose, random_id};

pub(super) const CALLBACK: &str = "/sso/callback";

/// Characters of a provider's error that are shown.
const ERROR_CHARS_MAX: usize = 300;

/// Logins that one browser can have under way, as when it restores its tabs.
const TABS_MAX: usize = 8;

#[derive(Serialize, Deserialize)]
struct SignOn {
    id: [u8; 16],
    expires: WallMillis,
}

impl SignOn {
    fn flow(&self, web: &Web) -> Flow {
        let state = hex::encode(self.id);
        Flow {
            callback: format!("{}{CALLBACK}", web.logins.url),
            nonce: web.logins.seal.derive(Purpose::Nonce, &state),
            code_verifier: web.logins.seal.derive(Purpose::CodeVerifier, &state),
            state,
        }
    }
}

/// Returns the logins that this browser has begun, newest first.
fn under_way(web: &Web, headers: &HeaderMap) -> Vec<SignOn> {
    let signed = Cookie::SignOn.get(web, headers).unwrap_or_default().split('|').take(TABS_MAX);
    signed.filter_map(|one| web.logins.seal.open(Purpose::SignOn, one)).collect()
}

/// Returns the provider, or the page for a request that does not get to it.
fn provider(web: &Web, from: IpAddr) -> Result<Arc<Provider>, Box<Response>> {
    if let Some(refusal) = web.failed_logins.hold(web, from) {
        return Err(refusal.into());
    }
    web.provider()
        .ok_or_else(|| login_page(web, StatusCode::NOT_FOUND, "This controller has no single sign-on.").into())
}

fn failure(web: &Web, from: IpAddr, error: &Error) -> Response {
    let status = match error {
        // It does not count against the address, whose user needs `console login` now.
        Error::Unavailable(why) => {
            tracing::warn!(%from, why, "the provider of single sign-on cannot be used");
            StatusCode::BAD_GATEWAY
        }
        Error::Refused(_) => {
            web.failed_logins.add(from, error);
            StatusCode::FORBIDDEN
        }
    };
    login_page(web, status, &format!("Single sign-on failed: {error}."))
}

pub(super) async fn start(
    State(web): State<Arc<Web>>,
    Extension(from): Extension<IpAddr>,
    headers: HeaderMap,
) -> Response {
    let provider = match provider(&web, from) {
        Ok(provider) => provider,
        Err(refusal) => return *refusal,
    };
    let sign_on = SignOn { id: random_id(), expires: WallMillis(SystemClock.wall().0.saturating_add(LINK_LIFE.0)) };
    match provider.authorization_url(sign_on.flow(&web)).await {
        Ok(url) => {
            let newest = [sign_on].into_iter().chain(under_way(&web, &headers)).take(TABS_MAX);
            let signed = Vec::from_iter(newest.map(|one| web.logins.seal.sign(Purpose::SignOn, &one)));
            let cookie = Cookie::SignOn.set(&web, Some(&signed.join("|")));
            ([cookie], Redirect::to(&url)).into_response()
        }
        Err(error) => failure(&web, from, &error),
    }
}

pub(super) async fn finish(
    State(web): State<Arc<Web>>,
    Extension(from): Extension<IpAddr>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let provider = match provider(&web, from) {
        Ok(provider) => provider,
        Err(refusal) => return *refusal,
    };
    // Another tab has finished first.
    if under_way(&web, &headers).is_empty() && Session::of(&web, &headers, Some(from)).is_ok() {
        return redirect(&web, "/").into_response();
    }
    let query: Parameters = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect();
    match log_in(&web, provider, from, &query, &headers).await {
        Ok(session) => welcome(&web, &session, &headers),
        Err(error) => failure(&web, from, &error),
    }
}

/// Returns the new session.
async fn log_in(
    web: &Web,
    provider: Arc<Provider>,
    from: IpAddr,
    query: &Parameters,
    headers: &HeaderMap,
) -> Result<String, Error> {
    // Otherwise somebody could send this browser here with a code of their own.
    let is_this_one = |sign_on: &SignOn| query.get("state") == Some(&hex::encode(sign_on.id));
    let Some(sign_on) = under_way(web, headers).into_iter().find(is_this_one) else {
        return Err(Error::Refused("this browser has not begun that login, or has finished it; begin again".into()));
    };
    if SystemClock.wall() >= sign_on.expires {
        return Err(Error::Refused("it has expired; begin again".into()));
    }
    let Some(code) = query.get("code") else {
        let words = Vec::from_iter(["error", "error_description"].iter().filter_map(|key| query.get(*key).cloned()));
        return Err(Error::Refused(format!(
            "the provider answered {:?}",
            shortened(&words.join(": "), ERROR_CHARS_MAX)
        )));
    };
    let person = provider.identify(sign_on.flow(web), code.clone()).await?;

    let log = web.login_log();
    // A revocation ends the logins that began before it. Without a shared log it ends all, also later ones.
    let user = User { peer: person.peer, as_of: Some(log.as_ref().map(|log| log.applied()).unwrap_or_default()) };
    let used = LoginEnd { user: user.peer.clone().into(), ticket: sign_on.id, expires: sign_on.expires };
    let basis = Basis::Group(person.grant);
    let session = web.logins.begin(&user, used, basis, log.as_deref(), SystemClock.wall()).await;
    let session = session.map_err(|why| Error::Refused(why.to_string()))?;
    tracing::info!(user = user.peer.to_string(), subject = person.subject, %from, "logged in to the console by single sign-on");
    Ok(session)
}
