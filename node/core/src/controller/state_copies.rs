//! Proposes the state copies that agents send to this controller.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use quorumfence_machine::{Actor, Change, HostId, StateUpload};
use quorumfence_raft::{Replica, Runtime};
use tokio::sync::mpsc;

use super::Shared;
use crate::environment::Environment;

/// Copies that wait. An agent sends a copy again if it was dropped.
pub(super) const QUEUE_MAX: usize = 128;

/// Proposals in flight. They are few, so that votes and fences never queue behind many copies.
const IN_FLIGHT_MAX: usize = 4;

/// Timeout for one proposal.
const DEADLINE: Duration = Duration::from_secs(3);

/// A copy with the host that sent it.
pub(super) type Upload = (HostId, Arc<StateUpload>);

/// Runs until the controller stops.
pub(super) async fn run<E: Environment>(shared: Arc<Shared<E>>, mut uploads: mpsc::Receiver<Upload>) {
    let uploads = stream::poll_fn(move |context| uploads.poll_recv(context));
    let replica = shared.replica.clone();
    let all = uploads.for_each_concurrent(IN_FLIGHT_MAX, move |upload| propose(replica.clone(), upload));
    tokio::select! {
        biased;
        () = shared.stop.stopped() => {}
        () = all.boxed() => {}
    }
}

fn propose<E: Environment>(replica: Replica<E>, (host, upload): Upload) -> BoxFuture<'static, ()> {
    async move {
        if let Err(rejected) = replica.read(|state| state.check_upload(&host, &upload)) {
            return tracing::debug!(%host, %rejected, "a state copy is not proposed");
        }
        let change = Change::StateCopy { host: host.clone(), upload: Arc::unwrap_or_clone(upload) };
        let proposed = replica.propose(Actor::Agent(host.clone()), None, change);
        if !matches!(E::Runtime::timeout(DEADLINE, proposed).await, Ok(Ok(_))) {
            tracing::debug!(%host, "a state copy may not be in the log; its agent sends it again");
        }
    }
    .boxed()
}
