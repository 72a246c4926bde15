//! The console's cookies.

use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderName};

use crate::api::web::Web;
use crate::service::api_tokens::hash;

#[derive(Debug, Clone, Copy)]
pub(super) enum Cookie {
    Session,
    /// The result of the last action, until a page has shown it.
    Notice,
    /// A single sign-on that is under way.
    SignOn,
    /// The page that was asked for without a login.
    Wanted,
}

pub(super) type SetCookie = (HeaderName, String);

impl Cookie {
    /// Browsers share cookies between the ports of a host, so the name differs for each address of a console.
    fn name(self, web: &Web) -> String {
        let prefix = match (web.logins.url.starts_with("https:"), web.base()) {
            (false, _) => "",
            // Browsers take this prefix only for a cookie of the whole host.
            (true, "") => "__Host-",
            (true, _) => "__Secure-",
        };
        let suffix = match self {
            Self::Session => "",
            Self::Notice => "-notice",
            Self::SignOn => "-sign-on",
            Self::Wanted => "-wanted",
        };
        format!("{prefix}quorumfence-{}{suffix}", hex::encode(&hash(&web.logins.url)[..4]))
    }

    pub(super) fn get<'a>(self, web: &Web, headers: &'a HeaderMap) -> Option<&'a str> {
        let name = self.name(web);
        // Other sites of this domain may set cookies in any encoding.
        let all = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        all.filter_map(|cookie| str::from_utf8(cookie).ok())
            .find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))
    }

    /// Returns the header that sets it, or removes it for `None`.
    pub(super) fn set(self, web: &Web, value: Option<&str>) -> SetCookie {
        let secure = if web.logins.url.starts_with("https:") { "; Secure" } else { "" };
        let path = if web.base().is_empty() { "/" } else { web.base() };
        let seconds = match (self, value) {
            (_, None) => Some(0),
            (Self::Notice, _) => Some(60),
            (Self::Wanted, _) => Some(600),
            // A screen on a wall keeps its login when its browser restarts.
            (Self::Session, Some(session)) => web.logins.read_only_for(session).map(|lasts| lasts.0.div_ceil(1000)),
            (Self::SignOn, _) => None,
        };
        let life = seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
        let pair = format!("{}={}", self.name(web), value.unwrap_or_default());
        (SET_COOKIE, format!("{pair}; Path={path}; HttpOnly; SameSite=Lax{secure}{life}"))
    }
}
