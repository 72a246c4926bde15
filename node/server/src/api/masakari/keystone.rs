//! Keystone authentication. Like keystonemiddleware, a controller validates a token once and caches the result for a
//! while, never past the token's expiry.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use quorumfence_drivers::hypervisor::nova::{Nova, User};
use quorumfence_machine::{Millis, Outcome, WallMillis};

use super::fault::Fault;

/// A revoked token is accepted for up to this long; keystonemiddleware caches five times longer.
const CACHE_TTL: Millis = Millis(60_000);

/// Size of the cache. A site has dozens of clients and monitors.
const CACHE_ENTRIES_MAX: usize = 1000;

/// Keystone has this long to answer.
const DEADLINE: Duration = Duration::from_secs(10);

/// Validates Keystone tokens and caches the results.
pub struct Keystone {
    nova: Arc<Nova>,
    known: Mutex<BTreeMap<[u8; 32], CacheEntry>>,
}

struct CacheEntry {
    until: Millis,
    /// `None` where Keystone knows no such token.
    user: Option<User>,
}

impl Keystone {
    /// Returns the Keystone that a cloud's Nova belongs to.
    pub fn of(nova: Arc<Nova>) -> Self {
        Self { nova, known: Mutex::default() }
    }

    /// Returns the token's user name. As in Masakari, the role `admin` is required and allows everything.
    pub(super) async fn admin(&self, token: &str, now: Millis, wall: WallMillis) -> Result<String, Fault> {
        let hash = super::tokens::hash(token.as_bytes());
        // Keystone decides whether the token has expired, since its clock may be behind ours.
        let lasts = |user: &Option<User>| user.as_ref().and_then(|user| user.expires).is_none_or(|end| wall < end);
        let user = match self.cached(&hash, now).filter(lasts) {
            Some(user) => user,
            None => match self.nova.validate_token(token, DEADLINE).await {
                Outcome::Observed(user) => self.insert(hash, user, now),
                Outcome::Refused(_) | Outcome::Unknown(_) => {
                    let why = "Keystone does not say who you are; the log of this controller says why.";
                    return Err(Fault::new(StatusCode::SERVICE_UNAVAILABLE, why));
                }
            },
        };
        let user = user.ok_or_else(Fault::unauthenticated)?;
        // The name is recorded in the history.
        let name: String = user.name.chars().filter(|letter| !letter.is_control()).take(64).collect();
        if !user.is_admin {
            let why = format!("'{name}' has no role 'admin' in this project, which this API requires.");
            return Err(Fault::new(StatusCode::FORBIDDEN, why));
        }
        Ok(name)
    }

    fn cached(&self, hash: &[u8; 32], now: Millis) -> Option<Option<User>> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(hash).filter(|known| now < known.until).map(|known| known.user.clone())
    }

    fn insert(&self, hash: [u8; 32], user: Option<User>, now: Millis) -> Option<User> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= CACHE_ENTRIES_MAX {
            // Only token guessing fills the cache, and it must not evict valid entries.
            known.retain(|_, known| now < known.until && known.user.is_some());
        }
        if known.len() < CACHE_ENTRIES_MAX || known.contains_key(&hash) {
            known.insert(hash, CacheEntry { until: now + CACHE_TTL, user: user.clone() });
        }
        user
    }
}

impl fmt::Debug for Keystone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keystone").finish_non_exhaustive()
    }
}
