//! The reads of the REST API. Each returns the view that the command of the same name prints.

use quorumfence_machine::{HostId, Rejected, SegmentId, Version};
use quorumfence_node_client::client::from_proto;
use quorumfence_node_client::doctor::{Devices, Diagnosis, examine};
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::guest::Guest;
use quorumfence_node_client::operation::read;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::authority::AuthorityView;
use quorumfence_node_client::view::certificate::{self, CertificateView};
use quorumfence_node_client::view::device::DeviceView;
use quorumfence_node_client::view::explanation::Explained;
use quorumfence_node_client::view::fence::FenceView;
use quorumfence_node_client::view::host::HostView;
use quorumfence_node_client::view::host_details::HostDetails;
use quorumfence_node_client::view::instance::InstanceView;
use quorumfence_node_client::view::integration::{ApiTokenView, NotifyTargetView};
use quorumfence_node_client::view::join_token::JoinTokenView;
use quorumfence_node_client::view::location::LocationView;
use quorumfence_node_client::view::member::MemberView;
use quorumfence_node_client::view::power::{Reading, readings};
use quorumfence_node_client::view::segment::{RecoveryRulesView, SegmentView};
use quorumfence_node_client::view::settings::SettingsView;
use quorumfence_node_client::view::status::StatusView;
use quorumfence_node_client::view::what_if::LossView;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;
use quorumfence_proto::pb::explain_request::Subject;
use quorumfence_raft::{Clock, SystemClock};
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
pub(super) struct DeadHosts {
    /// Names, separated by commas.
    hosts: String,
}

impl Consistency {
    fn request(&self) -> pb::ReadRequest {
        pb::ReadRequest { local: self.local == Some(true) }
    }
}

pub(super) async fn status(mut call: Call, how: Consistency) -> Items<StatusView> {
    Ok(vec![read::status_view(&mut call.client, how.request().local).await?])
}

pub(super) async fn doctor(mut call: Call, _: Nothing) -> Items<Diagnosis> {
    let devices = if call.user.is_operator() { Devices::TestDoubtful } else { Devices::LastReadings };
    Ok(vec![examine(&mut call.client, devices).await?])
}

pub(super) async fn what_if(Call { mut client, .. }: Call, DeadHosts { hosts }: DeadHosts) -> Items<LossView> {
    let request = pb::WhatIfRequest { hosts: hosts.split(',').map(Into::into).collect(), local: false };
    LossView::list(rpc!(client.read, what_if, request)?)
}

pub(super) async fn settings(mut call: Call, _: Nothing) -> Items<SettingsView> {
    Ok(vec![read::cluster(&mut call.client).await?.settings.into()])
}

pub(super) async fn members(mut call: Call, how: Consistency) -> Items<MemberView> {
    Ok(read::members(&mut call.client, how.request().local).await?.into_iter().map(Into::into).collect())
}

pub(super) async fn fences(mut call: Call, OfHost { host }: OfHost) -> Items<FenceView> {
    read::fences(&mut call.client, pb::FenceStatusRequest { host, local: false }).await
}

pub(super) async fn hosts(Call { mut client, .. }: Call, how: Consistency) -> Items<HostView> {
    rpc!(client.read, host_list, how.request())?.hosts.into_iter().map(HostView::of).collect()
}

pub(super) async fn host(mut call: Call, _: Nothing) -> Items<HostDetails> {
    let host = call.path("host")?;
    Ok(vec![HostDetails::of(read::host(&mut call.client, &host).await?)?])
}

pub(super) async fn explain_host(call: Call, _: Nothing) -> Items<Explained> {
    let subject = Subject::Host(call.path("host")?);
    explain(call, subject).await
}

pub(super) async fn explain_instance(mut call: Call, _: Nothing) -> Items<Explained> {
    let id = call.path::<Guest>("instance")?.id(&mut call.client).await?;
    explain(call, Subject::Instance(id.0.into())).await
}

async fn explain(Call { mut client, .. }: Call, subject: Subject) -> Items<Explained> {
    let request = pb::ExplainRequest { subject: Some(subject), known_version: Version::NEWEST.0 };
    Ok(vec![Explained::of(rpc!(client.read, explain, request)?)?])
}

/// A drain that was started through this controller.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Drain {
    /// running, drained or failed.
    state: &'static str,
    /// Why it failed.
    error: Option<String>,
    /// The last step of each guest.
    steps: Vec<Row>,
}

impl Printed for Drain {
    const KIND: &'static str = "Drain";
}

pub(super) async fn drain(call: Call, _: Nothing) -> Items<Drain> {
    let host: HostId = call.path("host")?;
    let unknown = || Failure::new(Exit::NotFound, format!("this controller has not drained {host} since its start"));
    let job = call.web.jobs.drain(&host).ok_or_else(unknown)?;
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

pub(super) async fn segments(mut call: Call, how: Consistency) -> Items<SegmentView> {
    Ok(read::segments(&mut call.client, how.request().local).await?.into_iter().map(Into::into).collect())
}

pub(super) async fn recovery(mut call: Call, _: Nothing) -> Items<RecoveryRulesView> {
    let id: SegmentId = call.path("segment")?;
    let found = read::segments(&mut call.client, false).await?.into_iter().find(|row| row.id == id);
    Ok(vec![found.ok_or_else(|| Failure::of(Exit::NotFound, &Rejected::UnknownSegment(id)))?.into()])
}

pub(super) async fn locations(Call { mut client, .. }: Call, how: Consistency) -> Items<LocationView> {
    let segments = read::segments(&mut client, how.request().local).await?;
    let locations = rpc!(client.read, location_list, how.request())?.locations;
    locations.into_iter().map(|row| Ok(LocationView::of(from_proto(row)?, &segments))).collect()
}

pub(super) async fn instances(mut call: Call, how: Consistency) -> Items<InstanceView> {
    read::instances(&mut call.client, how.request().local, InstanceView::of).await
}

pub(super) async fn instance(mut call: Call, how: Consistency) -> Items<InstanceView> {
    let guest = call.path("instance")?;
    Ok(vec![read::instance_view(&mut call.client, &guest, how.request().local).await?])
}

pub(super) async fn join_tokens(Call { mut client, .. }: Call, how: Consistency) -> Items<JoinTokenView> {
    Ok(rpc!(client.read, token_list, how.request())?.tokens.iter().map(JoinTokenView::of).collect())
}

pub(super) async fn api_tokens(Call { mut client, .. }: Call, how: Consistency) -> Items<ApiTokenView> {
    let tokens = rpc!(client.read, api_token_list, how.request())?.tokens;
    tokens.into_iter().map(|token| Ok(ApiTokenView::of(&from_proto(token)?, SystemClock.wall()))).collect()
}

pub(super) async fn certificates(Call { mut client, .. }: Call, how: Consistency) -> Items<CertificateView> {
    certificate::views(&rpc!(client.read, certificate_list, how.request())?.certificates)
}

pub(super) async fn authority(Call { mut client, .. }: Call, how: Consistency) -> Items<AuthorityView> {
    Ok(vec![AuthorityView::of(rpc!(client.read, authority_show, how.request())?)?])
}

pub(super) async fn targets(Call { mut client, .. }: Call, how: Consistency) -> Items<NotifyTargetView> {
    rpc!(client.read, notify_list, how.request())?.targets.into_iter().map(NotifyTargetView::of).collect()
}
