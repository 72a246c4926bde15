//! Asks whether another Masakari in Keystone's catalog covers this cluster's hosts (rule 84 in deploy/docs/safety.md).
//!
//! A question that times out or fails keeps the earlier answer. A Masakari that seems stopped counts as covering no host.
//! While Keystone fails, the last answer stands, and without one it is not known whether there is such a Masakari.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_machine::State;
use quorumfence_machine::health::ConnectionFacts;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout, timeout_at};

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
        let deadline = Instant::now() + limit;
        let url = match timeout_at(deadline, nova.masakari_in_catalog()).await {
            Ok(Ok(url)) => url,
            Ok(Err(error)) => {
                self.miss_catalog(error.with_causes());
                return true;
            }
            Err(_) => {
                self.miss_catalog("Keystone did not answer in time".into());
                return false;
            }
        };
        let Some(url) = url else {
            self.take_answer(BTreeSet::new());
            return true;
        };
        let Ok(listed) = timeout_at(deadline, nova.other_masakari_segments(&url)).await else {
            if self.last.borrow().answered_at.is_none_or(|at| at.elapsed() > RETRY_INTERVAL) {
                self.last.send_modify(|last| last.failure = Some("no answer came in time".into()));
            }
            return false;
        };
        match listed {
            Ok(segments) => {
                let enabled = segments.iter().filter(|segment| segment.fields.enabled != Some(false));
                let hosts = enabled.flat_map(|segment| &segment.fields.hosts);
                self.take_answer(hosts.map(|host| host.name.to_ascii_lowercase()).collect());
            }
            Err(error) => self.last.send_modify(|last| last.failure = Some(error.with_causes())),
        }
        true
    }

    fn take_answer(&self, hosts: BTreeSet<String>) {
        self.last.send_replace(Knowledge { hosts, answered_at: Some(Instant::now()), failure: None });
    }

    /// A Keystone that fails has a finding of its own, so this adds one only if nothing is known.
    fn miss_catalog(&self, why: String) {
        self.last.send_modify(|last| {
            if last.answered_at.is_none() {
                last.failure = Some(why);
            }
        });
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
