//! Notifications: failure reports from monitors, and their outcomes.
//!
//! A notification is only evidence. It makes the controllers probe the host at once; their own observations decide.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Change, ClusterId, Finding, Label, LogIndex, Notice, NoticeKind, Notification, Rejected, RestartEnding, Segment,
    State, WallMillis,
};
use quorumfence_node_core::environment::Environment;

use super::ids::{ObjectId, ObjectKind};
use super::{commit, read};
use crate::service::{Caller, Error, Node};

/// A notification as a monitor sent it.
#[derive(Debug)]
pub(crate) struct NewNotification {
    pub(crate) hostname: String,
    pub(crate) kind: NoticeKind,
    pub(crate) generated: WallMillis,
    pub(crate) payload: BTreeMap<String, String>,
}

/// A notification with the host state that determines its status.
#[derive(Debug, Clone)]
pub(crate) struct NotificationState {
    pub(crate) row: Notification,
    pub(crate) host_id: ObjectId,
    pub(crate) segment_id: Option<ObjectId>,
    /// Whether no quorum has voted the host dead yet.
    pub(crate) is_up: bool,
    /// The setting under which an ignored one would have been acted on.
    pub(crate) remedy: Option<String>,
}

impl NotificationState {
    pub(crate) fn of(cluster: ClusterId, state: &State, row: &Notification) -> Self {
        let (host, segment) = (state.host(&row.notice.host), state.segment_of(&row.notice.host));
        Self {
            row: row.clone(),
            host_id: ObjectId::of_host(cluster, &row.notice.host, host.map_or(&Label::default(), |host| &host.label)),
            segment_id: segment.map(|segment| ObjectId::of_segment(cluster, segment)),
            is_up: host.is_some_and(|host| host.up_boot().is_some()),
            remedy: segment.and_then(|segment| remedy(row, segment)),
        }
    }
}

fn remedy(row: &Notification, segment: &Segment) -> Option<String> {
    let (id, rules, host) = (&segment.id, &segment.rules, &row.notice.host);
    let rule = |flag| Some(format!("'quorumfence segment recovery {id} --{flag} true' changes that"));
    match (row.settled.as_ref()?.finding, row.notice.kind) {
        (Finding::NotActedOn, _) if !segment.platform.is_nova() => {
            Some(format!("segment {id} is libvirt's, and only Nova segments act on them"))
        }
        (Finding::NotActedOn, NoticeKind::Process) if !rules.disable_stopped_compute => rule("disable-stopped-compute"),
        (Finding::NotActedOn, NoticeKind::Instance) if !rules.restart_instances => rule("restart-instances"),
        (Finding::NotActedOn, NoticeKind::Instance) => {
            Some("no setting changes that, since only a crash causes a restart".into())
        }
        (Finding::Instance { ending: RestartEnding::NotOptedIn, .. }, _) => rule("process-all-instances"),
        (Finding::EvacuationDisabled | Finding::Instance { ending: RestartEnding::Held, .. }, _)
            if !segment.is_enabled() =>
        {
            Some(format!("setting enabled=true on segment {} changes that", segment.api_name()))
        }
        (Finding::Instance { ending: RestartEnding::Held, .. }, _) => {
            Some("'quorumfence arm' and on_maintenance=false change that".into())
        }
        (Finding::Maintenance, _) => Some(format!("setting on_maintenance=false on host {host} changes that")),
        _ => None,
    }
}

pub(crate) fn object_id(cluster: ClusterId, at: LogIndex) -> ObjectId {
    let object_id = ObjectId::of(cluster, ObjectKind::Notification, &at.0.to_string());
    ObjectId { number: at.0, ..object_id }
}

/// Returns the type of a notification, as clients read it.
pub(crate) fn type_name(kind: NoticeKind) -> &'static str {
    match kind {
        NoticeKind::HostStopped | NoticeKind::HostStarted => "COMPUTE_HOST",
        NoticeKind::Process => "PROCESS",
        NoticeKind::Instance => "VM",
    }
}

/// Lists the retained notifications.
pub(crate) async fn list<E: Environment>(node: &Node<E>, caller: &Caller) -> Result<Vec<NotificationState>, Error> {
    caller.authorize_notification_read()?;
    read(node, |state| {
        state.notifications().map(|row| NotificationState::of(node.description.cluster, state, row)).collect()
    })
    .await
}

/// Returns a notification, with the `details` that are derived from the same state.
pub(crate) async fn show<E: Environment, T>(
    node: &Node<E>,
    caller: &Caller,
    uuid: &str,
    details: fn(&State, &Notification) -> T,
) -> Result<(NotificationState, T), Error> {
    caller.authorize_notification_read()?;
    let found = read(node, |state| {
        let row = state.notifications().rev().find(|row| object_id(node.description.cluster, row.at).is(uuid))?;
        Some((NotificationState::of(node.description.cluster, state, row), details(state, row)))
    });
    found.await?.ok_or_else(|| Error::NotFound(format!("No notification with id {uuid}.")))
}

/// Records a notification, unless it is a duplicate or its host is in maintenance.
pub(crate) async fn create<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    new: NewNotification,
) -> Result<NotificationState, Error> {
    let by = caller.authorize_notification()?;
    let NewNotification { hostname, kind, generated, payload } = new;
    let subject = type_name(kind);
    let unknown = || Error::InvalidArgument(format!("Host with name {hostname} could not be found."));
    let look_up = |state: &State| {
        let row = super::host_named(state, &hostname).filter(|row| row.segment().is_some())?;
        Some((row.id.clone(), row.maintenance.is_some()))
    };
    // Only a refusal needs a linearizable read. A leader has every acknowledged change. A deposed leader at worst lets
    // a notification through, and the state machine judges it by the state in which it is applied.
    let replica = node.controller.replica();
    let leads = replica.leadership().borrow().lead_term.is_some();
    let (host, in_maintenance) = match replica.read(look_up).filter(|(_, in_maintenance)| leads && !in_maintenance) {
        Some(found) => found,
        None => read(node, look_up).await?.ok_or_else(unknown)?,
    };
    if in_maintenance {
        return Err(Error::FailedPrecondition(format!(
            "Notification received from host {hostname} of type '{subject}' is ignored as the host is already under maintenance."
        )));
    }
    let notice = Notice { host, kind, generated, details: payload };
    let request = commit(node, &by, Change::NotificationCreate { notice }).await.map_err(|error| {
        if let Error::Rejected(Rejected::Conflict(_)) = error {
            return Error::AlreadyExists(format!(
                "Notification received from host {hostname} of type {subject} is duplicate."
            ));
        }
        error
    })?;
    // The entry that was answered first is the notification, however often it was proposed.
    let created = |state: &State| {
        let row = state.answered(&request).and_then(|answered| state.notification(&answered.at));
        row.map(|row| NotificationState::of(node.description.cluster, state, row))
    };
    // Any state that contains the notification is fresh enough, and a leader's does.
    let report = match replica.read(created) {
        Some(report) => Some(report),
        None => read(node, created).await?,
    };
    report.ok_or_else(|| Error::NotFound("the notification is settled, and forgotten already".into()))
}
