//! The agent's part in guarding disks: it asks a quorum for the start guard, and keeps the list that the guard falls back on.
//!
//! It also reports the host's leftovers and snapshot records, and has leftovers set aside where the segment opts in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_drivers::order::{GuestControl, Operation};
use quorumfence_machine::definitions::DefinitionReport;
use quorumfence_machine::file_locks::FileClients;
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{
    ControllerId, DiskList, DiskOrders, DiskQuestion, DiskWriter, InstanceId, Location, LogIndex, Millis, Outcome,
};
use quorumfence_raft::{Clock, Runtime};
use tokio::sync::{Notify, oneshot, watch};

use super::{Shared, orders};
use crate::environment::AgentEnvironment;
use crate::message::AgentMessage;

/// A message that has had no effect is sent again after this time. It is also the shortest time between two lists.
const RETRY: Millis = Millis(1000);

/// A report that the log does not take, as below cluster version 7, is sent again after this time.
const REPORT_RETRY: Millis = Millis(10_000);

/// The time between two lists grows by this for each guest in them, to five minutes for 20,000. So the traffic of a
/// host does not grow with the cluster.
const PAUSE_FOR_EACH_GUEST: Millis = Millis(15);

/// Timeout for setting one leftover aside.
const DEADLINE: Duration = Duration::from_secs(10);

/// Orders, with the entry that they reflect and the controller that has sent them.
type SentOrders = (LogIndex, ControllerId, Arc<DiskOrders>);

/// What the agent's loops share about disks.
#[derive(Debug)]
pub(crate) struct Disks {
    /// The newest orders.
    orders: watch::Sender<Option<SentOrders>>,
    /// The newest list that has arrived.
    list: watch::Sender<Option<Arc<DiskList>>>,
    /// A new inventory. One follows each change of the custody.
    pub(crate) changed: Notify,
    questions: Mutex<BTreeMap<u64, oneshot::Sender<Option<DiskWriter>>>>,
    last_question: AtomicU64,
    /// The second copies that it has stopped, until the log has them.
    stopped_copies: watch::Sender<BTreeSet<InstanceId>>,
    /// The host is rebooting, and the log is to drain it.
    is_rebooting: AtomicBool,
    /// How file servers know this boot; `None` until that is first checked.
    file_clients: watch::Sender<Option<FileClients>>,
}

impl Disks {
    /// `now` makes the numbers of its questions differ from those of an earlier process, whose answers may be on their way.
    pub(crate) fn new(now: Millis) -> Self {
        Self {
            orders: watch::Sender::new(None),
            list: watch::Sender::new(None),
            changed: Notify::new(),
            questions: Mutex::default(),
            last_question: AtomicU64::new(now.0.saturating_mul(1000)),
            stopped_copies: watch::Sender::default(),
            is_rebooting: AtomicBool::new(false),
            file_clients: watch::Sender::default(),
        }
    }

    /// Adopts a controller's orders, unless newer ones are known.
    pub(crate) fn take_orders(&self, as_of: LogIndex, from: ControllerId, orders: &Arc<DiskOrders>) {
        self.orders.send_if_modified(|known| {
            if known.as_ref().is_some_and(|(newest, ..)| as_of < *newest) {
                return false;
            }
            let before = known.replace((as_of, from, Arc::clone(orders)));
            before.is_none_or(|(.., before)| before != *orders)
        });
    }

    pub(crate) fn take_list(&self, list: Arc<DiskList>) {
        self.list.send_if_modified(|known| {
            let is_newer = known.as_ref().is_none_or(|known| known.as_of <= list.as_of);
            if is_newer {
                *known = Some(list);
            }
            is_newer
        });
    }

    pub(crate) fn take_answer(&self, number: u64, writer: Option<DiskWriter>) {
        if let Some(waiting) = self.questions().remove(&number) {
            drop(waiting.send(writer));
        }
    }

    /// Has the log told that a second copy of a server has run. It may have been too short for any inventory.
    pub(crate) fn note_stopped_copy(&self, server: InstanceId) {
        self.stopped_copies.send_modify(|servers| servers.extend([server]));
        self.changed.notify_one();
    }

    /// Has the log told that the host is rebooting.
    pub(crate) fn note_reboot(&self) {
        self.is_rebooting.store(true, Ordering::SeqCst);
        self.changed.notify_one();
    }

    /// Has the log told how file servers know this boot.
    pub(crate) fn set_file_clients(&self, clients: FileClients) {
        let before = self.file_clients.send_replace(Some(clients));
        if before != *self.file_clients.borrow() {
            self.changed.notify_one();
        }
    }

    /// Returns a receiver that wakes when the orders change.
    pub(crate) fn order_updates(&self) -> watch::Receiver<Option<SentOrders>> {
        self.orders.subscribe()
    }

    /// Returns the newest orders.
    pub(crate) fn orders(&self) -> Option<Arc<DiskOrders>> {
        self.orders.borrow().as_ref().map(|(.., orders)| Arc::clone(orders))
    }

    /// Returns whether snapshot records follow a guest that the cluster moves.
    pub(crate) fn moves_snapshots(&self) -> bool {
        self.orders.borrow().as_ref().is_some_and(|(.., orders)| orders.moves_snapshots)
    }

    /// Returns whether a recovery switch is on in the host's segment.
    pub(crate) fn is_switched_on(&self, switch: RecoverySwitch) -> bool {
        self.orders.borrow().as_ref().is_some_and(|(.., orders)| orders.switches.contains(&switch))
    }

    fn questions(&self) -> MutexGuard<'_, BTreeMap<u64, oneshot::Sender<Option<DiskWriter>>>> {
        self.questions.lock().expect("nothing panics while it holds the questions")
    }
}

/// Asks every connected controller who else may write some disks, and returns the first answer. Without a quorum none
/// comes, so the caller MUST set a deadline.
pub(crate) async fn ask<E: AgentEnvironment>(shared: &Shared<E>, question: DiskQuestion) -> Option<Option<DiskWriter>> {
    let number = shared.disks.last_question.fetch_add(1, Ordering::SeqCst);
    let (sender, answer) = oneshot::channel();
    {
        let mut questions = shared.disks.questions();
        questions.retain(|_, waiting| !waiting.is_closed());
        questions.insert(number, sender);
    }
    let mut is_sent = false;
    for connection in shared.outbound().values() {
        is_sent |= connection.messages.try_send(AgentMessage::DiskQuestion(number, question.clone())).is_ok();
    }
    if is_sent { answer.await.ok() } else { None }
}

/// What was sent last, so that nothing is repeated too soon.
#[derive(Debug, Default)]
struct Progress {
    /// When the list may be asked for; `None` until it is first out of date.
    next_list: Option<Millis>,
    report: Option<(DefinitionReport, Millis)>,
    /// Whether this boot was admitted when that report was sent.
    was_admitted: bool,
    /// When a leftover that was not set aside is tried again.
    next_try: BTreeMap<InstanceId, Millis>,
}

/// Follows the controllers' orders. Never returns.
pub(crate) async fn run<E: AgentEnvironment>(shared: &Shared<E>) {
    let (mut orders, mut lists) = (shared.disks.orders.subscribe(), shared.disks.list.subscribe());
    let mut progress = Progress::default();
    loop {
        let newest = orders.borrow_and_update().clone();
        let mut is_pending = false;
        if let Some((_, from, newest)) = newest {
            let list = lists.borrow_and_update().clone();
            is_pending |= !keep_list(shared, from, &newest, list, &mut progress).await;
            is_pending |= !report(shared, from, &newest, &mut progress);
            set_aside(shared, &newest, &mut progress).await;
        }
        tokio::select! {
            biased;
            changed = orders.changed() => assert!(changed.is_ok(), "the agent holds the sender"),
            changed = lists.changed() => assert!(changed.is_ok(), "the agent holds the sender"),
            () = shared.disks.changed.notified() => {}
            () = E::Runtime::sleep(RETRY.into()), if is_pending => {}
        }
    }
}

fn send<E: AgentEnvironment>(shared: &Shared<E>, to: ControllerId, message: AgentMessage) {
    if let Some(connection) = shared.outbound().get(&to) {
        // If the queue is full, it is sent again later.
        drop(connection.messages.try_send(message));
    }
}

/// Stores the list that has arrived, and asks for a newer one when that is due. Returns whether the stored one is current.
async fn keep_list<E: AgentEnvironment>(
    shared: &Shared<E>,
    from: ControllerId,
    orders: &DiskOrders,
    arrived: Option<Arc<DiskList>>,
    progress: &mut Progress,
) -> bool {
    let Some(stored) = shared.hypervisor.disk_list_digest() else { return true };
    if let Some(list) = arrived.filter(|list| list.digest != stored) {
        if list.left_out > 0 {
            let guests = list.left_out;
            tracing::warn!(
                guests,
                "too many guests for the start guard's list; without a quorum it misses their disks"
            );
        }
        shared.hypervisor.store_disk_list(list).await;
    }
    if shared.hypervisor.disk_list_digest() == Some(orders.list_digest) {
        return true;
    }
    let now = shared.clock.now();
    let pause = PAUSE_FOR_EACH_GUEST.times(orders.list_length.into());
    // All hosts of a large cluster learn of a change at once, and must not all ask at once.
    let spread = |pause: Millis| if pause > RETRY { Millis(E::random() % pause.0) } else { Millis::ZERO };
    let is_long_past = |next: &Millis| now - *next > pause.max(RETRY);
    let due = progress.next_list.filter(|next| !is_long_past(next)).unwrap_or_else(|| now + spread(pause));
    progress.next_list = Some(if now < due { due } else { now + pause.max(RETRY) });
    if now >= due {
        send(shared, from, AgentMessage::ListDisks);
    }
    false
}

/// Returns the host's snapshot records, and the definitions of protected guests that belong to other hosts.
fn present_report<E: AgentEnvironment>(shared: &Shared<E>) -> Option<DefinitionReport> {
    let mut report = shared.hypervisor.definitions()?;
    let custody = shared.guests.custody();
    report.leftovers.retain(|id| {
        custody.guests.get(id).is_some_and(|known| known.protected && matches!(known.location, Location::Elsewhere(_)))
    });
    report.stopped_copies.0.clone_from(&shared.disks.stopped_copies.borrow());
    Some(report)
}

/// Sends the host's leftovers and snapshot records. Returns whether the log has them.
fn report<E: AgentEnvironment>(
    shared: &Shared<E>,
    to: ControllerId,
    orders: &DiskOrders,
    progress: &mut Progress,
) -> bool {
    shared.disks.stopped_copies.send_modify(|servers| servers.retain(|id| !orders.report.stopped_copies.contains(id)));
    let mut present = present_report(shared).unwrap_or_else(|| orders.report.clone());
    present.stayed.retain(|id| orders.leaving.contains(id));
    *present.is_rebooting = shared.disks.is_rebooting.load(Ordering::SeqCst);
    // An agent that has just restarted leaves the clients in the log, in case its host dies before they are checked.
    *present.file_clients =
        shared.disks.file_clients.borrow().clone().unwrap_or_else(|| orders.report.file_clients.0.clone());
    if present == orders.report {
        progress.report = None;
        return true;
    }
    // The log takes no report of a boot that it does not know yet.
    let is_admitted = shared.machine().is_admitted();
    if is_admitted != progress.was_admitted {
        progress.was_admitted = is_admitted;
        progress.report = None;
    }
    let now = shared.clock.now();
    if progress.report.as_ref().is_none_or(|(sent, at)| *sent != present || now - *at >= REPORT_RETRY) {
        send(shared, to, AgentMessage::Definitions(present.clone()));
        progress.report = Some((present, now));
    }
    false
}

async fn set_aside<E: AgentEnvironment>(shared: &Shared<E>, orders: &DiskOrders, progress: &mut Progress) {
    let Some(present) = present_report(shared) else { return };
    let now = shared.clock.now();
    progress.next_try.retain(|_, next| now < *next);
    // One at a time, so that each is decided by the newest orders.
    let mut due = present.leftovers.intersection(&orders.set_aside).filter(|id| !progress.next_try.contains_key(id));
    let Some(&instance) = due.next() else { return };
    progress.next_try.insert(instance, now + REPORT_RETRY);
    // The orders may be from a controller that lags.
    let record = orders::guest_record(shared, instance).await.filter(|record| record.boot == shared.boot);
    if record.is_some_and(|record| matches!(record.ownership.location, Location::Elsewhere(_)) && !record.is_owner) {
        if shared.hypervisor.operate(instance, Operation::SetAside, DEADLINE).await != Outcome::Observed(()) {
            let reason = shared.hypervisor.failure(instance);
            tracing::warn!(host = %shared.host, %instance, reason, "cannot set a leftover definition aside");
        }
        shared.guests.relist.notify_one();
    }
    shared.disks.changed.notify_one();
}
