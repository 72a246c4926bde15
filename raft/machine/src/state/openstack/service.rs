//! Compute service updates: keeps Nova in step when a host is reserved, replaces one, returns, or its process stops.
//!
//! ```text
//! update ─▶ intent ─▶ read, change what differs ─▶ result ─ not yet ─▶ pause ─▶ intent ...
//! ```
//!
//! These calls are idempotent, so a new leader just asks for another intent. But a late call would undo the next
//! update, which therefore waits until none can arrive. Nothing here forces a host down or delays a fence.

use super::evacuation::{self, LATE_CALL};
use super::servers::drain;
use crate::event::Event;
use crate::id::HostId;
use crate::openstack::evacuation::Stay;
use crate::openstack::notification::{Notice, NoticeKind};
use crate::openstack::service::{DesiredService, Downtime, Errand, Reserve, ServiceChange, ServiceState, ServiceStep};
use crate::outcome::Outcome;
use crate::reason::Reason;
use crate::reply::{Rejected, Reply};
use crate::segment::Segment;
use crate::state::apply::Effect;
use crate::state::{Host, State, reserve};
use crate::time::{ClusterTime, Millis};
use crate::token::LogIndex;
use crate::version::Version;
use crate::work::{ServiceWork, Work};

/// A readmitted host must stay up this long before it returns to Nova: a fault often recurs at once.
const PROBATION: Millis = Millis(60_000);

/// The most doublings of a backoff: an operator who starts `nova-compute` waits for about a minute.
const DOUBLINGS_MAX: u32 = 6;

impl State {
    /// Returns the segment of a host.
    pub fn segment_of(&self, host: &HostId) -> Option<&Segment> {
        self.segments.get(self.hosts.get(host)?.segment()?)
    }
}

impl Host {
    /// Returns the name of its compute service.
    pub fn compute_name(&self) -> &str {
        self.label.alias.name.as_deref().unwrap_or(self.id.as_str())
    }

    /// The same in lower case, in which form the Nova driver takes it.
    pub fn compute_id(&self) -> HostId {
        let alias = self.label.alias.name.as_ref().and_then(|name| name.to_ascii_lowercase().parse().ok());
        alias.unwrap_or_else(|| self.id.clone())
    }

    /// Returns whether it is up and not in maintenance.
    pub(in crate::state) fn is_available(&self) -> bool {
        self.up_boot().is_some() && self.maintenance.is_none()
    }
}

pub(in crate::state) fn step(state: &mut State, at: LogIndex, name: &HostId, step: &ServiceStep) -> Effect {
    match step {
        ServiceStep::Reserve => reserve::set(state, at, name, Reserve::Reserved),
        ServiceStep::Unreserve => reserve::set(state, at, name, Reserve::No),
        ServiceStep::Replace => Ok((Reply::Done, evacuation::replace(state, at, name))),
        ServiceStep::Migrate(server) => drain::migrate(state, name, *server),
        ServiceStep::Drained => drain::drained(state, at, name),
        ServiceStep::Compared(unlike) => evacuation::note_unlike_hosts(state, name, unlike),
        ServiceStep::Intent { errand, life } => intend(state, at, name, *errand, *life),
        ServiceStep::Result { intent, outcome } => result(state, name, *intent, outcome),
    }
}

/// Schedules an update of a host's compute service, replacing any pending one. A probation continues.
pub(in crate::state) fn schedule_update(state: &mut State, at: LogIndex, name: &HostId) {
    if !state.platform(name).is_nova() {
        return;
    }
    let Some(Host { service, .. }) = state.hosts.get_mut(name) else { return };
    let probation = service.errand.as_ref().filter(|_| service.returns).map(|errand| errand.not_before);
    service.errand = Some(Errand { since: at, not_before: probation.unwrap_or_default(), ..Errand::default() });
}

/// Begins the return of a host that is admitted, while its evacuation is still known. Admission has waited for every
/// call of that.
pub(in crate::state) fn admitted(state: &mut State, at: LogIndex, name: &HostId) -> Vec<Event> {
    let mut events = reserve::give_back(state, at, name);
    // A monitor's earlier report was about another boot.
    started(state, at, name);
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let is_wanted = state.segment_of(name).is_some_and(|segment| segment.rules.return_hosts);
    let Some(row) = state.evacuations.values().find(|row| row.host == *name) else { return events };
    let Some(Host { service, .. }) = state.hosts.get_mut(name) else { return events };
    let is_down = std::mem::take(&mut service.returns) || row.quiet_from != ClusterTime::default();
    let is_wanted = is_wanted || *service.downtime == Downtime::Repaired;
    if !is_down {
        *service.downtime = Downtime::None;
    }
    if !(is_wanted && is_down) {
        return events;
    }
    let news =
        if row.planned_at.is_none() || row.evacuees.values().any(|evacuee| evacuee.stays() == Some(Stay::Unclear)) {
            service.errand = None;
            if *service.downtime == Downtime::Repaired {
                *service.downtime = Downtime::Failed;
            }
            ServiceChange::StaysDown
        } else {
            service.returns = true;
            service.errand = Some(Errand { since: at, not_before: clock.after(PROBATION), ..Errand::default() });
            ServiceChange::Returns
        };
    events.push(Event::ServiceChanged { host: name.clone(), news });
    events
}

/// Marks a host that was proven dead as out of service.
pub(in crate::state) fn failed(state: &mut State, name: &HostId) {
    state.hosts.get_mut(name).into_iter().for_each(|host| *host.service.downtime = Downtime::Failed);
}

/// Begins the return of a failed host because an operator says that it is repaired: now, or once it is admitted.
pub(in crate::state) fn repaired(state: &mut State, at: LogIndex, name: &HostId) -> Option<Event> {
    state.hosts.get(name).filter(|host| *host.service.downtime == Downtime::Failed)?;
    let host = state.hosts.get_mut(name)?;
    *host.service.downtime = Downtime::Repaired;
    if host.up_boot().is_some() {
        host.service.returns = true;
        schedule_update(state, at, name);
    }
    Some(Event::ServiceChanged { host: name.clone(), news: ServiceChange::Returns })
}

/// Returns whether a report is about another process than `nova-compute`, in a segment that takes such reports.
pub(in crate::state) fn needs_no_update(state: &State, notice: &Notice) -> bool {
    state.version() >= Version::REPLACES_MASAKARI
        && !is_of_compute(notice)
        && state.segment_of(&notice.host).is_some_and(|segment| segment.rules.disable_stopped_compute)
}

/// Returns whether a report is about a `nova-compute` whose service has to be updated.
pub(in crate::state) fn acts_on(state: &State, notice: &Notice) -> bool {
    is_of_compute(notice)
        && state.is_armed_for(&notice.host)
        && state.host(&notice.host).is_some_and(Host::is_available)
        && state.segment_of(&notice.host).is_some_and(|segment| segment.rules.disable_stopped_compute)
}

/// Applies a monitor's report, and returns whether it causes an update. A report enables only what a report disabled.
pub(in crate::state) fn reported(state: &mut State, at: LogIndex, notice: &Notice) -> bool {
    let is_stopped = notice.details.get("event").is_some_and(|event| event.eq_ignore_ascii_case("stopped"));
    if !is_stopped {
        let skipped_backoff =
            (is_of_compute(notice) || notice.kind == NoticeKind::HostStarted) && skip_backoff(state, &notice.host);
        return (is_of_compute(notice) && started(state, at, &notice.host)) || skipped_backoff;
    }
    if !acts_on(state, notice) {
        return false;
    }
    state.hosts.get_mut(&notice.host).into_iter().for_each(|host| host.service.is_stopped = true);
    schedule_update(state, at, &notice.host);
    true
}

/// Cuts short the backoff of a return that waits for `nova-compute`, and returns whether there was one. A false report
/// costs one extra query, and never shortens a probation.
fn skip_backoff(state: &mut State, name: &HostId) -> bool {
    let clock = state.cluster().map_or(ClusterTime::default(), |cluster| cluster.clock);
    let waits = |errand: &Errand| {
        let is_missed =
            matches!(errand.trouble, Some(Outcome::Observed(ServiceState::NotRestarted | ServiceState::Silent)));
        is_missed && errand.not_before > clock
    };
    if !state
        .hosts
        .get(name)
        .is_some_and(|host| host.service.returns && host.service.errand.as_ref().is_some_and(waits))
    {
        return false;
    }
    let errand = state.hosts.get_mut(name).and_then(|host| host.service.errand.as_mut());
    if let Some(errand) = errand {
        // Nova may need a moment to see the service, so the next backoffs are short. As a reserved host it stays
        // skipped.
        (errand.not_before, errand.failures) = (clock, errand.failures.min(evacuation::ENABLE_FAILURES_MAX));
    }
    true
}

fn is_of_compute(notice: &Notice) -> bool {
    let program = notice.details.get("process_name").and_then(|path| path.rsplit('/').next());
    (notice.kind, program) == (NoticeKind::Process, Some("nova-compute"))
}

/// Clears a host's `is_stopped` flag, even while recovery is held back. Returns whether it was set.
fn started(state: &mut State, at: LogIndex, name: &HostId) -> bool {
    let was_stopped = state.hosts.get_mut(name).is_some_and(|host| std::mem::take(&mut host.service.is_stopped));
    if was_stopped {
        schedule_update(state, at, name);
    }
    was_stopped
}

fn intend(state: &mut State, at: LogIndex, name: &HostId, errand: LogIndex, life: Millis) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    evacuation::check_life(state, life)?;
    let due = state.hosts.get(name).and_then(|host| work_of(state, host)).filter(|work| work.errand == errand);
    if clock < due.ok_or(Rejected::NoParent(errand))?.not_before {
        return Err(Rejected::Held(Reason::WaitsForPermits));
    }
    let Host { service, .. } = state.hosts.get_mut(name).ok_or(Rejected::NoParent(errand))?;
    service.errand.as_mut().ok_or(Rejected::NoParent(errand))?.intent = Some(at);
    service.caller = (clock >= service.quiet_from).then_some(at);
    service.quiet_from = service.quiet_from.max(clock.after(life).after(LATE_CALL));
    Ok((Reply::Permit(at), Vec::new()))
}

fn result(state: &mut State, name: &HostId, intent: LogIndex, outcome: &Outcome<ServiceState>) -> Effect {
    let clock = state.cluster().ok_or(Rejected::NoCluster)?.clock;
    let pause = state.settings().retry_pause;
    let Host { service, .. } = state.hosts.get_mut(name).ok_or_else(|| Rejected::UnknownHost(name.clone()))?;
    if service.caller == Some(intent) && !matches!(outcome, Outcome::Unknown(_)) {
        (service.caller, service.quiet_from) = (None, ClusterTime::default());
    }
    let Some(errand) = service.errand.as_mut().filter(|errand| errand.intent == Some(intent)) else {
        return Ok((Reply::Done, Vec::new()));
    };
    let ends = |seen: ServiceState| match seen {
        ServiceState::Enabled | ServiceState::Disabled => true,
        // Instances are sent to a replacement host as soon as its update has ended.
        ServiceState::DisabledByOthers => !matches!(service.reserve, Reserve::StandsIn(_)),
        ServiceState::NotRestarted | ServiceState::Silent | ServiceState::ForcedDown => false,
    };
    if let Outcome::Observed(seen) = *outcome
        && ends(seen)
    {
        if service.returns {
            *service.downtime = Downtime::None;
        }
        (service.errand, service.returns) = (None, false);
        return Ok((Reply::Done, vec![Event::ServiceChanged { host: name.clone(), news: ServiceChange::Told(seen) }]));
    }
    errand.not_before = clock.after(pause.times(1 << errand.failures.min(DOUBLINGS_MAX)));
    errand.failures = errand.failures.saturating_add(1);
    errand.trouble = Some(outcome.clone());
    Ok((Reply::Done, Vec::new()))
}

/// Returns the pending updates of compute services.
pub(in crate::state) fn work(state: &State) -> impl Iterator<Item = Work> {
    state.hosts_with_service_updates().filter_map(|host| work_of(state, host)).map(Work::Service)
}

fn work_of(state: &State, host: &Host) -> Option<ServiceWork> {
    let service = &host.service;
    // Maintenance holds every other update back.
    let is_disabled_for_work = service.servers.is_drained && !service.returns && host.up_boot().is_some();
    let errand = service.errand.as_ref().filter(|_| host.is_available() || is_disabled_for_work)?;
    if service.returns && host.life.quarantined_until.is_some() && *service.downtime != Downtime::Repaired {
        return None;
    }
    let rules = &state.segment_of(&host.id).filter(|segment| segment.platform.is_nova())?.rules;
    let duty = match &service.reserve {
        _ if service.servers.is_drained => DesiredService::Drained,
        _ if service.is_stopped || host.life.monitors.disabled => DesiredService::Stopped,
        Reserve::No => DesiredService::Works,
        Reserve::Reserved => DesiredService::Reserved,
        Reserve::StandsIn(dead) => {
            DesiredService::StandsIn { aggregates_of: rules.add_reserved_host_to_aggregate.then(|| dead.clone()) }
        }
    };
    let not_before =
        if errand.intent.is_some() { errand.not_before } else { errand.not_before.max(service.quiet_from) };
    let is_allowed = *service.downtime == Downtime::Repaired || (rules.return_hosts && state.is_armed_for(&host.id));
    let returns = service.returns && is_allowed;
    Some(ServiceWork { host: host.id.clone(), errand: errand.since, returns, duty, not_before })
}
