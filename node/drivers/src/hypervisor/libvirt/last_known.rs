//! A fact about the host that outlives a failed reading, but not for long (rule 57 in `deploy/docs/safety.md`).

use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::hypervisor::describe::one_line;

/// A daemon that restarts answers again within this time.
const LIFE: Duration = Duration::from_secs(30);

/// The last successful reading of a fact.
#[derive(Debug, Default)]
pub(super) struct LastKnown<T> {
    value: T,
    /// The first of the failures since then, and the cause of the last one.
    failure: Option<(Instant, String)>,
}

impl<T: Clone + Default> LastKnown<T> {
    /// Takes a reading, and returns what may be relied on now. The default must be the value that promises nothing.
    pub(super) fn update(&mut self, reading: Result<T, impl Display>, now: Instant) -> T {
        match reading {
            Ok(value) => *self = Self { value, failure: None },
            Err(why) => {
                let since = self.failure.as_ref().map_or(now, |(since, _)| *since);
                self.failure = Some((since, one_line(&why.to_string())));
            }
        }
        if self.why_unknown(now).is_some() { T::default() } else { self.value.clone() }
    }

    /// Returns the last successful reading, however old it is.
    pub(super) fn last(&self) -> &T {
        &self.value
    }

    /// Returns the cause, once the readings have failed for too long.
    pub(super) fn why_unknown(&self, now: Instant) -> Option<&str> {
        let (since, why) = self.failure.as_ref()?;
        if now - *since >= LIFE { Some(why) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_overwrites_nothing_until_it_has_lasted() {
        let mut fact = LastKnown::default();
        let began = Instant::now();
        assert!(!fact.update(Err("never read"), began));
        assert!(fact.update(Ok::<_, &str>(true), began));
        assert!(fact.update(Err("down"), began + LIFE));
        assert_eq!(fact.why_unknown(began + LIFE), None);
        assert!(!fact.update(Err("still down"), began + 2 * LIFE));
        assert_eq!(fact.why_unknown(began + 2 * LIFE), Some("still down"));
        assert!(fact.update(Ok::<_, &str>(true), began + 2 * LIFE));
    }
}
