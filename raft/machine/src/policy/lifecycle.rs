//! The leader's lifecycle decisions: withdrawing fences, powering hosts on, and ending quarantines.

use super::report::Decision;
use crate::state::lifecycle::{order, power};
use crate::{Change, ClusterTime, Host, HostStep, State};

pub(super) fn decide(state: &State, host: &Host, clock: ClusterTime, decision: &mut Decision) {
    let step = if order::withdrawal(state, host, clock).is_some() {
        HostStep::Withdraw
    } else if host.life.quarantined_until.is_some_and(|until| until <= clock) {
        HostStep::EndQuarantine
    } else if power::is_due_on(state, host, clock) {
        HostStep::PowerOn
    } else {
        return;
    };
    decision.propose(Change::Host { host: host.id.clone(), step });
}
