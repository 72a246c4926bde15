//! One host with its fence and instances, as the command line shows it.

use quorumfence_machine::{Fence, InstanceId, InstanceState, Recovery};
use quorumfence_proto::{convert, pb};
use serde::Serialize;
use utoipa::ToSchema;

use super::fence::FenceView;
use super::host::{HostView, host_facts};
use super::instance::{RecoveryView, state};
use super::{dash, required_field};
use crate::client::from_proto;
use crate::output::columns::{Column, Listed, listing};
use crate::output::{Format, Printed};
use crate::{Exit, Failure};

/// One host with its current fence and its instances.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct HostDetails {
    #[serde(flatten)]
    pub host: HostView,
    pub current_fence: Option<FenceView>,
    pub instances: Vec<OwnedView>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OwnedView {
    #[schema(value_type = String)]
    pub id: InstanceId,
    pub name: String,
    pub state: &'static str,
    pub ha_enabled: bool,
    pub recovery: Option<RecoveryView>,
}

impl Printed for HostDetails {
    const KIND: &'static str = "Host";
}

impl HostDetails {
    /// Converts a controller's reply.
    pub fn of(reply: pb::HostShowReply) -> Result<Self, Failure> {
        let fence: Option<Fence> = reply.fence.map(from_proto).transpose()?;
        let report = required_field(reply.host)?;
        Ok(Self {
            current_fence: fence.map(|fence| FenceView::of(fence, report.paused_fence.as_slice())),
            host: HostView::of(report)?,
            instances: reply.instances.into_iter().map(owned).collect::<Result<_, _>>()?,
        })
    }
}

fn owned(row: pb::OwnedInstance) -> Result<OwnedView, Failure> {
    let malformed = |error: convert::Error| Failure::of(Exit::Failed, &error);
    let presence = row.presence();
    let seen: InstanceState = convert::number::<pb::InstanceState, _>(row.state, "state").map_err(malformed)?;
    let recovery: Option<Recovery> = row.recovery.map(from_proto).transpose()?;
    Ok(OwnedView {
        id: InstanceId(convert::uuid(row.id, "id").map_err(malformed)?),
        name: row.name,
        state: state(seen, presence),
        ha_enabled: row.ha_enabled,
        recovery: recovery.map(RecoveryView::from),
    })
}

impl Printed for OwnedView {
    const KIND: &'static str = "Instance";
}

impl Listed for OwnedView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("INSTANCE", |instance| instance.id.to_string()),
        Column::new("NAME", |instance| instance.name.clone()),
        Column::new("STATE", |instance| instance.state.to_string()),
        Column::new("HA", |instance| if instance.ha_enabled { "yes" } else { "no" }.to_string()),
        Column::new("RECOVERY", |instance| dash(instance.recovery.as_ref().map(RecoveryView::description))),
    ];
    const NONE: &'static str = "No instance belongs to this host.";
}

/// Returns a host with its votes, fence and instances, for people.
pub fn text(shown: &HostDetails, format: Format) -> String {
    let mut text = host_facts(&shown.host) + "\n" + &listing(format, &shown.host.votes) + "\n";
    if let Some(fence) = &shown.current_fence {
        text += &(listing(format, std::slice::from_ref(fence)) + "\n");
    }
    text + &listing(format, &shown.instances)
}
