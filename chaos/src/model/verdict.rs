//! The result of checking a small model.

use std::collections::BTreeSet;
use std::hash::Hash;

use stateright::{Checker, Expectation, HasDiscoveries, Model};

/// The properties of a model by their results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Distinct states that were visited.
    pub states: usize,
    /// What must always hold, and does not.
    pub broken: BTreeSet<&'static str>,
    /// What must be possible, and was not reached.
    pub unreached: BTreeSet<&'static str>,
}

/// Visits every state, or those up to the first in which something is broken.
pub(super) fn check<M>(model: M) -> Verdict
where
    M: Model + Send + Sync + 'static,
    M::State: Hash + Clone + PartialEq + Send + Sync,
    M::Action: Clone + PartialEq,
{
    let properties = model.properties();
    let checker = model.checker().threads(1).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let discoveries = checker.discoveries();
    let named = |expectation: Expectation, is_found: bool| {
        let wanted = properties.iter().filter(|property| property.expectation == expectation);
        wanted.map(|property| property.name).filter(|name| discoveries.contains_key(name) == is_found).collect()
    };
    Verdict {
        states: checker.unique_state_count(),
        broken: named(Expectation::Always, true),
        unreached: named(Expectation::Sometimes, false),
    }
}
