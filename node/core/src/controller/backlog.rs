//! Receive backlog: data that an agent has sent and this controller has not read.

use std::fmt;

/// Checks an agent's connection for unread data, bypassing the task that serves it.
///
/// The default reports none, for transports that deliver immediately.
#[derive(Default)]
pub struct Backlog(Option<Box<dyn Fn() -> bool + Send + Sync>>);

impl Backlog {
    /// `has_unread` MUST NOT block: it is called under the local state's lock.
    pub fn new(waits: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Box::new(waits)))
    }

    /// Returns whether received data is still unprocessed.
    pub fn waits(&self) -> bool {
        self.0.as_ref().is_some_and(|waits| waits())
    }
}

impl fmt::Debug for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backlog")
    }
}
