//! Executor: runs the state's work items as tasks, for the leader loop and for the follower tasks.
//!
//! A task takes one work item, calls a driver or an agent, and commits the outcome. It decides nothing. Tasks belong to
//! the loop that started them: dropping the loop drops every driver call, so nothing acts for a deposed leader.

mod assignment;
pub(crate) mod blocklist;
mod cloud;
mod device;
pub(crate) mod evacuate;
pub(crate) mod fence;
mod log;
pub(crate) mod power;
pub(crate) mod restart;
pub(crate) mod service;
pub(crate) mod start;
pub(crate) mod stop;
pub(crate) mod watch;

use std::collections::BTreeMap;

use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::{Millis, Work, WorkId};

pub(crate) use self::assignment::{ExecutorRole, assigned_attempts, assigned_power_offs, leader_work};
pub(crate) use self::cloud::Cloud;

/// Concurrent tasks. The settings limit fences and starts; this limits stops after a large storm.
const TASKS_MAX: usize = 1024;

/// A task that ended while its work is still wanted starts again after this long.
const RESTART_DELAY: Millis = Millis(500);

/// Running tasks, by work item.
#[derive(Default)]
pub(crate) struct Tasks {
    running: BTreeMap<WorkId, AbortHandle>,
    ended: FuturesUnordered<BoxFuture<'static, WorkId>>,
    backoff_until: BTreeMap<WorkId, Millis>,
}

impl Tasks {
    /// Ends tasks whose work is not wanted any more, and starts those whose work is.
    pub(crate) fn reconcile(&mut self, wanted: Vec<Work>, now: Millis, start: impl Fn(Work) -> BoxFuture<'static, ()>) {
        let mut wanted: BTreeMap<WorkId, Work> = wanted.into_iter().map(|work| (work.id(), work)).collect();
        self.running.iter().filter(|(id, _)| !wanted.contains_key(id)).for_each(|(_, handle)| handle.abort());
        self.backoff_until.retain(|id, until| wanted.contains_key(id) && *until > now);
        for id in self.to_start(wanted.keys()) {
            let Some(work) = wanted.remove(&id) else { continue };
            let (handle, registration) = AbortHandle::new_pair();
            let task = Abortable::new(start(work), registration);
            self.running.insert(id.clone(), handle);
            self.ended.push(task.map(|_| id).boxed());
        }
    }

    /// Waits for the next task that ends; for ever when there is none.
    pub(crate) async fn next_ended(&mut self) -> WorkId {
        match self.ended.next().await {
            Some(id) => id,
            None => std::future::pending().await,
        }
    }

    /// Forgets a task that ended.
    pub(crate) fn ended(&mut self, id: WorkId, now: Millis) {
        self.running.remove(&id);
        self.backoff_until.insert(id, now + RESTART_DELAY);
    }

    /// Returns the wanted work that has no task. A fence waits for its previous attempt's task to end: two tasks of one
    /// token would share its devices.
    fn to_start<'a>(&self, wanted: impl Iterator<Item = &'a WorkId>) -> Vec<WorkId> {
        let is_free = |id: &&WorkId| match id {
            WorkId::Fence { token, .. } => {
                let of_token =
                    WorkId::Fence { token: *token, attempt: 0 }..=WorkId::Fence { token: *token, attempt: u32::MAX };
                self.running.range(of_token).next().is_none()
            }
            WorkId::Start { .. }
            | WorkId::Stop { .. }
            | WorkId::Survey { .. }
            | WorkId::Tags { .. }
            | WorkId::Evacuate { .. }
            | WorkId::Watch { .. }
            | WorkId::Service { .. }
            | WorkId::Power { .. }
            | WorkId::Blocklist { .. }
            | WorkId::Restart { .. } => !self.running.contains_key(id),
        };
        let room = TASKS_MAX.saturating_sub(self.running.len());
        wanted.filter(is_free).filter(|id| !self.backoff_until.contains_key(id)).take(room).cloned().collect()
    }
}

#[cfg(test)]
mod tests;
