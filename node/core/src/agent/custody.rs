//! Guest custody: writes the start guard's table, and takes over or restores autostart, as controllers direct.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumfence_drivers::order::{Domain, GuestControl, Operation};
use quorumfence_machine::{Custody, CustodyMode, InstanceId, InstanceState, Location, LogIndex, Outcome, Ownership};
use tokio::sync::{Notify, watch};

use super::{Shared, orders};
use crate::environment::AgentEnvironment;

/// Timeout for one change of a guest.
const DEADLINE: Duration = Duration::from_secs(5);

/// The newest custody and the newest inventory, shared by the agent's loops.
#[derive(Debug)]
pub(crate) struct Guests {
    /// With the entry that it reflects.
    pub(crate) custody: watch::Sender<(LogIndex, Arc<Custody>)>,
    /// `None` until the hypervisor has answered.
    local: watch::Sender<Option<BTreeMap<InstanceId, LocalGuest>>>,
    /// Wakes the inventory loop.
    pub(crate) relist: Notify,
    /// Wakes the store monitor.
    pub(crate) stores_changed: Notify,
    /// Wakes the custody loop when the log admits this boot.
    pub(crate) admitted: Notify,
    /// The next report is sent even if it is unchanged: the log may take more of it now.
    pub(crate) must_report: AtomicBool,
    has_custody: AtomicBool,
    /// An inventory was not reported for lack of a custody.
    is_waiting: AtomicBool,
}

#[derive(Debug, Clone, Copy)]
struct LocalGuest {
    state: InstanceState,
    was_booted: bool,
    tagged: bool,
    autostarts_by_hypervisor: bool,
    autostarts_by_cluster: bool,
}

impl Guests {
    /// Starts in observe mode. Controllers that have not applied `as_of` are ignored.
    pub(crate) fn new(as_of: LogIndex) -> Self {
        Self {
            custody: watch::Sender::new((as_of, Arc::default())),
            local: watch::Sender::new(None),
            relist: Notify::new(),
            stores_changed: Notify::new(),
            admitted: Notify::new(),
            must_report: AtomicBool::new(false),
            has_custody: AtomicBool::new(false),
            is_waiting: AtomicBool::new(false),
        }
    }

    pub(crate) fn custody(&self) -> Arc<Custody> {
        Arc::clone(&self.custody.borrow().1)
    }

    /// Adopts a controller's custody, unless a newer one is known.
    pub(crate) fn take(&self, as_of: LogIndex, custody: &Arc<Custody>) {
        let has_changed = self.custody.send_if_modified(|known| {
            if as_of < known.0 {
                return false;
            }
            // Questions about other hosts' guests are no reason for a new inventory.
            let before = Custody { start_questions: custody.start_questions.clone(), ..Custody::clone(&known.1) };
            let has_changed = before != **custody && (has_work(&known.1) || has_work(custody));
            *known = (as_of, Arc::clone(custody));
            self.has_custody.store(true, Ordering::SeqCst);
            has_changed
        });
        if has_changed || self.is_waiting.swap(false, Ordering::SeqCst) {
            self.report_again();
        }
    }

    /// Returns whether no controller has sent a custody yet. The first one then brings a new inventory.
    pub(crate) fn awaits_custody(&self) -> bool {
        let awaits = !self.has_custody.load(Ordering::SeqCst);
        self.is_waiting.store(awaits, Ordering::SeqCst);
        awaits
    }

    pub(crate) fn has_process(&self, id: InstanceId) -> bool {
        self.local.borrow().as_ref().and_then(|local| local.get(&id)).is_some_and(|guest| guest.state.is_here())
    }

    pub(crate) fn report_again(&self) {
        self.must_report.store(true, Ordering::SeqCst);
        self.relist.notify_one();
    }

    /// Records an inventory.
    pub(crate) fn listed(&self, domains: &[Domain], is_guarded: bool) {
        let local = |domain: &Domain| LocalGuest {
            state: domain.state,
            was_booted: domain.details.booted,
            tagged: domain.ha_enabled,
            autostarts_by_hypervisor: domain.autostart,
            autostarts_by_cluster: domain.details.autostart && !domain.details.transient,
        };
        let needs_a_pass = is_guarded || has_work(&self.custody()) || domains.iter().any(|domain| domain.autostart);
        self.local.send_if_modified(|known| {
            *known = Some(domains.iter().map(|domain| (domain.instance, local(domain))).collect());
            needs_a_pass
        });
    }
}

/// Returns how a guest counts for the record of arrivals: its ID, its state, and whether a boot has ended its arrival.
fn arrival<E: AgentEnvironment>(
    shared: &Shared<E>,
    custody: &Custody,
    instance: InstanceId,
    guest: &LocalGuest,
) -> (InstanceId, InstanceState, bool) {
    let location = custody.guests.get(&instance).map(|ownership| &ownership.location);
    // The hypervisor lists a start that has not finished like an incoming migration, but only the migration outdates
    // what an earlier arrival left on this host.
    if guest.state == InstanceState::Moving && matches!(location, Some(Location::Here | Location::Undecided)) {
        return (instance, InstanceState::Stopped, guest.was_booted);
    }
    let is_undecided = matches!(location, None | Some(Location::Undecided));
    if guest.state == InstanceState::Running && guest.was_booted && is_undecided {
        // A recovery is an arrival too, until the log has its result. A restarted agent has forgotten its orders, and
        // leaves the record as it is.
        let state =
            if orders::has_sent_start(shared, instance) { InstanceState::Running } else { InstanceState::Stopped };
        return (instance, state, false);
    }
    (instance, guest.state, guest.was_booted)
}

/// Applies changes of custody and inventory. Failures are retried after the next inventory. Never returns.
pub(crate) async fn run<E: AgentEnvironment>(shared: &Shared<E>) {
    let (mut custody_updates, mut listed) = (shared.guests.custody.subscribe(), shared.guests.local.subscribe());
    let mut guard_knows_admission = false;
    loop {
        let is_admitted = shared.machine().is_admitted();
        if is_admitted && !guard_knows_admission {
            guard_knows_admission = shared.hypervisor.store_admission(shared.boot).await;
        }
        let (as_of, custody) = custody_updates.borrow_and_update().clone();
        let local = listed.borrow_and_update().clone();
        let is_defined = |id: &InstanceId| local.as_ref().is_none_or(|local| local.contains_key(id));
        if custody.takes_details
            && let Some(table) = shared.hypervisor.guard_table().updated(as_of, shared.boot, &custody, is_defined)
        {
            shared.hypervisor.store_guard_table(table).await;
        }
        let states = local.as_ref().map(|local| local.iter().map(|(id, guest)| arrival(shared, &custody, *id, guest)));
        if let Some(table) = states.and_then(|states| shared.hypervisor.guard_table().after_inventory(as_of, states)) {
            shared.hypervisor.store_guard_table(table).await;
        }
        for (&instance, &guest) in local.iter().flatten() {
            if guest.state == InstanceState::Running && custody.guests.get(&instance).is_some_and(is_evacuated) {
                stop_second_copy(shared, instance).await;
            }
            let Some(operation) = autostart_change(&custody, instance, guest) else { continue };
            let outcome = shared.hypervisor.operate(instance, operation.clone(), DEADLINE).await;
            if outcome == Outcome::Observed(()) {
                tracing::info!(host = %shared.host, %instance, ?operation, "changed a guest's autostart");
                shared.guests.local.send_if_modified(|local| {
                    for known in local.iter_mut().filter_map(|local| local.get_mut(&instance)) {
                        known.autostarts_by_cluster = operation == Operation::TakeAutostart;
                        known.autostarts_by_hypervisor = !known.autostarts_by_cluster;
                    }
                    false
                });
                continue;
            }
            let reason = shared.hypervisor.failure(instance);
            tracing::warn!(host = %shared.host, %instance, ?operation, reason, "cannot change a guest's autostart");
            if reason.is_none() {
                // The hypervisor does not answer, and the table must not wait for one timeout after another.
                break;
            }
        }
        for (instance, _) in custody.guests.iter().filter(|(_, known)| *known.is_abandoned) {
            end_abandoned(shared, *instance).await;
        }
        let changed = tokio::select! {
            biased;
            changed = custody_updates.changed() => changed,
            changed = listed.changed() => changed,
            () = shared.guests.admitted.notified(), if !guard_knows_admission => Ok(()),
        };
        assert!(changed.is_ok(), "the agent holds the senders");
    }
}

fn is_evacuated(known: &Ownership) -> bool {
    *known.belongs_to_nova && known.location == Location::Migrated
}

/// Stops a server that was evacuated and runs here again, if Nova has it on another host. The start guard prevents such
/// a copy, but a host may lack it.
async fn stop_second_copy<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) {
    let record = orders::guest_record(shared, instance).await.filter(|record| record.boot == shared.boot);
    if let Some(Location::Elsewhere(owner)) = record.map(|record| record.ownership.location) {
        let outcome = shared.hypervisor.operate(instance, Operation::Destroy, DEADLINE).await;
        tracing::warn!(host = %shared.host, %instance, %owner, ?outcome, "stopping the second copy of an evacuated server");
        if outcome == Outcome::Observed(()) {
            shared.disks.note_stopped_copy(instance);
            // Nova has cleaned this host up already, and would fail an evacuation to it with "already exists".
            if shared.hypervisor.operate(instance, Operation::SetAside, DEADLINE).await != Outcome::Observed(()) {
                let reason = shared.hypervisor.failure(instance);
                tracing::warn!(host = %shared.host, %instance, reason, "cannot set the second copy's definition aside");
            }
        }
    }
}

/// Stops the incomplete copy of a guest whose source has died, once a quorum confirms that.
async fn end_abandoned<E: AgentEnvironment>(shared: &Shared<E>, instance: InstanceId) {
    let record = orders::guest_record(shared, instance).await;
    if record.is_some_and(|record| record.boot == shared.boot && *record.ownership.is_abandoned) {
        let outcome = shared.hypervisor.operate(instance, Operation::DestroyIncomplete, DEADLINE).await;
        if outcome != Outcome::Observed(()) {
            tracing::warn!(host = %shared.host, %instance, ?outcome, "cannot stop the incomplete copy of a guest");
        }
    }
}

/// Returns whether a custody is worth a new report. That of an older cluster version is not, and the
/// next inventory applies it.
fn has_work(custody: &Custody) -> bool {
    custody.mode == CustodyMode::Guard || !custody.guests.is_empty() || !custody.requests.is_empty()
}

fn autostart_change(custody: &Custody, instance: InstanceId, guest: LocalGuest) -> Option<Operation> {
    let ownership = custody.guests.get(&instance);
    if custody.mode == CustodyMode::Observe || ownership.is_some_and(|known| *known.belongs_to_nova) {
        None
    } else if guest.tagged || ownership.is_some_and(|known| known.protected) {
        guest.autostarts_by_hypervisor.then_some(Operation::TakeAutostart)
    } else {
        let is_here = ownership.is_some_and(|known| known.location == Location::Here);
        (is_here && guest.autostarts_by_cluster).then_some(Operation::ReturnAutostart)
    }
}
