//! The cluster's copies of a guest's TPM state and UEFI variables, as `instance show` lists them. Their content is
//! never shown.

use quorumfence_machine::{Instance, StateKind};
use quorumfence_raft::{Clock, SystemClock};
use serde::Serialize;
use utoipa::ToSchema;

/// One kind of state that is copied.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StateCopyView {
    /// tpm or nvram.
    pub kind: &'static str,
    /// When the copy was stored, in milliseconds since 1970; null if there is none. Unchanged state is not stored again.
    pub stored_ms: Option<u64>,
    /// Why the cluster has no current copy.
    pub problem: Option<String>,
    #[serde(skip)]
    title: &'static str,
}

impl StateCopyView {
    pub(super) fn all(guest: &Instance) -> Vec<Self> {
        let kinds = guest.details.iter().flat_map(|details| details.copied_state.keys().copied());
        kinds.map(|kind| Self::of(guest, kind)).collect()
    }

    fn of(guest: &Instance, kind: StateKind) -> Self {
        Self {
            kind: kind.name(),
            stored_ms: guest.tracking.state_copies.get(&kind).map(|copy| copy.stored.0),
            problem: guest.missing_copy(kind).map(String::from),
            title: kind.noun(),
        }
    }

    /// Returns the name of the state.
    pub fn title(&self) -> &'static str {
        self.title
    }

    /// Returns the copy's age, and what is wrong with it.
    pub fn description(&self) -> String {
        let age = self.stored_ms.map(|stored| super::problem::span(SystemClock.wall().0.saturating_sub(stored)));
        match (age, &self.problem) {
            (Some(age), None) => format!("copied {age} ago, at its last change"),
            (Some(age), Some(problem)) => format!("copied {age} ago, and may have changed since: {problem}"),
            (None, problem) => format!("no copy: {}", problem.as_deref().unwrap_or_default()),
        }
    }
}
