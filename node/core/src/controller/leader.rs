//! Leader loop: decides, proposes and executes while this controller leads.
//!
//! ```text
//! state + view ──▶ decide ──▶ proposals          state.work() ──▶ executor::Tasks
//! local.reports ──▶ Change::AgentReport
//! ```
//!
//! All work in progress belongs to [`LeaderTerm`], which is dropped when the leadership ends. The next leader finds
//! unfinished work in the state.

mod proposals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumfence_machine::inventory::differs;
use quorumfence_machine::{
    Actor, AgentReport, Change, ClusterTime, ControllerId, HostId, HostState, HostStep, Millis, PlacementChange,
    Report, State, Work, decide_with_servers, lost_host_of, successors,
};
use quorumfence_raft::{Clock, Failpoint, Leadership, ProposeError, Replica, Runtime, Term};
use tokio::sync::watch::Receiver;

use self::proposals::{ProposalKey, ProposalResult, Proposals};
use super::executor::{
    ExecutorRole, Tasks, blocklist, evacuate, fence, leader_work, power, restart, service, start, stop, watch,
};
use crate::controller::{LocalState, Shared, listed_servers, newly_blocked};
use crate::environment::Environment;

/// Interval between decisions when idle, and so the resolution of timers.
const TICK: Millis = Millis(100);

/// Shortest time between two decisions, however fast entries are applied.
const PAUSE: Millis = Millis(2);

/// After a slow decision, as when thousands of hosts are lost, the next waits this multiple of its duration, at most one tick: the
/// leader must also apply entries and process heartbeats.
const BACKOFF_FACTOR: u64 = 3;

/// Pause before the leadership is offered again.
const HANDOVER_PAUSE: Duration = Duration::from_millis(100);

/// A membership change that lasts this long under one leader was abandoned by an earlier one.
const JOINT_CONSENSUS_TIMEOUT: Millis = Millis(2000);

/// A report that changed nothing although it should have is proposed again after this long.
const REPORT_RETRY_DELAY: Millis = Millis(5000);
/// Between two handovers of one controller whose host is lost. The pause grows while that lasts.
const HANDOVER_PAUSE_MIN: Millis = Millis(2000);
const HANDOVER_PAUSE_MAX: Millis = Millis(600_000);

/// Leads whenever the replica does, until the controller stops.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>) {
    let mut leadership = shared.replica.leadership();
    let stop = shared.stop.clone();
    loop {
        let term = tokio::select! {
            biased;
            () = stop.stopped() => return,
            term = next_term(&mut leadership) => match term {
                Some(term) => term,
                None => return,
            },
        };
        tokio::select! {
            biased;
            () = stop.stopped() => return,
            () = ended(leadership.clone(), term) => {}
            () = LeaderTerm::new(Arc::clone(&shared), term).lead() => {}
        }
    }
}

/// Returns the term in which this controller leads, once it does; `None` when the replica is gone.
async fn next_term(leadership: &mut Receiver<Leadership>) -> Option<Term> {
    leadership.wait_for(|leadership| leadership.lead_term.is_some()).await.ok()?.lead_term
}

/// Returns when the leadership of `term` is over.
async fn ended(mut leadership: Receiver<Leadership>, term: Term) {
    // An error means that the replica is gone, and the leadership with it.
    let seen = leadership.wait_for(|leadership| leadership.lead_term != Some(term)).await;
    tracing::info!(%term, replica_is_gone = seen.is_err(), "leadership ended");
}

/// The state of one term of leadership.
struct LeaderTerm<E: Environment> {
    shared: Arc<Shared<E>>,
    term: Term,
    proposals: Proposals,
    tasks: Tasks,
    /// A leadership transfer in progress.
    transfer: Option<BoxFuture<'static, ()>>,
    /// Since when the group has been in joint consensus.
    joint_since: Option<Millis>,
    /// The completion of an abandoned membership change.
    finishing: Option<BoxFuture<'static, ()>>,
    /// Each host's last proposed report, with the host's state and the time.
    forwarded: BTreeMap<HostId, (Arc<AgentReport>, HostState, Millis)>,
}

impl<E: Environment> Drop for LeaderTerm<E> {
    fn drop(&mut self) {
        let mut local = self.shared.local_for_cleanup();
        local.view.leading = None;
        local.view.answering.clear();
        drop(local);
        self.shared.report.send_replace(Arc::default());
    }
}

impl<E: Environment> LeaderTerm<E> {
    fn new(shared: Arc<Shared<E>>, term: Term) -> Self {
        tracing::info!(controller = %shared.replica.id(), %term, "leadership began");
        let applied = || shared.replica.read(|state| state.cluster().map_or(ClusterTime::default(), |row| row.clock));
        let clock = shared.replica.cluster_time().unwrap_or_else(applied);
        shared.local().view.leading = Some((shared.clock.now(), clock));
        Self {
            shared,
            term,
            proposals: Proposals::default(),
            tasks: Tasks::default(),
            transfer: None,
            joint_since: None,
            finishing: None,
            forwarded: BTreeMap::new(),
        }
    }

    async fn lead(mut self) {
        E::pass(Failpoint::LeadBeforeFirstDecision).await;
        let shared = Arc::clone(&self.shared);
        let mut applied = shared.replica.applied();
        let mut is_due = true;
        let mut next = Millis::ZERO;
        loop {
            let now = shared.clock.now();
            if is_due && now >= next {
                is_due = false;
                self.decide(now);
                self.hand_over_if_not_voter();
                self.hand_over_if_disk_hangs(now);
                self.finish_membership_change(now);
                let done = shared.clock.now();
                next = done + (done - now).times(BACKOFF_FACTOR).clamp(PAUSE, TICK);
            }
            let wait = if is_due { next - now } else { TICK };
            tokio::select! {
                biased;
                changed = applied.changed() => match changed {
                    Ok(()) => is_due = true,
                    Err(_) => return,
                },
                ended = self.proposals.next_ended() => {
                    self.proposed(ended);
                    is_due = true;
                }
                id = self.tasks.next_ended() => {
                    self.tasks.ended(id, shared.clock.now());
                    is_due = true;
                }
                () = shared.reports.notified() => is_due = true,
                () = async { self.transfer.as_mut().expect("the condition below").await }, if self.transfer.is_some() => {
                    self.transfer = None;
                }
                () = async { self.finishing.as_mut().expect("the condition below").await }, if self.finishing.is_some() => {
                    (self.finishing, self.joint_since) = (None, None);
                }
                () = E::Runtime::sleep(wait.into()) => is_due = true,
            }
        }
    }

    /// Hands over when this controller has no vote any more.
    ///
    /// Raft lets a leader without a vote go on: one that was elected before the entry that took its vote was committed.
    /// No permit is granted to it, so nothing would ever be fenced.
    fn hand_over_if_not_voter(&mut self) {
        let me = self.shared.replica.id();
        let votes = self.shared.replica.read(|state| {
            state.cluster().is_none_or(|cluster| cluster.voters.is_empty() || cluster.voters.contains(&me))
        });
        if !votes {
            self.start_handover("this leader is not a voter; transferring leadership", None);
        }
    }

    /// Such a leader still sends heartbeats, so nobody would replace it, and it applies nothing.
    fn hand_over_if_disk_hangs(&mut self, now: Millis) {
        let hangs = self.shared.local().quorum_tests.disk_hangs_for(now).is_some();
        if hangs && let Ok(successor) = self.shared.replica.best_successor() {
            self.start_handover("this leader's disk hangs; transferring leadership", Some(successor));
        }
    }

    /// Rate-limits handovers from a lost host. The successor may run there too, and would hand straight back.
    fn may_hand_over(&self, now: Millis) -> bool {
        let mut local = self.shared.local();
        let (last, pause) = local.handover.unwrap_or_default();
        let is_due = self.transfer.is_none() && now - last >= pause;
        if is_due {
            local.handover = Some((now, pause.times(4).clamp(HANDOVER_PAUSE_MIN, HANDOVER_PAUSE_MAX)));
        }
        is_due
    }

    fn start_handover(&mut self, why: &'static str, to: Option<ControllerId>) {
        self.transfer.get_or_insert_with(|| hand_over(self.shared.replica.clone(), why, to));
    }

    /// Completes a membership change that an earlier leader abandoned. A normal change ends much sooner.
    fn finish_membership_change(&mut self, now: Millis) {
        if !self.shared.replica.is_between_members() {
            self.joint_since = None;
            return;
        }
        let since = *self.joint_since.get_or_insert(now);
        if self.finishing.is_none() && now - since >= JOINT_CONSENSUS_TIMEOUT {
            self.finishing = Some(finish_change(self.shared.replica.clone()));
        }
    }

    /// Proposes new decisions, and starts tasks for committed work.
    fn decide(&mut self, now: Millis) {
        let shared = Arc::clone(&self.shared);
        let me = shared.replica.id();
        let answering: BTreeSet<ControllerId> = shared.replica.answering().into_iter().chain([me]).collect();
        shared.local().view.answering.clone_from(&answering);
        let servers = shared.local().servers.clone();
        let standing = |id| listed_servers::standing(servers.as_deref(), id);
        let (decision, mut work, own_lost_host) = shared.replica.read(|state| {
            let decision = if state.may_need_planner() {
                // A plan can take long, and heartbeats need the lock.
                let view = shared.local().view.clone();
                decide_with_servers(state, &view, now, &standing)
            } else {
                decide_with_servers(state, &shared.local().view, now, &standing)
            };
            let own_lost_host = shared.boot.and_then(|boot| lost_host_of(state, boot)).cloned();
            (decision, leader_work(state.work(), me), own_lost_host)
        });
        let is_own_host = |host: &HostId| own_lost_host.as_ref() == Some(host);
        work.retain(|work| !matches!(work, Work::Fence(work) if is_own_host(&work.host)));
        let mut has_successor = false;
        if own_lost_host.is_some() {
            let able = shared.replica.read(successors);
            // Without a successor it keeps leading for all other hosts.
            let successor = answering.iter().copied().find(|id| *id != me && able.contains(id));
            has_successor = successor.is_some();
            if let Some(to) = successor
                && self.may_hand_over(now)
            {
                self.start_handover(
                    "this leader's own host is about to be powered off; transferring leadership first",
                    Some(to),
                );
            }
        } else {
            shared.local().handover = None;
        }
        let by = Actor::Controller(me);
        // The state does not yet show the capacity that a plan in flight allocates; a second plan would reuse it.
        let is_planning = self.proposals.is_planning();
        let waits = |change: &Change| {
            (is_planning
                && matches!(change, Change::RecoveryPlan { .. } | Change::Placement(PlacementChange::Queue(_))))
                || matches!(change, Change::FenceDecide { host, .. } if is_own_host(host))
                || matches!(change, Change::Host { host, step: HostStep::DrillAdvance { .. } } if is_own_host(host) && has_successor)
        };
        for change in decision.changes.into_iter().filter(|change| !waits(change)) {
            self.proposals.offer(&shared.replica, by.clone(), change, now);
        }
        self.publish(decision.report);
        self.forward_reports(now);
        let term = self.term;
        self.tasks.reconcile(work, now, |work| execute(Arc::clone(&shared), term, work));
    }

    fn publish(&self, report: Report) {
        let shown = Arc::clone(&self.shared.report.borrow());
        if *shown == report {
            return;
        }
        for (reason, hosts) in newly_blocked(&shown, &report) {
            *self.shared.local().local_counters.blocked.entry(reason).or_default() += hosts;
        }
        self.shared.report.send_replace(Arc::new(report));
    }

    /// Proposes, on the agents' behalf, reports that the state lacks.
    fn forward_reports(&mut self, now: Millis) {
        let shared = Arc::clone(&self.shared);
        let reports = shared.replica.read(|state| self.reports_to_forward(state, &shared.local(), now));
        for (host, report, row) in reports {
            let stored = self.shared.replica.read(|state| state.storable(&report)).into_owned();
            let change = Change::AgentReport { host: host.clone(), report: stored };
            if self.proposals.offer(&self.shared.replica, Actor::Agent(host.clone()), change, now) {
                self.forwarded.insert(host, (report, row, now));
            }
        }
    }

    /// Returns as many reports as there is room to propose, each with its host's state.
    fn reports_to_forward(
        &mut self,
        state: &State,
        local: &LocalState,
        now: Millis,
    ) -> Vec<(HostId, Arc<AgentReport>, HostState)> {
        let room = self.proposals.room();
        if room == 0 {
            return Vec::new();
        }
        let is_news = |host: &HostId, report: &AgentReport| {
            local.is_report_current(state, host, report, now) && differs(state, host, report)
        };
        self.forwarded.retain(|host, _| local.reports.get(host).is_some_and(|report| is_news(host, report)));
        let mut reports = Vec::new();
        for (host, report) in &local.reports {
            if reports.len() == room {
                break;
            }
            let Some(row) = state.host(host) else { continue };
            let is_forwarded = self.forwarded.get(host).is_some_and(|(known, in_state, at)| {
                Arc::ptr_eq(known, report) && *in_state == row.state && now - *at < REPORT_RETRY_DELAY
            });
            if !is_forwarded && is_news(host, report) {
                reports.push((host.clone(), Arc::clone(report), row.state));
            }
        }
        reports
    }

    fn proposed(&mut self, ended: ProposalResult) {
        if let (ProposalKey::Report(host), Err(ProposeError::NotLeader(_) | ProposeError::Unknown(_))) =
            (&ended.about, &ended.result)
        {
            self.forwarded.remove(host);
        }
        self.proposals.ended(ended, self.shared.clock.now());
    }
}

/// Transfers leadership, by default to the most up-to-date voter. Generic so that the future is `Send`.
fn hand_over<E: Environment>(
    replica: Replica<E>,
    why: &'static str,
    to: Option<ControllerId>,
) -> BoxFuture<'static, ()> {
    async move {
        tracing::warn!(controller = %replica.id(), "{why}");
        if let Err(error) = replica.hand_over(to).await {
            tracing::warn!(%error, "the leadership transfer failed; retrying");
            E::Runtime::sleep(HANDOVER_PAUSE).await;
        }
    }
    .boxed()
}

/// Completes a membership change. The caller retries on failure.
fn finish_change<E: Environment>(replica: Replica<E>) -> BoxFuture<'static, ()> {
    async move {
        tracing::warn!(controller = %replica.id(), "completing a membership change that an earlier leader left unfinished");
        if let Err(error) = replica.finish_change().await {
            tracing::warn!(%error, "could not complete the membership change; retrying");
        }
    }
    .boxed()
}

fn execute<E: Environment>(shared: Arc<Shared<E>>, term: Term, work: Work) -> BoxFuture<'static, ()> {
    async move {
        E::pass(Failpoint::WorkBeforeBegin).await;
        match work {
            Work::Fence(work) => fence::run(shared, ExecutorRole::Leader(term), work).await,
            Work::Start(work) => start::run(shared, work).await,
            Work::Power(work) => power::run(shared, ExecutorRole::Leader(term), work).await,
            Work::Blocklist(work) => blocklist::run(shared, work).await,
            Work::Stop(work) => stop::run(shared, work).await,
            Work::Survey(work) => evacuate::survey(shared, work).await,
            Work::Tags(work) => evacuate::read_tags(shared, work).await,
            Work::Evacuate(work) => evacuate::run(shared, work).await,
            Work::Watch(work) => watch::run(shared, work).await,
            Work::Service(work) => service::run(shared, work).await,
            Work::Restart(work) => restart::run(shared, work).await,
        }
    }
    .boxed()
}

#[cfg(test)]
mod tests;
