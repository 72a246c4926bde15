//! Keeps the plans for the loss of each host. A small fleet's are made with each assessment. A large one's take up to
//! seconds, so they are made in the background, and an assessment uses those of the last ones that still hold.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::protection::{LossPlans, plan_losses};
use quorumfence_machine::{HostId, LogIndex, State};
use quorumfence_node_core::environment::Environment;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Protection, applied};
use crate::service::Node;

/// Plans that take no longer are made at once.
const QUICK: Duration = Duration::from_millis(100);

/// The background looks for changes this often, and works for at most a tenth of the time. A change that
/// voids the plans ends that pause.
const INTERVAL: Duration = Duration::from_millis(200);
const DUTY: u32 = 10;

/// No pause is longer, however slow the last round was.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(20);

/// What plans depend on: the last entry, and the hosts on which the leader would start no guest.
type Basis = (Option<LogIndex>, BTreeSet<HostId>);

#[derive(Debug, Clone, Default)]
struct Made {
    plans: Arc<LossPlans>,
    basis: Basis,
    took: Duration,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Planner(watch::Sender<Made>);

impl Planner {
    /// It may block for [`QUICK`], and for longer the first time that a large fleet is planned.
    pub(super) fn plans(&self, state: &State, unusable_targets: BTreeSet<HostId>) -> Arc<LossPlans> {
        if self.0.borrow().took <= QUICK {
            self.update(state, unusable_targets);
        }
        self.last()
    }

    pub(super) fn last(&self) -> Arc<LossPlans> {
        Arc::clone(&self.0.borrow().plans)
    }

    fn update(&self, state: &State, unusable_targets: BTreeSet<HostId>) {
        let basis = (applied(state), unusable_targets);
        let began = Instant::now();
        if self.0.borrow().basis != basis {
            let plans = Arc::new(plan_losses(state, &basis.1));
            self.0.send_replace(Made { plans, basis, took: began.elapsed() });
        }
    }
}

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>) {
    loop {
        let (planner, began) = (node.assessor.plans.clone(), Instant::now());
        if planner.0.borrow().took > QUICK {
            let latest = node.assessor.latest();
            let made =
                tokio::task::spawn_blocking(move || planner.update(&latest.state, latest.unusable_targets.clone()));
            if let Err(error) = made.await {
                tracing::error!(%error, "cannot plan the loss of each host");
                node.assessor.plans.0.send_modify(|made| made.plans = Arc::default());
            }
        }
        let pause_end = Instant::now() + (began.elapsed() * DUTY).min(PAUSE_MAX);
        loop {
            sleep(INTERVAL).await;
            let plans = node.assessor.plans.last();
            if node.controller.replica().read(|state| plans.are_outdated(state)) {
                // The next round plans from the copy of the state that this makes.
                if let Err(error) = Protection::current(node).await {
                    tracing::error!(%error, "cannot assess the cluster under its new policy");
                }
                break;
            }
            if Instant::now() >= pause_end {
                break;
            }
        }
    }
}
