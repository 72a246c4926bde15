//! The identity that a node shows at this moment. Certificates end, and nodes go on.

use std::sync::Arc;

use tokio::sync::watch;

use super::identity::Identity;

/// A node's present identity. Clones are handles of the same one.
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

    /// Shows another one from here on. Connections that are open stay as they are.
    pub fn replace(&self, identity: Identity) {
        self.0.send_replace(Arc::new(identity));
    }

    /// Watches which one it is.
    pub fn watch(&self) -> watch::Receiver<Arc<Identity>> {
        self.0.subscribe()
    }
}
