//! The agent's side of the feeder: passes on orders and renewals, and reports what the feeder says.

use quorumfence_drivers::order::{FeederLink, FeederRequest};
use quorumfence_machine::{FeederOrders, FeederReport, LeaseAnswer, Millis, RENEWAL_INTERVAL};
use quorumfence_raft::Runtime;

use super::Shared;
use crate::agent::stop;
use crate::environment::AgentEnvironment;
use crate::message::AgentMessage;

const INTERVAL: Millis = Millis(500);

/// Failed requests in a row after which the feeder counts as gone.
const FAILURES_MAX: u32 = 6;

/// Answers that wait for the feeder. A later renewal replaces one that does not fit.
const ANSWERS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) report: Option<FeederReport>,
    answers: Vec<LeaseAnswer>,
}

impl<E: AgentEnvironment> Shared<E> {
    /// Takes a controller's answer to a renewal.
    pub(in crate::agent) fn lease_answered(&self, answer: LeaseAnswer) {
        let answers = &mut self.findings().feeder.answers;
        if answers.len() < ANSWERS_MAX {
            answers.push(answer);
        }
    }

    pub(in crate::agent) fn feeder_report(&self) -> Option<Box<FeederReport>> {
        self.findings().feeder.report.clone().map(Box::new)
    }

    pub(in crate::agent) fn has_armed_watchdog(&self) -> bool {
        self.feeder_report().is_some_and(|report| report.epoch.is_some())
    }
}

/// Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, feeder: &dyn FeederLink) {
    // The first request finds out whether an earlier agent has left the feeder with a lease.
    let mut is_in_use = true;
    let mut failures = 0;
    let mut next_renewal = Millis::ZERO;
    loop {
        let custody = shared.guests.custody();
        if is_in_use || custody.feeder != FeederOrders::default() {
            let orders = custody.takes_details.then(|| custody.feeder.clone());
            let answers = std::mem::take(&mut shared.findings().feeder.answers);
            match feeder.exchange(FeederRequest { boot: shared.boot, orders, answers }).await {
                Ok(status) => {
                    failures = 0;
                    is_in_use = status.report.is_some();
                    // A new lease and a release do not wait for the interval.
                    let armed_epoch = status.report.as_ref().and_then(|report| report.epoch);
                    let is_due = status.now >= next_renewal || armed_epoch != custody.feeder.epoch;
                    if is_due && (status.has_lease || custody.feeder.epoch.is_some()) {
                        next_renewal = status.now + RENEWAL_INTERVAL;
                        renew(shared, status.now);
                    }
                    publish(shared, status.report);
                }
                Err(why) => {
                    failures = FAILURES_MAX.min(failures + 1);
                    if failures == FAILURES_MAX {
                        tracing::debug!(host = %shared.host, why, "the feeder does not answer");
                        is_in_use = false;
                        publish(shared, None);
                    }
                }
            }
        }
        let is_stopping = shared.stopping.borrow().is_some();
        E::Runtime::sleep(if is_stopping { stop::INTERVAL } else { INTERVAL }.into()).await;
    }
}

/// Asks every controller, because any of them may be cut off from the quorum.
fn renew<E: AgentEnvironment>(shared: &Shared<E>, asked: Millis) {
    for handle in shared.outbound().values() {
        drop(handle.messages.try_send(AgentMessage::Renew(asked)));
    }
}

fn publish<E: AgentEnvironment>(shared: &Shared<E>, report: Option<FeederReport>) {
    let before = std::mem::replace(&mut shared.findings().feeder.report, report.clone());
    if before != report {
        shared.amend_report();
    }
}
