//! Notifications: what monitors report, and what came of it.
//!
//! A report is evidence. It makes controllers look at the host at once, and the quorum's own sight decides.

mod payload;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_drivers::calendar::moment;
use quorumfence_machine::{
    Change, ClusterId, Finding, HostId, LogIndex, Notice, Notification, Rejected, RestartEnding, SegmentId,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::ProposeError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::payload::Subject;
use super::body::{self, Json};
use super::discovery::Microversion;
use super::fault::Fault;
use super::listing::{Cell, Row, Stamp, Wanted, written};
use super::names::{Identity, Kind};
use super::workflow::{self, Step};
use super::{Caller, Desk, schema};

/// Letters of a host's name, as Masakari counts them.
const HOSTNAME_BYTES_MAX: usize = 255;

/// A notification with what of the state says how far it is.
#[derive(Debug, Clone)]
pub(super) struct Report {
    pub(super) row: Notification,
    segment: Option<SegmentId>,
    /// Whether no quorum has condemned the host yet.
    is_up: bool,
}

impl Report {
    pub(super) fn of(state: &quorumfence_machine::State, row: &Notification) -> Self {
        let host = state.host(&row.notice.host);
        let segment = host.and_then(|host| host.segment().cloned());
        Self { row: row.clone(), segment, is_up: host.is_some_and(|host| host.up_boot().is_some()) }
    }

    fn status(&self) -> &'static str {
        match self.row.settled.as_ref().map(|settled| settled.finding) {
            None if self.is_up && self.row.restart.is_none() => "new",
            None => "running",
            Some(Finding::Recovered { .. } | Finding::HostStarted | Finding::NovaKnows) => "finished",
            Some(Finding::Instance { ending, .. }) => status_of(ending),
            Some(Finding::Parked { .. } | Finding::Expired) => "failed",
            Some(
                Finding::HostLives
                | Finding::Maintenance
                | Finding::NotWatched
                | Finding::EvacuationDisabled
                | Finding::NotActedOn,
            ) => "ignored",
        }
    }

    fn message(&self) -> String {
        match (&self.row.settled, &self.row.restart) {
            (Some(settled), _) => settled.finding.to_string(),
            (None, Some(restart)) => format!("the leader sees to instance {}", restart.instance),
            (None, None) => {
                format!("controllers look at the host; 'quorumfence explain host {}' says more", self.row.notice.host)
            }
        }
    }
}

/// Masakari, too, calls it finished when it passes over an instance without its tag.
pub(super) fn status_of(ending: RestartEnding) -> &'static str {
    match ending {
        RestartEnding::Restarted | RestartEnding::Moved | RestartEnding::NotOptedIn => "finished",
        RestartEnding::Gone | RestartEnding::LeftAlone | RestartEnding::Held => "ignored",
        RestartEnding::NotMoved
        | RestartEnding::Failed
        | RestartEnding::Refused
        | RestartEnding::KeepsCrashing
        | RestartEnding::TooMany
        | RestartEnding::Expired
        | RestartEnding::TooOld
        | RestartEnding::HostFailed => "failed",
    }
}

pub(super) fn identity(cluster: ClusterId, at: LogIndex) -> Identity {
    let identity = Identity::of(cluster, Kind::Notification, &at.0.to_string());
    Identity { number: at.0, ..identity }
}

/// A notification as clients see it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(rename = "Notification", deny_unknown_fields)]
pub(super) struct Shown {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    notification_uuid: String,
    #[schemars(with = "schema::Moment")]
    generated_time: String,
    #[schemars(with = "schema::Uuid")]
    source_host_uuid: String,
    #[serde(rename = "type")]
    #[schemars(with = "Subject")]
    kind: &'static str,
    payload: BTreeMap<String, String>,
    #[schemars(extend("enum" = ["new", "running", "finished", "failed", "ignored"]))]
    status: &'static str,
    #[schemars(with = "Option<schema::Uuid>")]
    failover_segment_uuid: Option<String>,
    message: String,
    /// From microversion 1.1 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_workflow_details: Option<Vec<Step>>,
}

impl Shown {
    fn of(cluster: ClusterId, report: Report) -> Self {
        let (status, message) = (report.status(), report.message());
        let Notification { at, notice, wall, settled, .. } = report.row;
        let identity = identity(cluster, at);
        let segment = report.segment.map(|id| Identity::of(cluster, Kind::Segment, id.as_str()).uuid);
        Self {
            stamp: Stamp::new(&identity, Some(wall), settled.map(|settled| settled.wall)),
            notification_uuid: identity.uuid,
            generated_time: written(notice.generated),
            source_host_uuid: Identity::of(cluster, Kind::Host, notice.host.as_str()).uuid,
            kind: payload::kind(notice.kind),
            payload: notice.details,
            status,
            failover_segment_uuid: segment,
            message,
            recovery_workflow_details: None,
        }
    }
}

impl Row for Shown {
    fn stamp(&self) -> &Stamp {
        &self.stamp
    }

    fn uuid(&self) -> &str {
        &self.notification_uuid
    }

    fn cell(&self, column: &str) -> Option<Cell<'_>> {
        Some(match column {
            "notification_uuid" => self.notification_uuid.as_str().into(),
            "generated_time" => self.generated_time.as_str().into(),
            "source_host_uuid" => self.source_host_uuid.as_str().into(),
            "type" => self.kind.into(),
            "status" => self.status.into(),
            _ => return None,
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    notification: Fields,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NotificationFields")]
pub(super) struct Fields {
    #[serde(rename = "type")]
    subject: Subject,
    #[schemars(length(min = 1, max = HOSTNAME_BYTES_MAX), pattern("^[A-Za-z0-9._-]+$"))]
    hostname: String,
    #[schemars(with = "schema::GivenMoment")]
    generated_time: String,
    /// COMPUTE_HOST: event, host_status and cluster_status. PROCESS: event and process_name. VM: event, instance_uuid and
    /// vir_domain_event.
    payload: BTreeMap<String, String>,
}

/// What a path names.
#[derive(Debug, Deserialize)]
pub(super) struct Named {
    pub(super) notification: String,
}

impl<E: Environment> Desk<E> {
    /// Returns a notification, with what `look` finds in the same state.
    pub(super) async fn report<T>(
        &self,
        uuid: &str,
        look: impl FnOnce(&quorumfence_machine::State, &Notification) -> T,
    ) -> Result<(Report, T), Fault> {
        let cluster = self.cluster();
        let found = self.look(|state| {
            let row = state.notifications().rev().find(|row| identity(cluster, row.at).is(uuid))?;
            Some((Report::of(state, row), look(state, row)))
        });
        found.await?.ok_or_else(|| Fault::missing(format!("No notification with id {uuid}.")))
    }
}

pub(super) async fn list<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = Wanted::of(query.as_deref())?;
    let since = wanted
        .filter("generated-since")
        .map(|text| moment(text).ok_or_else(|| Fault::bad("Invalid generated-since value")));
    let since = since.transpose()?;
    let mut reports: Vec<Report> =
        desk.look(|state| state.notifications().map(|row| Report::of(state, row)).collect()).await?;
    reports.retain(|report| since.is_none_or(|since| report.row.notice.generated >= since));
    let mut rows: Vec<Shown> = reports.into_iter().map(|report| Shown::of(desk.cluster(), report)).collect();
    rows.retain(|row| {
        wanted.picks("status", row.status)
            && wanted.picks("type", row.kind)
            && wanted.picks("source_host_uuid", &row.source_host_uuid)
    });
    wanted.page("notifications", rows)
}

pub(super) async fn show<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(version): Extension<Microversion>,
    Path(named): Path<Named>,
) -> Result<Response, Fault> {
    let (report, steps) = desk.report(&named.notification, workflow::steps).await?;
    let mut shown = Shown::of(desk.cluster(), report);
    shown.recovery_workflow_details = (version >= Microversion::SHOWS_WORKFLOWS).then_some(steps);
    Ok(Json([("notification", shown)]).into_response())
}

pub(super) async fn create<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let Envelope { notification: Fields { subject, hostname, generated_time, payload } } = body::read(body)?;
    let is_hostname = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    if !(1..=HOSTNAME_BYTES_MAX).contains(&hostname.len()) || !hostname.bytes().all(is_hostname) {
        return Err(Fault::invalid("hostname", "It has 1 to 255 letters, digits, '-', '.' and '_'."));
    }
    let generated = moment(&generated_time);
    let generated =
        generated.ok_or_else(|| Fault::invalid("generated_time", "It is no moment such as 2026-11-21T01:38:50."))?;
    let kind = subject.notice(&payload)?;
    let unknown = || Fault::bad(format!("Host with name {hostname} could not be found."));
    let host: HostId = hostname.to_ascii_lowercase().parse().map_err(|_| unknown())?;
    let in_maintenance = |state: &quorumfence_machine::State| {
        let row = state.host(&host).filter(|row| row.segment().is_some())?;
        Some(row.maintenance.is_some())
    };
    // Only a refusal needs a quorum's word. A leader has all that was acknowledged; one that is none any more and does not know it
    // lets a report through at worst, about which the machine judges by the state in which it is applied.
    let replica = desk.node.controller.replica();
    let leads = replica.leadership().borrow().lead_term.is_some();
    let is_welcome = leads && replica.read(in_maintenance) == Some(false);
    if !is_welcome && desk.look(in_maintenance).await?.ok_or_else(unknown)? {
        return Err(Fault::conflict(format!(
            "Notification received from host {hostname} of type '{subject}' is ignored as the host is already under maintenance."
        )));
    }
    let notice = Notice { host, kind, generated, details: payload };
    let taken = desk.change(&caller, Change::NotificationCreate { notice }).await.map_err(|error| {
        if let ProposeError::Rejected(Rejected::Conflict(_)) = error {
            return Fault::conflict(format!(
                "Notification received from host {hostname} of type {subject} is duplicate."
            ));
        }
        error.into()
    })?;
    // The entry that was answered first is the notification, however often it was proposed.
    let taken_in = |state: &quorumfence_machine::State| {
        let row = state.answered(&taken).and_then(|answered| state.notification(&answered.at));
        row.map(|row| Report::of(state, row))
    };
    // A state that has it is fresh enough to tell of it, and a leader's has.
    let report = match replica.read(taken_in) {
        Some(report) => Some(report),
        None => desk.look(taken_in).await?,
    };
    let report = report.ok_or_else(|| Fault::missing("the notification is settled, and forgotten already"))?;
    Ok((StatusCode::ACCEPTED, Json([("notification", Shown::of(desk.cluster(), report))])).into_response())
}
