//! Hosts of a failover segment: those that are enrolled in it.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_machine::{Change, ClusterId, Host, HostId, Label, Rejected, Reserve, Segment, ServiceStep};
use quorumfence_node_core::environment::Environment;
use quorumfence_raft::ProposeError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::{self, Flag, Json, check_change, check_text, nullable, required};
use super::fault::Fault;
use super::listing::{Cell, Row, Stamp, Wanted};
use super::names::{Identity, Kind};
use super::{Caller, Desk, schema, segments};

/// Letters of a host's type.
const TYPE_BYTES_MAX: usize = 255;

/// What this API shows of a host; the rest of its row is large.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) id: HostId,
    label: Label,
    pub(super) on_maintenance: bool,
    reserved: bool,
}

impl From<&Host> for Member {
    fn from(host: &Host) -> Self {
        Self {
            id: host.id.clone(),
            label: host.label.clone(),
            on_maintenance: host.maintenance.is_some(),
            reserved: host.service.reserve == Reserve::Reserved,
        }
    }
}

/// A host as clients see it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(rename = "Host", deny_unknown_fields)]
pub(super) struct Shown {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    uuid: String,
    #[schemars(with = "schema::Name")]
    name: String,
    #[schemars(with = "schema::Uuid")]
    failover_segment_id: String,
    failover_segment: segments::Shown,
    #[serde(rename = "type")]
    kind: String,
    reserved: bool,
    control_attributes: String,
    on_maintenance: bool,
}

impl Shown {
    fn of(cluster: ClusterId, segment: &segments::Shown, member: Member) -> Self {
        let identity = Identity::of(cluster, Kind::Host, member.id.as_str());
        let Label { kind, text, made, changed } = member.label;
        Self {
            stamp: Stamp::new(&identity, segments::known(made), changed),
            uuid: identity.uuid,
            name: member.id.into(),
            failover_segment_id: segment.uuid.clone(),
            failover_segment: segment.clone(),
            kind,
            reserved: member.reserved,
            control_attributes: text,
            on_maintenance: member.on_maintenance,
        }
    }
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
    /// A host whose agent has joined the cluster.
    #[schemars(with = "schema::Name", default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(default, rename = "type", deserialize_with = "nullable")]
    #[schemars(length(max = TYPE_BYTES_MAX), pattern("^[A-Za-z0-9]*$"))]
    kind: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    #[schemars(with = "Option<schema::Text>")]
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
        if !fields.kind.as_ref().is_none_or(is_type) {
            return Err(Fault::invalid("type", "It has at most 255 letters and digits."));
        }
        fields.control_attributes.iter().try_for_each(|text| check_text(text, "control_attributes"))?;
        Ok(fields)
    }
}

/// What a path names.
#[derive(Debug, Deserialize)]
pub(super) struct Named {
    segment: String,
    host: String,
}

impl<E: Environment> Desk<E> {
    /// Returns the hosts of a segment.
    async fn members(&self, segment: &Segment) -> Result<Vec<Member>, Fault> {
        self.look(|state| state.hosts().filter(|host| host.segment() == Some(&segment.id)).map(Member::from).collect())
            .await
    }

    async fn member(&self, named: &Named) -> Result<(Segment, Member), Fault> {
        let segment = self.segment(&named.segment).await?;
        let is_it = |member: &Member| Identity::of(self.cluster(), Kind::Host, member.id.as_str()).is(&named.host);
        let member = self.members(&segment).await?.into_iter().find(is_it);
        let Named { segment: uuid, host } = named;
        let unknown = || Fault::missing(format!("Host '{host}' under failover_segment '{uuid}' could not be found."));
        Ok((segment, member.ok_or_else(unknown)?))
    }

    async fn show_member(&self, segment: &Segment, id: &HostId, status: StatusCode) -> Result<Response, Fault> {
        let member = self.members(segment).await?.into_iter().find(|member| member.id == *id);
        let member = member.ok_or_else(|| Fault::missing(format!("host {id} has left its segment meanwhile")))?;
        let segment = segments::Shown::of(self.cluster(), segment);
        Ok((status, Json([("host", Shown::of(self.cluster(), &segment, member))])).into_response())
    }

    async fn maintain(&self, caller: &Caller, host: &HostId, wanted: bool) -> Result<(), Fault> {
        let reason = wanted.then(|| "on_maintenance was set through Masakari's API".into());
        let change = Change::HostMaintenance { host: host.clone(), reason };
        self.change(caller, change).await.map_err(|error| {
            // The host is being fenced: nothing is wrong with the request.
            if let ProposeError::Rejected(Rejected::Invalid(why)) = error {
                return Fault::conflict(why);
            }
            error.into()
        })?;
        Ok(())
    }
}

pub(super) async fn list<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Path(named): Path<segments::Named>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = Wanted::of(query.as_deref())?;
    let (reserved, on_maintenance) = (wanted.flag("reserved")?, wanted.flag("on_maintenance")?);
    let segment = desk.segment(&named.segment).await?;
    let members = desk.members(&segment).await?;
    let segment = segments::Shown::of(desk.cluster(), &segment);
    let mut rows: Vec<Shown> = members.into_iter().map(|member| Shown::of(desk.cluster(), &segment, member)).collect();
    rows.retain(|row| {
        wanted.picks("type", &row.kind)
            && wanted.picks("name", &row.name)
            && wanted.picks("control_attributes", &row.control_attributes)
            && reserved.is_none_or(|reserved| reserved == row.reserved)
            && on_maintenance.is_none_or(|on_maintenance| on_maintenance == row.on_maintenance)
    });
    wanted.page("hosts", rows)
}

pub(super) async fn show<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Path(named): Path<Named>,
) -> Result<Response, Fault> {
    let (segment, member) = desk.member(&named).await?;
    let segment = segments::Shown::of(desk.cluster(), &segment);
    Ok(Json([("host", Shown::of(desk.cluster(), &segment, member))]).into_response())
}

/// A host that an agent joined for is put into the segment. It has no fencing level until somebody enrols one.
pub(super) async fn create<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Path(named): Path<segments::Named>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body)?;
    let name = required(fields.name, "name")?;
    let label = Label {
        kind: required(fields.kind, "type")?,
        text: required(fields.control_attributes, "control_attributes")?,
        made: desk.wall(),
        changed: None,
    };
    let segment = desk.segment(&named.segment).await?;
    let unknown = || Fault::bad(format!("Compute service with name {name} could not be found."));
    let host: HostId = name.to_ascii_lowercase().parse().map_err(|_| unknown())?;
    let known = desk.look(|state| state.host(&host).map(|row| row.segment().cloned())).await?;
    if let Some(other) = known.ok_or_else(unknown)? {
        return Err(Fault::conflict(format!("Host with name {name} already exists. It is in segment {other}.")));
    }
    // Before it is placed, so that a request that is cut off can be repeated.
    if fields.on_maintenance == Some(Flag(true)) {
        desk.maintain(&caller, &host, true).await?;
    }
    let place = Change::HostPlace { host: host.clone(), segment: segment.id.clone(), label, is_there: false };
    desk.change(&caller, place).await?;
    if fields.reserved == Some(Flag(true)) {
        desk.change(&caller, Change::HostService { host: host.clone(), step: ServiceStep::Reserve }).await?;
    }
    if fields.on_maintenance == Some(Flag(false)) {
        desk.maintain(&caller, &host, false).await?;
    }
    desk.show_member(&segment, &host, StatusCode::CREATED).await
}

pub(super) async fn update<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Path(named): Path<Named>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Response, Fault> {
    let fields = Fields::read(body)?;
    check_change(&fields)?;
    let (segment, Member { id, label, on_maintenance, reserved }) = desk.member(&named).await?;
    if fields.name.is_some_and(|name| !name.eq_ignore_ascii_case(id.as_str())) {
        return Err(Fault::invalid("name", "A host keeps the name that its agent's certificate has."));
    }
    if fields.reserved == Some(Flag(!reserved)) {
        let step = if reserved { ServiceStep::Unreserve } else { ServiceStep::Reserve };
        desk.change(&caller, Change::HostService { host: id.clone(), step }).await?;
    }
    if let Some(Flag(wanted)) = fields.on_maintenance.filter(|Flag(wanted)| *wanted != on_maintenance) {
        desk.maintain(&caller, &id, wanted).await?;
    }
    let wanted = Label {
        kind: fields.kind.unwrap_or_else(|| label.kind.clone()),
        text: fields.control_attributes.unwrap_or_else(|| label.text.clone()),
        ..label.clone()
    };
    if wanted != label {
        let label = Label { changed: Some(desk.wall()), ..wanted };
        let relabel = Change::HostPlace { host: id.clone(), segment: segment.id.clone(), label, is_there: true };
        desk.change(&caller, relabel).await?;
    }
    desk.show_member(&segment, &id, StatusCode::OK).await
}

pub(super) async fn delete<E: Environment>(
    State(desk): State<Arc<Desk<E>>>,
    Extension(caller): Extension<Caller>,
    Path(named): Path<Named>,
) -> Result<StatusCode, Fault> {
    let (_, Member { id: host, .. }) = desk.member(&named).await?;
    desk.change(&caller, Change::HostRelease { host }).await?;
    Ok(StatusCode::NO_CONTENT)
}
