//! Actions on segments and locations.

use std::collections::BTreeMap;

use quorumfence_machine::{
    Added, FencingPatch, Inheritable, Millis, PlanningPatch, Platform, RecoveryMethod, SegmentPatch,
};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::location::LocationOperation;
use quorumfence_node_client::operation::segment::{RulesPatch, SegmentOperation, SegmentValues};
use quorumfence_node_client::view::segment::INHERITABLE;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::OptionalReason;
use crate::api::web::call::{Call, invalid, parse};

pub(crate) const PLATFORMS: [(&str, Platform); 3] =
    [("libvirt", Platform::Libvirt), ("nova", Platform::Nova), ("nova-shared-disks", Platform::NovaSharedDisks)];

/// A new segment, or a change of one, in which what is left out stays.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SegmentRequest {
    /// Only for a new segment.
    name: Option<String>,
    ha_enabled: Option<bool>,
    failure_threshold: Option<u32>,
    check_interval_ms: Option<u64>,
    evacuation_enabled: Option<bool>,
    minimum_healthy_percent: Option<u8>,
    power_on: Option<bool>,
    stop_grace_ms: Option<u64>,
    /// Whether the guests of a host that was shut down are recovered as soon as it reads Off.
    recover_after_shutdown: Option<bool>,
    /// rados:POOL, rados:USER@POOL, a shared directory, or off.
    storage_heartbeat: Option<String>,
    /// The Ceph cluster in which hosts are blocklisted: FSID, USER@FSID, or off.
    ceph_fencing: Option<String>,
    /// The shared directory for self-fencing, or off.
    watchdog_fencing: Option<String>,
    watchdog_lease_ms: Option<u64>,
    bmc_heartbeat: Option<bool>,
    /// Time between two checks of a guest for a hang; 0 leaves it to each agent's configuration.
    guest_check_interval_ms: Option<u64>,
    /// Such intervals after which a guest hangs; 0 leaves it to each agent's configuration.
    guest_check_threshold: Option<u32>,
    /// libvirt, nova or nova-shared-disks.
    instances: Option<String>,
    /// auto, reserved_host, auto_priority or rh_priority.
    method: Option<String>,
    /// Rules of a Nova segment, by the names that its recovery shows.
    rules: Option<BTreeMap<String, Value>>,
    /// All its reserved hosts.
    reserved_hosts: Option<Vec<String>>,
    /// The overcommit ratio times 100: 10 to 1000.
    overcommit_percent: Option<u32>,
    shared_storage: Option<Vec<String>>,
    /// The vCPU ratio times 100: 10 to 6400, or 0 for no limit.
    vcpu_percent: Option<u32>,
    /// How many hosts it should be able to lose: 0 to 8.
    tolerate: Option<u8>,
    /// How long a host must be stable before it gets its guests back by itself; 0 for never.
    restore_after_ms: Option<u64>,
    /// How the sources of those migrations reach the host.
    restore_uri: Option<String>,
    restore_tls: Option<bool>,
    /// An empty name leaves the location.
    location: Option<String>,
    /// The values to take from the location again: ha, failure-threshold and evacuation.
    #[serde(default)]
    inherit: Vec<String>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

fn named<T: Copy>(field: &str, choices: &[(&str, T)], name: &str) -> Result<T, Failure> {
    let found = choices.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
    found.ok_or_else(|| {
        invalid(field, format!("choose from {}", Vec::from_iter(choices.iter().map(|one| one.0)).join(", ")))
    })
}

impl SegmentRequest {
    fn patch(&self) -> Result<SegmentPatch, Failure> {
        let (enabled, failure_threshold) = (self.ha_enabled, self.failure_threshold);
        Ok(SegmentPatch {
            own: Inheritable { enabled, failure_threshold, evacuation_enabled: self.evacuation_enabled },
            inherit: self.inherit.iter().map(|name| named("inherit", &INHERITABLE, name)).collect::<Result<_, _>>()?,
            location: self.location.iter().find(|id| !id.is_empty()).map(|id| parse("location", id)).transpose()?,
            leave_location: self.location.as_deref() == Some(""),
            check_interval: self.check_interval_ms.map(Millis),
            minimum_healthy_percent: self.minimum_healthy_percent,
            power_on: self.power_on,
            stop_grace: self.stop_grace_ms.map(Millis),
            recover_after_shutdown: self.recover_after_shutdown,
            storage_heartbeat: self
                .storage_heartbeat
                .as_ref()
                .map(|place| parse("storageHeartbeat", place))
                .transpose()?,
            fencing: Added(FencingPatch {
                ceph: self.ceph_fencing.as_ref().map(|cluster| parse("cephFencing", cluster)).transpose()?,
                watchdog: self.watchdog_fencing.as_ref().map(|path| parse("watchdogFencing", path)).transpose()?,
                lease: self.watchdog_lease_ms.map(Millis),
                bmc_heartbeat: self.bmc_heartbeat,
            }),
            planning: Added(PlanningPatch {
                vcpu_percent: self.vcpu_percent,
                losses_wanted: self.tolerate,
                restore_after: self.restore_after_ms.map(Millis),
                restore_uri: self.restore_uri.clone(),
                restore_tls: self.restore_tls,
            }),
            guest_check_interval: self.guest_check_interval_ms.map(Millis),
            guest_check_threshold: self.guest_check_threshold,
            platform: self.instances.as_ref().map(|name| named("instances", &PLATFORMS, name)).transpose()?,
        })
    }

    fn values(&self) -> Result<SegmentValues, Failure> {
        let methods = RecoveryMethod::ALL.map(|method| (method.name(), method));
        let reserved =
            self.reserved_hosts.as_ref().map(|names| names.iter().map(|name| parse("reservedHosts", name)).collect());
        Ok(SegmentValues {
            policy: self.patch()?,
            overcommit_percent: self.overcommit_percent,
            shared_storage: self.shared_storage.clone(),
            method: self.method.as_ref().map(|name| named("method", &methods, name)).transpose()?,
            rules: RulesPatch(self.rules.clone().unwrap_or_default()),
            reserved_hosts: reserved.transpose()?,
        })
    }
}

pub(crate) async fn create(call: Call, given: SegmentRequest) -> Result<Outcome, Failure> {
    let id = parse("name", given.name.as_deref().unwrap_or_default())?;
    SegmentOperation::Create(given.values()?).run(&mut call.context(&given.reason), &id).await
}

pub(crate) async fn set(call: Call, given: SegmentRequest) -> Result<Outcome, Failure> {
    if given.name.is_some() {
        return Err(invalid("name", "a segment cannot be renamed"));
    }
    SegmentOperation::Set(given.values()?).run(&mut call.context(&given.reason), &call.path("segment")?).await
}

pub(crate) async fn delete(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    SegmentOperation::Delete.run(&mut call.context(&reason), &call.path("segment")?).await
}

/// A new location, or a change of one, in which what is left out stays.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LocationRequest {
    /// Only for a new location.
    name: Option<String>,
    ha_enabled: Option<bool>,
    failure_threshold: Option<u32>,
    evacuation_enabled: Option<bool>,
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

impl LocationRequest {
    fn values(&self) -> Inheritable {
        let Self { ha_enabled: enabled, failure_threshold, evacuation_enabled, .. } = *self;
        Inheritable { enabled, failure_threshold, evacuation_enabled }
    }
}

pub(crate) async fn create_location(call: Call, given: LocationRequest) -> Result<Outcome, Failure> {
    let id = parse("name", given.name.as_deref().unwrap_or_default())?;
    LocationOperation::Create(given.values()).run(&mut call.context(&given.reason), &id).await
}

pub(crate) async fn set_location(call: Call, given: LocationRequest) -> Result<Outcome, Failure> {
    if given.name.is_some() {
        return Err(invalid("name", "a location cannot be renamed"));
    }
    LocationOperation::Set(given.values()).run(&mut call.context(&given.reason), &call.path("location")?).await
}

pub(crate) async fn delete_location(call: Call, OptionalReason { reason }: OptionalReason) -> Result<Outcome, Failure> {
    LocationOperation::Delete.run(&mut call.context(&reason), &call.path("location")?).await
}
