//! Reverse proxies: the path below which the console is served, and the client's address behind a proxy.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Uri};
use axum::middleware::map_request_with_state;
use ipnet::IpNet;
use tokio::time::Instant;

use super::lock;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// Anybody can send the header, so its refusal is logged at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

struct Entrance {
    prefix: String,
    proxies: Vec<IpNet>,
    warned_at: Mutex<Option<Instant>>,
}

/// Returns the path of a URL, without a slash at the end.
pub(super) fn path_of(url: &str) -> &str {
    let without_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    without_scheme.find('/').map_or("", |at| without_scheme[at..].trim_end_matches('/'))
}

/// Serves the routes with and without the prefix, because some proxies remove it and others do not.
pub(super) fn behind(routes: Router, prefix: &str, proxies: Vec<IpNet>) -> Router {
    let entrance = Arc::new(Entrance { prefix: prefix.into(), proxies, warned_at: Mutex::default() });
    Router::new().fallback_service(routes).layer(map_request_with_state(entrance, enter))
}

async fn enter(State(entrance): State<Arc<Entrance>>, mut request: Request) -> Request {
    if let Some(uri) = without_prefix(request.uri(), &entrance.prefix) {
        *request.uri_mut() = uri;
    }
    let Some(peer) = request.extensions().get::<IpAddr>().copied() else { return request };
    match client_address(peer, request.headers(), &entrance.proxies) {
        Ok(client) => {
            request.extensions_mut().insert(client);
        }
        Err(why) => entrance.warn(peer, why),
    }
    request
}

impl Entrance {
    fn warn(&self, peer: IpAddr, why: &str) {
        let mut warned_at = lock(&self.warned_at);
        if warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(%peer, "refused an X-Forwarded-For header, so the sender counts as the client: {why}");
        }
    }
}

fn without_prefix(uri: &Uri, prefix: &str) -> Option<Uri> {
    let rest = uri.path().strip_prefix(prefix).filter(|_| !prefix.is_empty())?;
    let path = if rest.is_empty() { "/" } else { rest.starts_with('/').then_some(rest)? };
    uri.query().map_or_else(|| path.parse(), |query| format!("{path}?{query}").parse()).ok()
}

/// Each proxy appends the address that called it. What stands before the last stranger may be that one's invention.
fn client_address(peer: IpAddr, headers: &HeaderMap, proxies: &[IpNet]) -> Result<IpAddr, &'static str> {
    let mut client = peer.to_canonical();
    if headers.contains_key(FORWARDED_FOR) && !is_proxy(client, proxies) {
        return Err("it is not in console_proxies; add it there if it is your proxy");
    }
    let lines = headers.get_all(FORWARDED_FOR).iter().rev();
    for entry in lines.flat_map(|line| line.to_str().unwrap_or_default().rsplit(',')) {
        let address: IpAddr = entry.trim().parse().map_err(|_| "the header holds something that is no IP address")?;
        client = address.to_canonical();
        if !is_proxy(client, proxies) {
            break;
        }
    }
    Ok(client)
}

fn is_proxy(address: IpAddr, proxies: &[IpNet]) -> bool {
    proxies.iter().any(|network| network.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_prefix_is_removed() {
        assert_eq!(["https://a:1", "https://a/", "http://a/ha/q/"].map(path_of), ["", "", "/ha/q"]);
        for (uri, rest) in [
            ("/ha", Some("/")),
            ("/ha?live=off", Some("/?live=off")),
            ("/ha/hosts?name=/ha", Some("/hosts?name=/ha")),
            ("/hand", None),
            ("/hosts", None),
        ] {
            let found = without_prefix(&uri.parse().unwrap(), "/ha").map(|uri| uri.to_string());
            assert_eq!(found.as_deref(), rest, "{uri}");
        }
    }

    #[test]
    fn the_client_is_the_last_address_that_is_no_configured_proxy() {
        let proxies = ["192.0.2.0/30".parse().unwrap()];
        for (peer, lines, client) in [
            ("198.51.100.9", &[][..], Some("198.51.100.9")),
            ("198.51.100.9", &["203.0.113.1"], None),
            ("192.0.2.1", &[], Some("192.0.2.1")),
            ("::ffff:192.0.2.1", &["forged, 203.0.113.1, 192.0.2.2"], Some("203.0.113.1")),
            ("192.0.2.1", &["203.0.113.66", "2001:db8::1"], Some("2001:db8::1")),
            ("192.0.2.1", &["unknown"], None),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, line.parse().unwrap());
            }
            let found = client_address(peer.parse().unwrap(), &headers, &proxies).ok();
            assert_eq!(found.map(|address| address.to_string()).as_deref(), client, "{peer} {lines:?}");
        }
    }
}
