//! Console logins: one-time links, and the sessions that they open. Both are kept in one controller's memory, so that
//! they work without a quorum.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use quorumfence_node_client::client::secret;
use quorumfence_node_core::environment::Environment;
use quorumfence_node_pki::claims::CertClaims;
use quorumfence_proto::pb;

use super::api_tokens::hash;
use super::{Caller, Error, Node, User};

const LINK_LIFE: Duration = Duration::from_secs(10 * 60);

/// One shift.
const SESSION_LIFE: Duration = Duration::from_secs(8 * 60 * 60);

/// Links, and sessions, of one user. A further one ends that user's oldest.
const PER_USER_MAX: usize = 32;

/// The links and sessions of one console.
#[derive(Debug)]
pub struct Logins {
    /// Where browsers reach the console, without a slash at the end.
    pub(crate) url: String,
    links: Grants,
    sessions: Grants,
}

/// By the hash of their secret.
#[derive(Debug, Default)]
struct Grants(Mutex<BTreeMap<[u8; 32], Grant>>);

#[derive(Debug, Clone)]
struct Grant {
    user: User,
    ends: SystemTime,
    certificate_ends: SystemTime,
    /// The result of the last action, until a page has shown it.
    notice: Option<String>,
}

/// Returns a one-time link for the holder of a certificate.
pub fn link<E: Environment>(node: &Node<E>, claims: &CertClaims) -> Result<pb::ConsoleLoginReply, Error> {
    Caller::Peer(claims.peer.clone()).authorize_read()?;
    let logins = node.console.borrow().clone().ok_or_else(|| {
        Error::FailedPrecondition("it serves no console; set console_listen in its configuration, and reload it; its log says why a reload failed".into())
    })?;
    let user = User { peer: claims.peer.clone(), as_of: Some(claims.as_of) };
    let link = logins.links.add(user, SystemTime::now(), LINK_LIFE, claims.validity.ends);
    Ok(pb::ConsoleLoginReply { url: format!("{}/login/{link}", logins.url), valid_ms: LINK_LIFE.as_secs() * 1000 })
}

impl Logins {
    pub(crate) fn new(url: String) -> Self {
        Self { url, links: Grants::default(), sessions: Grants::default() }
    }

    /// Uses a link up, and returns the secret of a new session.
    pub(crate) fn redeem(&self, link: &str, now: SystemTime) -> Option<String> {
        let grant = self.links.current(now).remove(&hash(link))?;
        Some(self.sessions.add(grant.user, now, SESSION_LIFE, grant.certificate_ends))
    }

    pub(crate) fn user(&self, session: &str, now: SystemTime) -> Option<User> {
        Some(self.sessions.current(now).get(&hash(session))?.user.clone())
    }

    /// Replaces a session's notice, and returns the one before.
    pub(crate) fn swap_notice(&self, session: &str, notice: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.sessions.current(SystemTime::now()).get_mut(&hash(session))?.notice, notice)
    }

    pub(crate) fn end(&self, session: &str) {
        self.sessions.current(SystemTime::now()).remove(&hash(session));
    }
}

impl Grants {
    fn current(&self, now: SystemTime) -> MutexGuard<'_, BTreeMap<[u8; 32], Grant>> {
        let mut grants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        grants.retain(|_, grant| now < grant.ends);
        grants
    }

    fn add(&self, user: User, now: SystemTime, life: Duration, certificate_ends: SystemTime) -> String {
        let (mut grants, secret) = (self.current(now), secret());
        let own = grants.iter().filter(|(_, grant)| grant.user.peer == user.peer);
        let mut own = Vec::from_iter(own.map(|(key, grant)| (grant.ends, *key)));
        own.sort();
        for (_, oldest) in &own[..(own.len() + 1).saturating_sub(PER_USER_MAX)] {
            grants.remove(oldest);
        }
        let ends = (now + life).min(certificate_ends);
        grants.insert(hash(&secret), Grant { user, ends, certificate_ends, notice: None });
        secret
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_node_pki::identity::Peer;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn user(name: &str) -> User {
        User { peer: Peer::Reader(name.into()), as_of: None }
    }

    #[test]
    fn a_link_works_once_and_a_session_ends_in_time_or_with_its_certificate() {
        let (logins, now) = (Logins::new(String::new()), SystemTime::now());
        let link = |ends| logins.links.add(user("ada"), now, LINK_LIFE, ends);
        assert_eq!(logins.redeem(&link(now + DAY), now + LINK_LIFE), None);
        for (certificate, lasts) in [(DAY, SESSION_LIFE), (LINK_LIFE, LINK_LIFE)] {
            let link = link(now + certificate);
            assert_eq!(logins.user(&link, now), None);
            let session = logins.redeem(&link, now).unwrap();
            assert_eq!(logins.redeem(&link, now), None);
            assert_eq!(logins.user(&session, now + lasts - Duration::from_secs(1)), Some(user("ada")));
            assert_eq!(logins.user(&session, now + lasts), None);
        }
    }

    #[test]
    fn a_user_with_many_links_displaces_only_their_own() {
        let (logins, now) = (Logins::new(String::new()), SystemTime::now());
        let others = logins.links.add(user("ada"), now, LINK_LIFE, now + DAY);
        (0..100).for_each(|_| drop(logins.links.add(user("bob"), now, LINK_LIFE, now + DAY)));
        assert_eq!(logins.links.current(now).len(), PER_USER_MAX + 1);
        assert!(logins.redeem(&others, now).is_some());
    }
}
