//! Tokens of Keystone. As its own middleware does, a controller asks for each token once and believes the answer for a while,
//! and not beyond the end of the token.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use quorumfence_drivers::hypervisor::nova::{Nova, User};
use quorumfence_machine::{Millis, Outcome, WallMillis};

use super::fault::Fault;

/// A token that was revoked is good for as long; Keystone's middleware believes it five times longer.
const BELIEVED_FOR: Millis = Millis(60_000);

/// Tokens that are remembered. Clients and monitors are dozens.
const KNOWN_MAX: usize = 1000;

/// Keystone has this long to answer.
const DEADLINE: Duration = Duration::from_secs(10);

/// Keystone as somebody to ask who a client is.
pub struct Keystone {
    nova: Arc<Nova>,
    known: Mutex<BTreeMap<[u8; 32], Known>>,
}

struct Known {
    until: Millis,
    /// `None` where Keystone knows no such token.
    user: Option<User>,
}

impl Keystone {
    /// Returns the Keystone that a cloud's Nova belongs to.
    pub fn of(nova: Arc<Nova>) -> Self {
        Self { nova, known: Mutex::default() }
    }

    /// Returns whose token it is. Whoever has it may do everything that the API does, as with Masakari: it takes an `admin`.
    pub(super) async fn admin(&self, token: &str, now: Millis, wall: WallMillis) -> Result<String, Fault> {
        let hash = super::tokens::hash(token.as_bytes());
        // Whether it has ended is for Keystone to say, whose clock may be behind ours.
        let lasts = |user: &Option<User>| user.as_ref().and_then(|user| user.expires).is_none_or(|end| wall < end);
        let user = match self.believed(&hash, now).filter(lasts) {
            Some(user) => user,
            None => match self.nova.whose(token, DEADLINE).await {
                Outcome::Observed(user) => self.believe(hash, user, now),
                Outcome::Refused(_) | Outcome::Unknown(_) => {
                    let why = "Keystone does not say who you are; the log of this controller says why.";
                    return Err(Fault::new(StatusCode::SERVICE_UNAVAILABLE, why));
                }
            },
        };
        let user = user.ok_or_else(Fault::nobody)?;
        // It comes to stand in the history.
        let name: String = user.name.chars().filter(|letter| !letter.is_control()).take(64).collect();
        if !user.is_admin {
            let why = format!("'{name}' has no role 'admin' in this project, and this API is for nobody else.");
            return Err(Fault::new(StatusCode::FORBIDDEN, why));
        }
        Ok(name)
    }

    fn believed(&self, hash: &[u8; 32], now: Millis) -> Option<Option<User>> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(hash).filter(|known| now < known.until).map(|known| known.user.clone())
    }

    fn believe(&self, hash: [u8; 32], user: Option<User>, now: Millis) -> Option<User> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX {
            // Only somebody who guesses tokens shows so many, and takes nobody's place by that.
            known.retain(|_, known| now < known.until && known.user.is_some());
        }
        if known.len() < KNOWN_MAX || known.contains_key(&hash) {
            known.insert(hash, Known { until: now + BELIEVED_FOR, user: user.clone() });
        }
        user
    }
}

impl fmt::Debug for Keystone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keystone").finish_non_exhaustive()
    }
}
