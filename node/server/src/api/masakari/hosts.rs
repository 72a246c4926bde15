//! Handlers and JSON shapes for `/segments/{segment}/hosts`.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_machine::{ClusterId, Label, Segment};
use quorumfence_node_core::environment::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::{self, Flag, Json, check_change, check_text, not_null, required};
use super::fault::Fault;
use super::listing::{Cell, ListQuery, Row, Stamp};
use super::{AppState, schema, segments};
use crate::service::Caller;
use crate::service::masakari::hosts::{self, SegmentHost};
use crate::service::masakari::ids::ObjectId;

/// Longest `type` of a host.
const TYPE_BYTES_MAX: usize = 255;

/// A host as clients see it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(rename = "Host", deny_unknown_fields)]
pub(super) struct View {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    uuid: String,
    #[schemars(with = "schema::Name")]
    name: String,
    #[schemars(with = "schema::Uuid")]
    failover_segment_id: String,
    failover_segment: segments::View,
    #[serde(rename = "type")]
    kind: String,
    reserved: bool,
    control_attributes: String,
    on_maintenance: bool,
}

impl View {
    fn of(cluster: ClusterId, segment: &segments::View, member: SegmentHost) -> Self {
        let object_id = ObjectId::of_host(cluster, &member.id, &member.label);
        let Label { kind, text, made, changed, .. } = member.label;
        Self {
            stamp: Stamp::new(&object_id, segments::known(made), changed),
            uuid: object_id.uuid,
            name: member.name,
            failover_segment_id: segment.uuid.clone(),
            failover_segment: segment.clone(),
            kind,
            reserved: member.reserved,
            control_attributes: text,
            on_maintenance: member.on_maintenance,
        }
    }
}

impl Row for View {
    fn stamp(&self) -> &Stamp {
        &self.stamp
    }

    fn uuid(&self) -> &str {
        &self.uuid
    }

    fn cell(&self, column: &str) -> Option<Cell<'_>> {
        Some(match column {
            "uuid" => self.uuid.as_str().into(),
            "name" => self.name.as_str().into(),
            "failover_segment_id" => self.failover_segment_id.as_str().into(),
            "type" => self.kind.as_str().into(),
            "reserved" => Cell::Flag(self.reserved),
            "control_attributes" => self.control_attributes.as_str().into(),
            "on_maintenance" => Cell::Flag(self.on_maintenance),
            _ => return None,
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    host: Fields,
}

#[derive(Debug, PartialEq, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "HostFields", extend("minProperties" = 1))]
pub(super) struct Fields {
    /// The name of a compute service. Its host's agent has joined the cluster under that name or its short form.
    #[schemars(with = "schema::Name", default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(default, rename = "type", deserialize_with = "not_null")]
    #[schemars(with = "String", skip_serializing_if = "Option::is_none", length(max = TYPE_BYTES_MAX), pattern("^[A-Za-z0-9]*$"))]
    kind: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    #[schemars(with = "schema::Text", skip_serializing_if = "Option::is_none")]
    control_attributes: Option<String>,
    /// Whether it is kept free for the instances of a host that dies.
    #[schemars(with = "Flag", default, skip_serializing_if = "Option::is_none")]
    reserved: Option<Flag>,
    #[schemars(with = "Flag", default, skip_serializing_if = "Option::is_none")]
    on_maintenance: Option<Flag>,
}

impl Fields {
    fn read(body: Result<Bytes, BytesRejection>) -> Result<Self, Fault> {
        let Envelope { host: fields } = body::read(body)?;
        let is_type =
            |kind: &String| kind.len() <= TYPE_BYTES_MAX && kind.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if let Some(kind) = fields.kind.as_ref().filter(|kind| !is_type(kind)) {
            let why = if kind.len() > TYPE_BYTES_MAX { "is too long" } else { "does not match '^[a-zA-Z0-9]*$'" };
            return Err(Fault::invalid("type", format!("Value: {kind}. '{kind}' {why}")));
        }
        fields.control_attributes.iter().try_for_each(|text| check_text(text, "control_attributes"))?;
        Ok(fields)
    }
}

/// Path parameters.
#[derive(Debug, Deserialize)]
pub(super) struct PathParams {
    segment: String,
    host: String,
}

fn respond(cluster: ClusterId, status: StatusCode, (segment, member): (Segment, SegmentHost)) -> Response {
    let segment = segments::View::of(cluster, &segment);
    (status, Json([("host", View::of(cluster, &segment, member))])).into_response()
}

pub(super) async fn list<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<segments::PathParams>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = ListQuery::of(query.as_deref())?;
    let (reserved, on_maintenance) = (wanted.flag("reserved")?, wanted.flag("on_maintenance")?);
    let (segment, members) = hosts::list(&app.node, &caller, &path.segment).await?;
    let segment = segments::View::of(app.cluster(), &segment);
    let mut rows: Vec<View> = members.into_iter().map(|member| View::of(app.cluster(), &segment, member)).collect();
    rows.retain(|row| {
        wanted.passes("type", &row.kind)
            && wanted.passes("name", &row.name)
            && wanted.passes("control_attributes", &row.control_attributes)
            && reserved.is_none_or(|reserved| reserved == row.reserved)
            && on_maintenance.is_none_or(|on_maintenance| on_maintenance == row.on_maintenance)
    });
    wanted.page("hosts", rows)
}

pub(super) async fn show<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<PathParams>,
) -> Result<Response, Fault> {
    let host = hosts::show(&app.node, &caller, &path.segment, &path.host).await?;
    Ok(respond(app.cluster(), StatusCode::OK, host))
}

pub(super) async fn create<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<segments::PathParams>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body)?;
    let name = required(fields.name, "name")?;
    let label = Label {
        kind: required(fields.kind, "type")?,
        text: required(fields.control_attributes, "control_attributes")?,
        made: app.wall(),
        ..Label::default()
    };
    let new = hosts::NewHost {
        name,
        label,
        reserved: fields.reserved.map(bool::from),
        on_maintenance: fields.on_maintenance.map(bool::from),
    };
    let host = hosts::create(&app.node, &caller, &path.segment, new).await?;
    Ok(respond(app.cluster(), StatusCode::CREATED, host))
}

pub(super) async fn update<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<PathParams>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body)?;
    check_change(&fields)?;
    let update = hosts::Update {
        name: fields.name,
        kind: fields.kind,
        control_attributes: fields.control_attributes,
        reserved: fields.reserved.map(bool::from),
        on_maintenance: fields.on_maintenance.map(bool::from),
    };
    let host = hosts::update(&app.node, &caller, &path.segment, &path.host, update).await?;
    Ok(respond(app.cluster(), StatusCode::OK, host))
}

pub(super) async fn delete<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<PathParams>,
) -> Result<StatusCode, Fault> {
    hosts::delete(&app.node, &caller, &path.segment, &path.host).await?;
    Ok(StatusCode::NO_CONTENT)
}
