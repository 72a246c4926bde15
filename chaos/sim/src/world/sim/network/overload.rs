//! Overloaded controllers: they keep their ticks, but read or accept agents' connections late.
//!
//! Hang-ups and the listener's pulse are reported to the controllers only from the first overload of a run on. Other runs
//! show what holds without the excuses that these give.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::HostId;
use tokio::time::{Instant, sleep};

use super::{SimNetwork, Station};

/// Between two turns of a listener, and two checks of a task that is held.
const TURN: Duration = Duration::from_millis(100);

/// Until when the controllers are late.
#[derive(Debug, Default)]
pub(super) struct Overload {
    reads: BTreeMap<HostId, Instant>,
    listeners: Option<Instant>,
}

impl SimNetwork {
    /// Leaves what a host's agent sends unread for a while.
    pub fn delay_reads(&self, host: &HostId, time: Duration) {
        self.lock().overload.get_or_insert_default().reads.insert(host.clone(), Instant::now() + time);
    }

    /// Leaves new connections of agents unaccepted for a while.
    pub fn delay_listeners(self: &Arc<Self>, time: Duration) {
        self.lock().overload.get_or_insert_default().listeners = Some(Instant::now() + time);
        let stations: Vec<Station> = self.lock().stations.values().cloned().collect();
        for Station { node, controller, .. } in stations {
            let (Some(controller), network) = (controller, Arc::clone(self)) else { continue };
            node.spawn(async move {
                loop {
                    controller.note_acceptor_ran();
                    sleep(TURN).await;
                    network.wait_for_listener().await;
                }
            });
        }
    }

    /// Lets the controllers catch up.
    pub fn end_overload(&self) {
        self.lock().overload.iter_mut().for_each(|overload| *overload = Overload::default());
    }

    pub(super) fn reports_hang_ups(&self) -> bool {
        self.lock().overload.is_some()
    }

    pub(super) async fn wait_for_reader(&self, host: &HostId) {
        self.wait_out(|overload| overload.reads.get(host).copied()).await;
    }

    pub(super) async fn wait_for_listener(&self) {
        self.wait_out(|overload| overload.listeners).await;
    }

    async fn wait_out(&self, until: impl Fn(&Overload) -> Option<Instant>) {
        while self.lock().overload.as_ref().and_then(&until).is_some_and(|until| Instant::now() < until) {
            sleep(TURN).await;
        }
    }
}
