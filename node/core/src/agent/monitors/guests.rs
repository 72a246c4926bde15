//! Guest monitor: derives the guests' faults from each inventory, and checks guests through their guest agents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quorumfence_drivers::order::{Domain, GuestControl, Hypervisor};
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{
    FaultKind, GuestCheckTiming, GuestFault, GuestWatch, InstanceId, InstanceState, Millis, MonitorReport, Outcome,
    Pulse,
};
use quorumfence_raft::{Clock, Runtime};

use super::{GuestChecks, Shared};
use crate::environment::AgentEnvironment;

const LIST_DEADLINE: Duration = Duration::from_secs(5);

/// A guest's agent may take this long to start.
const BOOT_TIME: Millis = Millis(300_000);

/// Time between two questions to a guest agent that a start order waits for.
const AWAITED_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// As of the last inventory, like the next two.
    pub(super) faults: BTreeMap<InstanceId, GuestFault>,
    running: BTreeSet<InstanceId>,
    /// The guests that are checked.
    watches: BTreeMap<InstanceId, GuestWatch>,
    /// The awaited guests whose agents have answered since they started.
    answering: BTreeSet<InstanceId>,
    /// What the hypervisor's driver could not read about the host.
    pub(super) errors: Vec<String>,
}

impl GuestChecks {
    /// Returns the timing in force: the segment's, as far as that has one.
    fn timing<E: AgentEnvironment>(&self, shared: &Shared<E>) -> GuestCheckTiming {
        shared.guests.custody().guest_checks.or(GuestCheckTiming { interval: self.interval, threshold: self.threshold })
    }
}

fn is_unwatched(watch: GuestWatch, interval: Millis) -> bool {
    watch.is_unwatched(u32::try_from(BOOT_TIME.0 / interval.0.max(1)).unwrap_or(u32::MAX))
}

/// Returns the guests whose QEMU hangs while their storage works, if the segment restarts those.
fn stalled_for_restart<E: AgentEnvironment>(shared: &Shared<E>) -> BTreeSet<InstanceId> {
    if !shared.disks.is_switched_on(RecoverySwitch::RestartStalledInstances) {
        return BTreeSet::new();
    }
    let mut hung = shared.hypervisor.hung_processes();
    let found = shared.findings();
    let is_storage_lost = found.storage.directories.values().any(|lost| !lost.is_empty());
    hung.retain(|id| !is_storage_lost && found.stores.work_for(*id));
    hung
}

/// Takes an inventory, and adds to it which guests ask for checks and never answer them.
pub(in crate::agent) fn listed<E: AgentEnvironment>(shared: &Shared<E>, domains: &mut [Domain]) {
    let MonitorReport { guests: paused, errors, .. } = shared.hypervisor.host_details().monitors;
    let now = shared.clock.now();
    let checks = shared.monitors.guests.as_ref();
    let timing = checks.map(|checks| checks.timing(shared)).unwrap_or_default();
    let stalled = stalled_for_restart(shared);
    let segment_checks_all = shared.disks.is_switched_on(RecoverySwitch::CheckAllInstances);
    let found = &mut shared.findings().guests;
    let before = std::mem::replace(found, Findings { errors, ..Findings::default() });
    for domain in domains {
        let (id, runs) = (domain.instance, domain.state == InstanceState::Running);
        let is_asked_for = segment_checks_all || (domain.ha_enabled && domain.details.heartbeat);
        let checks = checks.filter(|checks| runs && (checks.checks_all || is_asked_for));
        let watch = checks.map(|_| before.watches.get(&id).copied().unwrap_or_default());
        let hangs = stalled.contains(&id) || watch.is_some_and(|watch| watch.is_hung(timing.threshold));
        if domain.details.heartbeat && watch.is_some_and(|watch| is_unwatched(watch, timing.interval)) {
            domain.details.add_problem("a hang would go unnoticed: its QEMU guest agent does not answer the heartbeat");
        }
        let kind = if domain.state == InstanceState::Crashed {
            Some(FaultKind::Crashed)
        } else {
            paused.get(&id).map(|fault| fault.kind).or(hangs.then_some(FaultKind::Hung)).filter(|_| runs)
        };
        let fault = kind.map(|kind| {
            let known = before.faults.get(&id).filter(|known| known.kind == kind);
            known.copied().unwrap_or(GuestFault { kind, since: before.running.contains(&id).then_some(now) })
        });
        *domain.details.answers = runs && before.answering.contains(&id);
        found.answering.extend(domain.details.answers.then_some(id));
        found.faults.extend(fault.map(|fault| (id, fault)));
        found.running.extend(runs.then_some(id));
        found.watches.extend(watch.map(|watch| (id, watch)));
    }
}

/// Checks each watched guest once in every interval. Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, checks: &GuestChecks) {
    let (mut under_way, mut results) = (BTreeSet::new(), FuturesUnordered::new());
    let mut custody_updates = shared.guests.custody.subscribe();
    let mut last = shared.clock.now();
    loop {
        let next = last + checks.timing(shared).interval;
        tokio::select! {
            biased;
            Some(id) = results.next(), if !results.is_empty() => drop(under_way.remove(&id)),
            () = E::Runtime::sleep((next - shared.clock.now()).into()) => {
                last = shared.clock.now();
                let due = Vec::from_iter(shared.findings().guests.watches.keys().copied().filter(|id| under_way.insert(*id)));
                results.extend(due.into_iter().map(|id| check(shared, checks, id)));
            }
            // The segment's interval may have become shorter.
            _ = custody_updates.changed() => {}
        }
    }
}

/// Asks the guest agents that start orders wait for, each until it answers. Never returns.
pub(super) async fn ask_awaited<E: AgentEnvironment>(shared: &Shared<E>, checks: &GuestChecks) {
    let mut custody_updates = shared.guests.custody.subscribe();
    loop {
        let awaited = custody_updates.borrow_and_update().1.awaited.clone();
        if awaited.is_empty() {
            assert!(custody_updates.changed().await.is_ok(), "the agent holds the sender");
            continue;
        }
        let silent = {
            let found = &shared.findings().guests;
            Vec::from_iter(awaited.intersection(&found.running).filter(|id| !found.answering.contains(id)).copied())
        };
        join_all(silent.into_iter().map(|id| ask(shared, checks, id))).await;
        E::Runtime::sleep(AWAITED_INTERVAL).await;
    }
}

async fn ask<E: AgentEnvironment>(shared: &Shared<E>, checks: &GuestChecks, id: InstanceId) {
    if checks.probe.pulse(id).await == Pulse::Answers {
        shared.findings().guests.answering.insert(id);
        shared.guests.relist.notify_one();
    }
}

async fn check<E: AgentEnvironment>(shared: &Shared<E>, checks: &GuestChecks, id: InstanceId) -> InstanceId {
    let pulse = checks.probe.pulse(id).await;
    let threshold = checks.timing(shared).threshold;
    let mut found = shared.findings();
    // A guest that waits for lost storage would not start again.
    let is_storage_lost =
        found.storage.directories.values().any(|lost| !lost.is_empty()) || found.stores.is_failing_for(id);
    if let Some(watch) = found.guests.watches.get_mut(&id) {
        let was_hung = watch.is_hung(threshold);
        watch.observe(if is_storage_lost && matches!(pulse, Pulse::Silent { .. }) { Pulse::Skipped } else { pulse });
        if watch.is_hung(threshold) != was_hung {
            shared.guests.relist.notify_one();
        }
    }
    id
}

/// Returns whether a guest has a process that must not be destroyed as hung; `None` if the hypervisor does not answer.
///
/// It asks anew: since the report, the guest may have recovered, or its owner may have started it.
pub(in crate::agent) async fn is_alive<E: AgentEnvironment>(shared: &Shared<E>, id: InstanceId) -> Option<bool> {
    // The cluster has waited for its storage in vain, and that still fails (rule 71 in deploy/docs/safety.md).
    if shared.guests.custody().reactions.stalled_guests.contains(&id) && shared.findings().stores.is_failing_for(id) {
        return Some(false);
    }
    let Outcome::Observed(domains) = shared.hypervisor.inventory(LIST_DEADLINE).await else { return None };
    let paused = shared.hypervisor.host_details().monitors.guests.get(&id).map(|fault| fault.kind);
    let state = domains.iter().find(|domain| domain.instance == id).map(|domain| domain.state);
    if state != Some(InstanceState::Running) || paused.is_some() {
        return Some(state.is_some_and(InstanceState::is_here) && paused != Some(FaultKind::Hung));
    }
    if stalled_for_restart(shared).contains(&id) {
        return Some(false);
    }
    let hangs = |checks: &GuestChecks| {
        let threshold = checks.timing(shared).threshold;
        shared.findings().guests.watches.get(&id).is_some_and(|watch| watch.is_hung(threshold))
    };
    let Some(checks) = shared.monitors.guests.as_ref().filter(|checks| hangs(checks)) else { return Some(true) };
    check(shared, checks, id).await;
    Some(!hangs(checks))
}

/// Forgets the checks of a guest that was destroyed.
pub(in crate::agent) fn destroyed<E: AgentEnvironment>(shared: &Shared<E>, id: InstanceId) {
    let found = &mut shared.findings().guests;
    found.watches.remove(&id);
    found.answering.remove(&id);
}
