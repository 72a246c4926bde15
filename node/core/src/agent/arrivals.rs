//! Guests that are about to arrive by live migration. The start guard holds a migration until the log has it.
//!
//! libvirt lists no guest while it waits for the guard, so no inventory can report the arrival. Instead:
//!
//! 1. The agent adds the guest to its last report, as one that is migrating.
//! 2. It asks the controllers until one has applied that report, or a later one with the guest.
//! 3. It also adds the guest to an inventory that was under way. Any later one lists the guest by itself, unless the
//!    migration has failed.
//!
//! The invariant (rule 34 in deploy/docs/safety.md): a guest never runs here before the log says that it may. So if this
//! host is cut off and the source dies, the guest is not started elsewhere until this host is heard or fenced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_machine::{Added, AgentReport, InstanceId, InstanceReport, InstanceState, Millis};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::environment::AgentEnvironment;
use crate::message::{AgentMessage, Arrival};

/// How long the log may take to record an arrival. That is enough for an election.
const DEADLINE: Millis = Millis(5000);

/// The time between two questions to the controllers.
const PAUSE: Duration = Duration::from_millis(50);

/// The arrivals that are announced.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Mutex<Announced>);

#[derive(Debug, Default)]
struct Announced {
    /// The name of each guest that no inventory lists yet, and when it was announced.
    unlisted: BTreeMap<InstanceId, (String, Millis)>,
    /// The arrivals for which the guard waits, and whether the log has each.
    awaited: BTreeMap<Arrival, bool>,
}

impl Arrivals {
    /// Adds the guests that were announced since an inventory began to its rows.
    pub(crate) fn complete(&self, rows: &mut Vec<InstanceReport>, began: Millis) {
        let mut announced = self.lock();
        announced.unlisted.retain(|_, (_, at)| *at >= began);
        for (instance, (name, _)) in &announced.unlisted {
            list_as_arriving(rows, *instance, name);
        }
    }

    /// Takes a controller's word that the log has an arrival.
    pub(crate) fn take_answer(&self, arrival: Arrival) {
        if let Some(is_logged) = self.lock().awaited.get_mut(&arrival) {
            *is_logged = true;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Announced> {
        self.0.lock().expect("nothing panics while it holds the arrivals")
    }
}

/// Reports that a guest is about to arrive, and returns whether the log has recorded that in time.
pub(crate) async fn announce<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, name: &str) -> bool {
    let began = shared.clock.now();
    let arrival = loop {
        shared.arrivals.lock().unlisted.insert(instance, (name.into(), shared.clock.now()));
        match add_to_report(shared, instance, name) {
            Some(arrival) => break arrival,
            // An agent that has just started is still taking its first inventory.
            None if shared.clock.now() - began < DEADLINE => E::Runtime::sleep(PAUSE).await,
            None => return false,
        }
    };

    shared.arrivals.lock().awaited.insert(arrival, false);
    let is_logged = || shared.arrivals.lock().awaited.get(&arrival) == Some(&true);
    while !is_logged() && shared.clock.now() - began < DEADLINE {
        for connection in shared.outbound().values() {
            // If the queue is full, the next round asks again.
            drop(connection.messages.try_send(AgentMessage::ArrivalQuestion(arrival)));
        }
        E::Runtime::sleep(PAUSE).await;
    }
    // libvirt sends no event for a migration that fails before its QEMU runs.
    shared.guests.relist.notify_one();
    shared.arrivals.lock().awaited.remove(&arrival) == Some(true)
}

/// Amends the last report, and returns what the log must have. Returns `None` if there is no report yet.
fn add_to_report<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId, name: &str) -> Option<Arrival> {
    let mut arrival = None;
    shared.report.send_if_modified(|last| {
        let Some(report) = last else { return false };
        // The later time keeps a delayed copy of the earlier report from replacing this one in the log.
        let mut amended = AgentReport { listed: report.listed + Millis(1), ..AgentReport::clone(report) };
        if !list_as_arriving(&mut amended.instances, instance, name) {
            // A report that only repeats the log is never committed, so any report with the guest has to do.
            arrival = Some(Arrival { instance, listed: Millis::ZERO });
            return false;
        }
        arrival = Some(Arrival { instance, listed: amended.listed });
        *report = Arc::new(amended);
        true
    });
    arrival
}

/// Makes sorted rows list a guest as present, and returns whether they did not before.
fn list_as_arriving(rows: &mut Vec<InstanceReport>, id: InstanceId, name: &str) -> bool {
    match rows.binary_search_by_key(&id, |row| row.id) {
        Ok(index) if rows[index].state.is_here() => return false,
        Ok(index) => rows[index].state = InstanceState::Moving,
        // This is how a guest is listed whose definition could not be read. The controller fills in its record.
        Err(index) => rows.insert(
            index,
            InstanceReport {
                id,
                name: name.into(),
                state: InstanceState::Moving,
                ha_enabled: false,
                priority: 0,
                memory_mib: 0,
                definition: "".into(),
                details: Added(Some(Arc::default())),
            },
        ),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const DB: InstanceId = InstanceId([1; 16]);

    fn states_in(arrivals: &Arrivals, began: u64) -> Vec<(InstanceId, InstanceState)> {
        let mut rows = Vec::new();
        arrivals.complete(&mut rows, Millis(began));
        rows.iter().map(|row| (row.id, row.state)).collect()
    }

    #[test]
    fn an_arrival_is_added_to_an_inventory_that_was_under_way_and_to_no_later_one() {
        let arrivals = Arrivals::default();
        arrivals.lock().unlisted.insert(DB, ("db".into(), Millis(100)));
        assert_eq!(states_in(&arrivals, 100), [(DB, InstanceState::Moving)]);
        assert_eq!(states_in(&arrivals, 101), []);
    }

    #[test]
    fn an_old_definition_keeps_its_row_and_a_running_guest_its_state() {
        let mut rows = Vec::new();
        list_as_arriving(&mut rows, DB, "db");
        let leftover = InstanceReport { state: InstanceState::Stopped, memory_mib: 64, ..rows[0].clone() };

        let mut rows = vec![leftover.clone()];
        assert!(list_as_arriving(&mut rows, DB, "renamed"));
        assert_eq!(rows, [InstanceReport { state: InstanceState::Moving, ..leftover.clone() }]);

        let running = InstanceReport { state: InstanceState::Running, ..leftover };
        let mut rows = vec![running.clone()];
        assert!(!list_as_arriving(&mut rows, DB, "db"));
        assert_eq!(rows, [running]);
    }
}
