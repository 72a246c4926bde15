//! Segments as the command line shows them.

use std::collections::BTreeMap;

use quorumfence_machine::{LocationId, Platform, PolicyField, Segment, SegmentId};
use serde::Serialize;
use utoipa::ToSchema;

use super::super::output::Printed;
use super::host::threshold;
use super::{dash, switch};
use crate::output::columns::{Column, Listed};

/// The values that a segment can inherit, by the names of their options.
pub const INHERITABLE: [(&str, PolicyField); 3] = [
    ("ha", PolicyField::Enabled),
    ("failure-threshold", PolicyField::FailureThreshold),
    ("evacuation", PolicyField::Evacuation),
];

/// One segment.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SegmentView {
    #[schema(value_type = String)]
    pub name: SegmentId,
    pub failure_threshold: u32,
    pub check_interval_ms: u64,
    pub evacuation_enabled: bool,
    pub method: &'static str,
    pub minimum_healthy_percent: u8,
    pub instances: &'static str,
    pub overcommit_percent: u32,
    pub shared_storage: Vec<String>,
    pub ha_enabled: bool,
    pub power_on: bool,
    pub stop_grace_ms: u64,
    pub storage_heartbeat: String,
    pub recover_after_shutdown: bool,
    /// The vCPU ratio times 100. This and the following values are left out while they are off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vcpu_percent: Option<u32>,
    /// How many hosts it should be able to lose.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<u8>,
    /// How long a host must be stable before it gets its guests back by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_uri: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_tls: Option<bool>,
    /// The Ceph cluster in which its hosts are blocklisted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ceph_fencing: Option<String>,
    /// The directory of its watchdogs' mailboxes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watchdog_fencing: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watchdog_lease_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bmc_heartbeat: Option<bool>,
    /// Time between two checks of a guest. This and the next are left out while the agents' own values apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guest_check_interval_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guest_check_threshold: Option<u32>,
    #[schema(value_type = Option<String>)]
    pub location: Option<LocationId>,
    /// The values that come from the location.
    pub inherited: Vec<&'static str>,
}

impl Printed for SegmentView {
    const KIND: &'static str = "Segment";
}

impl From<Segment> for SegmentView {
    fn from(segment: Segment) -> Self {
        let policy = segment.policy.0;
        let inherited =
            INHERITABLE.iter().filter(|(_, field)| policy.location.is_some() && !policy.own.contains(field));
        let planning = &policy.planning;
        let restores = planning.restore_after.0 > 0;
        let fencing = &policy.fencing;
        Self {
            ceph_fencing: fencing.ceph.0.as_ref().map(ToString::to_string),
            watchdog_fencing: fencing.watchdog.0.clone(),
            watchdog_lease_ms: fencing.watchdog.0.as_ref().map(|_| fencing.lease.0),
            bmc_heartbeat: fencing.bmc_heartbeat.then_some(true),
            guest_check_interval_ms: Some(policy.guest_checks.interval.0).filter(|time| *time > 0),
            guest_check_threshold: Some(policy.guest_checks.threshold).filter(|count| *count > 0),
            vcpu_percent: Some(planning.vcpu_percent).filter(|percent| *percent > 0),
            tolerate: Some(planning.losses_wanted).filter(|losses| *losses > 0),
            restore_after_ms: restores.then_some(planning.restore_after.0),
            restore_uri: restores.then(|| planning.restore_options().uri),
            restore_tls: restores.then_some(planning.restore_tls),
            inherited: inherited.map(|(name, _)| *name).collect(),
            ha_enabled: policy.enabled,
            power_on: policy.power_on,
            stop_grace_ms: policy.stop_grace.0,
            storage_heartbeat: policy.storage_heartbeat.to_string(),
            recover_after_shutdown: *policy.recover_after_shutdown,
            location: policy.location,
            name: segment.id,
            failure_threshold: segment.failure_threshold,
            check_interval_ms: segment.check_interval.0,
            evacuation_enabled: segment.evacuation_enabled,
            method: segment.method.name(),
            minimum_healthy_percent: segment.minimum_healthy_percent,
            overcommit_percent: segment.placement.overcommit_percent,
            shared_storage: Vec::from_iter(segment.placement.0.shared_storage),
            instances: match segment.platform {
                Platform::Libvirt => "libvirt",
                Platform::Nova => "nova",
                Platform::NovaSharedDisks => "nova-shared-disks",
            },
        }
    }
}

impl Listed for SegmentView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("SEGMENT", |segment| segment.name.to_string()),
        Column::new("THRESHOLD", |segment| segment.failure_threshold.to_string()),
        Column::new("INTERVAL", |segment| threshold(segment.check_interval_ms)),
        Column::new("EVACUATION", |segment| switch(segment.evacuation_enabled)),
        Column::new("METHOD", |segment| segment.method.to_string()),
        Column::new("KEEPS HEALTHY", |segment| format!("{} %", segment.minimum_healthy_percent)),
        Column::new("HA", |segment| switch(segment.ha_enabled)),
        Column::new("POWER ON", |segment| switch(segment.power_on)),
        Column::new("GRACE", |segment| threshold(segment.stop_grace_ms)),
        Column::new("LOCATION", |segment| dash(segment.location.as_ref())),
        Column::new("INHERITED", |segment| dash(Some(segment.inherited.join(",")).filter(|names| !names.is_empty()))),
        Column::wide("INSTANCES", |segment| segment.instances.to_string()),
        Column::wide("OVERCOMMIT", |segment| (f64::from(segment.overcommit_percent) / 100.0).to_string()),
        Column::wide("SHARED STORAGE", |segment| {
            dash(Some(segment.shared_storage.join(", ")).filter(|paths| !paths.is_empty()))
        }),
        Column::wide("STORAGE HEARTBEAT", |segment| segment.storage_heartbeat.clone()),
        Column::wide("RECOVER AFTER SHUTDOWN", |segment| switch(segment.recover_after_shutdown)),
        Column::wide("VCPU RATIO", |segment| dash(segment.vcpu_percent.map(|percent| f64::from(percent) / 100.0))),
        Column::wide("TOLERATE", |segment| dash(segment.tolerate)),
        Column::wide("RESTORE AFTER", |segment| dash(segment.restore_after_ms.map(threshold))),
        Column::wide("CEPH FENCING", |segment| dash(segment.ceph_fencing.as_ref())),
        Column::wide("WATCHDOG FENCING", |segment| dash(segment.watchdog_fencing.as_ref())),
        Column::wide("LEASE", |segment| dash(segment.watchdog_lease_ms.map(threshold))),
        Column::wide("BMC HEARTBEAT", |segment| switch(segment.bmc_heartbeat.is_some())),
        Column::wide("GUEST INTERVAL", |segment| dash(segment.guest_check_interval_ms.map(threshold))),
        Column::wide("GUEST THRESHOLD", |segment| dash(segment.guest_check_threshold)),
    ];
    const NONE: &'static str = "No segment exists; 'quorumfence segment create NAME' makes one.";
}

/// A segment's current recovery method and rules.
#[derive(Debug, Serialize, ToSchema)]
pub struct RecoveryRulesView {
    #[schema(value_type = String)]
    pub segment: SegmentId,
    pub method: &'static str,
    /// Empty where the instances are not Nova's.
    pub rules: BTreeMap<&'static str, String>,
}

impl Printed for RecoveryRulesView {
    const KIND: &'static str = "SegmentRecovery";
}

impl From<Segment> for RecoveryRulesView {
    fn from(segment: Segment) -> Self {
        let rules: BTreeMap<_, _> = segment.rules.named().into_iter().filter(|_| segment.platform.is_nova()).collect();
        Self { segment: segment.id, method: segment.method.name(), rules }
    }
}
