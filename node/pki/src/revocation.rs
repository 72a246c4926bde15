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
use crate::claims::CertClaims;

/// Replicated certificate records by member.
pub type CertificateRecords = BTreeMap<Actor, Certificates>;

/// The certificate that a member presented last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PresentedCertificate {
    /// Its claims.
    pub claims: CertClaims,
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
pub struct RevocationCache {
    records: watch::Sender<Arc<CertificateRecords>>,
    /// The entry that last changed which authorities are trusted; 0 while none did.
    authority_changed: AtomicU64,
    shown: Mutex<BTreeMap<Peer, PresentedCertificate>>,
}

impl RevocationCache {
    /// Refreshes the cache from the replicated state.
    pub fn read(&self, state: &State) {
        let is_known = self.records.borrow().values().eq(state.certificates());
        let changed = state.authority().map_or(0, |row| row.changed.0);
        if self.authority_changed.fetch_max(changed, Ordering::SeqCst) < changed || !is_known {
            let records: CertificateRecords = state.certificates().map(|row| (row.of.clone(), row.clone())).collect();
            self.records.send_replace(Arc::new(records));
        }
    }

    /// Returns the log index of the last change of trusted CAs. A change also wakes [`Self::records`].
    pub fn authority_changed(&self) -> Option<LogIndex> {
        Some(self.authority_changed.load(Ordering::SeqCst)).filter(|at| *at > 0).map(LogIndex)
    }

    /// Subscribes to the certificate records.
    pub fn records(&self) -> watch::Receiver<Arc<CertificateRecords>> {
        self.records.subscribe()
    }

    /// Fails if the certificate was revoked.
    pub fn admit(&self, claims: &CertClaims) -> Result<(), Revoked> {
        let refused = refusal(&self.records.borrow(), claims);
        refused.map_or(Ok(()), |at| Err(Revoked { peer: claims.peer.clone(), at }))
    }

    /// Records the certificate, and returns a future that completes when it is revoked. Returns `None` if it is
    /// revoked already: that connection stays open so that responses can give the reason.
    pub fn track_connection(&self, certificate: &[u8]) -> Option<impl Future<Output = ()> + Send + use<>> {
        let claims = CertClaims::of_der(certificate).ok()?;
        let mut records = self.records.subscribe();
        let is_refused = refusal(&records.borrow(), &claims).is_some();
        let at = SystemTime::now();
        if claims.validity.ended(&claims.peer, at).is_none() {
            self.lock_shown().insert(claims.peer.clone(), PresentedCertificate { claims: claims.clone(), at });
        }
        (!is_refused).then_some(async move {
            let cut = records.wait_for(|records| refusal(records, &claims).is_some()).await.is_ok();
            if cut {
                tracing::warn!(member = %claims.peer, "closing the connection of a member whose certificate was revoked");
            } else {
                // The node is shutting down, which closes the connection.
                std::future::pending::<()>().await;
            }
        })
    }

    /// Returns whether the member has presented a newer certificate to this controller.
    pub fn is_superseded(&self, claims: &CertClaims) -> bool {
        self.lock_shown().get(&claims.peer).is_some_and(|last| last.claims.validity.signed > claims.validity.signed)
    }

    /// Returns the certificate that each member presented last.
    pub fn shown(&self) -> BTreeMap<Peer, PresentedCertificate> {
        self.lock_shown().clone()
    }

    fn lock_shown(&self) -> MutexGuard<'_, BTreeMap<Peer, PresentedCertificate>> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn refusal(records: &CertificateRecords, claims: &CertClaims) -> Option<LogIndex> {
    records.get(&claims.peer.clone().into())?.refusal(claims.as_of)
}
