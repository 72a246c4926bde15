//! Failover segments.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_machine::{Change, ClusterId, Label, RecoveryMethod, Rejected, Segment, SegmentId, WallMillis};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::ProposeError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::{self, Flag, Json, check_change, check_name, check_text, nullable, required};
use super::discovery::Microversion;
use super::fault::Fault;
use super::listing::{Cell, Row, Stamp, Wanted};
use super::names::{Identity, Kind};
use super::{Caller, Desk, schema};

/// A segment as clients see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "Segment", deny_unknown_fields)]
pub(super) struct Shown {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    pub(super) uuid: String,
    #[schemars(with = "schema::Name")]
    name: String,
    service_type: String,
    description: Option<String>,
    #[schemars(with = "schema::Method")]
    recovery_method: &'static str,
    enabled: bool,
}

impl Shown {
    pub(super) fn of(cluster: ClusterId, segment: &Segment) -> Self {
        let identity = Identity::of(cluster, Kind::Segment, segment.id.as_str());
        let Label { kind, text, made, changed } = segment.label.clone();
        Self {
            stamp: Stamp::new(&identity, known(made), changed),
            uuid: identity.uuid,
            name: segment.id.as_str().into(),
            service_type: kind,
            description: Some(text).filter(|text| !text.is_empty()),
            recovery_method: segment.method.name(),
            enabled: segment.evacuation_enabled,
        }
    }
}

/// Returns when a thing was made, where somebody noted it.
pub(super) fn known(made: WallMillis) -> Option<WallMillis> {
    (made != WallMillis(0)).then_some(made)
}

impl Row for Shown {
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
    #[schemars(with = "schema::Name", default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[schemars(with = "schema::Method", default, skip_serializing_if = "Option::is_none")]
    recovery_method: Option<String>,
    #[schemars(with = "String", default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255), pattern("^[!-~]([ -~]*[!-~])?$"))]
    service_type: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    #[schemars(with = "Option<schema::Text>")]
    description: Option<String>,
    /// From microversion 1.2 on. Where it is false, the instances of a dead host are left alone.
    #[schemars(with = "Flag", default, skip_serializing_if = "Option::is_none")]
    enabled: Option<Flag>,
}

impl Fields {
    fn read(body: Result<Bytes, BytesRejection>, version: Microversion) -> Result<Self, Fault> {
        let Envelope { segment: fields } = body::read(body)?;
        if fields.enabled.is_some() && version < Microversion::SWITCHES_SEGMENTS {
            return Err(Fault::bad("Additional properties are not allowed ('enabled' was unexpected)"));
        }
        fields.service_type.iter().try_for_each(|text| check_name(text, "service_type"))?;
        fields.description.iter().try_for_each(|text| check_text(text, "description"))?;
        Ok(fields)
    }

    fn method(&self) -> Result<Option<RecoveryMethod>, Fault> {
        let known = |name: &str| {
            RecoveryMethod::named(name).ok_or_else(|| {
                let all = RecoveryMethod::ALL.map(RecoveryMethod::name).join("', '");
                Fault::invalid("recovery_method", format!("'{name}' is not one of ['{all}']"))
            })
        };
        self.recovery_method.as_deref().map(known).transpose()
    }
}

/// What a path names.
#[derive(Debug, Deserialize)]
pub(super) struct Named {
    pub(super) segment: String,
}

pub(super) fn unknown(uuid: &str) -> Fault {
    Fault::missing(format!("No failover segment with id {uuid}."))
}

impl<E: Environment> Desk<E> {
    /// Returns the segment with a UUID.
    pub(super) async fn segment(&self, uuid: &str) -> Result<Segment, Fault> {
        let segments: Vec<Segment> = self.look(|state| state.segments().cloned().collect()).await?;
        let is_it = |segment: &Segment| Identity::of(self.cluster(), Kind::Segment, segment.id.as_str()).is(uuid);
        segments.into_iter().find(is_it).ok_or_else(|| unknown(uuid))
    }

    async fn show_segment(&self, id: &SegmentId, status: StatusCode) -> Result<Response, Fault> {
        let segment = self.look(|state| state.segment(id).cloned()).await?;
        let segment = segment.ok_or_else(|| Fault::missing(format!("segment {id} was deleted meanwhile")))?;
        Ok((status, Json([("segment", Shown::of(self.cluster(), &segment))])).into_response())
    }
}

pub(super) async fn list<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = Wanted::of(query.as_deref())?;
    let enabled = wanted.flag("enabled")?;
    let shown = |segment: &Segment| Shown::of(desk.cluster(), segment);
    let mut rows: Vec<Shown> = desk.look(|state| state.segments().map(shown).collect()).await?;
    rows.retain(|row| {
        wanted.picks("recovery_method", row.recovery_method)
            && wanted.picks("service_type", &row.service_type)
            && enabled.is_none_or(|enabled| enabled == row.enabled)
    });
    wanted.page("segments", rows)
}

pub(super) async fn show<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Path(named): Path<Named>,
) -> Result<Response, Fault> {
    let segment = desk.segment(&named.segment).await?;
    Ok(Json([("segment", Shown::of(desk.cluster(), &segment))]).into_response())
}

pub(super) async fn create<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Extension(version): Extension<Microversion>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body, version)?;
    let method = fields.method()?;
    let name = required(fields.name, "name")?;
    let method = required(method, "recovery_method")?;
    let id: SegmentId = name.parse().map_err(|error| Fault::invalid("name", error))?;
    let label = Label {
        kind: required(fields.service_type, "service_type")?,
        text: fields.description.unwrap_or_default(),
        made: desk.wall(),
        changed: None,
    };
    let Flag(evacuation_enabled) = fields.enabled.unwrap_or(Flag(true));
    // A controller that was not told of the cloud yet does as the segments do that are there.
    let known = desk.look(|state| state.segments().map(|segment| segment.platform).find(|platform| platform.is_nova()));
    let platform = known.await?.unwrap_or(desk.platform);
    let segment = Segment { id: id.clone(), evacuation_enabled, method, label, platform, ..Segment::default() };
    desk.change(&caller, Change::SegmentCreate { segment }).await.map_err(|error| {
        if let ProposeError::Rejected(Rejected::SegmentExists(_)) = error {
            return Fault::conflict(format!("Failover segment with name {name} already exists."));
        }
        error.into()
    })?;
    desk.show_segment(&id, StatusCode::CREATED).await
}

pub(super) async fn update<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Extension(version): Extension<Microversion>,
    Path(named): Path<Named>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body, version)?;
    let method = fields.method()?;
    check_change(&fields)?;
    let Segment { id, evacuation_enabled, label, method: known, .. } = desk.segment(&named.segment).await?;
    if fields.name.is_some_and(|name| name != id.as_str()) {
        return Err(Fault::invalid("name", "A segment keeps its name: hosts, settings and the history refer to it."));
    }
    let wanted = Label {
        kind: fields.service_type.unwrap_or_else(|| label.kind.clone()),
        text: fields.description.unwrap_or_else(|| label.text.clone()),
        ..label.clone()
    };
    let switched = fields.enabled.map(|Flag(enabled)| enabled).filter(|enabled| *enabled != evacuation_enabled);
    let method = method.filter(|method| *method != known);
    if wanted != label || switched.is_some() || method.is_some() {
        let label = Label { changed: Some(desk.wall()), ..wanted };
        let change = Change::SegmentSet { segment: id.clone(), evacuation_enabled: switched, label };
        desk.change(&caller, change).await?;
    }
    if method.is_some() {
        desk.change(&caller, Change::SegmentRecovery { segment: id.clone(), method, rules: None }).await?;
    }
    desk.show_segment(&id, StatusCode::OK).await
}

pub(super) async fn delete<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Path(named): Path<Named>,
) -> Result<StatusCode, Fault> {
    let segment = desk.segment(&named.segment).await?.id;
    desk.change(&caller, Change::SegmentDelete { segment }).await?;
    Ok(StatusCode::NO_CONTENT)
}
