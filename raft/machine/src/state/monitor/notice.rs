//! Notifications of the failures that an agent's monitors find, in the terms of Masakari's monitors.
//!
//! The notification of a Nova server's crash or hang asks for its restart, as one from Masakari's monitor does. Every
//! other one is *marked* with its source. It causes nothing, and only shows what comes of the failure.

use std::collections::BTreeMap;

use crate::event::Event;
use crate::id::HostId;
use crate::monitor::{Failure, FaultKind};
use crate::openstack::notification::{Finding, Notice, NoticeKind};
use crate::openstack::restart::RestartEnding;
use crate::outcome::InstanceState;
use crate::state::openstack::notification;
use crate::state::{Host, Instance, RecoveryStage, State, guest};
use crate::time::WallMillis;
use crate::token::LogIndex;
use crate::version::Version;

/// The detail that marks a notification whose failure the cluster already handles.
const SOURCE_KEY: &str = "source";
const SOURCE_AGENT: &str = "quorumfence-agent";

/// Masakari's words for a guest's fault.
struct FaultWords {
    event: &'static str,
    vir_domain_event: &'static str,
}

impl FaultWords {
    fn of(kind: FaultKind) -> Self {
        match kind {
            FaultKind::Crashed => Self { event: "LIFECYCLE", vir_domain_event: "STOPPED_FAILED" },
            FaultKind::Hung => Self { event: "QEMU_GUEST_AGENT_ERROR", vir_domain_event: "STOPPED_FAILED" },
            // This is no crash, and causes no restart.
            FaultKind::IoError => Self { event: "IO_ERROR", vir_domain_event: "IO_ERROR_PAUSE" },
        }
    }
}

/// The `process_name` of a lost directory begins with this.
const DIRECTORY_PREFIX: &str = "storage heartbeat in ";

/// Turns a host's oldest queued failure into a notification. Each notification needs a log entry of its own.
pub(super) fn notify_oldest_failure(state: &mut State, at: LogIndex, wall: WallMillis, name: &HostId) -> Vec<Event> {
    let Some(host) = state.hosts.get_mut(name) else { return Vec::new() };
    if host.life.monitors.unnotified.is_empty() {
        return Vec::new();
    }
    let (found_at, failure) = host.life.monitors.unnotified.remove(0);
    let time_in_queue = state.clock().since(found_at);
    let generated = WallMillis(wall.0.saturating_sub(time_in_queue.0));
    let mut notice = notice_of(name, &failure, generated);
    if state.platform(name).is_nova() && matches!(failure, Failure::Guest(_, FaultKind::Crashed | FaultKind::Hung)) {
        // It equals the report of Masakari's monitor, so whichever comes second is refused as a duplicate.
        return match notification::create(state, at, wall, &notice) {
            Ok((_, events)) => events,
            Err(_) => Vec::new(),
        };
    }
    notice.details.insert(SOURCE_KEY.into(), SOURCE_AGENT.into());
    notification::record(state, at, wall, notice);
    Vec::new()
}

fn notice_of(host: &HostId, failure: &Failure, generated: WallMillis) -> Notice {
    let mut details = BTreeMap::new();
    let kind = match failure {
        Failure::Unit(name) => {
            details.insert("event".into(), "STOPPED".into());
            details.insert("process_name".into(), name.clone());
            NoticeKind::Process
        }
        Failure::Directory(path) => {
            details.insert("event".into(), "STOPPED".into());
            details.insert("process_name".into(), format!("{DIRECTORY_PREFIX}{path}"));
            NoticeKind::Process
        }
        Failure::Guest(id, fault) => {
            let words = FaultWords::of(*fault);
            details.insert("event".into(), words.event.into());
            details.insert("vir_domain_event".into(), words.vir_domain_event.into());
            details.insert("instance_uuid".into(), id.to_string());
            NoticeKind::Instance
        }
    };
    Notice { host: host.clone(), kind, generated, details }
}

/// Returns the failure that a marked notification is about. This is the inverse of [`notice_of`].
pub(in crate::state) fn failure_of(state: &State, notice: &Notice) -> Option<Failure> {
    let source = notice.details.get(SOURCE_KEY)?;
    if source != SOURCE_AGENT || state.version() < Version::HAS_MONITORS {
        return None;
    }
    if let Some(name) = notice.details.get("process_name") {
        return match name.strip_prefix(DIRECTORY_PREFIX) {
            Some(path) => Some(Failure::Directory(path.into())),
            None => Some(Failure::Unit(name.clone())),
        };
    }
    let event = notice.details.get("event")?;
    let kinds = [FaultKind::Crashed, FaultKind::Hung, FaultKind::IoError];
    let kind = kinds.into_iter().find(|kind| event == FaultWords::of(*kind).event)?;
    let id = notice.details.get("instance_uuid")?.parse().ok()?;
    Some(Failure::Guest(id, kind))
}

/// Returns what came of a failure; `None` while it lasts or is being handled.
pub(in crate::state) fn finding(state: &State, name: &HostId, failure: &Failure) -> Option<Finding> {
    let Some(host) = state.host(name) else { return Some(Finding::NotWatched) };
    if let Failure::Guest(instance, FaultKind::Crashed | FaultKind::Hung) = *failure {
        let ending = match state.instance(&instance) {
            Some(guest) => restart_ending(state, host, guest)?,
            None => RestartEnding::LeftAlone,
        };
        return Some(Finding::Instance { instance, ending });
    }
    let is_still_reported = host.monitors().is_some_and(|report| report.has(failure));
    if !is_still_reported {
        return Some(Finding::Resolved);
    }
    // A host's own failure is handled once the host is degraded and no update of its compute service is pending.
    let is_about_host = matches!(failure, Failure::Unit(_) | Failure::Directory(_));
    if is_about_host && host.life.monitors.degraded && host.service.errand.is_none() {
        return Some(Finding::Degraded);
    }
    None
}

/// Returns what came of a guest's crash or hang on `host`, or `None` while its restart or its recovery is under way.
fn restart_ending(state: &State, host: &Host, guest: &Instance) -> Option<RestartEnding> {
    if let Some(recovery) = &guest.recovery {
        return match recovery.stage {
            RecoveryStage::Parked(_) => Some(RestartEnding::KeepsCrashing),
            RecoveryStage::Waiting | RecoveryStage::Assigned(_) | RecoveryStage::Refused { .. } => None,
        };
    }
    if guest.is_requested_to_run() || state.awaits_start(guest) {
        return None;
    }
    let runs = guest.state == InstanceState::Running && state.guest_fault(guest).is_none();
    let ending = if runs && guest.owner == host.id {
        RestartEnding::Restarted
    } else if runs {
        RestartEnding::Moved
    } else if guest.tracking.crashes.is_parked {
        RestartEnding::KeepsCrashing
    } else if !guest::may_restart_on(state, host) {
        RestartEnding::Held
    } else {
        RestartEnding::LeftAlone
    };
    Some(ending)
}
