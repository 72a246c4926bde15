//! Service monitor: polls the configured units, and restarts one once for each failure that the log names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorumfence_drivers::order::{UnitControl, UnitGroup, UnitStatus};
use quorumfence_machine::UnitFault;
use quorumfence_raft::Runtime;

use super::Shared;
use crate::environment::AgentEnvironment;

const INTERVAL: Duration = Duration::from_secs(2);

/// The poll after a restart comes early, so that a unit which starts and is then stopped does not pass for one that never
/// started.
const INTERVAL_AFTER_RESTART: Duration = Duration::from_millis(100);

/// The failure for which each unit was restarted last, until it is seen active or has failed again.
type Restarted = BTreeMap<String, UnitFault>;

/// Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, control: &dyn UnitControl, groups: &[UnitGroup]) {
    let mut restarted = Restarted::new();
    loop {
        let before = restarted.clone();
        match poll(shared, control, groups, &mut restarted).await {
            Ok((units, errors)) => {
                let mut found = shared.findings();
                (found.units, found.unit_errors) = (units, errors);
            }
            Err(error) => {
                let error = format!("services are not watched, because systemd cannot be asked over D-Bus: {error}");
                shared.findings().unit_errors = vec![error];
            }
        }
        shared.amend_report();
        let has_restarted = restarted.iter().any(|(unit, fault)| before.get(unit) != Some(fault));
        E::Runtime::sleep(if has_restarted { INTERVAL_AFTER_RESTART } else { INTERVAL }).await;
    }
}

/// Returns the failed units, and an error for each service that does not exist.
async fn poll<E: AgentEnvironment>(
    shared: &Shared<E>,
    control: &dyn UnitControl,
    groups: &[UnitGroup],
    restarted: &mut Restarted,
) -> Result<(BTreeMap<String, UnitFault>, Vec<String>), String> {
    let (mut failed, mut missing) = (BTreeMap::new(), BTreeSet::new());
    for unit in BTreeSet::from_iter(groups.iter().flat_map(|group| &group.units)) {
        let fault = match (control.status(unit).await?, restarted.get(unit)) {
            (UnitStatus::Failed(fault), Some(known)) if known.failure == fault.failure => Some(known.clone()),
            (UnitStatus::Failed(fault), _)
                if shared.guests.custody().unit_restarts.get(unit) == Some(&fault.failure) =>
            {
                let fault = restart(shared, control, unit, fault).await;
                restarted.insert(unit.clone(), fault.clone());
                Some(fault)
            }
            (UnitStatus::Failed(fault), _) => {
                restarted.remove(unit);
                Some(fault)
            }
            // A start that fails for a dependency leaves the unit inactive.
            (UnitStatus::Inactive, known) => known.cloned(),
            (status @ (UnitStatus::Active | UnitStatus::Stopped | UnitStatus::Missing), _) => {
                missing.extend((status == UnitStatus::Missing).then_some(unit));
                restarted.remove(unit);
                None
            }
        };
        failed.extend(fault.map(|fault| (unit.clone(), fault)));
    }
    let absent = groups.iter().filter(|group| group.units.iter().all(|unit| missing.contains(unit)));
    let error = |group: &UnitGroup| {
        format!(
            "service '{}' is not watched: there is no unit {}; correct its name",
            group.name,
            group.units.join(" or ")
        )
    };
    Ok((failed, absent.map(error).collect()))
}

/// Returns the fault, with the reason if the restart was refused.
async fn restart<E: AgentEnvironment>(
    shared: &Shared<E>,
    control: &dyn UnitControl,
    unit: &str,
    mut fault: UnitFault,
) -> UnitFault {
    let result = control.restart(unit).await;
    tracing::info!(host = %shared.host, unit, ?result, "restarting a failed unit");
    if let Err(error) = result {
        fault.reason =
            format!("{}, and its restart was refused ({error}); check the agent's polkit rule", fault.reason);
    }
    fault
}
