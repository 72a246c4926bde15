//! Renewals of watchdog leases. Each is answered after a linearizable read that began after it arrived, and many share one
//! read. They write nothing to the log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quorumfence_machine::{BootId, HostId, LeaseAnswer, Millis};
use quorumfence_raft::Runtime;
use tokio::sync::mpsc;

use super::{OutboundMessage, Shared};
use crate::environment::Environment;

/// Room for one renewal of each host of the largest site. A host asks again after a few seconds.
pub(super) const QUEUE_MAX: usize = 10_000;

/// Shortest time between two reads.
const PAUSE: Duration = Duration::from_millis(100);

/// A host's request.
#[derive(Debug)]
pub(super) struct Renewal {
    pub(super) host: HostId,
    pub(super) boot: BootId,
    pub(super) asked: Millis,
}

/// Answers renewals until the controller stops.
pub(super) async fn run<E: Environment>(shared: Arc<Shared<E>>, waiting: mpsc::Receiver<Renewal>) {
    tokio::select! {
        biased;
        () = shared.stop.stopped() => {}
        () = serve(&shared, waiting) => {}
    }
}

async fn serve<E: Environment>(shared: &Shared<E>, mut waiting: mpsc::Receiver<Renewal>) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, QUEUE_MAX).await > 0 {
        match shared.replica.linearizable().boxed().await {
            Ok(_) => batch.iter().for_each(|renewal| answer(shared, renewal)),
            Err(error) => tracing::debug!(%error, renewals = batch.len(), "no quorum confirmed the leases"),
        }
        batch.clear();
        E::Runtime::sleep(PAUSE).await;
    }
}

fn answer<E: Environment>(shared: &Shared<E>, renewal: &Renewal) {
    let answer = shared.replica.read(|state| LeaseAnswer {
        asked: renewal.asked,
        as_of: state.cluster().map(|cluster| cluster.applied).unwrap_or_default(),
        standing: state.lease_standing(&renewal.host, renewal.boot),
    });
    if let Some(session) = shared.local().sessions.get(&renewal.host) {
        drop(session.outbound.try_send(OutboundMessage::Lease(Box::new(answer))));
    }
}
