//! Agent sessions: receive heartbeats and reports, send acknowledgements and orders.
//!
//! The heartbeat path is short on purpose: brief reads of replicated and local state, no log entry, no task.

use std::borrow::Cow;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;

use quorumfence_machine::health::RefusedAgent;
use quorumfence_machine::{
    AgentReport, Answer, BootId, Custody, DiskOrders, HostId, InstanceId, LogIndex, Millis, PeerReading,
    QUESTION_DISKS_MAX, RECONNECT_TIME, State, inventory, late_after,
};
use quorumfence_raft::Clock;
use tokio::sync::mpsc;

use super::disk_guard::Job;
use super::identity::{Claim, Claimant};
use super::local_state::{Disconnect, OrderKey, OutboundMessage, share_definitions};
use super::renewals::Renewal;
use super::{Backlog, Shared};
use crate::environment::Environment;
use crate::message::{Ack, AgentMessage, Beat, ControllerMessage, Controllers};

/// Messages queued per session. The leader resends an order that did not fit.
const OUTBOUND_MAX: usize = 256;

/// One agent's session with this controller. Dropping it ends the session.
pub struct AgentSession<E: Environment> {
    shared: Arc<Shared<E>>,
    host: HostId,
    /// Until it is registered, this is the number of its connection, which no session has.
    session_id: u64,
    /// What its registration needs, until its heartbeats count.
    unregistered: Option<(mpsc::Sender<OutboundMessage>, Backlog)>,
    claimant: Claimant,
    /// Its last report, until its heartbeats count.
    held_report: Option<Arc<AgentReport>>,
    outbound: mpsc::Receiver<OutboundMessage>,
    sent_controllers: Option<Arc<Controllers>>,
    /// Its last heartbeat.
    last: Option<Beat>,
    /// When this session last read a heartbeat after a gap that made the host suspect.
    overdue: Option<Millis>,
    /// The guests in its last report.
    listed: Vec<InstanceId>,
    /// The entry as of which its custody was computed, if that was since its last report.
    custody_at: Option<LogIndex>,
    /// The number of the plans that its custody was computed with.
    plans_made: u64,
    /// The hash of the custody that it was sent last.
    custody_hash: Option<u64>,
    /// The hash of the orders about disks that it was sent last.
    disk_orders_hash: u64,
}

impl<E: Environment> Drop for AgentSession<E> {
    fn drop(&mut self) {
        let mut local = self.shared.local_for_cleanup();
        local.unregistered.remove(&(self.host.clone(), self.session_id));
        local.remove_session(&self.host, self.session_id);
    }
}

impl<E: Environment> fmt::Debug for AgentSession<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AgentSession").field("host", &self.host).finish_non_exhaustive()
    }
}

/// The values from the replicated state that an acknowledgement needs.
struct AckInputs {
    guards_guests: bool,
    admitted: Option<BootId>,
    heartbeat_interval: Millis,
    suspect_after: Millis,
    late_after: Millis,
    /// For a boot unknown to the log: the entry as of which the agent must take its inventory.
    new_boot_since: Option<LogIndex>,
    renew: Option<LogIndex>,
    /// The log has a planned stop of the host, or cannot take one.
    stop_logged: bool,
}

impl<E: Environment> AgentSession<E> {
    pub(super) fn begin(shared: Arc<Shared<E>>, host: HostId, backlog: Backlog) -> Self {
        let (sender, outbound) = mpsc::channel(OUTBOUND_MAX);
        // An agent that timed out before may also have abandoned this connection before any of it was read.
        let was_kept_waiting =
            shared.local().disconnected.get(&host).is_some_and(|disconnected| disconnected.was_kept_waiting);
        let overdue = was_kept_waiting.then(|| shared.clock.now());
        let session_id = shared.local().add_unregistered(&host, backlog.clone());
        Self {
            shared,
            host,
            session_id,
            unregistered: Some((sender, backlog)),
            claimant: Claimant::default(),
            held_report: None,
            outbound,
            sent_controllers: None,
            last: None,
            overdue,
            listed: Vec::new(),
            custody_at: None,
            plans_made: 0,
            custody_hash: None,
            disk_orders_hash: hash_of(&DiskOrders::default()),
        }
    }

    /// Tells the session where its agent connects from.
    #[must_use]
    pub fn coming_from(mut self, address: Option<IpAddr>) -> Self {
        self.claimant.address = address.map(|address| address.to_canonical());
        self
    }

    /// Returns whether a heartbeat of this boot counts for the host. The first that does registers the session.
    fn counts(&mut self, boot: BootId) -> bool {
        let now = self.shared.clock.now();
        let refusal = self.shared.replica.read(|state| {
            // This is every heartbeat of a healthy site.
            let host =
                state.host(&self.host).filter(|host| host.agent.as_ref().is_some_and(|agent| agent.boot != boot))?;
            let local = &mut *self.shared.local();
            let is_heard = |other: &HostId| {
                let beat = local.view.hosts.get(other).and_then(|observed| observed.heartbeat);
                beat.is_some_and(|beat| now - beat.at <= state.settings().suspect_after)
            };
            // An address at which another host's agent is now does not answer for this one.
            let is_taken = |old: &IpAddr| {
                local.addresses.iter().any(|(other, address)| address == old && *other != self.host && is_heard(other))
                    || local.identities.has_other_claim_at(&self.host, *old, now)
            };
            let known_address = local.addresses.get(&self.host).copied().filter(|old| !is_taken(old));
            let claim = Claim { host, boot, claimant: &self.claimant, known_address };
            local.identities.judge(state, &local.view, &claim, now)
        });
        if let Some(why) = refusal {
            let mut local = self.shared.local();
            // A report has shown only now that it is another machine.
            local.remove_session(&self.host, self.session_id);
            local.watchlist.refused(&self.host, now);
            local.identities.refuse(RefusedAgent { host: self.host.clone(), address: self.claimant.address, why }, now);
            return false;
        }
        if let Some((sender, backlog)) = self.unregistered.take() {
            let mut local = self.shared.local();
            local.unregistered.remove(&(self.host.clone(), self.session_id));
            self.session_id = local.add_session(&self.host, sender, backlog);
            local.identities.accept(&self.host, &self.claimant);
            local.addresses.extend(self.claimant.address.map(|address| (self.host.clone(), address)));
            self.custody_at = None;
        }
        true
    }

    /// Answers a heartbeat that does not count. The agent learns where its guests belong, and gets no storage to write
    /// its heartbeats to.
    fn acknowledge_claim(&mut self, beat: &Beat) -> Ack {
        let applied = *self.shared.replica.applied().borrow();
        let facts = self.shared.replica.read(|state| facts(state, &self.host, beat.boot, beat.sequence));
        let mut ack = self.acknowledge(beat, &facts, applied);
        if let Some(custody) = &mut ack.custody {
            Arc::make_mut(custody).storage = None;
            self.custody_hash = None;
        }
        Ack { watch: Vec::new(), ..ack }
    }

    /// Waits for the next unsolicited message to the agent. Cancel-safe.
    ///
    /// Returns `None` when the host opens a newer session, and at shutdown. The connection MUST then be closed.
    pub async fn next_outbound(&mut self) -> Option<ControllerMessage> {
        loop {
            match self.outbound.recv().await? {
                OutboundMessage::Order(order) => return Some(ControllerMessage::Order(*order)),
                OutboundMessage::Lease(answer) => return Some(ControllerMessage::Lease(*answer)),
                OutboundMessage::Other(message) => return Some(*message),
                OutboundMessage::RepeatAck => {
                    if let Some(ack) = self.repeat_ack() {
                        return Some(ControllerMessage::Ack(ack));
                    }
                }
            }
        }
    }

    /// Handles a message that has just arrived, and returns the reply.
    pub fn receive(&mut self, message: AgentMessage) -> Option<ControllerMessage> {
        match message {
            AgentMessage::Beat(beat) if !self.counts(beat.boot) => {
                return Some(ControllerMessage::Ack(self.acknowledge_claim(&beat)));
            }
            AgentMessage::Beat(beat) => {
                let ack = self.beat(beat);
                self.held_report.take().into_iter().for_each(|report| self.report(report));
                return Some(ControllerMessage::Ack(ack));
            }
            AgentMessage::Report(report) => {
                self.claimant.machine = report.system_uuid;
                if self.counts(report.boot) {
                    self.held_report = None;
                    self.report(report);
                } else {
                    self.held_report = Some(report);
                }
            }
            AgentMessage::Addresses(addresses) => {
                self.claimant.own_addresses = addresses;
                if self.unregistered.is_none() {
                    self.shared.local().identities.note_addresses(&self.host, &self.claimant);
                }
            }
            // Nothing else that a claimant sends is taken.
            _ if self.unregistered.is_some() => {}
            AgentMessage::Answer(answer) => self.answer(answer),
            AgentMessage::Peers(readings) => self.peers(&readings),
            AgentMessage::Renew(asked) => {
                let renewal = Renewal { host: self.host.clone(), boot: self.last?.boot, asked };
                drop(self.shared.renewals.try_send(renewal));
            }
            // If the queue is full, the agent sends it again.
            AgentMessage::State(upload) => drop(self.shared.uploads.try_send((self.host.clone(), upload))),
            AgentMessage::DiskQuestion(number, question) if question.disks.len() <= QUESTION_DISKS_MAX => {
                self.queue(Job::Question(number, question));
            }
            AgentMessage::DiskQuestion(..) => tracing::warn!(host = %self.host, "a question names too many disks"),
            AgentMessage::Definitions(report) => self.queue(Job::Report(self.last?.boot, report)),
            AgentMessage::ArrivalQuestion(arrival) => {
                let boot = self.last?.boot;
                // What a controller has applied is committed, so this needs no read through a quorum.
                let is_logged =
                    |state: &State| state.expects_arrival(&self.host, boot, arrival.instance, arrival.listed);
                return self.shared.replica.read(is_logged).then_some(ControllerMessage::ArrivalLogged(arrival));
            }
            AgentMessage::ListDisks => {
                let list = self.shared.replica.read(|state| {
                    let index = &mut self.shared.local().disks;
                    index.update(state);
                    index.list_for(state, &self.host)
                });
                return Some(ControllerMessage::DiskList(Arc::new(list)));
            }
        }
        None
    }

    fn queue(&self, job: Job) {
        drop(self.shared.guard_jobs.try_send((self.host.clone(), job)));
    }

    /// Ends the session because the agent closed the connection.
    pub fn closed_by_agent(self) {
        let now = self.shared.clock.now();
        let mut local = self.shared.local();
        if local.is_current_session(&self.host, self.session_id) {
            let was_kept_waiting = self.overdue.is_some_and(|overdue| now - overdue <= RECONNECT_TIME);
            local.disconnected.insert(self.host.clone(), Disconnect { at: now, was_kept_waiting });
        }
    }

    fn beat(&mut self, beat: Beat) -> Ack {
        // Read the index first, so that the state is at least as new.
        let applied = *self.shared.replica.applied().borrow();
        let facts = self.shared.replica.read(|state| facts(state, &self.host, beat.boot, beat.sequence));
        let at = self.shared.clock.now();
        self.detect_outage(facts.late_after, at);
        let has_changed = {
            let mut local = self.shared.local();
            let last = local.view.hosts.get(&self.host).and_then(|observation| observation.heartbeat);
            let has_changed = last.is_none_or(|last| last.boot != beat.boot || at - last.at > facts.suspect_after);
            if let Some(last) = last.filter(|last| last.boot == beat.boot) {
                local.local_counters.heartbeat_gaps.add(at - last.at);
            }
            local.view.heard(&self.host, beat.boot, at, facts.suspect_after);
            local.view.next_within(&self.host, beat.next_within);
            local.view.announced(&self.host, beat.sent, beat.stop);
            if let Some(heard) = local.view.hosts.get(&self.host).and_then(|observation| observation.heartbeat) {
                local.watchlist.heard(&self.host, last, heard);
            }
            if last.is_some_and(|last| last.stop != beat.stop) {
                self.shared.evidence_changed.notify_one();
            }
            if beat.hypervisor_down && facts.guards_guests {
                local.view.hypervisors_down.insert(self.host.clone());
                local.hypervisor_down_since.entry(self.host.clone()).or_insert(at);
            } else {
                local.view.hypervisors_down.remove(&self.host);
                local.hypervisor_down_since.remove(&self.host);
            }
            if beat.crash_looping {
                local.crash_looping.insert(self.host.clone());
            } else {
                local.crash_looping.remove(&self.host);
            }
            if let Some(session) = local.sessions.get_mut(&self.host)
                && session.session_id == self.session_id
            {
                session.lease_left = beat.lease_left;
                session.laboratory = beat.laboratory;
                session.autostarts = beat.autostarts;
            }
            has_changed
        };
        if has_changed {
            self.shared.evidence_changed.notify_one();
            self.overdue = self.last.map(|_| at).or(self.overdue);
        }
        self.last = Some(beat);
        self.acknowledge(&beat, &facts, applied)
    }

    /// Repeats the last acknowledgement with current values, to request an inventory or a restart.
    fn repeat_ack(&mut self) -> Option<Ack> {
        let beat = self.last?;
        let applied = *self.shared.replica.applied().borrow();
        let facts = self.shared.replica.read(|state| facts(state, &self.host, beat.boot, beat.sequence));
        Some(self.acknowledge(&beat, &facts, applied))
    }

    fn acknowledge(&mut self, beat: &Beat, facts: &AckInputs, applied: LogIndex) -> Ack {
        let (peers, list_as_of, watch) = {
            let local = self.shared.local();
            let unlisted = local.unlisted.get(&self.host).copied();
            (Arc::clone(&local.peers), unlisted.max(facts.new_boot_since), local.witnesses.get(&self.host).cloned())
        };
        let known =
            self.sent_controllers.as_ref().is_some_and(|sent_controllers| Arc::ptr_eq(sent_controllers, &peers));
        let controllers = if known { Arc::default() } else { Arc::clone(&peers) };
        self.sent_controllers = Some(peers);
        Ack {
            sequence: beat.sequence,
            sent: beat.sent,
            admitted: facts.admitted,
            controllers,
            heartbeat_interval: facts.heartbeat_interval,
            list_as_of,
            applied,
            renew: facts.renew,
            stop_logged: beat.stop.map(|_| facts.stop_logged),
            custody: self.changed_custody(beat.boot, applied),
            watch: watch.unwrap_or_default(),
        }
    }

    /// Returns the host's custody, unless the agent has it already.
    fn changed_custody(&mut self, boot: BootId, applied: LogIndex) -> Option<Arc<Custody>> {
        let plans_made = self.shared.local().plans_made;
        if self.custody_at == Some(applied) && self.plans_made == plans_made {
            return None;
        }
        self.plans_made = plans_made;
        let plans = Arc::clone(&self.shared.local().plans);
        let now = self.shared.clock.now();
        let (custody, as_of, disk_orders) = self.shared.replica.read(|state| {
            let disk_orders = {
                let index = &mut self.shared.local().disks;
                index.update(state);
                state.disk_orders(&self.host, &self.listed, index)
            };
            let (storage, as_of) = self.shared.local().segment_storage.of_host(state, &self.host, applied, now);
            let start_questions = state.start_questions(&self.host, plans.questions_for(&self.host));
            (Custody { storage, start_questions, ..state.custody(&self.host, boot, &self.listed) }, as_of, disk_orders)
        });
        self.custody_at = Some(as_of);
        self.send_if_changed(disk_orders);
        let hash = hash_of(&custody);
        (self.custody_hash.replace(hash) != Some(hash)).then(|| Arc::new(custody))
    }

    fn send_if_changed(&mut self, orders: DiskOrders) {
        let hash = hash_of(&orders);
        if hash == self.disk_orders_hash {
            return;
        }
        let message = OutboundMessage::Other(Box::new(ControllerMessage::DiskOrders(Arc::new(orders))));
        let local = self.shared.local();
        let session = local.sessions.get(&self.host).filter(|session| session.session_id == self.session_id);
        if session.is_some_and(|session| session.outbound.try_send(message).is_ok()) {
            self.disk_orders_hash = hash;
        } else {
            // The next heartbeat tries again.
            self.custody_at = None;
        }
    }

    /// Checks whether most hosts were late, before a late host's heartbeat is recorded.
    fn detect_outage(&self, late_after: Millis, at: Millis) {
        let outage_check_due = self.shared.local().outage_check_due(&self.host, late_after, at);
        if outage_check_due {
            self.shared.replica.read(|state| {
                let local = &mut *self.shared.local();
                let watched = local.watchlist.update(state, &local.view, self.shared.replica.id(), at);
                if let Some(outage) = watched.outage() {
                    local.view.outage = Some(outage);
                }
            });
        }
    }

    fn report(&mut self, mut report: Arc<AgentReport>) {
        if !self.shared.local().is_current_session(&self.host, self.session_id) {
            // The agent has reconnected, and reports in its newer session.
            return;
        }
        (self.listed, self.custody_at) = (report.instances.iter().map(|row| row.id).collect(), None);
        let (has_changed, machine, listed) = self.shared.replica.read(|state| {
            let known = state.host(&self.host).and_then(|host| host.agent.as_ref()).and_then(|facts| facts.system_uuid);
            if let Cow::Owned(reduced) = state.with_server_list(&self.host, &report) {
                report = Arc::new(reduced);
            }
            if let Some(completed) = state.with_stored_records(&report) {
                report = Arc::new(completed);
            }
            share_definitions(state, &self.host, &mut report);
            let listed = inventory::listed_in(state, &self.host, report.boot);
            (inventory::differs(state, &self.host, &report), known, listed)
        });
        if !has_changed && inventory::contradict(machine, report.system_uuid) {
            tracing::warn!(host = %self.host, "the agent's system UUID differs from the enrolled host's; its reports are ignored until the host is fenced and enrolled again");
        }
        if has_changed {
            self.shared.local().queue_report(&self.host, report);
            self.shared.evidence_changed.notify_one();
            self.shared.reports.notify_one();
        } else {
            self.shared.local().settle(&self.host, report, listed);
        }
    }

    /// Takes the readings of those hosts that this agent is a witness of.
    fn peers(&self, readings: &[PeerReading]) {
        let (now, local) = (self.shared.clock.now(), &mut *self.shared.local());
        let Some(watched) = local.witnesses.get(&self.host) else { return };
        readings
            .iter()
            .filter(|reading| watched.contains(&reading.host))
            .for_each(|reading| local.view.read_storage(reading, now));
    }

    fn answer(&self, answer: Answer) {
        let Answer { token, instance, .. } = answer;
        let key = OrderKey { host: self.host.clone(), instance, token };
        let waits = self.shared.local().waiting.get(&key).cloned();
        // A dropped answer is harmless: the order is resent while an answer is still needed.
        let taken = waits.is_some_and(|waits| waits.try_send(answer).is_ok());
        tracing::debug!(host = %self.host, %instance, %token, taken, "an agent answered an order");
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

fn facts(state: &State, host: &HostId, boot: BootId, sequence: u64) -> AckInputs {
    let (heartbeat_interval, suspect_after) = match state.cluster() {
        Some(cluster) => (cluster.settings.heartbeat_interval, cluster.settings.suspect_after),
        None => {
            let settings = state.settings();
            (settings.heartbeat_interval, settings.suspect_after)
        }
    };
    let admitted = state.host(host).and_then(|host| host.up_boot());
    AckInputs {
        admitted,
        heartbeat_interval,
        suspect_after,
        guards_guests: state.guards_guests(),
        late_after: late_after(heartbeat_interval),
        new_boot_since: state.new_boot_since(host, boot),
        renew: state.renewal_wanted(host, sequence),
        stop_logged: !state.protects_hosts()
            || state.host(host).is_none_or(|host| host.enrolment.is_none() || host.announced_stop().is_some()),
    }
}
