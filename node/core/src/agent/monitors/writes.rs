//! Tells a recovery drill when its test guest has written to a disk.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::order::GuestProbe;
use quorumfence_raft::Runtime;

use super::Shared;
use crate::environment::AgentEnvironment;

const INTERVAL: Duration = Duration::from_millis(500);

/// Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, probe: &dyn GuestProbe) {
    let mut custody_updates = shared.guests.custody.subscribe();
    loop {
        let drilled = custody_updates.borrow_and_update().1.drilled.clone();
        let mut writing = BTreeSet::new();
        for id in &drilled {
            writing.extend(probe.has_written(*id).await.then_some(*id));
        }
        let before = std::mem::replace(&mut shared.findings().writing, writing.clone());
        if before != writing {
            shared.guests.relist.notify_one();
        }
        if drilled.is_empty() {
            assert!(custody_updates.changed().await.is_ok(), "the agent holds the sender");
        } else {
            E::Runtime::sleep(INTERVAL).await;
        }
    }
}
