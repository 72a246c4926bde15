//! Receive backlog: data that an agent has sent and this controller has not read.

use std::fmt;
use std::sync::Arc;

/// Checks an agent's connection for unread data, bypassing the task that serves it.
///
/// The default reports none, for transports that deliver immediately.
#[derive(Default, Clone)]
pub struct Backlog(Option<Arc<dyn Fn() -> bool + Send + Sync>>);

impl Backlog {
    /// `has_unread` MUST NOT block: it is called under the local state's lock.
    pub fn new(has_unread: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(has_unread)))
    }

    /// Returns whether received data is still unprocessed.
    pub fn has_unread(&self) -> bool {
        self.0.as_ref().is_some_and(|has_unread| has_unread())
    }
}

impl fmt::Debug for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backlog")
    }
}
