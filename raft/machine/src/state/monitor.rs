//! Monitor reports in the state: new failures, restarts of systemd units, and degraded hosts.
//!
//! A *degraded* host keeps its guests, but is given no others. [`record_new_failures`] records the failures that are new, and
//! passes those of libvirt guests on to `guest::crash`. The steps below depend on time or on brakes such as disarming.
//! [`advance`] takes them, and the leader proposes it whenever [`is_due`] says so.
//!
//! | stage | condition | next stage |
//! | --- | --- | --- |
//! | a failure is queued | It is the host's oldest. | It becomes a notification. |
//! | a unit has failed | It has restarts left, its backoff is over, and no brake holds. | Its restart is ordered. |
//! | healthy | A unit stays failed, or the host has lost storage that works for its peers. | degraded |
//! | degraded | It is a compute host of Nova, and the cluster is armed. | Its compute service is disabled too. |
//! | degraded | Its units and its storage no longer give a reason. | healthy |
//!
//! Invariant: an agent restarts a unit only for a failure whose restart is in the log, and not while a brake holds
//! (rule 37 in deploy/docs/safety.md).

pub(super) mod notice;

use std::collections::BTreeMap;

use super::openstack::{restart, service};
use super::{AgentFacts, Host, State, guest};
use crate::command::AgentReport;
use crate::event::Event;
use crate::id::{HostId, InstanceId, SegmentId};
use crate::lifecycle::HostEvent;
use crate::monitor::{Failure, FaultKind, GuestFault, MonitorEvent, MonitorReport, UnitFault, UnitRestarts};
use crate::outcome::InstanceState;
use crate::time::{ClusterTime, Millis, WallMillis};
use crate::token::LogIndex;
use crate::version::Version;

/// A host becomes degraded, or recovers, once its report has not changed for this long. That outlasts the restarts of a
/// unit, a restart of the agent, and the time in which all hosts notice a common storage failure.
const SETTLE: Millis = Millis(15_000);

/// The second restart of a unit waits for this long after the first, and all later ones twice that.
const BACKOFF: Millis = Millis(5000);

/// Most failures of one host that wait for their notifications.
const UNNOTIFIED_MAX: usize = 2048;

/// A count of the hosts on which each storage heartbeat directory works, among those that are up. Taking it visits
/// every host, so that waits until it is first needed.
#[derive(Debug, Default)]
pub(crate) struct StorageCensus<'a>(Option<BTreeMap<SegmentDirectory<'a>, HostCount>>);

type SegmentDirectory<'a> = (Option<&'a SegmentId>, &'a String);

#[derive(Debug, Default)]
struct HostCount {
    lost: u32,
    working: u32,
    /// The hosts among `working` whose faults have not changed for [`SETTLE`].
    settled: u32,
}

impl<'a> StorageCensus<'a> {
    /// Returns whether a host has lost a directory that works on at least half of its segment.
    fn has_lost_alone(&mut self, state: &'a State, host: &'a Host, clock: ClusterTime) -> bool {
        let Some(report) = host.monitors() else { return false };
        for (path, _) in report.lost_directories() {
            let census = self.0.get_or_insert_with(|| Self::count(state, clock));
            let Some(count) = census.get(&(host.segment(), path)) else { continue };
            // Storage that failed for all comes back to one host after another. The last ones must not become degraded
            // by that, so only settled peers count against a healthy host.
            let working = if host.life.monitors.degraded { count.working } else { count.settled };
            if count.lost <= working {
                return true;
            }
        }
        false
    }

    /// Returns the hosts that are not degraded yet, and would be once a peer that lacks the same directory has failed.
    pub(crate) fn hosts_close_to_degraded(state: &'a State) -> Vec<&'a HostId> {
        let census = Self::count(state, state.clock());
        let mut hosts = Vec::new();
        for host in state.hosts().filter(|host| !host.life.monitors.degraded) {
            let Some(report) = host.monitors() else { continue };
            let mut counts = report.lost_directories().filter_map(|(path, _)| census.get(&(host.segment(), path)));
            if counts.any(|count| count.lost > 1 && count.lost - 1 <= count.working) {
                hosts.push(&host.id);
            }
        }
        hosts
    }

    fn count(state: &'a State, clock: ClusterTime) -> BTreeMap<SegmentDirectory<'a>, HostCount> {
        let mut census: BTreeMap<_, HostCount> = BTreeMap::new();
        for host in state.hosts().filter(|host| host.up_boot().is_some()) {
            let Some(report) = host.monitors() else { continue };
            for (path, why_lost) in &report.directories {
                let count = census.entry((host.segment(), path)).or_default();
                if why_lost.is_empty() {
                    count.working += 1;
                    if has_settled(host, clock) {
                        count.settled += 1;
                    }
                } else {
                    count.lost += 1;
                }
            }
        }
        census
    }
}

/// Returns whether a host's failed units and lost directories have been the same for [`SETTLE`].
fn has_settled(host: &Host, clock: ClusterTime) -> bool {
    clock.since(host.life.monitors.changed) >= SETTLE
}

impl AgentFacts {
    fn monitors(&self) -> Option<&MonitorReport> {
        self.details.as_ref().map(|details| &details.monitors)
    }
}

impl Host {
    /// Returns what the host's monitors reported last.
    pub fn monitors(&self) -> Option<&MonitorReport> {
        self.agent.as_ref()?.monitors()
    }

    /// Returns whether the leader may have something to do about the host's monitors.
    pub(super) fn has_monitor_work(&self) -> bool {
        let tracked = &self.life.monitors;
        let has_fault = self.monitors().is_some_and(|report| host_faults(report).next().is_some());
        has_fault || tracked.degraded || tracked.disabled || !tracked.unnotified.is_empty()
    }

    fn monitor_event(&self, what: MonitorEvent) -> Event {
        self.event(HostEvent::Monitor(what))
    }
}

/// One occurrence of a failed unit or of a lost directory.
#[derive(PartialEq, Eq)]
struct HostFault {
    what: Failure,
    /// This changes when a unit fails again. It is always 0 for a directory.
    occurrence: u64,
}

/// Returns the failed units and then the lost directories, each with the reason.
fn host_faults(report: &MonitorReport) -> impl Iterator<Item = (HostFault, &String)> {
    let units = report.units.iter().map(|(name, unit)| {
        let fault = HostFault { what: Failure::Unit(name.clone()), occurrence: unit.failure };
        (fault, &unit.reason)
    });
    let directories = report.lost_directories().map(|(path, reason)| {
        let fault = HostFault { what: Failure::Directory(path.clone()), occurrence: 0 };
        (fault, reason)
    });
    units.chain(directories)
}

/// Returns whether a report brings the crash of a guest that its agent saw running, and that the log has as down.
/// That happens when somebody starts the guest by hand while there is no quorum.
pub(super) fn crashed_in_unreported_run(
    state: &State,
    id: &InstanceId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> bool {
    let Some(details) = report.details.as_ref() else { return false };
    let Some(fault) = details.monitors.guests.get(id) else { return false };
    let known_fault = before.and_then(AgentFacts::monitors).and_then(|earlier| earlier.guests.get(id));
    let is_new_crash = fault.kind == FaultKind::Crashed && has_just_begun(fault, known_fault);
    if !is_new_crash || state.version() < Version::TAKES_UNREPORTED_RUNS {
        return false;
    }
    let Some(guest) = state.instance(id) else { return false };
    // If a start is open, its result says whether the guest has crashed.
    if guest.requested_power().is_some() {
        return false;
    }
    if guest.state == InstanceState::Crashed && state.version() >= Version::COUNTS_SECOND_CRASHES {
        // A report may show a crash in its inventory before its monitors do. Only another fault means another crash.
        return known_fault.is_some_and(|known| known.kind == FaultKind::Crashed);
    }
    guest.state == InstanceState::Stopped
}

/// Returns whether the agent saw a guest's fault begin, and did not have it in its previous report.
fn has_just_begun(fault: &GuestFault, reported_before: Option<&GuestFault>) -> bool {
    fault.since.is_some() && reported_before != Some(fault)
}

/// Queues the notification of a failure, unless [`UNNOTIFIED_MAX`] are waiting already.
pub(super) fn queue_notification(state: &mut State, name: &HostId, failure: Failure) {
    let clock = state.clock();
    let Some(host) = state.hosts.get_mut(name) else { return };
    let unnotified = &mut host.life.monitors.unnotified;
    if unnotified.len() < UNNOTIFIED_MAX {
        unnotified.push((clock, failure));
    }
}

/// Records the failures that are new in an enrolled host's report. `before` is from the host's previous report.
pub(super) fn record_new_failures(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    let clock = state.clock();
    let Some(details) = report.details.as_ref() else { return Vec::new() };
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    if host.enrolment.is_none() {
        return Vec::new();
    }

    // Faults and restarts belong to one boot, so a new boot begins without any.
    let before_in_this_boot = before.filter(|facts| facts.boot == report.boot);
    if before_in_this_boot.is_none() {
        host.life.monitors.units.clear();
    }
    let no_faults = MonitorReport::default();
    let earlier = before_in_this_boot.and_then(AgentFacts::monitors).unwrap_or(&no_faults);
    let mut new_failures = compare_host_faults(host, earlier, &details.monitors, clock);

    let is_admitted = host.admitted_boot() == Some(report.boot);
    let mut events = Vec::new();
    for (id, fault) in &details.monitors.guests {
        if !is_admitted || !has_just_begun(fault, earlier.guests.get(id)) {
            continue;
        }
        if state.platform(name).is_nova() {
            // A report from before the end of a server's restart must not cause another one.
            if !restart::has_ended_since(state, *id, report.as_of) {
                new_failures.push((Failure::Guest(*id, fault.kind), String::new()));
            }
        } else if fault.kind != FaultKind::Crashed && state.instance(id).is_some_and(|guest| guest.owner == *name) {
            // Crashes are left to the inventory, which also shows those from before the agent started.
            events.extend(guest::record_failure(state, at, *id, fault.kind));
        }
    }

    for (what, reason) in new_failures {
        queue_notification(state, name, what.clone());
        if let Some(host) = state.host(name) {
            events.push(host.monitor_event(MonitorEvent::Failed { what, reason }));
        }
    }
    events
}

/// Notes the time if a host's failed units or lost directories have changed, and returns the new ones with their
/// reasons. Another reason for the same fault is no change.
fn compare_host_faults(
    host: &mut Host,
    earlier: &MonitorReport,
    current: &MonitorReport,
    clock: ClusterTime,
) -> Vec<(Failure, String)> {
    let known: Vec<HostFault> = host_faults(earlier).map(|(fault, _)| fault).collect();
    let found: Vec<HostFault> = host_faults(current).map(|(fault, _)| fault).collect();
    if known != found {
        host.life.monitors.changed = clock;
    }
    let new = host_faults(current).filter(|(fault, _)| !known.contains(fault));
    new.map(|(fault, reason)| (fault.what, reason.clone())).collect()
}

/// Returns a failed unit's record of restarts with one more, or `None` if no restart is due.
fn next_restart(state: &State, host: &Host, name: &str, unit: &UnitFault, clock: ClusterTime) -> Option<UnitRestarts> {
    let restarts_max = state.settings().max_restart_attempts;
    // A name without a dot is a process that has no unit. Whatever has started it restarts it.
    let is_process = state.version() >= Version::HAS_SWITCHES && !name.contains('.');
    if !guest::may_restart_on(state, host) || restarts_max == 0 || is_process {
        return None;
    }
    let earlier = match host.life.monitors.units.get(name) {
        Some(earlier) if clock.since(earlier.first) < guest::RESTART_WINDOW => earlier,
        Some(_) | None => return Some(UnitRestarts { count: 1, first: clock, last: clock, failure: unit.failure }),
    };
    let is_ordered_already = earlier.failure == unit.failure;
    let backoff = BACKOFF.times(earlier.count.min(2).into());
    if is_ordered_already || clock.since(earlier.last) < backoff || earlier.count >= restarts_max {
        return None;
    }
    Some(UnitRestarts { count: earlier.count + 1, first: earlier.first, last: clock, failure: unit.failure })
}

/// The restarts to order on a host, and the new values of its flags in [`crate::MonitorState`].
struct Plan {
    restarts: Vec<(String, UnitRestarts)>,
    degraded: bool,
    disabled: bool,
}

/// Returns what is to change about a host, or `None` if nothing is or the host is not up.
fn plan<'a>(state: &'a State, host: &'a Host, clock: ClusterTime, census: &mut StorageCensus<'a>) -> Option<Plan> {
    host.up_boot()?;
    let mut restarts = Vec::new();
    for (name, unit) in failed_units(host) {
        if let Some(restart) = next_restart(state, host, name, unit, clock) {
            restarts.push((name.clone(), restart));
        }
    }

    let tracked = &host.life.monitors;
    let degraded = if has_settled(host, clock) {
        failed_units(host).next().is_some() || census.has_lost_alone(state, host, clock)
    } else {
        tracked.degraded
    };
    // Disarming keeps the cluster from disabling a compute service, but does not enable one again.
    let may_disable = state.is_armed_for(&host.id) && state.platform(&host.id).is_nova();
    let disabled = degraded && (tracked.disabled || may_disable);

    if restarts.is_empty() && degraded == tracked.degraded && disabled == tracked.disabled {
        return None;
    }
    Some(Plan { restarts, degraded, disabled })
}

fn failed_units(host: &Host) -> impl Iterator<Item = (&String, &UnitFault)> {
    host.monitors().into_iter().flat_map(|report| &report.units)
}

/// Returns whether [`advance`] would change anything.
pub(crate) fn is_due<'a>(state: &'a State, host: &'a Host, clock: ClusterTime, census: &mut StorageCensus<'a>) -> bool {
    !host.life.monitors.unnotified.is_empty() || plan(state, host, clock, census).is_some()
}

/// Notifies a host's oldest queued failure, orders the restarts that are due, and updates whether the host is degraded.
pub(super) fn advance(state: &mut State, at: LogIndex, wall: WallMillis, name: &HostId) -> Vec<Event> {
    let mut events = notice::notify_oldest_failure(state, at, wall, name);
    let Some(host) = state.host(name) else { return events };
    let plan = plan(state, host, state.clock(), &mut StorageCensus::default());
    let Some(host) = state.hosts.get_mut(name) else { return events };
    let Some(plan) = plan else { return events };
    for (unit, restarts) in plan.restarts {
        events.push(host.monitor_event(MonitorEvent::UnitRestarted(unit.clone())));
        host.life.monitors.units.insert(unit, restarts);
    }
    if host.life.monitors.degraded != plan.degraded {
        host.life.monitors.degraded = plan.degraded;
        events.push(host.monitor_event(if plan.degraded { MonitorEvent::Degraded } else { MonitorEvent::Recovered }));
    }
    if host.life.monitors.disabled != plan.disabled {
        host.life.monitors.disabled = plan.disabled;
        service::schedule_update(state, at, name);
    }
    events
}

/// Returns the units that a host's agent is to restart, each with the failure that its restart was ordered for.
pub(crate) fn ordered_restarts(state: &State, host: &Host) -> BTreeMap<String, u64> {
    let mut ordered = BTreeMap::new();
    for (name, unit) in failed_units(host) {
        let Some(restarts) = host.life.monitors.units.get(name) else { continue };
        // A brake also holds back a restart that is in the log already.
        if restarts.failure == unit.failure && guest::may_restart_on(state, host) {
            ordered.insert(name.clone(), unit.failure);
        }
    }
    ordered
}
