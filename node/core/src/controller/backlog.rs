//! What an agent has sent and this controller has not read.

use std::fmt;

/// A look into one agent's connection, past the task that serves it.
///
/// The default finds nothing: it is for a connection that hands over whatever arrives in the same moment.
#[derive(Default)]
pub struct Backlog(Option<Box<dyn Fn() -> bool + Send + Sync>>);

impl Backlog {
    /// `waits` MUST NOT block: it is asked while the board is locked.
    pub fn new(waits: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Box::new(waits)))
    }

    /// Returns whether something has arrived that is not heard yet.
    pub fn waits(&self) -> bool {
        self.0.as_ref().is_some_and(|waits| waits())
    }
}

impl fmt::Debug for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backlog")
    }
}
