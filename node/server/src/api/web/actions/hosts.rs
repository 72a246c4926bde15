//! Actions on hosts.

use quorumfence_machine::{Change, HostId, HostStep, Migration, Millis, ServiceStep};
use quorumfence_node_client::operation::drain::{DEFAULT_URI, Drain, plan, template};
use quorumfence_node_client::operation::fence::{Guard, checked_host};
use quorumfence_node_client::operation::read;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Deserialize;
use utoipa::ToSchema;

use super::{Because, Justified, Reason};
use crate::api::web::call::{Call, Done, invalid, parse};

const MIGRATION_TIMEOUT: Millis = Millis(3_600_000);

/// What is left out stays as it is. A list replaces the host's.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Enrol {
    segment: Option<String>,
    /// Addresses to ping.
    pings: Option<Vec<String>>,
    /// Health endpoints, as tcp://HOST:PORT or a URL.
    health_checks: Option<Vec<String>>,
    /// The name of its compute service in Nova.
    compute_name: Option<String>,
    /// Accepts new probes without trying them.
    #[serde(default)]
    skip_probe_check: bool,
}

pub(crate) async fn enrol(mut call: Call, given: Enrol) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    let replace = |more| pb::ProbeEdit { more, remove: Vec::new(), clear: true };
    let request = pb::HostEnrolRequest {
        mutation: Some(call.mutation("enrol", "")),
        host: host.to_string(),
        segment: given.segment.unwrap_or_default(),
        pings: given.pings.map(replace),
        health_checks: given.health_checks.map(replace),
        compute_name: given.compute_name,
        skip_probe_check: given.skip_probe_check,
        ..Default::default()
    };
    if !call.foresees(Wish::HostEnrol(request.clone())).await? {
        let client = &mut call.client;
        let at = rpc!(client.change, host_set, request)?.at;
        call.committed(at);
    }
    call.done(format!("host {host} is enrolled"))
}

pub(crate) async fn start_maintenance(mut call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    call.commit(Change::HostMaintenance { host: host.clone(), reason: Some(reason.0) }, "").await?;
    call.done(format!("host {host} is in maintenance: it is not fenced and gets no instance"))
}

pub(crate) async fn end_maintenance(mut call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    call.commit(Change::HostMaintenance { host: host.clone(), reason: None }, &reason).await?;
    call.done(format!("host {host} is out of maintenance"))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PowerOff {
    reason: Reason,
    /// Also if the host is heard, or runs guests.
    #[serde(default)]
    force: bool,
}

pub(crate) async fn fence(call: Call, PowerOff { reason, force }: PowerOff) -> Result<Done, Failure> {
    order_fence(call, reason, if force { Guard::Forced } else { Guard::Silent }).await
}

pub(crate) async fn power_off(call: Call, PowerOff { reason, force }: PowerOff) -> Result<Done, Failure> {
    order_fence(call, reason, if force { Guard::Forced } else { Guard::Empty }).await
}

async fn order_fence(mut call: Call, Reason(reason): Reason, guard: Guard) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    let names_field =
        |failure: Failure| Failure { message: failure.message.replace("add --force", "set `force`"), ..failure };
    let boot = checked_host(&mut call.client, &host, guard).await.map_err(names_field)?.agent.map(|agent| agent.boot);
    order(call, HostStep::Fence { reason, boot, force: guard != Guard::Silent }, "", "its power-off is ordered").await
}

async fn order(mut call: Call, step: HostStep, reason: &str, now: &str) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    call.commit(Change::Host { host: host.clone(), step }, reason).await?;
    call.done(format!("host {host}: {now}"))
}

pub(crate) async fn power_on(call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    order(call, HostStep::PowerOn, &reason, "its power-on is ordered, and follows once no power-off can still arrive")
        .await
}

pub(crate) async fn cancel(call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    let now = "no new attempt starts, but one that has begun may still power it off";
    order(call, HostStep::Cancel { reason: reason.0 }, "", now).await
}

pub(crate) async fn end_quarantine(call: Call, Because { reason }: Because) -> Result<Done, Failure> {
    order(call, HostStep::EndQuarantine, &reason, "its quarantine has ended").await
}

pub(crate) async fn remove(call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    order(call, HostStep::Remove, &reason.0, "it is removed from the cluster").await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Drill {
    reason: Reason,
    /// From 1; all levels if it is left out.
    #[schema(value_type = Option<u8>, minimum = 1, maximum = 255)]
    level: Option<std::num::NonZeroU8>,
    /// Needed where Nova has the instances.
    #[serde(default)]
    assume_empty: bool,
}

pub(crate) async fn drill(call: Call, Drill { reason, level, assume_empty }: Drill) -> Result<Done, Failure> {
    let step = HostStep::Drill { level: level.map(|level| level.get() - 1), assume_empty };
    order(call, step, &reason.0, "its drill has begun").await
}

pub(crate) async fn confirm_dead(mut call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    let boot = read::host_record(&read::host(&mut call.client, &host).await?)?.agent.map(|agent| agent.boot);
    call.commit(Change::HostConfirmDead { host: host.clone(), reason: reason.0, boot }, "").await?;
    call.done(format!("host {host} is confirmed dead; its instances are recovered"))
}

pub(crate) async fn release(mut call: Call, Justified { reason }: Justified) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    call.commit(Change::HostRelease { host: host.clone() }, &reason.0).await?;
    call.done(format!("host {host} left its segment and is no longer monitored"))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Reserve {
    reserved: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn reserve(mut call: Call, Reserve { reserved, reason }: Reserve) -> Result<Done, Failure> {
    let host: HostId = call.path("host")?;
    let step = if reserved { ServiceStep::Reserve } else { ServiceStep::Unreserve };
    call.commit(Change::HostService { host: host.clone(), step }, &reason).await?;
    call.done(format!("host {host} is {}", if reserved { "reserved" } else { "an ordinary host" }))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct StartDrain {
    reason: Reason,
    /// The only targets; empty for all of the segment.
    #[serde(default)]
    to: Vec<String>,
    /// How the host's libvirt reaches a target's; qemu+ssh://{host}/system by default.
    uri: Option<String>,
    /// One hour by default.
    migration_timeout_ms: Option<u64>,
    #[serde(default)]
    tls: bool,
    /// Migrates although libvirt does not recognise the storage as coherent.
    #[serde(default)]
    allow_unsafe: bool,
}

pub(crate) async fn drain(mut call: Call, given: StartDrain) -> Result<Done, Failure> {
    let migration_timeout = given.migration_timeout_ms.map_or(MIGRATION_TIMEOUT, Millis);
    if !(Millis(1)..=Migration::TIMEOUT_MAX).contains(&migration_timeout) {
        return Err(invalid("migrationTimeoutMs", "give 1 ms to 24 h"));
    }
    let parameters = Drain {
        host: call.path("host")?,
        to: given.to.iter().map(|name| parse("to", name)).collect::<Result<_, _>>()?,
        uri: template(given.uri.as_deref().unwrap_or(DEFAULT_URI)).map_err(|why| invalid("uri", why))?,
        migration_timeout,
        tls: given.tls,
        allow_unsafe: given.allow_unsafe,
        reason: given.reason.0,
    };
    if parameters.to.contains(&parameters.host) {
        return Err(invalid("to", "the drained host cannot be a target"));
    }
    let steps = plan::read(&mut call.client, &parameters.host, &parameters.to).await?;
    if call.is_dry_run() {
        let events = steps.iter().map(|row| row.line().trim_end().into()).collect();
        return Ok(Done::Foreseen(DryRunReport { events, next: Vec::new() }));
    }
    let last = call.mutation("drain", &parameters.reason);
    // A retry after the drain has finished must not move guests that have come back since.
    read::dry_run(&mut call.client, Wish::Request(last.request.clone())).await?;
    let message = format!("host {} is being drained; it goes into maintenance when it is empty", parameters.host);
    call.web.jobs.start_drain(call.client.clone(), parameters, last)?;
    call.done(message)
}
