//! Controller connections: send heartbeats and reports, receive acknowledgements and orders.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, BoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_drivers::order::Hypervisor;
use quorumfence_machine::{Custody, CustodyMode, DiskOrders, Input, LogIndex, Millis};
use quorumfence_raft::{Clock, Failpoint, Peer, Runtime};
use tokio::sync::mpsc;

use super::{ConnectionHandle, Shared, monitors};
use crate::environment::{AgentEnvironment, Link};
use crate::message::{Ack, AgentMessage, Beat, ControllerMessage};

/// Messages queued per connection. A connection this far behind is closed for its missing acknowledgements.
const QUEUE_MAX: usize = 256;

/// Heartbeats are sent this often until a controller says otherwise.
const INTERVAL_FIRST: Millis = Millis(1000);

/// Unacknowledged heartbeats after which a connection is dead, and the minimum time for that.
pub const MISSED_ACKS_MAX: u64 = 3;
const SILENCE_MIN: Millis = Millis(2000);

/// Initial reconnect backoff; it doubles up to the maximum. Jitter keeps a whole site from reconnecting to a restarted
/// controller at once.
const BACK_OFF_FIRST: Millis = Millis(100);
pub const BACK_OFF_MAX: Millis = Millis(2000);

/// The machine's addresses are read again at every so many heartbeats.
const ADDRESSES_EVERY: u64 = 30;

/// Concurrent connections: the largest cluster, plus room for membership changes.
const CONNECTIONS_MAX: usize = 16;

/// Maintains a connection to every known controller until the agent stops.
pub(crate) async fn run<E: AgentEnvironment>(shared: Arc<Shared<E>>) {
    let stop = shared.stop.clone();
    let mut known = shared.controllers.subscribe();
    let mut open: BTreeMap<Peer, AbortHandle> = BTreeMap::new();
    let mut connections: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    loop {
        let controllers = Arc::clone(&known.borrow_and_update());
        open.retain(|peer, handle| {
            let stays = controllers.peers.contains(peer);
            if !stays {
                handle.abort();
            }
            stays
        });
        for peer in controllers.peers.iter().take(CONNECTIONS_MAX) {
            if !open.contains_key(peer) {
                let (handle, registration) = AbortHandle::new_pair();
                open.insert(peer.clone(), handle);
                let link = reconnect_loop(Arc::clone(&shared), peer.clone());
                connections.push(Abortable::new(link, registration).map(drop).boxed());
            }
        }
        tokio::select! {
            biased;
            () = stop.stopped() => return,
            changed = known.changed() => assert!(changed.is_ok(), "this task holds the sender"),
            Some(()) = connections.next(), if !connections.is_empty() => {}
        }
    }
}

/// The pauses between an agent's connections to one controller.
#[derive(Debug)]
pub struct ReconnectBackoff(Millis);

impl Default for ReconnectBackoff {
    fn default() -> Self {
        Self(BACK_OFF_FIRST)
    }
}

impl ReconnectBackoff {
    /// Returns the pause after a connection, in which a heartbeat was acknowledged or not.
    pub fn next_pause(&mut self, was_acknowledged: bool, random: u64) -> Duration {
        self.0 = if was_acknowledged { BACK_OFF_FIRST } else { (self.0 + self.0).min(BACK_OFF_MAX) };
        let half = self.0.0 / 2;
        Duration::from_millis(half + random % (half + 1))
    }
}

/// Connects and reconnects to one controller. Never returns.
async fn reconnect_loop<E: AgentEnvironment>(shared: Arc<Shared<E>>, peer: Peer) {
    let mut backoff = ReconnectBackoff::default();
    let mut has_warned = false;
    loop {
        let (was_acknowledged, why) = run_connection(&shared, &peer).await;
        if was_acknowledged {
            has_warned = false;
        } else if backoff.0 == BACK_OFF_MAX && !has_warned {
            tracing::warn!(controller = %peer, why, "cannot reach a controller; retrying");
            has_warned = true;
        }
        E::Runtime::sleep(backoff.next_pause(was_acknowledged, E::random())).await;
    }
}

/// Runs one connection to its end. Returns whether the controller acknowledged any heartbeat, and why it ended.
async fn run_connection<E: AgentEnvironment>(shared: &Arc<Shared<E>>, peer: &Peer) -> (bool, String) {
    let (messages, outbound) = mpsc::channel(QUEUE_MAX);
    let (deliver, inbound) = mpsc::channel(QUEUE_MAX);
    E::pass(Failpoint::AgentBeforeCall).await;
    shared.activity().last_sent = shared.clock.now();
    let mut connection = Connection::begin(shared, peer, messages, inbound);
    let ended = tokio::select! {
        biased;
        ended = shared.link.run_session(peer, outbound, deliver) => ended.map_or_else(|error| error.to_string(), |()| "closed".into()),
        why = connection.exchange() => why.to_owned(),
    };
    tracing::debug!(host = %shared.host, controller = %peer, %ended, "a controller connection ended");
    (connection.acknowledged.is_some(), ended)
}

/// The state of one connection. Dropping it unregisters its handle.
struct Connection<'a, E: AgentEnvironment> {
    shared: &'a Arc<Shared<E>>,
    peer: &'a Peer,
    messages: mpsc::Sender<AgentMessage>,
    inbound: mpsc::Receiver<ControllerMessage>,
    sequence: u64,
    interval: Millis,
    next_beat: Millis,
    begun: Millis,
    acknowledged: Option<Millis>,
    /// The last custody that this controller sent.
    custody: Option<Arc<Custody>>,
    /// Its last orders about disks. They are not known before its second acknowledgement, because they follow the first.
    disk_orders: Option<Arc<DiskOrders>>,
    /// The last entry that it had applied at its last acknowledgement.
    applied: Option<LogIndex>,
    /// The addresses that it was sent last.
    addresses: BTreeSet<IpAddr>,
}

impl<E: AgentEnvironment> Drop for Connection<'_, E> {
    fn drop(&mut self) {
        // A second panic on the way out of the first would abort the process.
        let Ok(mut outbound) = self.shared.outbound.lock() else { return };
        let is_mine = outbound.get(&self.peer.id).is_some_and(|handle| handle.messages.same_channel(&self.messages));
        if is_mine {
            outbound.remove(&self.peer.id);
        }
    }
}

impl<'a, E: AgentEnvironment> Connection<'a, E> {
    fn begin(
        shared: &'a Arc<Shared<E>>,
        peer: &'a Peer,
        messages: mpsc::Sender<AgentMessage>,
        inbound: mpsc::Receiver<ControllerMessage>,
    ) -> Self {
        let handle = ConnectionHandle { messages: messages.clone(), acknowledged: None, stop_logged: None };
        shared.outbound().insert(peer.id, handle);
        let now = shared.clock.now();
        let (interval, acknowledged) = (INTERVAL_FIRST, None);
        Self {
            shared,
            peer,
            messages,
            inbound,
            sequence: 0,
            interval,
            next_beat: now,
            begun: now,
            acknowledged,
            custody: None,
            disk_orders: None,
            applied: None,
            addresses: BTreeSet::new(),
        }
    }

    /// Exchanges messages until acknowledgements time out or the queue is full.
    async fn exchange(&mut self) -> &'static str {
        let mut report = self.shared.report.subscribe();
        report.mark_changed();
        let mut stopping = self.shared.stopping.subscribe();
        loop {
            let now = self.shared.clock.now();
            if now - self.acknowledged.unwrap_or(self.begun) > self.interval.times(MISSED_ACKS_MAX).max(SILENCE_MIN) {
                return "no acknowledgement";
            }
            if now >= self.next_beat && !self.beat(now) {
                return "full";
            }
            let wait = self.next_beat - now;
            tokio::select! {
                biased;
                message = self.inbound.recv() => match message {
                    Some(message) => self.receive(message),
                    None => return "closed by the controller",
                },
                () = E::Runtime::sleep(wait.into()) => {}
                Ok(()) = stopping.changed() => self.next_beat = now,
                changed = report.changed() => {
                    assert!(changed.is_ok(), "the agent holds the sender");
                    let newest = report.borrow_and_update().clone();
                    if let Some(newest) = newest && self.messages.try_send(AgentMessage::Report(newest)).is_err() {
                        return "full";
                    }
                }
            }
        }
    }

    fn beat(&mut self, now: Millis) -> bool {
        if self.sequence.is_multiple_of(ADDRESSES_EVERY) {
            self.send_addresses();
        }
        self.sequence += 1;
        let stop = *self.shared.stopping.borrow();
        self.next_beat = now + if stop.is_some() { super::stop::INTERVAL } else { self.interval };
        self.shared.activity().last_sent = now;
        let lease_left = self.shared.machine().lease_left(now);
        let Shared { boot, laboratory, .. } = **self.shared;
        let next_within = self.interval;
        let (sequence, autostarts) = (self.sequence, self.shared.hypervisor.autostarts());
        let crash_looping = self.shared.monitors.crash_looping_until.is_some_and(|until| now < until);
        // Controllers of every release keep guests away from a host that says this.
        let hypervisor_down = self.shared.activity().hypervisor_down || crash_looping;
        let beat = Beat {
            sequence,
            boot,
            sent: now,
            lease_left,
            laboratory,
            next_within,
            autostarts,
            hypervisor_down,
            crash_looping,
            stop,
        };
        self.messages.try_send(AgentMessage::Beat(beat)).is_ok()
    }

    fn send_addresses(&mut self) {
        let addresses = self.shared.link.own_addresses();
        if addresses != self.addresses && self.messages.try_send(AgentMessage::Addresses(addresses.clone())).is_ok() {
            self.addresses = addresses;
        }
    }

    fn take_custody(&mut self, ack: Ack) {
        let guests = &self.shared.guests;
        if let Some(custody) = ack.custody {
            let takes_more = self.custody.as_ref().is_some_and(|last| {
                (custody.takes_details && !last.takes_details) || (custody.storage.is_some() && last.storage.is_none())
            });
            if takes_more {
                // This controller has compared the last report without its details.
                guests.report_again();
            }
            self.custody = Some(custody);
        }
        match &self.custody {
            Some(custody) => guests.take(ack.applied, custody),
            // A controller of release 0.1.0 relies on autostart being off, and does not say whether it is armed.
            None => {
                guests.take(LogIndex(0), &Arc::new(Custody { mode: CustodyMode::AutostartOff, ..Custody::default() }))
            }
        }
    }

    fn receive(&mut self, message: ControllerMessage) {
        let from = self.peer.id;
        match message {
            ControllerMessage::Ack(ack) => {
                let now = self.shared.clock.now();
                if let Some(handle) = self.shared.outbound().get_mut(&from) {
                    handle.acknowledged = Some(now);
                    handle.stop_logged = ack.stop_logged;
                }
                self.acknowledged = Some(now);
                if ack.heartbeat_interval != self.interval && ack.heartbeat_interval > Millis::ZERO {
                    self.interval = ack.heartbeat_interval;
                    self.next_beat = self.next_beat.min(now + self.interval);
                }
                self.shared.handle(Input::Acknowledged { from, sent: ack.sent, admitted: ack.admitted });
                self.shared.update_controllers(&ack.controllers);
                self.shared
                    .known_index
                    .fetch_max(ack.applied.max(ack.list_as_of.unwrap_or_default()).0, Ordering::SeqCst);
                self.shared.list_as_of.send_if_modified(|known| advance(ack.list_as_of, known));
                self.shared.renew.send_if_modified(|known| advance(ack.renew, known));
                let readings = monitors::storage::readings(self.shared, &ack.watch);
                if !readings.is_empty() {
                    // If the queue is full, the next acknowledgement asks again.
                    drop(self.messages.try_send(AgentMessage::Peers(readings)));
                }
                if self.applied.replace(ack.applied).is_some() {
                    self.shared.disks.take_orders(ack.applied, from, self.disk_orders.get_or_insert_default());
                }
                self.take_custody(ack);
            }
            ControllerMessage::DiskOrders(orders) => {
                self.shared.disks.take_orders(self.applied.unwrap_or_default(), from, &orders);
                self.disk_orders = Some(orders);
            }
            ControllerMessage::DiskList(list) => self.shared.disks.take_list(list),
            ControllerMessage::DiskAnswer(number, writer) => self.shared.disks.take_answer(number, writer),
            ControllerMessage::ArrivalLogged(arrival) => self.shared.arrivals.take_answer(arrival),
            ControllerMessage::Lease(answer) => self.shared.lease_answered(answer),
            ControllerMessage::Order(order) => {
                tracing::info!(host = %self.shared.host, %from, instance = %order.instance, token = %order.token, "order received");
                // An order's token is always a committed index.
                self.shared.known_index.fetch_max(order.token.0.0, Ordering::SeqCst);
                self.shared.handle(Input::Order { from, order });
            }
        }
    }
}

/// Raises `known` to a later index, and returns whether it changed.
fn advance(received: Option<LogIndex>, known: &mut Option<LogIndex>) -> bool {
    let advance = received > *known;
    *known = received.max(*known);
    advance
}
