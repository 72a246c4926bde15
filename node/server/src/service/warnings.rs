//! Problems that only this controller knows of. `doctor` asks each controller for them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorumfence_proto::pb::ControllerWarning;

/// What a warning is about. Each subject has at most one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    KeyRotation,
    KeyCredential,
    KeyHistory,
    SignOn,
    Console,
    MasakariApi,
    Reload,
}

/// A controller's present warnings.
#[derive(Debug, Default)]
pub struct Warnings(Mutex<BTreeMap<Subject, ControllerWarning>>);

impl Warnings {
    /// Sets or withdraws a warning, and logs one that is new.
    pub(crate) fn set(&self, subject: Subject, warning: Option<ControllerWarning>) {
        let mut all = self.lock();
        let before = all.remove(&subject);
        let Some(warning) = warning else { return };
        if before.as_ref() != Some(&warning) {
            tracing::warn!("{}. {} {}", warning.what, warning.meaning, warning.advice);
        }
        all.insert(subject, warning);
    }

    pub(crate) fn list(&self) -> Vec<ControllerWarning> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Subject, ControllerWarning>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
