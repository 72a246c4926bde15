//! Handlers and JSON shapes for `/segments`.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_machine::{ClusterId, Label, RecoveryMethod, Segment, WallMillis};
use quorumfence_node_core::environment::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::{self, Flag, Json, check_change, check_name, check_text, nullable, required};
use super::discovery::Microversion;
use super::fault::Fault;
use super::listing::{Cell, ListQuery, Row, Stamp};
use super::{AppState, schema};
use crate::service::Caller;
use crate::service::masakari::ids::ObjectId;
use crate::service::masakari::segments;

/// A segment as clients see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "Segment", deny_unknown_fields)]
pub(super) struct View {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    pub(super) uuid: String,
    #[schemars(with = "schema::SegmentName")]
    name: String,
    service_type: String,
    description: Option<String>,
    #[schemars(with = "schema::Method")]
    recovery_method: &'static str,
    enabled: bool,
}

impl View {
    pub(super) fn of(cluster: ClusterId, segment: &Segment) -> Self {
        let object_id = ObjectId::of_segment(cluster, segment);
        let Label { kind, text, made, changed, .. } = segment.label.clone();
        Self {
            stamp: Stamp::new(&object_id, known(made), changed),
            uuid: object_id.uuid,
            name: segment.api_name().into(),
            service_type: kind,
            description: Some(text).filter(|text| !text.is_empty()),
            recovery_method: segment.method.name(),
            enabled: segment.is_enabled(),
        }
    }
}

/// Returns the creation time, if one was recorded.
pub(super) fn known(made: WallMillis) -> Option<WallMillis> {
    (made != WallMillis(0)).then_some(made)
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
            "service_type" => self.service_type.as_str().into(),
            "description" => Cell::Text(self.description.as_deref()),
            "recovery_method" => self.recovery_method.into(),
            "enabled" => Cell::Flag(self.enabled),
            _ => return None,
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    segment: Fields,
}

#[derive(Debug, PartialEq, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SegmentFields", extend("minProperties" = 1))]
pub(super) struct Fields {
    #[schemars(with = "schema::SegmentName", default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[schemars(with = "schema::Method", default, skip_serializing_if = "Option::is_none")]
    recovery_method: Option<String>,
    #[schemars(with = "String", default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), pattern("^[!-~]([ -~]*[!-~])?$"))]
    service_type: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    #[schemars(with = "Option<schema::Text>")]
    description: Option<String>,
    /// From microversion 1.2 on. Where it is false, a dead host is not fenced and its instances are left alone.
    #[schemars(with = "Flag", default, skip_serializing_if = "Option::is_none")]
    enabled: Option<Flag>,
}

impl Fields {
    fn read(body: Result<Bytes, BytesRejection>, version: Microversion) -> Result<Self, Fault> {
        let Envelope { segment: fields } = body::read(body)?;
        if fields.enabled.is_some() && version < Microversion::SWITCHES_SEGMENTS {
            return Err(Fault::bad("Additional properties are not allowed ('enabled' was unexpected)"));
        }
        fields.name.iter().try_for_each(|text| check_name(text, "name"))?;
        fields.service_type.iter().try_for_each(|text| check_name(text, "service_type"))?;
        fields.description.iter().try_for_each(|text| check_text(text, "description"))?;
        Ok(fields)
    }

    fn method(&self) -> Result<Option<RecoveryMethod>, Fault> {
        let known = |name: &str| {
            RecoveryMethod::named(name).ok_or_else(|| {
                let all = RecoveryMethod::ALL.map(RecoveryMethod::name).join("', '");
                Fault::invalid("recovery_method", format!("Value: {name}. '{name}' is not one of ['{all}']"))
            })
        };
        self.recovery_method.as_deref().map(known).transpose()
    }
}

/// Path parameters.
#[derive(Debug, Deserialize)]
pub(super) struct PathParams {
    pub(super) segment: String,
}

fn respond(cluster: ClusterId, status: StatusCode, segment: &Segment) -> Response {
    (status, Json([("segment", View::of(cluster, segment))])).into_response()
}

pub(super) async fn list<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = ListQuery::of(query.as_deref())?;
    let enabled = wanted.flag("enabled")?;
    let shown = |segment: &Segment| View::of(app.cluster(), segment);
    let mut rows: Vec<View> = segments::list(&app.node, &caller).await?.iter().map(shown).collect();
    rows.retain(|row| {
        wanted.passes("recovery_method", row.recovery_method)
            && wanted.passes("service_type", &row.service_type)
            && enabled.is_none_or(|enabled| enabled == row.enabled)
    });
    wanted.page("segments", rows)
}

pub(super) async fn show<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<PathParams>,
) -> Result<Response, Fault> {
    let segment = segments::show(&app.node, &caller, &path.segment).await?;
    Ok(respond(app.cluster(), StatusCode::OK, &segment))
}

pub(super) async fn create<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Extension(version): Extension<Microversion>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body, version)?;
    let method = fields.method()?;
    let name = required(fields.name, "name")?;
    let method = required(method, "recovery_method")?;
    let label = Label {
        kind: required(fields.service_type, "service_type")?,
        text: fields.description.unwrap_or_default(),
        made: app.wall(),
        ..Label::default()
    };
    let Flag(evacuation_enabled) = fields.enabled.unwrap_or(Flag(true));
    let segment = Segment { evacuation_enabled, method, label, platform: app.platform, ..Segment::default() };
    let segment = segments::create(&app.node, &caller, &name, segment).await?;
    Ok(respond(app.cluster(), StatusCode::CREATED, &segment))
}

pub(super) async fn update<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Extension(version): Extension<Microversion>,
    Path(path): Path<PathParams>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body, version)?;
    let method = fields.method()?;
    check_change(&fields)?;
    let Fields { name, service_type, description, enabled, .. } = fields;
    let update = segments::Update { name, service_type, description, enabled: enabled.map(bool::from), method };
    let segment = segments::update(&app.node, &caller, &path.segment, update).await?;
    Ok(respond(app.cluster(), StatusCode::OK, &segment))
}

pub(super) async fn delete<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<PathParams>,
) -> Result<StatusCode, Fault> {
    segments::delete(&app.node, &caller, &path.segment).await?;
    Ok(StatusCode::NO_CONTENT)
}
