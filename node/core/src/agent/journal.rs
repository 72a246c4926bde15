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
use quorumfence_raft::{Failpoint, Runtime};
use tokio::sync::{mpsc, watch};

use super::Shared;
use crate::environment::AgentEnvironment;
use crate::message::Controllers;

/// A slower write excludes the host as a recovery target.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between retries of a failed write, even without a new refusal.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A refusal that waits for the disk.
#[derive(Debug)]
pub(crate) struct PendingAnswer {
    /// The controller that sent the order.
    pub(crate) to: ControllerId,
    /// The answer to send.
    pub(crate) answer: Answer,
}

/// The journal's input channels.
#[derive(Debug)]
pub(crate) struct JournalInputs {
    /// Answers to save and then send.
    pub(crate) unsaved: mpsc::Receiver<PendingAnswer>,
    /// The controllers to remember for the next start.
    pub(crate) controllers: watch::Receiver<Arc<Controllers>>,
}

/// Runs the journal until the agent stops. A write in progress then finishes in the background.
pub(crate) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>, inputs: JournalInputs) {
    let stop = shared.stop.clone();
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = serve(shared, inputs).boxed() => {}
    }
}

async fn serve<E: AgentEnvironment>(shared: Arc<Shared<E>>, inputs: JournalInputs) {
    let JournalInputs { mut unsaved, mut controllers } = inputs;
    // Tests the disk before the first order arrives.
    save(&shared).await;
    loop {
        tokio::select! {
            biased;
            Some(first) = unsaved.recv() => {
                let mut refused = vec![first];
                while let Ok(next) = unsaved.try_recv() {
                    refused.push(next);
                }
                if save(&shared).await {
                    refused.into_iter().for_each(|PendingAnswer { to, answer }| shared.answer(to, answer));
                } else {
                    tracing::error!(host = %shared.host, refusals = refused.len(), "cannot save refused orders, so they stay unanswered; check this host's disk");
                }
            }
            changed = controllers.changed() => {
                assert!(changed.is_ok(), "the agent holds the sender");
                let newest = Arc::clone(&controllers.borrow_and_update());
                save_controller_list(&shared, newest).await;
            }
            () = E::Runtime::sleep(RETRY_INTERVAL), if shared.cannot_refuse.load(Ordering::SeqCst) => {
                save(&shared).await;
            }
        }
    }
}

/// Saves all refusals, and returns whether they are durable.
async fn save<E: AgentEnvironment>(shared: &Arc<Shared<E>>) -> bool {
    let refusals = shared.machine().refusals();
    let (writer, list) = (Arc::clone(shared), refusals.clone());
    let mut saving = async move {
        E::pass(Failpoint::AgentBeforeKeep).await;
        let saved = E::Runtime::spawn_blocking(move || (writer.save_refusals)(&list)).await;
        E::pass(Failpoint::AgentAfterKeep).await;
        saved.unwrap_or_else(|error| {
            tracing::error!(%error, "the thread that saves refusals failed");
            false
        })
    }
    .boxed();
    let soon = E::Runtime::timeout(WRITE_TIMEOUT, &mut saving).await;
    let is_saved = match soon {
        Ok(is_saved) => is_saved,
        Err(_) => {
            set_can_refuse(shared, false);
            saving.await
        }
    };
    if is_saved {
        *shared.saved() = refusals;
    }
    set_can_refuse(shared, is_saved);
    is_saved
}

/// Updates `cannot_refuse` in the report.
fn set_can_refuse<E: AgentEnvironment>(shared: &Shared<E>, can: bool) {
    if shared.cannot_refuse.swap(!can, Ordering::SeqCst) != can {
        return;
    }
    if can {
        tracing::info!(host = %shared.host, "the refusal journal is writable again; this host can be a recovery target");
    } else {
        tracing::error!(host = %shared.host, "cannot write the refusal journal, so this host is no recovery target; check its disk");
    }
    shared.report.send_if_modified(|last| {
        let Some(report) = last else { return false };
        *report = Arc::new(AgentReport { cannot_refuse: !can, ..AgentReport::clone(report) });
        true
    });
}

async fn save_controller_list<E: AgentEnvironment>(shared: &Arc<Shared<E>>, controllers: Arc<Controllers>) {
    let writer = Arc::clone(shared);
    if let Err(error) = E::Runtime::spawn_blocking(move || (writer.save_controllers)(&controllers)).await {
        tracing::error!(%error, "the thread that saves the controller list failed");
    }
}
