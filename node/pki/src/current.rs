//! Current identity of a node, replaced at each renewal without a restart.

use std::sync::Arc;

use tokio::sync::watch;

use super::identity::Identity;

/// Shared handle to a node's current identity.
#[derive(Debug, Clone)]
pub struct CurrentIdentity(Arc<watch::Sender<Arc<Identity>>>);

impl CurrentIdentity {
    /// Begins with an identity.
    pub fn new(identity: Identity) -> Self {
        Self(Arc::new(watch::Sender::new(Arc::new(identity))))
    }

    /// Returns the present identity.
    pub fn get(&self) -> Arc<Identity> {
        Arc::clone(&self.0.borrow())
    }

    /// Uses another identity for new connections. Open connections are unaffected.
    pub fn replace(&self, identity: Identity) {
        self.0.send_replace(Arc::new(identity));
    }

    /// Subscribes to renewals.
    pub fn watch(&self) -> watch::Receiver<Arc<Identity>> {
        self.0.subscribe()
    }
}
