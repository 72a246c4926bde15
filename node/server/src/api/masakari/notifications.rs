//! Handlers and JSON shapes for `/notifications`.

mod payload;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_drivers::calendar::parse_time;
use quorumfence_machine::{ClusterId, Finding, Notification, RestartEnding};
use quorumfence_node_core::environment::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::payload::Subject;
use super::body::{self, Json};
use super::discovery::Microversion;
use super::fault::Fault;
use super::listing::{Cell, ListQuery, Row, Stamp, format_time};
use super::workflow::{self, Step};
use super::{AppState, schema};
use crate::service::Caller;
use crate::service::masakari::notifications::{self, NotificationState, object_id};

/// Masakari's limit on the length of a host name.
const HOSTNAME_BYTES_MAX: usize = 255;

pub(crate) fn status(report: &NotificationState) -> &'static str {
    match report.row.settled.as_ref().map(|settled| settled.finding) {
        None if report.is_up && report.row.restart.is_none() => "new",
        None => "running",
        Some(
            Finding::Recovered { .. }
            | Finding::HostStarted
            | Finding::NovaKnows
            | Finding::Resolved
            | Finding::Degraded,
        ) => "finished",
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

pub(crate) fn message(report: &NotificationState) -> String {
    match (&report.row.settled, &report.row.restart) {
        (Some(settled), _) => {
            report.remedy.iter().fold(settled.finding.to_string(), |text, remedy| format!("{text}; {remedy}"))
        }
        (None, Some(restart)) => format!("the leader sees to instance {}", restart.instance),
        (None, None) => {
            format!("controllers look at the host; 'quorumfence explain host {}' says more", report.row.notice.host)
        }
    }
}

/// Masakari also reports `finished` when it skips an instance without the HA tag.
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

/// A notification as clients see it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(rename = "Notification", deny_unknown_fields)]
pub(super) struct View {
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

impl View {
    fn of(cluster: ClusterId, report: NotificationState) -> Self {
        let (status, message) = (status(&report), message(&report));
        let Notification { at, notice, wall, settled, .. } = report.row;
        let object_id = object_id(cluster, at);
        Self {
            stamp: Stamp::new(&object_id, Some(wall), settled.map(|settled| settled.wall)),
            notification_uuid: object_id.uuid,
            generated_time: format_time(notice.generated),
            source_host_uuid: report.host_id.uuid,
            kind: notifications::type_name(notice.kind),
            payload: notice.details,
            status,
            failover_segment_uuid: report.segment_id.map(|id| id.uuid),
            message,
            recovery_workflow_details: None,
        }
    }
}

impl Row for View {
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

/// Path parameters.
#[derive(Debug, Deserialize)]
pub(super) struct PathParams {
    pub(super) notification: String,
}

pub(super) async fn list<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = ListQuery::of(query.as_deref())?;
    let since = wanted
        .filter("generated-since")
        .map(|text| parse_time(text).ok_or_else(|| Fault::bad("Invalid generated-since value")));
    let since = since.transpose()?;
    let mut reports = notifications::list(&app.node, &caller).await?;
    reports.retain(|report| since.is_none_or(|since| report.row.notice.generated >= since));
    let mut rows: Vec<View> = reports.into_iter().map(|report| View::of(app.cluster(), report)).collect();
    rows.retain(|row| {
        wanted.passes("status", row.status)
            && wanted.filter("type").is_none_or(|kind| payload::usual_name(kind) == row.kind)
            && wanted.passes("source_host_uuid", &row.source_host_uuid)
    });
    wanted.page("notifications", rows)
}

pub(super) async fn show<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Extension(version): Extension<Microversion>,
    Path(path): Path<PathParams>,
) -> Result<Response, Fault> {
    let (report, steps) = notifications::show(&app.node, &caller, &path.notification, workflow::steps).await?;
    let mut shown = View::of(app.cluster(), report);
    shown.recovery_workflow_details = (version >= Microversion::SHOWS_WORKFLOWS).then_some(steps);
    Ok(Json([("notification", shown)]).into_response())
}

pub(super) async fn create<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let Envelope { notification: Fields { subject, hostname, generated_time, payload } } = body::read(body)?;
    let is_hostname = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    if !(1..=HOSTNAME_BYTES_MAX).contains(&hostname.len()) || !hostname.bytes().all(is_hostname) {
        return Err(Fault::invalid("hostname", "It has 1 to 255 letters, digits, '-', '.' and '_'."));
    }
    let generated = parse_time(&generated_time);
    let generated =
        generated.ok_or_else(|| Fault::invalid("generated_time", "It is not a time such as 2026-11-21T01:38:50."))?;
    let kind = subject.notice(&payload)?;
    let new = notifications::NewNotification { hostname, kind, generated, payload };
    let report = notifications::create(&app.node, &caller, new).await?;
    Ok((StatusCode::ACCEPTED, Json([("notification", View::of(app.cluster(), report))])).into_response())
}
