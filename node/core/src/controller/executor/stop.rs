//! Stop order for a stray copy. No result is committed: the agent's next report shows that the copy is gone.
//!
//! A live migration to a returning host can begin and end between two committed inventories. The log then takes the
//! guest's only copy for a second one, until the source reports. So such a copy is spared while that report may come.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Action, InstanceId, InstanceState, Millis, Order, Outcome, StopWork};
use quorumfence_raft::{Clock, Failpoint, Runtime};

use super::start;
use crate::controller::Shared;
use crate::environment::Environment;

/// Time for the agent's report after its answer. The order is sent again when the copy is still reported then.
const REPORT_WAIT: Duration = Duration::from_secs(10);

/// For this many seconds in a row the guest's holder must have been able to report that it has lost the guest.
const HOLDER_SECONDS: u32 = 30;

/// A holder whose last heartbeat is older may be unable to report.
const HEARTBEAT_AGE_MAX: Millis = Millis(5000);

/// Orders a stop until the agent answers.
pub(crate) async fn run<E: Environment>(shared: Arc<Shared<E>>, work: StopWork) {
    // A guest may have migrated to a fenced boot long ago, and has been recovered since.
    let is_fenced_boot = shared.replica.read(|state| state.is_fenced_boot(&work.host, work.boot));
    let action = if is_fenced_boot { Action::Stop } else { Action::StopUnlessMigrated };
    let is_spared = order(&shared, &work, action).await;
    if is_spared {
        wait_for_holder(&shared, work.instance).await;
        order(&shared, &work, Action::Stop).await;
    }
    E::Runtime::sleep(REPORT_WAIT).await;
}

/// Returns whether the agent has left the copy running on purpose.
async fn order<E: Environment>(shared: &Arc<Shared<E>>, work: &StopWork, action: Action) -> bool {
    let StopWork { token, instance, ref host, boot } = *work;
    let order = Order { token, instance, boot, action };
    E::pass(Failpoint::StopBeforeOrder).await;
    let outcome = start::send_until_answered(shared, host, &order).await.outcome;
    tracing::info!(%host, %instance, %token, ?outcome, "a stray copy was ordered to stop");
    outcome == Outcome::Observed(InstanceState::Running)
}

/// Waits until the guest's holder has had time to report. If that host dies or reports the migration, this task ends.
async fn wait_for_holder<E: Environment>(shared: &Shared<E>, instance: InstanceId) {
    let mut seconds = 0;
    while seconds < HOLDER_SECONDS {
        E::Runtime::sleep(Duration::from_secs(1)).await;
        let holder = shared.replica.read(|state| state.holder(&instance).map(|(host, ..)| host.clone()));
        let can_report = holder.is_none_or(|host| {
            let health = shared.local().host_health(&host, shared.clock.now());
            health.heartbeat_age.is_some_and(|age| age <= HEARTBEAT_AGE_MAX) && !health.hypervisor_down
        });
        seconds = if can_report { seconds + 1 } else { 0 };
    }
}
