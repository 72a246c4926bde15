//! Serves agents' start guards: answers their questions about disks, and proposes their reports of leftovers.
//!
//! A question is answered after a linearizable read that began after it arrived. Without a quorum it gets no answer.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::{Actor, BootId, Change, DiskQuestion, HostId, State};
use quorumfence_raft::Runtime;
use tokio::sync::mpsc;

use super::{OutboundMessage, Shared};
use crate::environment::Environment;
use crate::message::ControllerMessage;

/// Jobs that wait. If one is dropped, the guard decides by its list, and a report is sent again.
pub(super) const QUEUE_MAX: usize = 1024;

/// Jobs in flight. They are few, so that votes and fences never queue behind them.
const IN_FLIGHT_MAX: usize = 8;

/// The guard has stopped waiting after this time.
const DEADLINE: Duration = Duration::from_secs(2);

/// What an agent has sent.
#[derive(Debug)]
pub(super) enum Job {
    Question(u64, DiskQuestion),
    Report(BootId, DefinitionReport),
}

/// Runs until the controller stops.
pub(super) async fn run<E: Environment>(shared: Arc<Shared<E>>, mut jobs: mpsc::Receiver<(HostId, Job)>) {
    let jobs = stream::poll_fn(move |context| jobs.poll_recv(context));
    let stop = shared.stop.clone();
    let all = jobs.for_each_concurrent(IN_FLIGHT_MAX, move |(host, job)| {
        let shared = Arc::clone(&shared);
        let done = async move {
            match job {
                Job::Question(number, question) => answer(&shared, &host, number, &question).await,
                Job::Report(boot, report) => propose(&shared, host, boot, report).await,
            }
        };
        E::Runtime::timeout(DEADLINE, done.boxed()).map(drop).boxed()
    });
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = all.boxed() => {}
    }
}

async fn answer<E: Environment>(shared: &Shared<E>, host: &HostId, number: u64, question: &DiskQuestion) {
    if let Err(error) = shared.replica.linearizable().boxed().await {
        return tracing::debug!(%host, %error, "no quorum confirmed who writes a disk");
    }
    let writer = shared.replica.read(|state| state.disk_writer(host, question));
    if let Some(session) = shared.local().sessions.get(host) {
        let answer = ControllerMessage::DiskAnswer(number, writer);
        drop(session.outbound.try_send(OutboundMessage::Other(Box::new(answer))));
    }
}

async fn propose<E: Environment>(shared: &Shared<E>, host: HostId, boot: BootId, report: DefinitionReport) {
    let is_news = |state: &State| {
        let is_known_boot =
            state.host(&host).and_then(|row| row.agent.as_ref()).is_some_and(|agent| agent.boot == boot);
        let stored = state.definitions_on(&host).map(|row| row.report.clone()).unwrap_or_default();
        state.guards_disks() && is_known_boot && stored != report
    };
    if shared.replica.read(is_news) {
        let change = Change::Definitions { host: host.clone(), boot, report };
        if shared.replica.propose(Actor::Agent(host.clone()), None, change).boxed().await.is_err() {
            tracing::debug!(%host, "a report of leftovers may not be in the log; its agent sends it again");
        }
    }
}
