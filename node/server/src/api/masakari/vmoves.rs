//! VMoves: the evacuation of each instance of a notification's host.
//!
//! They are derived from the event history, so they last as long as their events.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, RawQuery, State};
use axum::response::{IntoResponse, Response};
use quorumfence_machine::{ClusterId, Destination, Event, InstanceId, Notification, Stay, WallMillis};
use quorumfence_node_core::environment::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::body::Json;
use super::fault::Fault;
use super::listing::{Cell, ListQuery, Row, Stamp, format_time};
use super::workflow::{fence, history};
use super::{AppState, schema};
use crate::service::Caller;
use crate::service::masakari::ids::{ObjectId, ObjectKind};
use crate::service::masakari::notifications::{self, object_id};

/// Masakari's type for a move off a dead host.
const EVACUATION: &str = "evacuation";

/// One instance's move to another host.
#[derive(Debug, Clone, PartialEq, Eq)]
struct VMove {
    name: String,
    source: String,
    target: Option<String>,
    began: Option<WallMillis>,
    ended: Option<WallMillis>,
    status: &'static str,
    message: Option<String>,
}

/// Returns the moves of all instances of a notification's host.
fn vmoves(state: &quorumfence_machine::State, row: &Notification) -> BTreeMap<InstanceId, VMove> {
    let (host, mut vmoves) = (&row.notice.host, BTreeMap::new());
    let Some(fence) = fence(state, row) else { return vmoves };
    let name = |id: &InstanceId| match (state.instance(id), state.evacuee(&fence, id)) {
        (Some(instance), _) => instance.name.clone(),
        (None, Some(evacuee)) => evacuee.instance.name.clone(),
        (None, None) => String::new(),
    };
    let in_nova =
        |id: &quorumfence_machine::HostId| state.host(id).map_or(id.as_str(), |host| host.compute_name()).to_string();
    let waiting = |id: &InstanceId| VMove {
        name: name(id),
        source: in_nova(host),
        target: None,
        began: None,
        ended: None,
        status: "pending",
        message: None,
    };
    let of_fence = |instance: &&quorumfence_machine::Instance| {
        instance.owner == *host && instance.recovery.as_ref().is_some_and(|recovery| recovery.fence == fence)
    };
    for instance in state.instances().filter(of_fence) {
        vmoves.insert(instance.id, waiting(&instance.id));
    }
    for evacuation in state.evacuations().filter(|evacuation| evacuation.fence == fence) {
        vmoves.extend(evacuation.evacuees.keys().map(|id| (*id, waiting(id))));
    }
    for record in history(state, host, fence) {
        if let Event::RecoveryPlanned { instance, to, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            match to {
                Destination::Host { host, .. } => {
                    vmove.began.get_or_insert(record.wall);
                    (vmove.target, vmove.ended, vmove.message) = (Some(host.to_string()), None, None);
                    vmove.status = "ongoing";
                }
                Destination::Parked(why) => {
                    (vmove.target, vmove.ended, vmove.message) = (None, Some(record.wall), Some(why.to_string()));
                    vmove.status = "failed";
                }
            }
        } else if let Event::StartRefused { instance, refusal, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            (vmove.target, vmove.message, vmove.status) = (None, Some(refusal.to_string()), "pending");
        } else if let Event::InstanceStarted { instance, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            (vmove.ended, vmove.status) = (Some(record.wall), "succeeded");
        } else if let Event::EvacuationBegun { instance, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            (vmove.began, vmove.status) = (Some(record.wall), "ongoing");
        } else if let Event::InstanceEvacuated { instance, to, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            (vmove.target, vmove.ended, vmove.message) = (Some(in_nova(to)), Some(record.wall), None);
            vmove.status = "succeeded";
        } else if let Event::InstanceStays { instance, why: Stay::NotOptedIn, .. } = &record.event {
            // Masakari has no vmove for an instance that did not opt in.
            vmoves.remove(instance);
        } else if let Event::InstanceStays { instance, why, .. } = &record.event {
            let vmove = vmoves.entry(*instance).or_insert_with(|| waiting(instance));
            (vmove.ended, vmove.message, vmove.status) = (Some(record.wall), Some(why.to_string()), "failed");
        }
    }
    vmoves
}

/// A vmove as clients see it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[schemars(rename = "VMove", deny_unknown_fields)]
pub(super) struct View {
    #[serde(flatten)]
    stamp: Stamp,
    #[schemars(with = "schema::Uuid")]
    uuid: String,
    #[schemars(with = "schema::Uuid")]
    notification_uuid: String,
    #[schemars(with = "schema::Uuid")]
    instance_uuid: String,
    instance_name: String,
    #[schemars(with = "schema::Name")]
    source_host: String,
    dest_host: Option<String>,
    #[schemars(with = "Option<schema::Moment>")]
    start_time: Option<String>,
    #[schemars(with = "Option<schema::Moment>")]
    end_time: Option<String>,
    #[serde(rename = "type")]
    #[schemars(extend("const" = EVACUATION))]
    kind: &'static str,
    #[schemars(extend("enum" = ["pending", "ongoing", "succeeded", "failed"]))]
    status: &'static str,
    message: Option<String>,
}

impl View {
    fn of(cluster: ClusterId, row: &Notification, instance: InstanceId, vmove: VMove) -> Self {
        let id = ObjectId::of(cluster, ObjectKind::Vmove, &format!("{}/{instance}", row.at.0));
        Self {
            stamp: Stamp::new(&id, vmove.began, vmove.ended),
            uuid: id.uuid,
            notification_uuid: object_id(cluster, row.at).uuid,
            instance_uuid: instance.to_string(),
            instance_name: vmove.name,
            source_host: vmove.source,
            dest_host: vmove.target,
            start_time: vmove.began.map(format_time),
            end_time: vmove.ended.map(format_time),
            kind: EVACUATION,
            status: vmove.status,
            message: vmove.message,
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
            "notification_uuid" => self.notification_uuid.as_str().into(),
            "instance_uuid" => self.instance_uuid.as_str().into(),
            "instance_name" => self.instance_name.as_str().into(),
            "source_host" => self.source_host.as_str().into(),
            "dest_host" => Cell::Text(self.dest_host.as_deref()),
            "start_time" => Cell::Text(self.start_time.as_deref()),
            "end_time" => Cell::Text(self.end_time.as_deref()),
            "type" => self.kind.into(),
            "status" => self.status.into(),
            _ => return None,
        })
    }
}

async fn rows<E: Environment>(app: &AppState<E>, caller: &Caller, notification: &str) -> Result<Vec<View>, Fault> {
    let (report, vmoves) = notifications::show(&app.node, caller, notification, vmoves).await?;
    if !report.row.notice.kind.is_about_a_host() {
        return Err(Fault::bad(format!("This notification {notification} without vm moves.")));
    }
    let shown = |(instance, vmove)| View::of(app.cluster(), &report.row, instance, vmove);
    Ok(vmoves.into_iter().map(shown).collect())
}

pub(super) async fn list<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(path): Path<super::notifications::PathParams>,
    RawQuery(query): RawQuery,
) -> Result<Response, Fault> {
    let wanted = ListQuery::of(query.as_deref())?;
    let mut rows = rows(&app, &caller, &path.notification).await?;
    rows.retain(|row| wanted.passes("type", row.kind) && wanted.passes("status", row.status));
    wanted.page("vmoves", rows)
}

/// Path parameters.
#[derive(Debug, Deserialize)]
pub(super) struct PathParams {
    notification: String,
    vmove: String,
}

pub(super) async fn show<E: Environment>(
    State(app): State<Arc<AppState<E>>>,
    Extension(caller): Extension<Caller>,
    Path(PathParams { notification, vmove }): Path<PathParams>,
) -> Result<Response, Fault> {
    let found = rows(&app, &caller, &notification)
        .await?
        .into_iter()
        .find(|row| row.uuid == vmove || vmove.parse() == Ok(row.stamp.number()));
    let found = found.ok_or_else(|| Fault::missing(format!("No vm move with id {vmove}.")))?;
    Ok(Json([("vmove", found)]).into_response())
}

#[cfg(test)]
mod tests;
