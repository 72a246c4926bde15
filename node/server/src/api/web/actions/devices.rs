//! Actions on fencing devices.

use std::collections::BTreeMap;

use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::enrolment::{DeviceEdit, EditDevice};
use quorumfence_node_client::operation::fence::Vouch;
use quorumfence_node_client::view::fence_test::Tested;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;
use quorumfence_proto::pb::host_device_request::{Add, Set};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{OptionalReason, RequiredReason};
use crate::api::web::call::{Call, invalid};

/// A new device, or a change of one, in which what is left out stays. A controller logs in before anything is stored.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct DeviceRequest {
    /// ipmi, redfish or agent; only for a new device.
    driver: Option<String>,
    /// From 1; a new device without one gets a new last level, but an outlet joins the host's other outlets.
    level: Option<u32>,
    #[serde(default)]
    address: String,
    #[serde(default)]
    user: String,
    #[serde(default)]
    password: String,
    /// The driver's options. A fence agent is named by the option `agent`.
    #[serde(default)]
    options: BTreeMap<String, String>,
    /// Options that are sealed like the password.
    #[serde(default)]
    secrets: BTreeMap<String, String>,
    login_timeout_ms: Option<u64>,
    answer_timeout_ms: Option<u64>,
    off_timeout_ms: Option<u64>,
    /// Accepts the device as the host's although its UUID differs.
    #[serde(default)]
    bind_identity: bool,
    /// Options, secrets and timeouts to remove.
    #[serde(default)]
    unset: Vec<String>,
    /// Trusts a distrusted device again.
    #[serde(default)]
    trust: bool,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

impl DeviceRequest {
    fn device(&self) -> pb::ClearDevice {
        let listed = |options: &BTreeMap<String, String>| {
            options.clone().into_iter().map(|(name, value)| pb::DeviceOption { name, value }).collect()
        };
        let budget = pb::Budget {
            login_ms: self.login_timeout_ms,
            answer_ms: self.answer_timeout_ms,
            off_ms: self.off_timeout_ms,
        };
        pb::ClearDevice {
            address: self.address.clone(),
            user: self.user.clone(),
            password: self.password.clone(),
            options: listed(&self.options),
            secrets: listed(&self.secrets),
            budget: (budget != pb::Budget::default()).then_some(budget),
            bind_identity: self.bind_identity,
            ..Default::default()
        }
    }
}

pub(crate) async fn add(call: Call, given: DeviceRequest) -> Result<Outcome, Failure> {
    let driver_name = given.driver.clone().ok_or_else(|| invalid("driver", "give ipmi, redfish or agent"))?;
    if given.trust || !given.unset.is_empty() {
        return Err(invalid(if given.trust { "trust" } else { "unset" }, "it is for a device that exists"));
    }
    let device = Some(pb::ClearDevice { driver: pb::Driver::Named.into(), driver_name, ..given.device() });
    send(call, DeviceEdit::Add(Add { device, level: given.level }), &given.reason).await
}

pub(crate) async fn set(call: Call, given: DeviceRequest) -> Result<Outcome, Failure> {
    if given.driver.is_some() {
        return Err(invalid("driver", "it cannot be changed; add a new device instead"));
    }
    let (device, patch) = (call.path("device")?, Some(given.device()));
    let change = DeviceEdit::Set(Set { device, patch, unset: given.unset, level: given.level, trust: given.trust });
    send(call, change, &given.reason).await
}

pub(crate) async fn remove(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    let change = DeviceEdit::Remove(call.path("device")?);
    send(call, change, &reason.0).await
}

async fn send(call: Call, change: DeviceEdit, reason: &str) -> Result<Outcome, Failure> {
    EditDevice(change).run(&mut call.context(reason), &call.path("host")?).await
}

/// Logs in to every device of a host and reads its power.
pub(crate) async fn read_power(call: &mut Call) -> Result<pb::FenceTestReply, Failure> {
    call.refuse_dry_run()?;
    let (request, client) = (pb::HostRequest { host: call.path("host")?, local: false }, &mut call.client);
    rpc!(client.read, fence_test, request)
}

pub(crate) async fn test(mut call: Call, _: OptionalReason) -> Result<Vec<Tested>, Failure> {
    Tested::list(read_power(&mut call).await?)
}

pub(crate) async fn vouch(call: Call, RequiredReason { reason }: RequiredReason) -> Result<Outcome, Failure> {
    Vouch::Level(call.path("level")?).run(&mut call.context(&reason.0), &call.path("host")?).await
}
