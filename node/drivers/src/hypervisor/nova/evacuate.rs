//! The one call that has Nova evacuate a server, and the host that it names.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::{Method, StatusCode};
use quorumfence_machine::{EvacuateWork, HostId, Outcome};
use tokio::time::{Instant, timeout, timeout_at};

use super::messages::{Evacuate, EvacuateWithDisk, OnSharedStorage, Target};
use super::retarget::Retry;
use super::session::Error;
use super::{Nova, called, to_outcome};
use crate::order::{CallOutcome, SendDeadline};

/// Where a server may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice<'a> {
    /// To any host that the scheduler accepts.
    Scheduler,
    /// To one of these that the scheduler accepts.
    Among(&'a BTreeSet<HostId>),
    /// To this host.
    Host(&'a HostId),
}

impl Nova {
    pub(super) async fn evacuate_to(
        &self,
        work: &EvacuateWork,
        choice: Choice<'_>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        // Each step before the call gets half of the time that is left, at most.
        let end = Instant::now() + deadline;
        let half = || end.saturating_duration_since(Instant::now()) / 2;
        let send_deadline = send_deadline.under(work.token);
        if work.is_retry {
            let prepared = timeout(half(), self.prepare_retry(work, &send_deadline)).await;
            if to_outcome("prepare a retry", &work.host, prepared) == Outcome::Observed(Retry::Later) {
                return CallOutcome::NotSent;
            }
        }
        let chosen = timeout(half(), self.choose_target(work, choice)).await;
        let host = match to_outcome("choose a target", &work.host, chosen) {
            Outcome::Observed(host) => host,
            Outcome::Refused(_) | Outcome::Unknown(_) if choice == Choice::Scheduler => None,
            Outcome::Refused(refusal) => return CallOutcome::Refused(refusal),
            Outcome::Unknown(_) => return CallOutcome::NotSent,
        };
        let answer = timeout_at(end, self.try_evacuate(work, Target { host }, &send_deadline)).await;
        called("evacuate", &work.host, answer)
    }

    /// Returns the host to name, as Nova writes it; `None` leaves the choice to the scheduler.
    async fn choose_target(&self, work: &EvacuateWork, choice: Choice<'_>) -> Result<Option<String>, Error> {
        match choice {
            Choice::Host(host) => Ok(Some(self.compute_host(host).await?.host)),
            // The only microversion that keeps a host's disk would skip the scheduler for a host that is named.
            Choice::Scheduler if !work.is_retry || work.takes_disk => Ok(None),
            Choice::Among(_) if work.takes_disk => {
                tracing::warn!(
                    instance = %work.instance,
                    "it takes a disk of its host along, so Nova chooses its target, perhaps outside its segment"
                );
                Ok(None)
            }
            Choice::Scheduler => self.other_target(work).await,
            Choice::Among(hosts) => self.target_among(&work.host, work.instance, hosts).await.map(Some),
        }
    }

    async fn try_evacuate(
        &self,
        work: &EvacuateWork,
        target: Target,
        send_deadline: &SendDeadline,
    ) -> Result<(), Error> {
        self.make_movable(work, send_deadline).await?;
        let answer = self.order_evacuation(work, target.clone(), send_deadline).await;
        // A call that was refused has had no effect, so the intent is still good for one.
        if answer.as_ref().is_err_and(|error| error.has_status(StatusCode::CONFLICT))
            && self.clear_conflict(work, send_deadline).await
        {
            return self.order_evacuation(work, target, send_deadline).await;
        }
        answer
    }

    async fn order_evacuation(
        &self,
        work: &EvacuateWork,
        target: Target,
        send_deadline: &SendDeadline,
    ) -> Result<(), Error> {
        let path = format!("/servers/{}/action", work.instance);
        let to = (&Method::POST, path.as_str());
        if work.takes_disk {
            let order = EvacuateWithDisk { evacuate: OnSharedStorage { is_shared: true, target } };
            return self.session.change(to, Some("compute 2.13"), &order, send_deadline).await;
        }
        self.session.change(to, None, &Evacuate { evacuate: target }, send_deadline).await
    }
}
