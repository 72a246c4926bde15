//! Monitor reports in the state: new failures, restarts of units, and degraded hosts.
//!
//! A report records what is new. Everything that depends on time or on the brakes is done by [`advance`], which the
//! leader proposes whenever [`is_due`] says so.

pub(super) mod notice;

use std::collections::BTreeMap;

use super::openstack::{restart, service};
use super::{AgentFacts, Host, Instance, State, guest};
use crate::{
    AgentReport, ClusterTime, Event, Failure, FaultKind, HostEvent, HostId, InstanceId, InstanceState, LogIndex,
    Millis, MonitorEvent, MonitorReport, SegmentId, UnitFault, UnitRestarts, Version, WallMillis,
};

/// A host becomes degraded, or recovers, once its report has not changed for this long. That outlasts the restarts of a
/// unit, a restart of the agent, and the time in which all hosts notice a common storage failure.
const SETTLE: Millis = Millis(15_000);

/// The second restart of a unit waits for this long after the first, and all later ones twice that.
const BACKOFF: Millis = Millis(5000);

/// Most failures of one host that wait for their notifications.
const UNNOTIFIED_MAX: usize = 2048;

/// The state of each directory on the hosts that are up, by segment. It is counted when it is first needed.
#[derive(Debug, Default)]
pub(crate) struct StorageCensus<'a>(Option<BTreeMap<(Option<&'a SegmentId>, &'a String), Count>>);

#[derive(Debug, Default)]
struct Count {
    lost: u32,
    working: u32,
    /// Those on which it has worked for a while. Storage that failed for all comes back to one host after another.
    settled: u32,
}

impl<'a> StorageCensus<'a> {
    /// Returns whether a host has lost a directory that works on at least half of its segment.
    fn has_lost_alone(&mut self, state: &'a State, host: &'a Host, clock: ClusterTime) -> bool {
        host.monitors().into_iter().flat_map(MonitorReport::lost_directories).any(|(path, _)| {
            let count = self.0.get_or_insert_with(|| Self::count(state, clock)).get(&(host.segment(), path));
            count.is_some_and(|count| {
                count.lost <= if host.life.monitors.degraded { count.working } else { count.settled }
            })
        })
    }

    fn count(state: &'a State, clock: ClusterTime) -> BTreeMap<(Option<&'a SegmentId>, &'a String), Count> {
        let mut census: BTreeMap<_, Count> = BTreeMap::new();
        for host in state.hosts().filter(|host| host.up_boot().is_some()) {
            for (path, lost) in host.monitors().into_iter().flat_map(|report| &report.directories) {
                let count = census.entry((host.segment(), path)).or_default();
                count.lost += u32::from(!lost.is_empty());
                count.working += u32::from(lost.is_empty());
                count.settled += u32::from(lost.is_empty() && clock.since(host.life.monitors.changed) >= SETTLE);
            }
        }
        census
    }
}

impl AgentFacts {
    fn monitors(&self) -> Option<&MonitorReport> {
        self.details.as_ref().map(|details| &details.monitors)
    }
}

impl Host {
    /// Returns what its monitors reported last.
    pub fn monitors(&self) -> Option<&MonitorReport> {
        self.agent.as_ref()?.monitors()
    }

    /// Returns whether the leader may have something to do about its monitors.
    pub(super) fn has_monitor_work(&self) -> bool {
        let tracked = &self.life.monitors;
        let has_fault = self.monitors().is_some_and(|report| host_faults(report).next().is_some());
        has_fault || tracked.degraded || tracked.disabled || !tracked.unnotified.is_empty()
    }

    fn monitor_event(&self, what: MonitorEvent) -> Event {
        self.event(HostEvent::Monitor(what))
    }
}

/// Returns the failed units and the lost directories, each with a number that changes when it fails again, and the reason.
fn host_faults(report: &MonitorReport) -> impl Iterator<Item = (Failure, u64, &String)> {
    let units = report.units.iter().map(|(name, unit)| (Failure::Unit(name.clone()), unit.failure, &unit.reason));
    units.chain(report.lost_directories().map(|(path, reason)| (Failure::Directory(path.clone()), 0, reason)))
}

/// Returns whether a report brings the crash of a guest that its agent saw running, and that the log has as stopped. That
/// happens when its owner starts it while there is no quorum.
pub(super) fn crashed_in_unreported_run(
    state: &State,
    id: &InstanceId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> bool {
    let fault = report.details.as_ref().and_then(|details| details.monitors.guests.get(id));
    let known_fault = before.and_then(AgentFacts::monitors).and_then(|earlier| earlier.guests.get(id));
    let is_new = fault != known_fault && fault.is_some_and(|new| new.kind == FaultKind::Crashed && new.since.is_some());
    // The result of an open start says whether the guest has crashed.
    let was_stopped = |row: &Instance| row.state == InstanceState::Stopped && row.requested_power().is_none();
    is_new && state.version() >= Version::TAKES_UNREPORTED_RUNS && state.instance(id).is_some_and(was_stopped)
}

/// Queues the notification of a failure.
pub(super) fn queue(state: &mut State, name: &HostId, failure: Failure) {
    let clock = state.clock();
    let host = state.hosts.get_mut(name).filter(|host| host.life.monitors.unnotified.len() < UNNOTIFIED_MAX);
    host.into_iter().for_each(|host| host.life.monitors.unnotified.push((clock, failure.clone())));
}

/// Records the failures that are new in an enrolled host's report.
pub(super) fn reported(
    state: &mut State,
    at: LogIndex,
    name: &HostId,
    report: &AgentReport,
    before: Option<&AgentFacts>,
) -> Vec<Event> {
    let (clock, none) = (state.clock(), MonitorReport::default());
    let Some(now) = report.details.as_ref().map(|details| &details.monitors) else { return Vec::new() };
    let same_boot = before.filter(|facts| facts.boot == report.boot);
    let earlier = same_boot.and_then(AgentFacts::monitors).unwrap_or(&none);
    let Some(host) = state.hosts.get_mut(name).filter(|host| host.enrolment.is_some()) else { return Vec::new() };
    if same_boot.is_none() {
        host.life.monitors.units.clear();
    }
    let [known, found] =
        [earlier, now].map(|report| Vec::from_iter(host_faults(report).map(|(what, id, _)| (what, id))));
    if known != found {
        host.life.monitors.changed = clock;
    }
    let new = host_faults(now).filter(|(what, id, _)| !known.contains(&(what.clone(), *id)));
    let mut failures = Vec::from_iter(new.map(|(what, _, reason)| (what, reason.clone())));
    let (is_admitted, mut events) = (host.admitted_boot() == Some(report.boot), Vec::new());
    let begun = now.guests.iter().filter(|(id, fault)| fault.since.is_some() && earlier.guests.get(id) != Some(fault));
    for (id, fault) in begun.filter(|_| is_admitted) {
        if state.platform(name).is_nova() {
            let is_new = !restart::has_ended_since(state, *id, report.as_of);
            failures.extend(is_new.then(|| (Failure::Guest(*id, fault.kind), String::new())));
        } else if fault.kind != FaultKind::Crashed && state.instance(id).is_some_and(|row| row.owner == *name) {
            // The inventory shows a libvirt guest's crash, also one from before the agent started.
            events.extend(guest::failed(state, at, *id, fault.kind));
        }
    }
    for (what, reason) in failures {
        queue(state, name, what.clone());
        events.extend(state.host(name).map(|host| host.monitor_event(MonitorEvent::Failed { what, reason })));
    }
    events
}

/// Returns the restarts of a failed unit with one more, if that is due.
fn next_restart(state: &State, host: &Host, name: &str, unit: &UnitFault, clock: ClusterTime) -> Option<UnitRestarts> {
    let earlier =
        host.life.monitors.units.get(name).filter(|earlier| clock.since(earlier.first) < guest::RESTART_WINDOW);
    let is_waiting = earlier.is_some_and(|earlier| {
        earlier.failure == unit.failure || clock.since(earlier.last) < BACKOFF.times(earlier.count.min(2).into())
    });
    let (count, first) = earlier.map_or((0, clock), |earlier| (earlier.count, earlier.first));
    let is_allowed = guest::may_restart_on(state, host) && count < state.settings().max_restart_attempts;
    (is_allowed && !is_waiting).then_some(UnitRestarts { count: count + 1, first, last: clock, failure: unit.failure })
}

/// What is to change about a host that is up.
#[derive(Debug, PartialEq, Eq)]
struct Plan {
    restarts: Vec<(String, UnitRestarts)>,
    degraded: bool,
    disabled: bool,
}

fn plan<'a>(state: &'a State, host: &'a Host, clock: ClusterTime, census: &mut StorageCensus<'a>) -> Option<Plan> {
    host.up_boot()?;
    let tracked = &host.life.monitors;
    let units = || host.monitors().into_iter().flat_map(|report| &report.units);
    let restarts =
        units().filter_map(|(name, unit)| Some((name.clone(), next_restart(state, host, name, unit, clock)?)));
    let degraded = if clock.since(tracked.changed) < SETTLE {
        tracked.degraded
    } else {
        units().next().is_some() || census.has_lost_alone(state, host, clock)
    };
    let disabled =
        degraded && (tracked.disabled || (state.is_armed_for(&host.id) && state.platform(&host.id).is_nova()));
    let plan = Plan { restarts: restarts.collect(), degraded, disabled };
    (plan != Plan { restarts: Vec::new(), degraded: tracked.degraded, disabled: tracked.disabled }).then_some(plan)
}

/// Returns whether [`advance`] would change anything.
pub(crate) fn is_due<'a>(state: &'a State, host: &'a Host, clock: ClusterTime, census: &mut StorageCensus<'a>) -> bool {
    !host.life.monitors.unnotified.is_empty() || plan(state, host, clock, census).is_some()
}

/// Makes the oldest notification that a host owes, orders the restarts that are due, and updates whether it is degraded.
pub(super) fn advance(state: &mut State, at: LogIndex, wall: WallMillis, name: &HostId) -> Vec<Event> {
    let mut events = notice::make_oldest(state, at, wall, name);
    let plan = state.host(name).and_then(|host| plan(state, host, state.clock(), &mut StorageCensus::default()));
    let Some((plan, host)) = plan.zip(state.hosts.get_mut(name)) else { return events };
    for (unit, restarts) in plan.restarts {
        events.push(host.monitor_event(MonitorEvent::UnitRestarted(unit.clone())));
        host.life.monitors.units.insert(unit, restarts);
    }
    if std::mem::replace(&mut host.life.monitors.degraded, plan.degraded) != plan.degraded {
        events.push(host.monitor_event(if plan.degraded { MonitorEvent::Degraded } else { MonitorEvent::Recovered }));
    }
    if std::mem::replace(&mut host.life.monitors.disabled, plan.disabled) != plan.disabled {
        service::schedule_update(state, at, name);
    }
    events
}

/// Returns the failures of units that a host's agent is to restart.
pub(super) fn ordered_restarts(state: &State, host: &Host) -> BTreeMap<String, u64> {
    let failed =
        host.monitors().into_iter().flat_map(|report| &report.units).filter(|_| guest::may_restart_on(state, host));
    let is_ordered = |(name, unit): &(&String, &UnitFault)| {
        host.life.monitors.units.get(*name).is_some_and(|restarts| restarts.failure == unit.failure)
    };
    failed.filter(is_ordered).map(|(name, unit)| (name.clone(), unit.failure)).collect()
}
