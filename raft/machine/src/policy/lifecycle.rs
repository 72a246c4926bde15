//! The leader's lifecycle decisions: withdrawing fences, powering hosts on, driving drills, and ending quarantines.

use super::quorum::SurvivingVoters;
use super::report::Decision;
use crate::command::Change;
use crate::drill::DrillPhase;
use crate::lifecycle::HostStep;
use crate::state::lifecycle::{drill, order, power, recovery_drill};
use crate::state::{Host, State};
use crate::time::ClusterTime;
use crate::token::LogIndex;

/// Proposes at most one step for a host: the first that is due.
pub(super) fn decide(
    state: &State,
    host: &Host,
    clock: ClusterTime,
    survivors: &mut SurvivingVoters,
    decision: &mut Decision,
) {
    let step = if let Some(after) = drill_to_advance(state, host, clock, survivors, decision) {
        HostStep::DrillAdvance { after }
    } else if order::withdrawal(state, host, clock).is_some() {
        HostStep::Withdraw
    } else if recovery_drill::next(state, host, clock).is_some() {
        HostStep::RecoveryDrillAdvance
    } else if host.life.quarantined_until.is_some_and(|until| until <= clock) {
        HostStep::EndQuarantine
    } else if power::is_due_on(state, host, clock) {
        HostStep::PowerOn
    } else {
        return;
    };
    decision.propose(Change::Host { host: host.id.clone(), step });
}

/// Returns the entry that began a drill's phase, if that phase is to end now.
fn drill_to_advance(
    state: &State,
    host: &Host,
    clock: ClusterTime,
    survivors: &mut SurvivingVoters,
    decision: &mut Decision,
) -> Option<LogIndex> {
    let running = host.life.drill?;
    if drill::is_due(state, host, &running, clock) {
        return Some(running.at);
    }
    // The only other reason to advance is that a drill which is ready may now power its host off.
    if running.phase != DrillPhase::Ready || host.up_boot().is_none() || !drill::may_power_off(state, host) {
        return None;
    }
    // A drill stops the controllers on its host as a fence does, so a quorum must remain without them.
    if let Err(reason) = survivors.reserve_power_off(state, host) {
        decision.report.note(&host.id, reason);
        return None;
    }
    Some(running.at)
}
