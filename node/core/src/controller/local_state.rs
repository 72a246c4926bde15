//! Local state: a controller's unreplicated data, behind one briefly held lock.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::identity::Identities;
use super::observation::LevelChecks;
use super::probes::bmc::Pace;
use super::segment_storage::SegmentStorageCache;
use quorumfence_machine::{
    Agenda, AgentReport, Answer, BootId, CephAccess, DiskIndex, Event, GuestEvent, Host, HostEvent, HostId, HostState,
    InstanceId, LeaseAnswer, LogIndex, Millis, Order, Outcome, State, Token, View, Watchlist, inventory,
};
use tokio::sync::mpsc;

use super::{Backlog, LocalCounters, Readiness};
use crate::message::{ControllerMessage, Controllers};

/// Shortest interval between checks for a local network outage when late hosts return. A check judges all that are late.
const OUTAGE_CHECK_INTERVAL: Millis = Millis(100);

/// What one controller knows and does not replicate.
#[derive(Debug, Default)]
pub struct LocalState {
    /// Its evidence.
    pub view: View,
    /// The hosts that have to be judged.
    pub(crate) watchlist: Watchlist,
    /// The hosts that have opened a session since the failure detector last ran.
    pub(crate) connected: BTreeSet<HostId>,
    /// When this controller started, or last went on after a pause.
    pub(crate) listening_since: Millis,
    /// When the failure detector last ran.
    pub(crate) judged: Millis,
    /// When the acceptor thread last ran; `None` if there is no such thread.
    pub(crate) acceptor_ran_at: Option<Millis>,
    /// The connected agents.
    pub(crate) sessions: BTreeMap<HostId, SessionHandle>,
    /// The connections whose heartbeats have not counted yet, by host and number. The first may still be unread.
    pub(crate) unregistered: BTreeMap<(HostId, u64), Backlog>,
    /// Hosts whose agent recently closed its connection and has not reconnected. A power loss closes nothing.
    pub(crate) disconnected: BTreeMap<HostId, Disconnect>,
    /// The newest report of each host that the state does not hold yet.
    pub(crate) reports: BTreeMap<HostId, Arc<AgentReport>>,
    /// The newest report of each other connected host. An older one may still be on its way into the log.
    settled: BTreeMap<HostId, Settled>,
    /// The hosts whose report is to be compared with the state again.
    to_compare: Agenda,
    next_outage_check: Millis,
    /// Hosts that owe an inventory, each with the log entry that it must cover.
    pub(crate) unlisted: BTreeMap<HostId, LogIndex>,
    /// Result of the periodic check of each host's fencing devices.
    pub readiness: BTreeMap<HostId, Readiness>,
    pub(crate) level_checks: LevelChecks,
    /// The last check of each Ceph cluster in which a segment blocklists.
    pub(crate) ceph_checks: BTreeMap<CephAccess, super::ceph_checks::CephCheck>,
    pub(crate) quorum_tests: super::quorum_tests::Results,
    /// Why the last reading of each host's BMC timer did not count; empty if it did.
    pub(crate) timer_problems: BTreeMap<HostId, String>,
    /// How fast each host's fencing devices are, by name.
    pub(crate) paces: BTreeMap<HostId, BTreeMap<String, Pace>>,
    /// Hosts whose devices are to be checked at once.
    pub(crate) rechecks: BTreeSet<HostId>,
    /// The last result of each probe, by address.
    pub(crate) probes: BTreeMap<HostId, Vec<(String, Outcome<bool>)>>,
    /// Since when each host's heartbeats say that its hypervisor does not answer.
    pub(crate) hypervisor_down_since: BTreeMap<HostId, Millis>,
    /// The hosts whose last heartbeat said that their agent keeps dying.
    pub(crate) crash_looping: BTreeSet<HostId>,
    pub(crate) segment_storage: SegmentStorageCache,
    pub(crate) disks: DiskIndex,
    /// The last plans, which say which guests each host is asked about, and how many came before them.
    pub(crate) plans: Arc<quorumfence_machine::protection::LossPlans>,
    pub(crate) plans_made: u64,
    /// This controller's copy of Nova's list of servers, while that is current.
    pub(crate) servers: Option<Arc<quorumfence_drivers::hypervisor::nova::inventory::Inventory>>,
    /// When this controller last offered the leadership because its own host was lost, and the pause before it does so
    /// again.
    pub(crate) handover: Option<(Millis, Millis)>,
    /// Tasks that wait for an agent's answer, by order.
    pub(crate) waiting: BTreeMap<OrderKey, mpsc::Sender<Answer>>,
    /// The silent hosts whose storage heartbeats each agent is asked to read.
    pub(crate) witnesses: BTreeMap<HostId, Vec<HostId>>,
    /// The address from which each host's agent connected last.
    pub(crate) addresses: BTreeMap<HostId, IpAddr>,
    pub(crate) identities: Identities,
    /// The members of the group.
    pub(crate) peers: Arc<Controllers>,
    /// Counters for metrics.
    pub(crate) local_counters: LocalCounters,
    /// Whether the controller ended.
    pub(crate) closed: bool,
    last_session_id: u64,
}

/// Handle to an agent's session.
#[derive(Debug)]
pub(crate) struct SessionHandle {
    pub(crate) session_id: u64,
    pub(crate) outbound: mpsc::Sender<OutboundMessage>,
    pub(crate) backlog: Backlog,
    pub(crate) lease_left: Millis,
    pub(crate) laboratory: bool,
    pub(crate) autostarts: u32,
}

/// A connection that the agent closed.
#[derive(Debug)]
pub(crate) struct Disconnect {
    pub(crate) at: Millis,
    /// Just before, a heartbeat was read so late that the agent will have given up on the answer.
    pub(crate) was_kept_waiting: bool,
}

/// An unsolicited message to an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OutboundMessage {
    /// Execute an order. Boxed, because every session reserves room for many messages.
    Order(Box<Order>),
    /// Answer a renewal.
    Lease(Box<LeaseAnswer>),
    /// Repeat the last acknowledgement with current values, without waiting for the next heartbeat.
    RepeatAck,
    /// Send this as it is.
    Other(Box<ControllerMessage>),
}

/// A report that matched the replicated state.
#[derive(Debug)]
struct Settled {
    report: Arc<AgentReport>,
    /// The time of the inventory that the state then held for the same boot.
    listed: Option<Millis>,
}

/// Identifies the order that an answer belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OrderKey {
    pub(crate) host: HostId,
    pub(crate) instance: InstanceId,
    pub(crate) token: Token,
}

impl LocalState {
    /// Notes the end of a period in which this controller may not have heard hosts.
    pub(crate) fn resume_watch(&mut self, interrupted_at: Millis, now: Millis) {
        self.view.since = now;
        self.watchlist.interrupted(interrupted_at, now);
    }

    /// Notes that a host's BMC has answered. Call it before the view gets that reading.
    pub(crate) fn note_bmc_answer(&mut self, host: &HostId, at: Millis) {
        self.watchlist.bmc_answered(&self.view, host, at);
    }

    /// Notes a connection that has no session yet, and returns its number.
    pub(crate) fn add_unregistered(&mut self, host: &HostId, backlog: Backlog) -> u64 {
        self.last_session_id += 1;
        self.unregistered.insert((host.clone(), self.last_session_id), backlog);
        self.last_session_id
    }

    /// Returns whether a connection of a host that has no session yet holds unread data.
    pub(crate) fn has_unread_connection(&self, host: &HostId) -> bool {
        self.unregistered.range((host.clone(), 0)..=(host.clone(), u64::MAX)).any(|(_, backlog)| backlog.has_unread())
    }

    /// Registers a session and returns its id. Dropping the previous session's sender ends that session.
    pub(crate) fn add_session(
        &mut self,
        host: &HostId,
        outbound: mpsc::Sender<OutboundMessage>,
        backlog: Backlog,
    ) -> u64 {
        self.last_session_id += 1;
        self.disconnected.remove(host);
        // The previous session's report may be stale, and the agent sends a new one on connect.
        self.drop_report(host);
        if !self.closed {
            let session = SessionHandle {
                session_id: self.last_session_id,
                outbound,
                backlog,
                lease_left: Millis::ZERO,
                laboratory: false,
                autostarts: 0,
            };
            self.sessions.insert(host.clone(), session);
            self.connected.insert(host.clone());
        }
        self.last_session_id
    }

    /// Records which hosts owe an inventory, and sends the requests that are new. Until the inventory arrives, a guest
    /// that moved there belongs to its old host.
    pub(crate) fn request_inventories(&mut self, unlisted: BTreeMap<HostId, LogIndex>) {
        let asked = std::mem::replace(&mut self.unlisted, unlisted);
        for (host, since) in &self.unlisted {
            self.to_compare.add(host);
            if asked.get(host) < Some(since)
                && let Some(session) = self.sessions.get(host)
            {
                // If the queue is full, the next acknowledgement carries the request.
                drop(session.outbound.try_send(OutboundMessage::RepeatAck));
            }
        }
    }

    /// Returns whether this is the host's newest session.
    pub(crate) fn is_current_session(&self, host: &HostId, session_id: u64) -> bool {
        self.sessions.get(host).is_some_and(|session| session.session_id == session_id)
    }

    /// Returns whether the host has a recent heartbeat from this report's boot. A half-open connection may have left a
    /// stale report behind. And a new boot may be a copy's while a majority still hears the boot before.
    pub(crate) fn is_report_current(&self, state: &State, host: &HostId, report: &AgentReport, now: Millis) -> bool {
        let beat = self.view.hosts.get(host).and_then(|observation| observation.heartbeat);
        let suspect_after = state.cluster().map_or(Millis::ZERO, |cluster| cluster.settings.suspect_after);
        // After its own start or pause, this controller first gives the admitted boot the time to be heard.
        let ends_admitted_boot = state
            .host(host)
            .and_then(|host| host.up_boot().or(lost_boot(host)))
            .is_some_and(|boot| boot != report.boot);
        beat.is_some_and(|beat| beat.boot == report.boot && now - beat.at <= suspect_after)
            && (!ends_admitted_boot || now - self.listening_since > suspect_after)
            && !state.hears_boot_before(host, report.boot)
    }

    /// Returns whether a heartbeat arriving now is late, and an outage check is due.
    pub(crate) fn outage_check_due(&mut self, host: &HostId, late_after: Millis, now: Millis) -> bool {
        let beat = self.view.hosts.get(host).and_then(|observation| observation.heartbeat);
        if beat.is_none_or(|beat| now - beat.at <= late_after) || now < self.next_outage_check {
            return false;
        }
        self.next_outage_check = now + OUTAGE_CHECK_INTERVAL;
        true
    }

    pub(crate) fn remove_session(&mut self, host: &HostId, session_id: u64) {
        if self.is_current_session(host, session_id) {
            self.sessions.remove(host);
            self.drop_report(host);
        }
    }

    /// Queues a host's newest report, which the state lacks.
    pub(crate) fn queue_report(&mut self, host: &HostId, report: Arc<AgentReport>) {
        self.settled.remove(host);
        self.to_compare.add(host);
        self.reports.insert(host.clone(), report);
    }

    /// Sets aside a host's newest report, which matches the state's inventory taken at `listed` in the same boot.
    pub(crate) fn settle(&mut self, host: &HostId, report: Arc<AgentReport>, listed: Option<Millis>) {
        self.reports.remove(host);
        self.to_compare.add(host);
        self.settled.insert(host.clone(), Settled { report, listed });
    }

    /// Returns the newest report of a connected host, also the parts that the cluster version in force does not store.
    pub(crate) fn whole_report(&self, host: &HostId) -> Option<&Arc<AgentReport>> {
        self.reports.get(host).or_else(|| Some(&self.settled.get(host)?.report))
    }

    /// Has every report compared with the state again, because a new cluster version stores more of it.
    pub(crate) fn requeue_reports(&mut self) {
        for (host, row) in std::mem::take(&mut self.settled) {
            self.to_compare.add(&host);
            self.reports.entry(host).or_insert(row.report);
        }
    }

    /// Sets aside reports that the state now holds, and requeues those that an older inventory has overwritten: it may
    /// commit late, and the agent does not resend. A difference from any other cause requeues a report only if that
    /// report already answers an open inventory request.
    ///
    /// Only the hosts that have changed are looked at.
    pub(crate) fn reconcile_reports(&mut self, state: &State) {
        self.to_compare.add_changed(state);
        for host in self.to_compare.take() {
            let has_settled = self.reconcile_report(
                &host,
                |report| inventory::differs(state, &host, report),
                |report| inventory::listed_in(state, &host, report.boot),
            );
            if has_settled && let Some(row) = self.settled.get_mut(&host) {
                share_definitions(state, &host, &mut row.report);
            }
        }
    }

    /// Returns whether it has set the host's report aside. `listed` returns the time of the state's inventory for the
    /// report's boot.
    fn reconcile_report(
        &mut self,
        host: &HostId,
        differs: impl Fn(&AgentReport) -> bool,
        listed: impl Fn(&AgentReport) -> Option<Millis>,
    ) -> bool {
        if let Some(report) = self.reports.get(host) {
            if differs(report) {
                return false;
            }
            self.settled.insert(host.clone(), Settled { report: Arc::clone(report), listed: listed(report) });
            self.reports.remove(host);
            return true;
        }
        let Some(row) = self.settled.get_mut(host) else { return false };
        let newest = listed(&row.report);
        let is_overtaken = newest != row.listed && newest.is_some_and(|newest| newest < row.report.listed);
        if is_overtaken {
            row.listed = newest;
        }
        let has_answered = self.unlisted.get(host).is_some_and(|asked| row.report.as_of >= Some(*asked));
        if (is_overtaken || has_answered) && differs(&row.report) {
            self.reports.insert(host.clone(), Arc::clone(&row.report));
            self.settled.remove(host);
        }
        false
    }

    fn drop_report(&mut self, host: &HostId) {
        self.reports.remove(host);
        self.settled.remove(host);
    }

    /// Tells agents at once that a failed guest is to be restarted, or that file locks are to be released.
    pub(crate) fn hasten(&self, state: &State, event: &Event) {
        let mut hosts = Vec::new();
        if let Event::InstanceChanged { host, what: GuestEvent::Requested(action), .. } = event {
            hosts.extend(action.is_remedy().then_some(host));
        } else if let Event::HostFenced { host, .. } = event {
            hosts.extend(state.lock_helpers(host));
        }
        for session in hosts.into_iter().filter_map(|host| self.sessions.get(host)) {
            drop(session.outbound.try_send(OutboundMessage::RepeatAck));
        }
    }

    /// Drops what an event has made obsolete.
    pub(crate) fn forget(&mut self, state: &State, event: &Event) {
        if let Event::HostEnrolled { host, .. } | Event::HostReleased { host } = event {
            self.probes.remove(host);
            if let Some(host) = state.host(host) {
                self.identities.enrolled(host);
            }
        } else if let Event::HostChanged { host, what: HostEvent::Removed } = event {
            self.view.hosts.remove(host);
            self.view.hypervisors_down.remove(host);
            self.hypervisor_down_since.remove(host);
            self.crash_looping.remove(host);
            self.readiness.remove(host);
            self.level_checks.forget(host);
            self.paces.remove(host);
            self.timer_problems.remove(host);
            self.addresses.remove(host);
            self.identities.forget(host);
            self.probes.remove(host);
            self.sessions.remove(host);
            self.drop_report(host);
        }
    }

    /// Ends all sessions and refuses new ones.
    pub(crate) fn close(&mut self) {
        self.closed = true;
        self.sessions.clear();
    }
}

fn lost_boot(host: &Host) -> Option<BootId> {
    if let HostState::Lost { boot, .. } = host.state { Some(boot) } else { None }
}

/// Shares equal definitions and details between a report and the state: they are much of a controller's memory.
pub(crate) fn share_definitions(state: &State, host: &HostId, report: &mut Arc<AgentReport>) {
    let report = Arc::make_mut(report);
    if let Some(known) = state.host(host).and_then(|host| host.agent.as_ref())
        && known.details == report.details
    {
        report.details = known.details.clone();
    }
    for row in &mut report.instances {
        if let Some(known) = state.instance(&row.id).filter(|known| known.definition == row.definition) {
            row.definition = Arc::clone(&known.definition);
        }
        if let Some(known) = state.instance(&row.id).filter(|known| known.details == row.details) {
            row.details = known.details.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Actor, Change};

    use super::*;
    use crate::sample::{self, boot, host};

    const LATE: Millis = Millis(1500);

    fn report(listed: u64) -> Arc<AgentReport> {
        Arc::new(AgentReport { listed: Millis(listed), ..sample::report(1, vec![]) })
    }

    fn newest(local: &LocalState) -> Option<u64> {
        local.reports.get(&host("a")).map(|report| report.listed.0)
    }

    /// Reconciles the reports with a changed state whose inventory was taken at `listed`.
    fn sort(local: &mut LocalState, differs: bool, listed: u64) -> Option<u64> {
        local.reconcile_report(&host("a"), |_| differs, |_| Some(Millis(listed)));
        newest(local)
    }

    #[test]
    fn a_settled_report_is_requeued_when_an_older_list_was_committed_late() {
        let mut local = LocalState::default();
        local.queue_report(&host("a"), report(5));
        local.settle(&host("a"), report(9), Some(Millis(1)));
        assert_eq!(newest(&local), None, "the state holds what the newer one says");
        assert_eq!(sort(&mut local, true, 5), Some(9), "the older one was committed");
        assert_eq!(sort(&mut local, false, 9), None);
    }

    #[test]
    fn what_is_put_aside_is_compared_again_only_when_something_has_changed() {
        let mut local = LocalState::default();
        let mut log = sample::Log::of(&["a", "b"]);
        local.reconcile_reports(&log.state);
        let to_compare = |local: &mut LocalState, state: &State| {
            local.to_compare.add_changed(state);
            Vec::from_iter(local.to_compare.take())
        };
        assert_eq!(to_compare(&mut local, &log.state), []);
        local.settle(&host("a"), report(9), None);
        assert_eq!(to_compare(&mut local, &log.state), [host("a")]);
        local.request_inventories([(host("a"), LogIndex(8))].into());
        assert_eq!(to_compare(&mut local, &log.state), [host("a")]);
        let change = Change::HostMaintenance { host: host("b"), reason: Some("repair".into()) };
        log.apply(Actor::Controller(sample::ME), change).unwrap();
        assert_eq!(to_compare(&mut local, &log.state), [host("b")]);
    }

    #[test]
    fn what_no_older_list_changed_is_not_said_again() {
        let mut local = LocalState::default();
        local.settle(&host("a"), report(9), Some(Millis(5)));
        assert_eq!(sort(&mut local, true, 5), None, "a proof says more than the list that came before it");
        assert_eq!(sort(&mut local, true, 9), None, "it was committed itself");
        assert_eq!(sort(&mut local, true, 10), None, "a later one was");
        assert_eq!(sort(&mut local, false, 6), None, "an older one says the same");
        assert_eq!(sort(&mut local, true, 6), None, "and something else changed the state");
        assert_eq!(sort(&mut local, true, 7), Some(9));
        local.reconcile_report(&host("a"), |_| false, |_| None);
        assert_eq!(sort(&mut local, true, 8), Some(9));
    }

    #[test]
    fn what_answers_a_question_that_came_after_it_is_taken_out_again() {
        let mut local = LocalState::default();
        let as_of = |at| Arc::new(AgentReport { as_of: Some(LogIndex(at)), ..(*report(9)).clone() });
        local.settle(&host("a"), as_of(7), Some(Millis(9)));
        assert_eq!(sort(&mut local, true, 9), None, "nobody has asked");
        local.unlisted = [(host("a"), LogIndex(8))].into();
        assert_eq!(sort(&mut local, true, 9), None, "it is older than the question");
        local.settle(&host("a"), as_of(8), Some(Millis(9)));
        assert_eq!(sort(&mut local, false, 9), None, "it tells nothing new");
        local.settle(&host("a"), as_of(8), Some(Millis(9)));
        assert_eq!(sort(&mut local, true, 9), Some(9));
    }

    #[test]
    fn a_report_of_an_earlier_session_is_not_requeued() {
        for leaves in [false, true] {
            let mut local = LocalState::default();
            let session_id = local.add_session(&host("a"), mpsc::channel(1).0, Backlog::default());
            local.settle(&host("a"), report(9), None);
            if leaves {
                local.remove_session(&host("a"), session_id);
            } else {
                local.add_session(&host("a"), mpsc::channel(1).0, Backlog::default());
            }
            assert_eq!(sort(&mut local, true, 1), None);
        }
    }

    #[test]
    fn a_host_comes_back_when_it_was_late_and_one_look_serves_for_a_while() {
        let mut local = LocalState::default();
        assert!(!local.outage_check_due(&host("a"), LATE, Millis(9000)), "it was never heard");
        local.view.heard(&host("a"), boot(1), Millis(1000), LATE);
        assert!(!local.outage_check_due(&host("a"), LATE, Millis(2500)));
        assert!(local.outage_check_due(&host("a"), LATE, Millis(2501)));
        assert!(!local.outage_check_due(&host("a"), LATE, Millis(2600)));
        assert!(local.outage_check_due(&host("a"), LATE, Millis(2601)));
    }
}
