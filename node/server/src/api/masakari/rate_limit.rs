//! Per-caller rate limiter of the Masakari API, local to each controller.
//!
//! Reads, notifications and other changes have separate rates, so a runaway script that adds hosts cannot block the
//! monitors that share its token.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use quorumfence_machine::Millis;

use super::fault::Fault;
use crate::net::rate_limit;
use crate::service::Caller;

/// Requests that share a rate, grouped by their cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequestClass {
    Read,
    Notification,
    Change,
}

impl RequestClass {
    /// `path` is what follows the version and the project.
    pub(super) fn of(method: &Method, path: &str) -> Self {
        match (method.is_safe(), path) {
            (true, _) => Self::Read,
            (false, "/notifications") => Self::Notification,
            (false, _) => Self::Change,
        }
    }

    fn per_second(self) -> u32 {
        match self {
            Self::Read => 10_000,
            // The monitors of all hosts have one name, and many of them report when a rack fails.
            Self::Notification => 5000,
            // Each is an entry of the log, and people make them.
            Self::Change => 100,
        }
    }
}

/// For each caller and class, the time on this controller's clock until which its rate is used up.
#[derive(Debug, Default)]
pub(super) struct RateLimiter(Mutex<BTreeMap<(String, RequestClass), Duration>>);

impl RateLimiter {
    /// Returns how long a request that arrives at `now` must wait, or the fault that refuses it.
    pub(super) fn wait(&self, caller: &Caller, kind: RequestClass, now: Millis) -> Result<Duration, Fault> {
        let (now, per_second) = (Duration::from(now), kind.per_second());
        let mut limiter = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        limiter.retain(|_, taken_until| *taken_until > now);
        let taken_until = limiter.entry((caller.actor().to_string(), kind)).or_insert(now);
        rate_limit::wait(taken_until, per_second, now).ok_or_else(|| {
            let why =
                format!("More than {per_second} such requests a second; this one was not looked at. Send it again.");
            Fault::new(StatusCode::TOO_MANY_REQUESTS, why)
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header::RETRY_AFTER;
    use axum::response::IntoResponse;
    use quorumfence_node_pki::identity::Peer;

    use super::*;

    fn caller(name: &str) -> Caller {
        Caller::Peer(Peer::Operator(name.into()))
    }

    #[test]
    fn a_flood_counts_against_its_own_caller_and_kind_alone() {
        let limiter = RateLimiter::default();
        let taken = |(name, method, path): (&str, Method, &str)| {
            (0..50_000)
                .take_while(|_| limiter.wait(&caller(name), RequestClass::of(&method, path), Millis(7)).is_ok())
                .count()
        };
        let floods = [
            ("ada", Method::POST, "/segments"),
            ("ada", Method::DELETE, "/segments/1"),
            ("ada", Method::POST, "/notifications"),
            ("ada", Method::GET, "/notifications"),
            ("bob", Method::PUT, "/segments/1"),
        ];
        assert_eq!(floods.map(taken), [216, 0, 10_016, 20_016, 216]);
        let refused = limiter.wait(&caller("bob"), RequestClass::Change, Millis(7)).unwrap_err().into_response();
        assert_eq!((refused.status().as_u16(), refused.headers()[RETRY_AFTER].as_bytes()), (429, &b"1"[..]));
        assert_eq!(limiter.wait(&caller("bob"), RequestClass::Change, Millis(1007)), Ok(Duration::ZERO));
    }
}
