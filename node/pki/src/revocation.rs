//! Whose certificates are good, as far as a controller has applied the log, and who showed one here.
//!
//! Whoever is refused is told so at every request, and the connections that it has open are cut. A controller that is cut off
//! from the others hears of no refusal, and can change nothing either.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use quorumfence_machine::{Actor, Certificates, LogIndex, State};
use tokio::sync::watch;

use super::identity::Peer;
use crate::claims::Bearer;

/// What the log says, by member.
pub type Said = BTreeMap<Actor, Certificates>;

/// The certificate that a member showed last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// What it says.
    pub bearer: Bearer,
    /// When the connection was made, by this machine's clock.
    pub at: SystemTime,
}

/// A certificate that is good for nothing any more.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the certificate of {peer} was revoked (log {at}), so nothing was done; join again with a token that an operator makes for you"
)]
pub struct Revoked {
    peer: Peer,
    at: LogIndex,
}

/// What one controller knows about certificates.
#[derive(Debug, Default)]
pub struct Register {
    said: watch::Sender<Arc<Said>>,
    /// The entry that last changed which authorities are trusted; 0 while none did.
    authority_changed: AtomicU64,
    shown: Mutex<BTreeMap<Peer, Shown>>,
}

impl Register {
    /// Takes what the log says at this moment.
    pub fn read(&self, state: &State) {
        let is_known = self.said.borrow().values().eq(state.certificates());
        let changed = state.authority().map_or(0, |row| row.changed.0);
        if self.authority_changed.fetch_max(changed, Ordering::SeqCst) < changed || !is_known {
            let said: Said = state.certificates().map(|row| (row.of.clone(), row.clone())).collect();
            self.said.send_replace(Arc::new(said));
        }
    }

    /// Returns the entry that last changed which authorities are trusted. Whoever watches [`Self::said`] is woken by it.
    pub fn authority_changed(&self) -> Option<LogIndex> {
        Some(self.authority_changed.load(Ordering::SeqCst)).filter(|at| *at > 0).map(LogIndex)
    }

    /// Watches what the log says.
    pub fn said(&self) -> watch::Receiver<Arc<Said>> {
        self.said.subscribe()
    }

    /// Refuses a bearer whose certificate was revoked.
    pub fn admit(&self, bearer: &Bearer) -> Result<(), Revoked> {
        let refused = refusal(&self.said.borrow(), bearer);
        refused.map_or(Ok(()), |at| Err(Revoked { peer: bearer.peer.clone(), at }))
    }

    /// Notes who came, and returns a future that ends when the connection is to be cut; nothing for whoever is refused at
    /// once, who learns why from the answers.
    pub fn came(&self, certificate: &[u8]) -> Option<impl Future<Output = ()> + Send + use<>> {
        let bearer = Bearer::of_der(certificate).ok()?;
        let mut said = self.said.subscribe();
        let is_refused = refusal(&said.borrow(), &bearer).is_some();
        let at = SystemTime::now();
        if bearer.validity.ended(&bearer.peer, at).is_none() {
            self.visitors().insert(bearer.peer.clone(), Shown { bearer: bearer.clone(), at });
        }
        (!is_refused).then_some(async move {
            let cut = said.wait_for(|said| refusal(said, &bearer).is_some()).await.is_ok();
            if cut {
                tracing::warn!(member = %bearer.peer, "its certificate was revoked, so its connection is cut");
            } else {
                // The node ends, and the connection with it.
                std::future::pending::<()>().await;
            }
        })
    }

    /// Returns whether the member has shown a later certificate than this one here.
    pub fn is_superseded(&self, bearer: &Bearer) -> bool {
        self.visitors().get(&bearer.peer).is_some_and(|last| last.bearer.validity.signed > bearer.validity.signed)
    }

    /// Returns the certificate that each member showed last.
    pub fn shown(&self) -> BTreeMap<Peer, Shown> {
        self.visitors().clone()
    }

    fn visitors(&self) -> MutexGuard<'_, BTreeMap<Peer, Shown>> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn refusal(said: &Said, bearer: &Bearer) -> Option<LogIndex> {
    said.get(&bearer.peer.clone().into())?.refusal(bearer.as_of)
}
