//! Revocation cache: the revocations that a controller has applied, and the certificates presented to it.
//!
//! A revoked member's requests are refused and its open connections are closed. A partitioned controller misses
//! revocations, but cannot commit changes either.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use quorumfence_machine::{Actor, Certificates, LogIndex, State};
use tokio::sync::watch;

use super::identity::Peer;
use crate::claims::Bearer;

/// Replicated certificate records by member.
pub type CertificateRecords = BTreeMap<Actor, Certificates>;

/// The certificate that a member presented last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// Its claims.
    pub bearer: Bearer,
    /// When the connection was made, by this machine's clock.
    pub at: SystemTime,
}

/// The certificate was revoked.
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
    said: watch::Sender<Arc<CertificateRecords>>,
    /// The entry that last changed which authorities are trusted; 0 while none did.
    authority_changed: AtomicU64,
    shown: Mutex<BTreeMap<Peer, Shown>>,
}

impl Register {
    /// Refreshes the cache from the replicated state.
    pub fn read(&self, state: &State) {
        let is_known = self.said.borrow().values().eq(state.certificates());
        let changed = state.authority().map_or(0, |row| row.changed.0);
        if self.authority_changed.fetch_max(changed, Ordering::SeqCst) < changed || !is_known {
            let said: CertificateRecords = state.certificates().map(|row| (row.of.clone(), row.clone())).collect();
            self.said.send_replace(Arc::new(said));
        }
    }

    /// Returns the log index of the last change of trusted CAs. A change also wakes [`Self::said`].
    pub fn authority_changed(&self) -> Option<LogIndex> {
        Some(self.authority_changed.load(Ordering::SeqCst)).filter(|at| *at > 0).map(LogIndex)
    }

    /// Subscribes to the certificate records.
    pub fn said(&self) -> watch::Receiver<Arc<CertificateRecords>> {
        self.said.subscribe()
    }

    /// Fails if the certificate was revoked.
    pub fn admit(&self, bearer: &Bearer) -> Result<(), Revoked> {
        let refused = refusal(&self.said.borrow(), bearer);
        refused.map_or(Ok(()), |at| Err(Revoked { peer: bearer.peer.clone(), at }))
    }

    /// Records the certificate, and returns a future that completes when it is revoked. Returns `None` if it is
    /// revoked already: that connection stays open so that responses can give the reason.
    pub fn track_connection(&self, certificate: &[u8]) -> Option<impl Future<Output = ()> + Send + use<>> {
        let bearer = Bearer::of_der(certificate).ok()?;
        let mut said = self.said.subscribe();
        let is_refused = refusal(&said.borrow(), &bearer).is_some();
        let at = SystemTime::now();
        if bearer.validity.ended(&bearer.peer, at).is_none() {
            self.lock_shown().insert(bearer.peer.clone(), Shown { bearer: bearer.clone(), at });
        }
        (!is_refused).then_some(async move {
            let cut = said.wait_for(|said| refusal(said, &bearer).is_some()).await.is_ok();
            if cut {
                tracing::warn!(member = %bearer.peer, "closing the connection of a member whose certificate was revoked");
            } else {
                // The node is shutting down, which closes the connection.
                std::future::pending::<()>().await;
            }
        })
    }

    /// Returns whether the member has presented a newer certificate to this controller.
    pub fn is_superseded(&self, bearer: &Bearer) -> bool {
        self.lock_shown().get(&bearer.peer).is_some_and(|last| last.bearer.validity.signed > bearer.validity.signed)
    }

    /// Returns the certificate that each member presented last.
    pub fn shown(&self) -> BTreeMap<Peer, Shown> {
        self.lock_shown().clone()
    }

    fn lock_shown(&self) -> MutexGuard<'_, BTreeMap<Peer, Shown>> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn refusal(said: &CertificateRecords, bearer: &Bearer) -> Option<LogIndex> {
    said.get(&bearer.peer.clone().into())?.refusal(bearer.as_of)
}
