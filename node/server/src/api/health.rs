//! What monitoring reads over plain HTTP: `/livez` and `/readyz` in the manner of Kubernetes, and `/metrics`.
//!
//! Whoever reaches the port learns which hosts there are and how they do. Nothing here tells a secret, and nothing changes
//! anything.

mod agent;
mod controller;

use std::fmt::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use quorumfence_node_pki::current::CurrentIdentity;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::metrics;

/// Whoever asks again so soon gets the same answer: a question costs a round through the quorum, or a look at every host, and
/// whoever reaches the port may ask as often as it likes.
const FRESH: Duration = Duration::from_millis(100);

/// One thing that was looked at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// What is wanted, in few words.
    pub name: &'static str,
    /// What stands in its way; `None` when all is well.
    pub trouble: Option<String>,
}

/// A process that can be watched.
///
/// Both checks MUST return within a few seconds, whatever hangs.
pub trait Watched: Send + Sync + 'static {
    /// Looks whether this process does its work, however others do. Whoever starts it may start it anew when it does not.
    fn live(&self) -> impl Future<Output = Vec<Check>> + Send;

    /// Looks whether this process can do now what it is there for.
    fn ready(&self) -> impl Future<Output = Vec<Check>> + Send;

    /// Returns its metrics as OpenMetrics text.
    fn metrics(&self) -> String;
}

/// Returns everything that monitoring may ask of a process.
pub fn routes<W: Watched>(watched: Arc<W>) -> Router {
    let desk = Desk { watched, live: Latest::default(), ready: Latest::default(), metrics: Latest::default() };
    Router::new()
        .route("/livez", get(live::<W>))
        .route("/readyz", get(ready::<W>))
        .route("/metrics", get(scrape::<W>))
        .with_state(Arc::new(desk))
}

/// A process, with the latest answer to each question.
struct Desk<W> {
    watched: Arc<W>,
    live: Latest<Vec<Check>>,
    ready: Latest<Vec<Check>>,
    metrics: Latest<String>,
}

/// An answer, and when it was given. Those who ask while somebody looks wait for the same answer.
struct Latest<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for Latest<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Latest<T> {
    /// Returns the latest answer if it is fresh, else looks.
    async fn or(&self, fresh: Duration, look: impl Future<Output = T>) -> T {
        let mut latest = self.0.lock().await;
        if let Some((at, answer)) = &*latest
            && at.elapsed() < fresh
        {
            return answer.clone();
        }
        let answer = look.await;
        *latest = Some((Instant::now(), answer.clone()));
        answer
    }
}

async fn live<W: Watched>(State(desk): State<Arc<Desk<W>>>, RawQuery(query): RawQuery) -> Answer {
    answer(&desk.live.or(FRESH, desk.watched.live()).await, query.as_deref())
}

async fn ready<W: Watched>(State(desk): State<Arc<Desk<W>>>, RawQuery(query): RawQuery) -> Answer {
    answer(&desk.ready.or(FRESH, desk.watched.ready()).await, query.as_deref())
}

async fn scrape<W: Watched>(State(desk): State<Arc<Desk<W>>>) -> Response {
    let text = desk.metrics.or(FRESH, async { desk.watched.metrics() }).await;
    ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response()
}

type Answer = (StatusCode, String);

/// Lists the checks where they are asked for, and always when one of them failed.
fn answer(checks: &[Check], query: Option<&str>) -> Answer {
    let is_verbose = query.is_some_and(|query| query.split('&').any(|word| word.split('=').next() == Some("verbose")));
    if checks.iter().any(|check| check.trouble.is_some()) {
        (StatusCode::SERVICE_UNAVAILABLE, listed(checks))
    } else {
        (StatusCode::OK, if is_verbose { listed(checks) } else { "ok\n".into() })
    }
}

/// Looks whether others let this node in.
fn certificate(identity: &CurrentIdentity) -> Check {
    let identity = identity.get();
    let ended = identity.validity().ended(identity.peer(), SystemTime::now());
    Check { name: "certificate valid", trouble: ended.map(|ended| ended.to_string()) }
}

fn listed(checks: &[Check]) -> String {
    checks.iter().fold(String::new(), |mut text, Check { name, trouble }| {
        let line = match trouble {
            None => writeln!(text, "[+]{name}"),
            Some(trouble) => writeln!(text, "[-]{name}: {trouble}"),
        };
        line.expect("a String takes every line");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(trouble: Option<&str>, query: Option<&str>, expect: (StatusCode, &str)) {
        let trouble = trouble.map(ToString::to_string);
        let checks = [Check { name: "a", trouble: None }, Check { name: "b", trouble }];
        assert_eq!(answer(&checks, query), (expect.0, expect.1.to_string()));
    }

    #[tokio::test]
    async fn whoever_asks_again_soon_gets_the_same_answer() {
        let latest = Latest::default();
        let looks = async |fresh| {
            let mut looks = 0;
            for _ in 0..10 {
                latest.or(fresh, async { looks += 1 }).await;
            }
            looks
        };
        assert_eq!(looks(Duration::MAX).await, 1);
        assert_eq!(looks(Duration::ZERO).await, 10);
    }

    #[test]
    fn one_trouble_is_enough_to_be_unwell_and_is_always_told() {
        check(None, None, (StatusCode::OK, "ok\n"));
        check(None, Some("timeout=1"), (StatusCode::OK, "ok\n"));
        for verbose in ["verbose", "verbose=1", "timeout=1&verbose"] {
            check(None, Some(verbose), (StatusCode::OK, "[+]a\n[+]b\n"));
        }
        check(Some("it hangs"), None, (StatusCode::SERVICE_UNAVAILABLE, "[+]a\n[-]b: it hangs\n"));
    }
}
