//! Conversions of segments.

use quorumfence_machine::{Added, Alias, Change, Label, Millis, Platform, RequestId, Rules, Segment, WallMillis};

use super::{Error, Problem, byte, name, number, optional, plain_enum, uuid};
use crate::pb;

plain_enum!(RecoveryMethod { Auto, ReservedHost, AutoPriority, RhPriority });

impl From<Segment> for pb::Segment {
    fn from(segment: Segment) -> Self {
        let Segment {
            id,
            failure_threshold,
            check_interval,
            evacuation_enabled,
            method,
            minimum_healthy_percent,
            label,
            platform,
            rules,
            placement,
            policy,
        } = segment;
        Self {
            id: id.into(),
            failure_threshold,
            check_interval_ms: check_interval.0,
            evacuation_enabled,
            method: pb::RecoveryMethod::from(method).into(),
            minimum_healthy_percent: minimum_healthy_percent.into(),
            label: label_message(label),
            platform: pb::Platform::from(platform).into(),
            rules: (rules != Rules::default()).then(|| rules.into()),
            placement: placement.into_set().map(Into::into),
            policy: policy.into_set().map(Into::into),
        }
    }
}

impl TryFrom<pb::Segment> for Segment {
    type Error = Error;
    fn try_from(message: pb::Segment) -> Result<Self, Error> {
        Ok(Self {
            id: name(message.id, "id")?,
            failure_threshold: message.failure_threshold,
            check_interval: Millis(message.check_interval_ms),
            evacuation_enabled: message.evacuation_enabled,
            method: number::<pb::RecoveryMethod, _>(message.method, "method")?,
            placement: Added(optional(message.placement, "placement")?.unwrap_or_default()),
            minimum_healthy_percent: byte(message.minimum_healthy_percent, "minimum_healthy_percent")?,
            label: label(message.label)?,
            policy: Added(optional(message.policy, "policy")?.unwrap_or_default()),
            platform: platform(message.platform)?,
            rules: message.rules.map_or_else(Rules::default, Into::into),
        })
    }
}

impl From<Rules> for pb::Rules {
    fn from(rules: Rules) -> Self {
        let usual = Rules::default();
        Self {
            evacuate_all_instances: rules.evacuate_all_instances,
            metadata_key: rules.metadata_key,
            ignore_instances_in_error_state: rules.ignore_instances_in_error_state,
            add_reserved_host_to_aggregate: rules.add_reserved_host_to_aggregate,
            ask_images_and_aggregates: rules.ask_images_and_aggregates,
            return_hosts: rules.return_hosts,
            disable_stopped_compute: rules.disable_stopped_compute,
            restart_instances: rules.restart_instances,
            restore_states: rules.restore_states,
            rebuild_local_disks: rules.rebuild_local_disks,
            process_all_instances: rules.process_all_instances,
            restart_metadata_key: Some(rules.restart_metadata_key).filter(|key| *key != usual.restart_metadata_key),
            max_restart_attempts: Some(rules.max_restart_attempts).filter(|max| *max != usual.max_restart_attempts),
        }
    }
}

impl From<pb::Rules> for Rules {
    fn from(rules: pb::Rules) -> Self {
        let usual = Self::default();
        Self {
            evacuate_all_instances: rules.evacuate_all_instances,
            metadata_key: rules.metadata_key,
            ignore_instances_in_error_state: rules.ignore_instances_in_error_state,
            add_reserved_host_to_aggregate: rules.add_reserved_host_to_aggregate,
            ask_images_and_aggregates: rules.ask_images_and_aggregates,
            return_hosts: rules.return_hosts,
            disable_stopped_compute: rules.disable_stopped_compute,
            restart_instances: rules.restart_instances,
            restore_states: rules.restore_states,
            rebuild_local_disks: rules.rebuild_local_disks,
            process_all_instances: rules.process_all_instances,
            restart_metadata_key: rules.restart_metadata_key.unwrap_or(usual.restart_metadata_key),
            max_restart_attempts: rules.max_restart_attempts.unwrap_or(usual.max_restart_attempts),
        }
    }
}

impl TryFrom<pb::SegmentRecovery> for Change {
    type Error = Error;
    fn try_from(message: pb::SegmentRecovery) -> Result<Self, Error> {
        Ok(Self::SegmentRecovery {
            segment: name(message.segment, "segment")?,
            method: message.method.map(|method| number::<pb::RecoveryMethod, _>(method, "method")).transpose()?,
            rules: message.rules.map(Into::into),
        })
    }
}

/// Libvirt is number 0, as in segments that are older than the choice.
impl From<Platform> for pb::Platform {
    fn from(platform: Platform) -> Self {
        match platform {
            Platform::Libvirt => Self::Unspecified,
            Platform::Nova => Self::Nova,
            Platform::NovaSharedDisks => Self::NovaSharedDisks,
        }
    }
}

pub(super) fn platform(number: i32) -> Result<Platform, Error> {
    let known = pb::Platform::try_from(number);
    let known = known.map_err(|_| Error::new("platform", Problem::UnknownNumber(number)))?;
    Ok(match known {
        pb::Platform::Unspecified => Platform::Libvirt,
        pb::Platform::Nova => Platform::Nova,
        pb::Platform::NovaSharedDisks => Platform::NovaSharedDisks,
    })
}

/// Returns a label, or `None` for an empty one, which is how older records encode it.
pub fn label_message(label: Label) -> Option<pb::Label> {
    let Label { kind, text, made, changed, alias: Added(Alias { name, imported }) } = label.clone();
    let message = pb::Label {
        kind,
        text,
        made_ms: made.0,
        changed_ms: changed.map(|at| at.0),
        alias: name,
        imported_uuid: imported.map(|(uuid, _)| uuid.0.into()),
        imported_number: imported.map_or(0, |(_, number)| number),
    };
    (label != Label::default()).then_some(message)
}

/// Reads a label; a missing one is empty.
pub fn label(message: Option<pb::Label>) -> Result<Label, Error> {
    let Some(message) = message else { return Ok(Label::default()) };
    let imported = message.imported_uuid.map(|bytes| uuid(bytes, "imported_uuid")).transpose()?;
    let imported = imported.map(|bytes| (RequestId(bytes), message.imported_number));
    Ok(Label {
        kind: message.kind,
        text: message.text,
        made: WallMillis(message.made_ms),
        changed: message.changed_ms.map(WallMillis),
        alias: Added(Alias { name: message.alias, imported }),
    })
}
