//! `quorumfence host show`

use quorumfence_machine::{Fence, HostId, InstanceId, InstanceState, Recovery};
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::output::columns::{Column, Listed, listing};
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::view::host::{HostView, host_facts};
use quorumfence_node_client::view::instance::{RecoveryView, state};
use quorumfence_node_client::view::{dash, required_field};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::{convert, pb};
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::listing::WatchArgs;

/// Arguments of `host show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The host.
    host: HostId,
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: WatchArgs,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct HostDetails {
    #[serde(flatten)]
    host: HostView,
    current_fence: Option<FenceView>,
    instances: Vec<OwnedView>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct OwnedView {
    id: InstanceId,
    name: String,
    state: &'static str,
    ha_enabled: bool,
    recovery: Option<RecoveryView>,
}

impl Printed for HostDetails {
    const KIND: &'static str = "Host";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let fetch = async |client: &mut Client| {
        let request = pb::HostRequest { host: args.host.to_string(), local: args.local };
        let reply = client.read(request, |mut client, request| async move { client.host_show(request).await }).await?;
        let fence: Option<Fence> = reply.fence.map(from_proto).transpose()?;
        let report = required_field(reply.host)?;
        Ok(vec![HostDetails {
            current_fence: fence.map(|fence| FenceView::of(fence, report.paused_fence.as_slice())),
            host: HostView::of(report)?,
            instances: reply.instances.into_iter().map(owned).collect::<Result<_, _>>()?,
        }])
    };
    args.display.print(globals, fetch, |shown| shown.iter().map(|shown| text(shown, globals.output)).collect()).await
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

fn text(shown: &HostDetails, format: Format) -> String {
    let mut text = host_facts(&shown.host) + "\n" + &listing(format, &shown.host.votes) + "\n";
    if let Some(fence) = &shown.current_fence {
        text += &(listing(format, std::slice::from_ref(fence)) + "\n");
    }
    text + &listing(format, &shown.instances)
}
