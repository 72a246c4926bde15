//! Refusal journal: makes each refusal durable before it is sent. The only agent task that waits for the disk.
//!
//! An unsaved refusal gets no answer at all. After a refusal another host starts the instance, and a restarted agent
//! that had forgotten it would execute a late copy of the order. So the assignment stands until a retried write
//! succeeds, or until the host is fenced, which ends the boot and all its orders. Meanwhile the report sets
//! `cannot_refuse`, so that the host gets no further instances. Any other way to end the assignment would depend on
//! this process staying alive.
//!
//! Writes are synced, although a power cut ends the boot that a refusal belongs to: a failing disk drops pages that it
//! could not write, and only a sync reports that.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_machine::{AgentReport, Answer, ControllerId};
use quorumfence_raft::{Point, Runtime};
use tokio::sync::{mpsc, watch};

use super::Shared;
use crate::environment::AgentEnvironment;
use crate::message::Controllers;

/// A slower write excludes the host as a recovery target.
const PATIENCE: Duration = Duration::from_secs(5);

/// Interval between retries of a failed write, even without a new refusal.
const TRY_AGAIN: Duration = Duration::from_secs(10);

/// A refusal that waits for the disk.
#[derive(Debug)]
pub(crate) struct Unkept {
    /// The controller that sent the order.
    pub(crate) to: ControllerId,
    /// The answer to send.
    pub(crate) answer: Answer,
}

/// The journal's input channels.
#[derive(Debug)]
pub(crate) struct Errands {
    /// Answers to save and then send.
    pub(crate) unkept: mpsc::Receiver<Unkept>,
    /// The controllers to remember for the next start.
    pub(crate) controllers: watch::Receiver<Arc<Controllers>>,
}

/// Runs the journal until the agent stops. A write in progress then finishes in the background.
pub(crate) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>, errands: Errands) {
    let stop = shared.stop.clone();
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = keep_on(shared, errands).boxed() => {}
    }
}

async fn keep_on<E: AgentEnvironment>(shared: Arc<Shared<E>>, errands: Errands) {
    let Errands { mut unkept, mut controllers } = errands;
    // Tests the disk before the first order arrives.
    keep(&shared).await;
    loop {
        tokio::select! {
            biased;
            Some(first) = unkept.recv() => {
                let mut refused = vec![first];
                while let Ok(next) = unkept.try_recv() {
                    refused.push(next);
                }
                if keep(&shared).await {
                    refused.into_iter().for_each(|Unkept { to, answer }| shared.answer(to, answer));
                } else {
                    tracing::error!(host = %shared.host, refusals = refused.len(), "refusals cannot be kept, so they are not answered; look at the disk of this host");
                }
            }
            changed = controllers.changed() => {
                assert!(changed.is_ok(), "the agent holds the sender");
                let newest = Arc::clone(&controllers.borrow_and_update());
                remember(&shared, newest).await;
            }
            () = E::Runtime::sleep(TRY_AGAIN), if shared.cannot_refuse.load(Ordering::SeqCst) => {
                keep(&shared).await;
            }
        }
    }
}

/// Saves all refusals, and returns whether they are durable.
async fn keep<E: AgentEnvironment>(shared: &Arc<Shared<E>>) -> bool {
    let refusals = shared.machine().refusals();
    let (keeps, list) = (Arc::clone(shared), refusals.clone());
    let mut keeping = async move {
        E::pass(Point::AgentBeforeKeep).await;
        let kept = E::Runtime::spawn_blocking(move || (keeps.keep)(&list)).await;
        E::pass(Point::AgentAfterKeep).await;
        kept.unwrap_or_else(|error| {
            tracing::error!(%error, "the thread that keeps refusals failed");
            false
        })
    }
    .boxed();
    let soon = E::Runtime::timeout(PATIENCE, &mut keeping).await;
    let is_kept = match soon {
        Ok(is_kept) => is_kept,
        Err(_) => {
            can_refuse(shared, false);
            keeping.await
        }
    };
    if is_kept {
        *shared.kept() = refusals;
    }
    can_refuse(shared, is_kept);
    is_kept
}

/// Updates `cannot_refuse` in the report.
fn can_refuse<E: AgentEnvironment>(shared: &Shared<E>, can: bool) {
    if shared.cannot_refuse.swap(!can, Ordering::SeqCst) != can {
        return;
    }
    if can {
        tracing::info!(host = %shared.host, "refusals are kept again, so this host may be given instances");
    } else {
        tracing::error!(host = %shared.host, "refusals are not kept, so this host is given no instances; look at its disk");
    }
    shared.report.send_if_modified(|last| {
        let Some(report) = last else { return false };
        *report = Arc::new(AgentReport { cannot_refuse: !can, ..AgentReport::clone(report) });
        true
    });
}

async fn remember<E: AgentEnvironment>(shared: &Arc<Shared<E>>, controllers: Arc<Controllers>) {
    let remembers = Arc::clone(shared);
    if let Err(error) = E::Runtime::spawn_blocking(move || (remembers.found)(&controllers)).await {
        tracing::error!(%error, "the thread that remembers controllers failed");
    }
}
