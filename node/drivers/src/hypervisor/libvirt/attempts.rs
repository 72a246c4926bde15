//! Attempts at a start. A start whose outcome is unknown is ordered again, and each attempt goes on where the last ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Doubt, InstanceId, InstanceState, Outcome, Token, is_lock_conflict};
use tokio::time::{Instant, timeout};

use super::start::Start;
use super::{Failure, Libvirt, StartInFlight, lock};
use crate::order::StartPlan;

/// How long a check of storage, or the result of a request, counts for the next attempt. That comes within seconds.
const FRESH: Duration = Duration::from_secs(5);

/// Pause between two attempts at a guest whose disk is locked. Each runs QEMU: the agent may not open the disk, and on
/// NFS 3 asking about a lock gives wrong answers.
const LOCK_RETRY: Duration = Duration::from_secs(2);

/// The first attempts that meet a lock need no such pause, because a lock that the cluster releases is gone in seconds.
const QUICK_LOCK_RETRIES: u32 = 4;

/// An attempt that no other follows for this long was the last of its order.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// What earlier attempts have left for the next, by guest.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<InstanceId, Attempt>);

#[derive(Debug, Clone)]
struct Attempt {
    /// The recovery order; `None` for a request on the guest's own host.
    token: Option<Token>,
    updated: Instant,
    /// When its storage passed the check. That may take so long that the order must be confirmed again.
    prepared: Option<Instant>,
    /// Why libvirt failed it, perhaps long after its caller had stopped waiting.
    refusal: Option<String>,
    /// How many attempts have met a lock.
    lock_conflicts: u32,
    /// Its order ran out before it was sent.
    was_late: bool,
}

impl Attempts {
    /// Returns the guests whose last attempt met a lock.
    pub(super) fn lock_waits(&self) -> BTreeSet<InstanceId> {
        let waiting =
            self.0.iter().filter(|(_, last)| last.lock_conflicts > 0 && last.updated.elapsed() < FORGET_AFTER);
        waiting.map(|(instance, _)| *instance).collect()
    }

    fn resume(&mut self, instance: InstanceId, token: Option<Token>) -> Attempt {
        self.0.retain(|_, last| last.updated.elapsed() < if last.token.is_some() { FORGET_AFTER } else { FRESH });
        let last = self.0.get(&instance).filter(|last| last.token == token).cloned();
        last.unwrap_or(Attempt {
            token,
            updated: Instant::now(),
            prepared: None,
            refusal: None,
            lock_conflicts: 0,
            was_late: false,
        })
    }
}

impl Attempt {
    fn pauses_for_lock(&self) -> bool {
        self.lock_conflicts > QUICK_LOCK_RETRIES && self.updated.elapsed() < LOCK_RETRY
    }

    /// Notes libvirt's result, and returns the one to give.
    fn finish(&mut self, result: Result<InstanceState, Failure>, may_wait: bool) -> Result<InstanceState, Failure> {
        self.updated = Instant::now();
        self.was_late = matches!(result, Err(Failure::Late));
        match &result {
            // Every other host would meet the same lock, so the recovery waits here.
            Err(Failure::Refused(reason)) if may_wait && is_lock_conflict(reason) => {
                self.lock_conflicts = self.lock_conflicts.saturating_add(1);
                return Err(Failure::Ambiguous);
            }
            Err(Failure::Refused(reason)) => self.refusal = Some(reason.clone()),
            Ok(InstanceState::Crashed) => self.refusal = Some("it ended right after its start".into()),
            Ok(_) => self.lock_conflicts = 0,
            Err(_) => {}
        }
        result
    }
}

impl Libvirt {
    /// Makes one attempt. `token` is that of a recovery order.
    pub(super) async fn start_guest(
        &self,
        mut start: Start,
        token: Option<Token>,
        deadline: Duration,
        send_within: Duration,
    ) -> Outcome<InstanceState> {
        let began = Instant::now();
        let instance = start.instance;
        // An abandoned start may still take effect. Until that call returns, the failure of a second start proves
        // nothing.
        let Some(in_flight) = StartInFlight::take(&self.starting, instance) else {
            return Outcome::Unknown(Doubt::Busy);
        };
        let mut attempt = lock(&self.seen).attempts.resume(instance, token);
        if attempt.pauses_for_lock() {
            return Outcome::Unknown(Doubt::Busy);
        }
        let Ok(obstacle) = timeout(deadline, self.obstacle(&start.plan, &mut attempt)).await else {
            return Outcome::Unknown(Doubt::Timeout);
        };
        start.obstacle = obstacle;
        start.order = token;
        // A slow refresh that does not find the volume would make every attempt late.
        start.refreshes_pools = !attempt.was_late;
        // Older cluster versions name no stores, and could neither show a wait for a lock nor end it.
        let may_wait = token.is_some() && !start.plan.conditions.stores.is_empty();
        let seen = Arc::clone(&self.seen);
        let spent = began.elapsed();
        let call =
            self.change(instance, deadline.saturating_sub(spent), send_within.saturating_sub(spent), move |session| {
                if start.obstacle.is_none() {
                    in_flight.open_guard(start.plan.resumes);
                }
                let result = attempt.finish(start.run(session), may_wait);
                // Noted first, so that the next attempt finds it.
                lock(&seen).attempts.0.insert(instance, attempt);
                drop(in_flight);
                result
            });
        let outcome = call.await;
        if !matches!(outcome, Outcome::Unknown(_)) {
            lock(&self.seen).attempts.0.remove(&instance);
        }
        let seen = lock(&self.seen);
        if seen.host.storage.as_ref().is_some_and(|listed| listed.lock_waits != seen.attempts.lock_waits()) {
            self.event_state.change.notify_one();
        }
        outcome
    }

    /// Prepares the guest's storage, or returns why the guest is not to be started.
    async fn obstacle(&self, plan: &StartPlan, attempt: &mut Attempt) -> Option<String> {
        if let Some(veto) = plan.veto() {
            return Some(veto);
        }
        if attempt.refusal.is_some() || attempt.prepared.is_some_and(|at| at.elapsed() < FRESH) {
            return attempt.refusal.clone();
        }
        // Requests are carried out one after another, so none may wait for a store that is known to be down.
        let prepared = match self.stores.known_failure(&plan.conditions.stores).filter(|_| attempt.token.is_none()) {
            Some(objection) => Err(objection),
            None => self.stores.prepare(plan).await,
        };
        attempt.prepared = prepared.is_ok().then(Instant::now);
        prepared.err().map(|objection| format!("the host {objection}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Starts;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lock_that_stays_makes_the_attempts_pause() {
        let mut attempt = Attempts::default().resume(InstanceId([1; 16]), None);
        let mut pauses = Vec::new();
        for _ in 0..6 {
            drop(attempt.finish(Err(Failure::Refused("Failed to get \"write\" lock".into())), true));
            pauses.push(attempt.pauses_for_lock());
        }
        assert_eq!(pauses, [false, false, false, false, true, true]);
        tokio::time::advance(LOCK_RETRY).await;
        assert!(!attempt.pauses_for_lock());
    }

    #[test]
    fn a_start_that_still_checks_its_storage_excludes_others_and_keeps_the_guard_closed() {
        let starts = Starts::default();
        let guest = InstanceId([1; 16]);
        let first = StartInFlight::take(&starts, guest).unwrap();
        assert!(StartInFlight::take(&starts, guest).is_none());
        assert_eq!(starts.resumes(guest), None);
        first.open_guard(false);
        assert_eq!(starts.resumes(guest), Some(false));
    }
}
