//! Assignment of fence attempts: which controller runs an attempt, and when.
//!
//! ```text
//! unassigned    the leader                   ─ not_before ─▶ permit
//! assigned      that voter, leading or not   ─ not_before, others' permits ended ─▶ permit
//!               the leader, taking over      ─ the same ─ TAKEOVER_DELAY ─ voter's permit ended ─▶ permit
//! ```
//!
//! The attempts to power off a host that is only blocklisted rotate in the same way.
//!
//! Two executors at one BMC steal each other's sessions, so each waits for the others' permits to end. Safety does not
//! depend on this: every executor holds its own permit.

use quorumfence_machine::{
    BootId, ClusterTime, ControllerId, FenceWork, Host, LogIndex, Millis, Permit, Power, PowerWork, State, Work,
};
use quorumfence_raft::{Clock, Runtime, Term};

use super::log;
use crate::controller::Shared;
use crate::environment::Environment;

/// The leader takes over a due attempt if its voter has not requested a permit within this time.
const TAKEOVER_DELAY: Millis = Millis(2000);

/// How often the leader looks whether a voter's power-off has ended.
const RESULT_POLL: Millis = Millis(250);

/// The role in which a controller runs an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExecutorRole {
    /// It leads in this term, and acts only while it does.
    Leader(Term),
    /// It is the assigned voter; `due` is on its own clock. Only the permit bounds its actions.
    Assignee { due: Millis },
}

/// Returns the leader's work: all but the attempts assigned to it, which it runs like any other voter.
pub(crate) fn leader_work(work: Vec<Work>, me: ControllerId) -> Vec<Work> {
    work.into_iter().filter(|work| !matches!(work, Work::Fence(fence) if fence.executor == Some(me))).collect()
}

/// Returns the attempts assigned to this controller, except those against its own machine (`boot`). The leader takes
/// those over (rule 27 in deploy/docs/safety.md).
pub(crate) fn assigned_attempts(state: &State, me: ControllerId, boot: Option<BootId>) -> Vec<FenceWork> {
    // Fast path: this runs for every applied entry, and assignments are rare.
    if state.fences().all(|fence| fence.executor != Some(me)) {
        return Vec::new();
    }
    let attempts =
        state.work().into_iter().filter_map(|work| if let Work::Fence(work) = work { Some(work) } else { None });
    let is_own_host = |work: &FenceWork| {
        let fenced = state.fence(&work.token).and_then(|fence| fence.boot);
        fenced.is_some() && fenced == boot
    };
    attempts.filter(|work| work.executor == Some(me) && !is_own_host(work)).collect()
}

/// Returns the voter whose turn it is to power off a host that is only blocklisted, and the permit of that attempt.
fn power_turn<'a>(state: &'a State, host: &Host) -> Option<(ControllerId, Option<&'a Permit>)> {
    let job = host.life.power.filter(|job| job.power == Power::Off && host.is_only_blocklisted())?;
    let fence = state.fence(&host.fence()?)?;
    let ended = fence.attempt.saturating_sub(job.permit.is_some().into()) as usize;
    let voters = &state.cluster()?.voters;
    let voter = voters.iter().nth(ended.checked_rem(voters.len())?)?;
    Some((*voter, fence.permits.iter().find(|permit| Some(permit.at) == job.permit)))
}

/// Returns the power-offs that it is a follower's turn to try, except those against its own machine (`boot`).
pub(crate) fn assigned_power_offs(state: &State, me: ControllerId, boot: Option<BootId>) -> Vec<PowerWork> {
    let fences = state.fences().filter(|fence| fence.boot != boot);
    let hosts = fences.filter_map(|fence| state.host(&fence.host).filter(|host| host.fence() == Some(fence.token)));
    let is_mine = |(voter, permit): (ControllerId, Option<&Permit>)| {
        voter == me && permit.is_none_or(|permit| permit.executor == me)
    };
    hosts
        .filter(|host| power_turn(state, host).is_some_and(is_mine))
        .filter_map(|host| state.power_work(host))
        .collect()
}

/// Waits until this controller may ask for a power job's permit. Returns false if another has made the attempt.
pub(super) async fn wait_for_power<E: Environment>(shared: &Shared<E>, role: ExecutorRole, work: &PowerWork) -> bool {
    if let ExecutorRole::Assignee { due } = role {
        sleep_until(shared, due).await;
        return true;
    }
    log::wait_for_cluster_time(shared, work.not_before).await;
    let turn = || {
        shared.replica.read(|state| {
            let (voter, permit) = power_turn(state, state.host(&work.host)?)?;
            Some((voter, permit.map(|permit| permit.ends)))
        })
    };
    if turn().is_none_or(|(voter, _)| voter == shared.replica.id()) {
        return true;
    }
    E::Runtime::sleep(TAKEOVER_DELAY.into()).await;
    let permit_ends = turn().and_then(|(_, ends)| ends);
    while shared.replica.read(|state| state.power_work(state.host(&work.host)?)).as_ref() == Some(work) {
        if permit_ends <= shared.replica.cluster_time() {
            return true;
        }
        E::Runtime::sleep(RESULT_POLL.into()).await;
    }
    false
}

/// Waits until this controller may ask for the attempt's permit.
pub(super) async fn wait<E: Environment>(shared: &Shared<E>, role: ExecutorRole, work: &FenceWork) {
    let me = shared.replica.id();
    match role {
        ExecutorRole::Leader(_) if work.executor.is_none() => log::wait_for_cluster_time(shared, work.not_before).await,
        ExecutorRole::Leader(_) => {
            let free = || shared.replica.read(|state| free_from(state, work, me));
            let reach = |moment| log::wait_for_cluster_time(shared, moment);
            wait_for_takeover(free, reach, |time| E::Runtime::sleep(time.into())).await;
            tracing::info!(host = %work.host, token = %work.token, attempt = work.attempt, "the leader takes over a fence attempt from an unresponsive voter");
        }
        ExecutorRole::Assignee { due } => {
            sleep_until(shared, due).await;
            let mut newest = LogIndex(0);
            let next = |newest| shared.replica.read(|state| others_permit(state, work, me, newest));
            while let Some((at, left)) = next(newest) {
                newest = at;
                sleep_until(shared, shared.clock.now() + left).await;
            }
        }
    }
}

/// Waits until the attempt is due and other permits have ended, then for the assigned voter, then for a permit that the
/// voter obtained meanwhile. It waits only once, so that a crash-looping voter cannot block the fence.
pub(super) async fn wait_for_takeover<R: Future<Output = ()>, P: Future<Output = ()>>(
    free: impl Fn() -> ClusterTime,
    reach: impl Fn(ClusterTime) -> R,
    pause: impl FnOnce(Millis) -> P,
) {
    reach(free()).await;
    pause(TAKEOVER_DELAY).await;
    reach(free()).await;
}

/// Returns the time at which the attempt is due and all other executors' permits have ended.
pub(super) fn free_from(state: &State, work: &FenceWork, me: ControllerId) -> ClusterTime {
    others(state, work, me).map(|permit| permit.ends).fold(work.not_before, ClusterTime::max)
}

/// Returns the index and remaining life of the newest permit that another executor obtained after `after`.
fn others_permit(state: &State, work: &FenceWork, me: ControllerId, after: LogIndex) -> Option<(LogIndex, Millis)> {
    let clock = state.cluster()?.clock;
    let newest = others(state, work, me).filter(|permit| permit.at > after).max_by_key(|permit| permit.at)?;
    Some((newest.at, newest.ends.since(clock)))
}

fn others<'a>(state: &'a State, work: &FenceWork, me: ControllerId) -> impl Iterator<Item = &'a Permit> {
    let permits = state.fence(&work.token).into_iter().flat_map(|fence| &fence.permits);
    permits.filter(move |permit| !permit.ended && permit.executor != me)
}

async fn sleep_until<E: Environment>(shared: &Shared<E>, moment: Millis) {
    loop {
        let left = moment - shared.clock.now();
        if left == Millis::ZERO {
            return;
        }
        E::Runtime::sleep(left.into()).await;
    }
}
