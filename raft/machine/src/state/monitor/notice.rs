//! Notifications of the failures that an agent's monitors find, in the terms of Masakari's monitors.

use crate::state::openstack::notification;
use crate::state::{Host, Instance, RecoveryStage, State, guest};
use crate::{
    Event, Failure, FaultKind, Finding, HostId, LogIndex, Notice, NoticeKind, RestartEnding, Version, WallMillis,
};

/// The detail that marks a notification whose failure the cluster already handles.
const SOURCE: (&str, &str) = ("source", "quorumfence-agent");

/// The `event` and `vir_domain_event` of each fault. The last is no crash, and causes no restart.
const GUEST_EVENTS: [(FaultKind, &str, &str); 3] = [
    (FaultKind::Crashed, "LIFECYCLE", "STOPPED_FAILED"),
    (FaultKind::Hung, "QEMU_GUEST_AGENT_ERROR", "STOPPED_FAILED"),
    (FaultKind::IoError, "IO_ERROR", "IO_ERROR_PAUSE"),
];

/// The `process_name` of a lost directory begins with this.
const STORAGE: &str = "storage heartbeat in ";

/// Turns the oldest failure of a host that has no notification into one.
pub(super) fn make_oldest(state: &mut State, at: LogIndex, wall: WallMillis, name: &HostId) -> Vec<Event> {
    let host = state.hosts.get_mut(name).filter(|host| !host.life.monitors.unnotified.is_empty());
    let Some((found, failure)) = host.map(|host| host.life.monitors.unnotified.remove(0)) else { return Vec::new() };
    let generated = WallMillis(wall.0.saturating_sub(state.clock().since(found).0));
    let mut notice = notice(name, &failure, generated);
    if state.platform(name).is_nova() && matches!(failure, Failure::Guest(_, FaultKind::Crashed | FaultKind::Hung)) {
        // It equals the report of Masakari's monitor, so whichever comes second is refused as a duplicate.
        return notification::create(state, at, wall, &notice).map(|(_, events)| events).unwrap_or_default();
    }
    notice.details.insert(SOURCE.0.into(), SOURCE.1.into());
    notification::record(state, at, wall, notice);
    Vec::new()
}

fn notice(host: &HostId, failure: &Failure, generated: WallMillis) -> Notice {
    let process = |name: String| (NoticeKind::Process, vec![("event", "STOPPED".into()), ("process_name", name)]);
    let (kind, details) = match failure {
        Failure::Unit(name) => process(name.clone()),
        Failure::Directory(path) => process(format!("{STORAGE}{path}")),
        Failure::Guest(id, fault) => {
            let words = GUEST_EVENTS.into_iter().filter(|(kind, ..)| kind == fault);
            let words =
                words.flat_map(|(_, event, detail)| [("event", event.into()), ("vir_domain_event", detail.into())]);
            (NoticeKind::Instance, words.chain([("instance_uuid", id.to_string())]).collect())
        }
    };
    let details = details.into_iter().map(|(name, value)| (name.into(), value)).collect();
    Notice { host: host.clone(), kind, generated, details }
}

/// Returns the failure of a marked notification.
pub(in crate::state) fn failure_of(state: &State, notice: &Notice) -> Option<Failure> {
    let detail = |name: &str| notice.details.get(name).map(String::as_str);
    detail(SOURCE.0).filter(|source| *source == SOURCE.1 && state.version() >= Version::HAS_MONITORS)?;
    if let Some(name) = detail("process_name") {
        let path = name.strip_prefix(STORAGE);
        return Some(path.map_or_else(|| Failure::Unit(name.into()), |path| Failure::Directory(path.into())));
    }
    let (kind, ..) = GUEST_EVENTS.into_iter().find(|(_, event, _)| detail("event") == Some(event))?;
    Some(Failure::Guest(detail("instance_uuid")?.parse().ok()?, kind))
}

/// Returns what came of a failure; `None` while it lasts or is being handled.
pub(in crate::state) fn finding(state: &State, name: &HostId, failure: &Failure) -> Option<Finding> {
    let Some(host) = state.host(name) else { return Some(Finding::NotWatched) };
    if let Failure::Guest(instance, FaultKind::Crashed | FaultKind::Hung) = *failure {
        let ending =
            state.instance(&instance).map_or(Some(RestartEnding::LeftAlone), |row| ending(state, host, row))?;
        return Some(Finding::Instance { instance, ending });
    }
    if !host.monitors().is_some_and(|report| report.has(failure)) {
        return Some(Finding::Resolved);
    }
    let is_handled = host.life.monitors.degraded && host.service.errand.is_none();
    (is_handled && !matches!(failure, Failure::Guest(..))).then_some(Finding::Degraded)
}

fn ending(state: &State, host: &Host, row: &Instance) -> Option<RestartEnding> {
    let runs = row.state == crate::InstanceState::Running && state.guest_fault(row).is_none();
    Some(match row.recovery.as_ref().map(|recovery| &recovery.stage) {
        Some(RecoveryStage::Parked(_)) => RestartEnding::KeepsCrashing,
        Some(_) => return None,
        None if row.requested_power() == Some(true) => return None,
        None if runs && row.owner == host.id => RestartEnding::Restarted,
        None if runs => RestartEnding::Moved,
        None if row.tracking.crashes.is_parked => RestartEnding::KeepsCrashing,
        None if !guest::may_restart_on(state, host) => RestartEnding::Held,
        None => RestartEnding::LeftAlone,
    })
}
