//! Actions on hosts.

use quorumfence_node_client::operation::drain::Drain;
use quorumfence_node_client::operation::fence::{ConfirmDead, Guard, PowerOn};
use quorumfence_node_client::operation::host::HostOperation;
use quorumfence_node_client::operation::{Outcome, enrolment, fence, read};
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Failure, view};
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Deserialize;
use utoipa::ToSchema;

use super::instances::live_options;
use super::{OptionalReason, Reason, RequiredReason};
use crate::api::web::call::{Call, invalid, parse};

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

pub(crate) async fn enrol(call: Call, given: Enrol) -> Result<Outcome, Failure> {
    let replace = |more| pb::ProbeEdit { more, remove: Vec::new(), clear: true };
    let request = pb::HostEnrolRequest {
        segment: given.segment.unwrap_or_default(),
        pings: given.pings.map(replace),
        health_checks: given.health_checks.map(replace),
        compute_name: given.compute_name,
        skip_probe_check: given.skip_probe_check,
        ..Default::default()
    };
    enrolment::Enrol(request).run(&mut call.context(""), &call.path("host")?).await
}

pub(crate) async fn start_maintenance(
    call: Call,
    RequiredReason { reason }: RequiredReason,
) -> Result<Outcome, Failure> {
    HostOperation::StartMaintenance.run(&mut call.context(&reason.0), &call.path("host")?).await
}

pub(crate) async fn end_maintenance(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    HostOperation::EndMaintenance.run(&mut call.context(&reason), &call.path("host")?).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PowerOff {
    reason: Reason,
    /// Also if the host is heard, or runs guests.
    #[serde(default)]
    force: bool,
}

pub(crate) async fn fence(call: Call, PowerOff { reason, force }: PowerOff) -> Result<Outcome, Failure> {
    order_fence(call, reason, if force { Guard::Forced } else { Guard::Silent }).await
}

pub(crate) async fn power_off(call: Call, PowerOff { reason, force }: PowerOff) -> Result<Outcome, Failure> {
    order_fence(call, reason, if force { Guard::Forced } else { Guard::Empty }).await
}

async fn order_fence(call: Call, Reason(reason): Reason, guard: Guard) -> Result<Outcome, Failure> {
    let request = fence::PowerOff { host: call.path("host")?, guard };
    match request.run(&mut call.context(&reason)).await {
        Ok((outcome, _)) => Ok(outcome),
        Err(failure) => Err(Failure { message: failure.message.replace("add --force", "set `force`"), ..failure }),
    }
}

pub(crate) async fn power_on(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    let (outcome, _) = PowerOn(call.path("host")?).run(&mut call.context(&reason)).await?;
    Ok(outcome.and("it follows once no power-off can still arrive"))
}

pub(crate) async fn cancel(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    HostOperation::Cancel.run(&mut call.context(&reason.0), &call.path("host")?).await
}

pub(crate) async fn end_quarantine(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    HostOperation::EndQuarantine.run(&mut call.context(&reason), &call.path("host")?).await
}

pub(crate) async fn recover_now(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    HostOperation::RecoverNow.run(&mut call.context(&reason), &call.path("host")?).await
}

pub(crate) async fn remove(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    HostOperation::Remove.run(&mut call.context(&reason.0), &call.path("host")?).await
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
    /// Drills the whole recovery with this test guest, by name or UUID. It is the only one that the host runs.
    recover: Option<String>,
    /// With `recover`: then starts that guest on every other target.
    #[serde(default)]
    every_target: bool,
    /// Drills its watchdog instead of its fencing levels.
    #[serde(default)]
    watchdog: bool,
}

pub(crate) async fn drill(
    mut call: Call,
    Drill { reason, level, assume_empty, recover, every_target, watchdog }: Drill,
) -> Result<Outcome, Failure> {
    if watchdog && (recover.is_some() || level.is_some() || assume_empty) {
        return Err(invalid("watchdog", "it uses no fencing level and no guest"));
    }
    let drill = match recover {
        None if every_target => return Err(invalid("everyTarget", "it needs a test guest in 'recover'")),
        None if watchdog => HostOperation::WatchdogDrill,
        Some(_) if level.is_some() || assume_empty => {
            return Err(invalid("recover", "it uses every level, on a host that is not empty"));
        }
        Some(guest) => HostOperation::recovery_drill(
            read::instance_view(&mut call.client, &parse("recover", &guest)?, false).await?.id,
            every_target,
        ),
        None => HostOperation::Drill { level, assume_empty },
    };
    drill.run(&mut call.context(&reason.0), &call.path("host")?).await
}

pub(crate) async fn drill_watchdog(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    drill(call, Drill { reason, level: None, assume_empty: false, recover: None, every_target: false, watchdog: true })
        .await
}

pub(crate) async fn confirm_dead(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    ConfirmDead(call.path("host")?).run(&mut call.context(&reason.0)).await
}

pub(crate) async fn release(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    HostOperation::Release.run(&mut call.context(&reason.0), &call.path("host")?).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Reserve {
    reserved: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

pub(crate) async fn reserve(call: Call, Reserve { reserved, reason }: Reserve) -> Result<Outcome, Failure> {
    HostOperation::Reserve(reserved).run(&mut call.context(&reason), &call.path("host")?).await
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

pub(crate) async fn drain(mut call: Call, given: StartDrain) -> Result<Outcome, Failure> {
    let to = given.to.iter().map(|name| parse("to", name)).collect::<Result<_, _>>()?;
    let options = live_options(given.uri, given.migration_timeout_ms, given.tls, given.allow_unsafe);
    let parameters = Drain::new(call.path("host")?, to, options, given.reason.0);
    let steps = parameters.plan(&mut call.client).await?;
    let mut context = call.context(&parameters.reason);
    if context.is_dry_run() {
        let events = steps.iter().map(|row| row.line().trim_end().into()).collect();
        return Ok(Outcome::DryRun(DryRunReport { events, next: Vec::new() }));
    }
    let last = context.mutation("drain").await?;
    // A retry after the drain has finished must not move guests that have come back since.
    read::dry_run(&mut call.client, Wish::Request(last.request.clone())).await?;
    let message = format!("host {} is being drained; it goes into maintenance when it is empty", parameters.host);
    call.web.jobs.check_no_drain(&parameters.host)?;
    let is_led = parameters.begin(&mut call.client).await?;
    call.web.jobs.start_drain(call.client.clone(), parameters, is_led, last)?;
    Ok(Outcome::Committed(view::Change { log_index: 0, message }))
}
