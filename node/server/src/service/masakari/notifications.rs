//! Notifications: failure reports from monitors, and their outcomes.
//!
//! A notification is only evidence. It makes the controllers probe the host at once; their own observations decide.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Change, ClusterId, HostId, LogIndex, Notice, NoticeKind, Notification, Rejected, SegmentId, State, WallMillis,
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
    pub(crate) segment: Option<SegmentId>,
    /// Whether no quorum has voted the host dead yet.
    pub(crate) is_up: bool,
}

impl NotificationState {
    fn of(state: &State, row: &Notification) -> Self {
        let host = state.host(&row.notice.host);
        let segment = host.and_then(|host| host.segment().cloned());
        Self { row: row.clone(), segment, is_up: host.is_some_and(|host| host.up_boot().is_some()) }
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
    read(node, |state| state.notifications().map(|row| NotificationState::of(state, row)).collect()).await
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
        Some((NotificationState::of(state, row), details(state, row)))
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
    let host: HostId = hostname.to_ascii_lowercase().parse().map_err(|_| unknown())?;
    let in_maintenance = |state: &State| {
        let row = state.host(&host).filter(|row| row.segment().is_some())?;
        Some(row.maintenance.is_some())
    };
    // Only a refusal needs a linearizable read. A leader has every acknowledged change. A deposed leader at worst lets
    // a notification through, and the state machine judges it by the state in which it is applied.
    let replica = node.controller.replica();
    let leads = replica.leadership().borrow().lead_term.is_some();
    let skips_barrier = leads && replica.read(in_maintenance) == Some(false);
    if !skips_barrier && read(node, in_maintenance).await?.ok_or_else(unknown)? {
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
        row.map(|row| NotificationState::of(state, row))
    };
    // Any state that contains the notification is fresh enough, and a leader's does.
    let report = match replica.read(created) {
        Some(report) => Some(report),
        None => read(node, created).await?,
    };
    report.ok_or_else(|| Error::NotFound("the notification is settled, and forgotten already".into()))
}
