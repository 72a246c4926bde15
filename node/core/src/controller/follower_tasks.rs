//! Follower tasks: this voter's assigned fence attempts, and orders and reports that the leader is late with.
//!
//! ```text
//! state.work(), executor = me ──▶ executor::Tasks ──▶ permit, off, result
//! local.reports, overdue      ──▶ Change::AgentReport
//! state.work(), overdue       ──▶ executor::Tasks ──▶ start, stop, result
//! ```
//!
//! One controller may be cut off from a BMC that another can reach, so attempts rotate among the voters, the leader
//! included. Likewise, any voter relays agents' reports and orders after a takeover delay. A task ends with its
//! assignment, its permit or the controller.

mod agents;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorumfence_machine::{Actor, AgentReport, Change, ClusterTime, HostId, Millis, Work, WorkId};
use quorumfence_raft::{Clock, Failpoint, Replica, Runtime};

use self::agents::TakeoverTimers;
use super::executor::{ExecutorRole, Tasks, assigned_attempts, assigned_power_offs, fence, power, start, stop};
use super::failure_detector::rank;
use crate::controller::Shared;
use crate::environment::Environment;

/// Loop interval while an attempt is assigned, or the limit of forwarded reports is reached.
const TICK: Millis = Millis(100);

/// Poll interval for overdue orders and reports.
const POLL_INTERVAL: Millis = Millis(500);

/// Timeout for forwarding a report; it is retried later.
const REPORT_DEADLINE: Millis = Millis(3000);

/// Reports in flight. Without a limit, every follower would resend a whole site's reports to a lagging leader, which
/// would fall further behind.
const REPORTS_MAX: usize = 32;

/// Runs the follower tasks until the controller stops.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>) {
    let stop = shared.stop.clone();
    tokio::select! {
        biased;
        () = stop.stopped() => {}
        () = serve(shared) => {}
    }
}

async fn serve<E: Environment>(shared: Arc<Shared<E>>) {
    let (me, boot) = (shared.replica.id(), shared.boot);
    let mut applied = shared.replica.applied();
    let (mut assignments, mut tasks, mut timers) =
        (Assignments::default(), Tasks::default(), TakeoverTimers::default());
    let mut reports: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    let (mut orders, mut next_poll) = (Vec::new(), Millis::ZERO);
    loop {
        let now = shared.clock.now();
        if now >= next_poll {
            let overdue = overdue(&shared, &mut timers, REPORTS_MAX - reports.len(), now);
            orders = overdue.orders;
            reports.extend(
                overdue.reports.into_iter().map(|(host, report)| forward(shared.replica.clone(), host, report)),
            );
            next_poll = now + if reports.len() == REPORTS_MAX { TICK } else { POLL_INTERVAL };
        }
        let leads = shared.replica.leadership().borrow().lead_term.is_some();
        let (attempts, clock) = shared.replica.read(|state| {
            let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
            let fences =
                assigned_attempts(state, me, boot).into_iter().map(|work| (work.not_before, Work::Fence(work)));
            let power_offs = if leads { Vec::new() } else { assigned_power_offs(state, me, boot) };
            let power_offs = power_offs.into_iter().map(|work| (work.not_before, Work::Power(work)));
            (Vec::from_iter(fences.chain(power_offs)), clock)
        });
        let pause = if attempts.is_empty() { next_poll - now } else { TICK.min(next_poll - now) };
        let mut wanted = assignments.take(attempts, clock, now);
        wanted.extend(orders.iter().cloned());
        tasks.reconcile(wanted, now, |work| execute(Arc::clone(&shared), assignments.due(&work, now), work));
        tokio::select! {
            biased;
            changed = applied.changed() => if changed.is_err() {
                return;
            },
            id = tasks.next_ended() => tasks.ended(id, shared.clock.now()),
            Some(()) = reports.next(), if !reports.is_empty() => {}
            () = E::Runtime::sleep(pause.into()) => {}
        }
    }
}

/// Orders and reports that the leader has not handled in time.
#[derive(Default)]
struct Overdue {
    orders: Vec<Work>,
    reports: Vec<(HostId, Arc<AgentReport>)>,
}

/// Finds overdue work. Empty on the leader, whose own loop handles it, and on non-voters.
fn overdue<E: Environment>(shared: &Shared<E>, timers: &mut TakeoverTimers, room: usize, now: Millis) -> Overdue {
    let me = shared.replica.id();
    let leads = shared.replica.leadership().borrow().lead_term.is_some();
    shared.replica.read(|state| {
        if leads || state.cluster().is_none_or(|cluster| !cluster.voters.contains(&me)) {
            *timers = TakeoverTimers::default();
            return Overdue::default();
        }
        let (local, rank) = (shared.local(), rank(state, me));
        Overdue {
            orders: timers.orders(state.work(), &local, rank, now),
            reports: timers.reports(state, &local, rank, room, now),
        }
    })
}

/// Proposes a report on its agent's behalf. Generic, like [`execute`], so that the future is `Send`.
fn forward<E: Environment>(replica: Replica<E>, host: HostId, report: Arc<AgentReport>) -> BoxFuture<'static, ()> {
    async move {
        let report = replica.read(|state| state.storable(&report)).into_owned();
        let change = Change::AgentReport { host: host.clone(), report };
        let proposed = replica.propose(Actor::Agent(host.clone()), None, change);
        match E::Runtime::timeout(REPORT_DEADLINE.into(), proposed).await {
            Ok(Ok((at, _))) => tracing::info!(%host, %at, "forwarded an overdue agent report"),
            Ok(Err(error)) => tracing::info!(%host, %error, "could not forward an overdue agent report"),
            Err(_) => tracing::info!(%host, "forwarding an overdue agent report timed out"),
        }
    }
    .boxed()
}

/// When each attempt is due on this controller's own clock.
///
/// Only the leader advances the cluster's clock between entries. A follower therefore counts the remaining time from
/// when it first saw the assignment.
#[derive(Debug, Default)]
struct Assignments(BTreeMap<WorkId, Millis>);

impl Assignments {
    /// Records the current assignments, each with its earliest time, at cluster time `clock`. Returns them as work.
    fn take(&mut self, attempts: Vec<(ClusterTime, Work)>, clock: ClusterTime, now: Millis) -> Vec<Work> {
        let known = std::mem::take(&mut self.0);
        let mut wanted = Vec::new();
        for (not_before, work) in attempts {
            let seen = now + not_before.since(clock);
            let id = work.id();
            let due = known.get(&id).copied().unwrap_or(seen);
            self.0.insert(id, due);
            wanted.push(work);
        }
        wanted
    }

    fn due(&self, work: &Work, now: Millis) -> Millis {
        self.0.get(&work.id()).copied().unwrap_or(now)
    }
}

fn execute<E: Environment>(shared: Arc<Shared<E>>, due: Millis, work: Work) -> BoxFuture<'static, ()> {
    async move {
        E::pass(Failpoint::WorkBeforeBegin).await;
        match work {
            Work::Fence(work) => fence::run(shared, ExecutorRole::Assignee { due }, work).await,
            Work::Start(work) => start::run(shared, work).await,
            Work::Stop(work) => stop::run(shared, work).await,
            Work::Power(work) => power::run(shared, ExecutorRole::Assignee { due }, work).await,
            // Only the leader calls Nova and Ceph.
            Work::Survey(_)
            | Work::Tags(_)
            | Work::Evacuate(_)
            | Work::Watch(_)
            | Work::Service(_)
            | Work::Blocklist(_)
            | Work::Restart(_) => {}
        }
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{ControllerId, FenceWork, LogIndex, Token};

    use super::*;
    use crate::sample::host;

    fn attempt(number: u32, not_before: u64) -> FenceWork {
        FenceWork {
            token: Token(LogIndex(1)),
            host: host("a"),
            level: 0,
            attempt: number,
            not_before: ClusterTime(not_before),
            executor: Some(ControllerId(2)),
            identity: None,
            devices: Vec::new(),
        }
    }

    #[test]
    fn an_assignment_is_due_as_long_after_it_was_first_seen_as_the_clusters_clock_says() {
        let mut assignments = Assignments::default();
        let work = |number, not_before| Work::Fence(attempt(number, not_before));
        let take = |assignments: &mut Assignments, number, clock, now| {
            let wanted =
                assignments.take(vec![(ClusterTime(10_000), work(number, 10_000))], ClusterTime(clock), Millis(now));
            assert_eq!(wanted, [work(number, 10_000)]);
            assignments.due(&wanted[0], Millis(0))
        };
        assert_eq!(take(&mut assignments, 2, 9000, 500), Millis(1500));
        assert_eq!(take(&mut assignments, 2, 9000, 900), Millis(1500), "the clock stands still, and time passes");
        assert_eq!(take(&mut assignments, 3, 11_000, 900), Millis(900), "it is late");
        assert_eq!(assignments.take(Vec::new(), ClusterTime(0), Millis(0)), []);
        assert_eq!(take(&mut assignments, 3, 9000, 2000), Millis(3000), "it is another turn");
    }
}
