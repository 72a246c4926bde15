//! The reads of the REST API. Each returns the view that the command of the same name prints.

use quorumfence_machine::{HostId, RelocationEnd, SegmentId};
use quorumfence_node_client::doctor::{Devices, Diagnosis, examine};
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::guest::Guest;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::desired::GuestView;
use quorumfence_node_client::view::device::DeviceView;
use quorumfence_node_client::view::explanation::Explained;
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::view::fetch::Fetch;
use quorumfence_node_client::view::host_details::HostDetails;
use quorumfence_node_client::view::incident::IncidentView;
use quorumfence_node_client::view::power::{Reading, readings};
use quorumfence_node_client::view::segment::{RecoveryRulesView, SegmentView};
use quorumfence_node_client::view::settings::SettingsView;
use quorumfence_node_client::view::what_if::{self, LossView};
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;
use quorumfence_proto::pb::explain_request::Subject;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::api::web::actions::{OptionalReason, devices::read_power};
use crate::api::web::call::{Call, parse};

type Items<T> = Result<Vec<T>, Failure>;

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Nothing {}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Consistency {
    /// Reads from one controller, without a quorum. The result may be out of date.
    local: Option<bool>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct OfHost {
    /// Only those of this host.
    host: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct InstanceQuery {
    /// Reads from one controller, without a quorum. The result may be out of date.
    local: Option<bool>,
    /// Only those of this host.
    host: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct DeadHosts {
    /// Names, separated by commas. One may be a label such as rack=a.
    hosts: String,
}

pub(super) async fn all<T: Fetch>(mut call: Call, how: Consistency) -> Items<T> {
    T::fetch(&mut call.client, how.local == Some(true)).await
}

pub(super) async fn doctor(mut call: Call, _: Nothing) -> Items<Diagnosis> {
    let devices = if call.user.is_operator() { Devices::TestDoubtful } else { Devices::LastReadings };
    Ok(vec![examine(&mut call.client, devices).await?])
}

pub(super) async fn what_if(Call { mut client, .. }: Call, DeadHosts { hosts }: DeadHosts) -> Items<LossView> {
    let request = what_if::request(hosts.split(',').map(Into::into), false)?;
    LossView::list(rpc!(client.read, what_if, request)?)
}

pub(super) async fn incident(mut call: Call, how: Consistency) -> Items<IncidentView> {
    let number = call.path("incident")?;
    read::incidents(&mut call.client, Some(number), how.local == Some(true)).await
}

pub(super) async fn settings(mut call: Call, _: Nothing) -> Items<SettingsView> {
    Ok(vec![read::cluster(&mut call.client).await?.settings.into()])
}

pub(super) async fn fences(mut call: Call, OfHost { host }: OfHost) -> Items<FenceView> {
    read::fences(&mut call.client, pb::FenceStatusRequest { host, local: false }).await
}

pub(super) async fn host(mut call: Call, _: Nothing) -> Items<HostDetails> {
    let host = call.path("host")?;
    Ok(vec![HostDetails::of(read::host(&mut call.client, &host).await?)?])
}

pub(super) async fn explain_host(mut call: Call, _: Nothing) -> Items<Explained> {
    let subject = Subject::Host(call.path("host")?);
    read::explanation(&mut call.client, subject).await
}

pub(super) async fn explain_instance(mut call: Call, _: Nothing) -> Items<Explained> {
    let id = call.path::<Guest>("instance")?.id(&mut call.client).await?;
    read::explanation(&mut call.client, Subject::Instance(id.0.into())).await
}

/// A drain or a restore.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Drain {
    /// running, drained, restored or failed.
    state: &'static str,
    /// Why it failed.
    error: Option<String>,
    /// The last step of each guest.
    steps: Vec<Row>,
}

impl Printed for Drain {
    const KIND: &'static str = "Drain";
}

pub(super) async fn restore(call: Call, _: Nothing) -> Items<Drain> {
    relocation(call, "restore").await
}

async fn relocation(mut call: Call, noun: &str) -> Items<Drain> {
    let host: HostId = call.path("host")?;
    let last = read::host_record(&read::host(&mut call.client, &host).await?)?.life.0.relocation.0;
    let unknown = || Failure::new(Exit::NotFound, format!("no {noun} of {host} is known"));
    let last = last.filter(|last| last.kind.noun() == noun).ok_or_else(unknown)?;
    let (state, error) = match &last.end {
        None => ("running", None),
        Some(RelocationEnd::Done) => (if last.kind.is_drain() { "drained" } else { "restored" }, None),
        Some(end) => ("failed", Some(format!("the {noun} {end}"))),
    };
    Ok(vec![Drain { state, error, steps: last.guests.iter().map(Row::from).collect() }])
}

/// The controller that was asked for a drain also knows the guests that stay, and it alone knows a drain through Nova.
pub(super) async fn drain(call: Call, _: Nothing) -> Items<Drain> {
    let Some(job) = call.web.jobs.drain(&call.path("host")?) else { return relocation(call, "drain").await };
    let state = job.result.as_ref().map_or("running", |result| if result.is_ok() { "drained" } else { "failed" });
    Ok(vec![Drain { state, error: job.result.and_then(Result::err), steps: job.steps }])
}

pub(super) async fn power(mut call: Call, _: OptionalReason) -> Items<Reading> {
    readings(&call.path("host")?, read_power(&mut call).await?)
}

pub(super) async fn devices(mut call: Call, OfHost { host }: OfHost) -> Items<DeviceView> {
    let host = host.map(|name| parse("host", &name)).transpose()?;
    read::devices(&mut call.client, host.as_ref()).await
}

pub(super) async fn segment(mut call: Call, _: Nothing) -> Items<SegmentView> {
    let id: SegmentId = call.path("segment")?;
    Ok(vec![read::segment(&mut call.client, &id).await?.into()])
}

pub(super) async fn instances(mut call: Call, InstanceQuery { local, host }: InstanceQuery) -> Items<GuestView> {
    let host: Option<HostId> = host.map(|name| parse("host", &name)).transpose()?;
    let mut instances = GuestView::fetch(&mut call.client, local == Some(true)).await?;
    instances.retain(|guest| host.as_ref().is_none_or(|host| guest.instance.owner == *host));
    Ok(instances)
}

pub(super) async fn recovery(mut call: Call, _: Nothing) -> Items<RecoveryRulesView> {
    let id: SegmentId = call.path("segment")?;
    let segment = read::segment(&mut call.client, &id).await?;
    Ok(vec![RecoveryRulesView::read(&mut call.client, segment).await?])
}

pub(super) async fn instance(mut call: Call, how: Consistency) -> Items<GuestView> {
    let guest = call.path("instance")?;
    GuestView::read(&mut call.client, &guest, how.local == Some(true)).await
}
