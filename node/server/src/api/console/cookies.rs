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
        };
        format!("{prefix}quorumfence-{}{suffix}", hex::encode(&hash(&web.logins.url)[..4]))
    }

    pub(super) fn get<'a>(self, web: &Web, headers: &'a HeaderMap) -> Option<&'a str> {
        let name = self.name(web);
        let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
        lines.flat_map(|line| line.split(';')).find_map(|cookie| cookie.trim().strip_prefix(&name)?.strip_prefix('='))
    }

    /// Returns the header that sets it, or removes it for `None`.
    pub(super) fn set(self, web: &Web, value: Option<&str>) -> SetCookie {
        let secure = if web.logins.url.starts_with("https:") { "; Secure" } else { "" };
        let path = if web.base().is_empty() { "/" } else { web.base() };
        let life = match self {
            _ if value.is_none() => "; Max-Age=0",
            Self::Notice => "; Max-Age=60",
            Self::Session | Self::SignOn => "",
        };
        let pair = format!("{}={}", self.name(web), value.unwrap_or_default());
        (SET_COOKIE, format!("{pair}; Path={path}; HttpOnly; SameSite=Lax{secure}{life}"))
    }
}
