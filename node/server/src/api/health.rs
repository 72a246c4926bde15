//! Monitoring endpoints over plain HTTP: Kubernetes-style `/livez` and `/readyz`, and `/metrics`.
//!
//! They are unauthenticated and read-only. They reveal host names and health, but no secrets.

mod agent;
mod controller;

use std::fmt::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use quorumfence_node_pki::current::CurrentIdentity;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::metrics;

/// Responses are cached this long: each costs a quorum read or a scan of all hosts, and requests are not rate limited.
const CACHE_TTL: Duration = Duration::from_millis(100);

/// The result of one health check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The expected condition.
    pub name: &'static str,
    /// Why it failed; `None` if it passed.
    pub failure: Option<String>,
}

/// A process with health checks and metrics.
///
/// Both checks MUST return within a few seconds, whatever hangs.
pub trait Monitored: Send + Sync + 'static {
    /// Checks that this process makes progress, regardless of its peers. A supervisor may restart it otherwise.
    fn live(&self) -> impl Future<Output = Vec<Check>> + Send;

    /// Checks that this process can serve now.
    fn ready(&self) -> impl Future<Output = Vec<Check>> + Send;

    /// Returns its metrics as OpenMetrics text.
    fn metrics(&self) -> String;
}

/// Returns the monitoring routes.
pub fn routes<W: Monitored>(process: Arc<W>) -> Router {
    let state = HealthState { process, live: Cached::default(), ready: Cached::default(), metrics: Cached::default() };
    Router::new()
        .route("/livez", get(live::<W>))
        .route("/readyz", get(ready::<W>))
        .route("/metrics", get(scrape::<W>))
        .with_state(Arc::new(state))
}

/// A process with the cached response of each endpoint.
struct HealthState<W> {
    process: Arc<W>,
    live: Cached<Vec<Check>>,
    ready: Cached<Vec<Check>>,
    metrics: Cached<String>,
}

/// A cached value and its time. Concurrent requests share one refresh.
struct Cached<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Cached<T> {
    /// Returns the cached value if it is fresh, or else refreshes it.
    async fn get_or_refresh(&self, fresh: Duration, refresh: impl Future<Output = T>) -> T {
        let mut cached = self.0.lock().await;
        if let Some((at, answer)) = &*cached
            && at.elapsed() < fresh
        {
            return answer.clone();
        }
        let answer = refresh.await;
        *cached = Some((Instant::now(), answer.clone()));
        answer
    }
}

async fn live<W: Monitored>(State(state): State<Arc<HealthState<W>>>, RawQuery(query): RawQuery) -> Answer {
    answer(&state.live.get_or_refresh(CACHE_TTL, state.process.live()).await, query.as_deref())
}

async fn ready<W: Monitored>(State(state): State<Arc<HealthState<W>>>, RawQuery(query): RawQuery) -> Answer {
    answer(&state.ready.get_or_refresh(CACHE_TTL, state.process.ready()).await, query.as_deref())
}

async fn scrape<W: Monitored>(State(state): State<Arc<HealthState<W>>>, headers: HeaderMap) -> Response {
    let text = state.metrics.get_or_refresh(CACHE_TTL, async { state.process.metrics() }).await;
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (media_type, text) = metrics::negotiated(accept, text);
    ([(header::CONTENT_TYPE, media_type), (header::VARY, "accept")], text).into_response()
}

type Answer = (StatusCode, String);

/// Lists the checks where they are asked for, and always when one of them failed.
fn answer(checks: &[Check], query: Option<&str>) -> Answer {
    let is_verbose = query.is_some_and(|query| query.split('&').any(|word| word.split('=').next() == Some("verbose")));
    if checks.iter().any(|check| check.failure.is_some()) {
        (StatusCode::SERVICE_UNAVAILABLE, listed(checks))
    } else {
        (StatusCode::OK, if is_verbose { listed(checks) } else { "ok\n".into() })
    }
}

/// Checks that this node's certificate has not expired.
fn certificate(identity: &CurrentIdentity) -> Check {
    let identity = identity.get();
    let ended = identity.validity().ended(identity.peer(), SystemTime::now());
    Check { name: "certificate valid", failure: ended.map(|ended| ended.to_string()) }
}

fn listed(checks: &[Check]) -> String {
    checks.iter().fold(String::new(), |mut text, Check { name, failure }| {
        let line = match failure {
            None => writeln!(text, "[+]{name}"),
            Some(failure) => writeln!(text, "[-]{name}: {failure}"),
        };
        line.expect("writing to a String cannot fail");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(failure: Option<&str>, query: Option<&str>, expect: (StatusCode, &str)) {
        let failure = failure.map(ToString::to_string);
        let checks = [Check { name: "a", failure: None }, Check { name: "b", failure }];
        assert_eq!(answer(&checks, query), (expect.0, expect.1.to_string()));
    }

    #[tokio::test]
    async fn responses_are_cached_briefly() {
        let cached = Cached::default();
        let refreshes = async |fresh| {
            let mut refreshes = 0;
            for _ in 0..10 {
                cached.get_or_refresh(fresh, async { refreshes += 1 }).await;
            }
            refreshes
        };
        assert_eq!(refreshes(Duration::MAX).await, 1);
        assert_eq!(refreshes(Duration::ZERO).await, 10);
    }

    #[test]
    fn one_failed_check_fails_the_response_and_is_always_listed() {
        check(None, None, (StatusCode::OK, "ok\n"));
        check(None, Some("timeout=1"), (StatusCode::OK, "ok\n"));
        for verbose in ["verbose", "verbose=1", "timeout=1&verbose"] {
            check(None, Some(verbose), (StatusCode::OK, "[+]a\n[+]b\n"));
        }
        check(Some("it hangs"), None, (StatusCode::SERVICE_UNAVAILABLE, "[+]a\n[-]b: it hangs\n"));
    }
}
