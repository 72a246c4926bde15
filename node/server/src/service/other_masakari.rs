//! Asks whether another Masakari in Keystone's catalog covers this cluster's hosts (rule 84 in deploy/docs/safety.md).
//!
//! A question that times out or fails keeps the earlier answer. A Masakari that seems stopped counts as covering no host.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_machine::State;
use quorumfence_machine::health::ConnectionFacts;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::cloud_access::{INTERVAL, REQUEST_TIMEOUT, RETRY_INTERVAL};

/// What this controller knows of another Masakari.
#[derive(Debug, Default)]
pub(super) struct OtherMasakari {
    last: watch::Sender<Knowledge>,
    wanted: Notify,
}

/// Its last answer, and what has happened since.
#[derive(Debug, Clone, Default)]
pub(super) struct Knowledge {
    /// The hosts of its enabled segments, in lower case.
    hosts: BTreeSet<String>,
    answered_at: Option<Instant>,
    /// Why it has not answered since.
    failure: Option<String>,
}

impl OtherMasakari {
    /// Asks for a caller who cannot wait long. The background then asks a slow Masakari again, and that answer serves the
    /// caller's next attempt.
    pub(super) async fn ask_quickly(&self, nova: &Nova, limit: Duration) {
        if !self.ask(nova, limit).await {
            self.wanted.notify_one();
        }
    }

    /// Asks with patience, and waits until the next question is due.
    pub(super) async fn follow(&self, nova: &Nova) {
        self.ask(nova, REQUEST_TIMEOUT).await;
        let is_absent = self.last.borrow().hosts.is_empty() && self.last.borrow().failure.is_none();
        drop(timeout(if is_absent { INTERVAL } else { RETRY_INTERVAL }, self.wanted.notified()).await);
    }

    /// Returns whether the question has ended within the limit.
    async fn ask(&self, nova: &Nova, limit: Duration) -> bool {
        let Ok(listed) = timeout(limit, nova.other_masakari_segments()).await else {
            if self.last.borrow().answered_at.is_none_or(|at| at.elapsed() > RETRY_INTERVAL) {
                self.last.send_modify(|last| last.failure = Some("no answer came in time".into()));
            }
            return false;
        };
        match listed {
            Some(Ok(segments)) => {
                let enabled = segments.iter().filter(|segment| segment.fields.enabled != Some(false));
                let hosts =
                    enabled.flat_map(|segment| &segment.fields.hosts).map(|host| host.name.to_ascii_lowercase());
                self.last.send_replace(Knowledge {
                    hosts: hosts.collect(),
                    answered_at: Some(Instant::now()),
                    failure: None,
                });
            }
            Some(Err(error)) => self.last.send_modify(|last| last.failure = Some(error.with_causes())),
            // A failed login has a finding of its own.
            None => {}
        }
        true
    }

    pub(super) fn known(&self) -> Knowledge {
        self.last.borrow().clone()
    }
}

impl Knowledge {
    /// Adds it to the facts for a verdict.
    pub(super) fn add_to(self, facts: &mut ConnectionFacts, state: &State) {
        let computes = Vec::from_iter(state.hosts().filter(|host| state.platform(&host.id).is_nova()));
        let covered = computes.iter().filter(|host| self.hosts.contains(host.compute_id().as_str()));
        facts.in_other_masakari = covered.map(|host| host.id.clone()).collect();
        if !computes.is_empty() {
            facts.masakari_failure = self.failure;
        }
    }
}
