//! The cluster versions that the values of segments and locations need.

use super::{Version, if_changed, if_set, newest};
use crate::fallback::{FencingOptions, FencingPatch};
use crate::guest::Placement;
use crate::location::{Inheritable, LocationPolicy, PolicyChange, SegmentPatch, SegmentPolicy};
use crate::monitor::GuestCheckTiming;
use crate::openstack::rules::Rules;
use crate::placement::{Planning, PlanningPatch};
use crate::segment::{Label, RecoveryMethod, Segment};

pub(super) fn of_segment(segment: &Segment) -> Version {
    let Segment {
        id: _,
        failure_threshold: _,
        check_interval: _,
        evacuation_enabled: _,
        method,
        minimum_healthy_percent: _,
        label,
        platform,
        rules,
        placement,
        policy,
    } = segment;
    newest([
        if_set(platform, Version(2)),
        if_changed(method, &RecoveryMethod::Auto, Version(2)),
        of_label(label),
        of_rules(rules),
        of_placement(placement),
        of_policy(policy),
    ])
}

pub(super) fn of_label(label: &Label) -> Version {
    let Label { kind, text, made, changed, alias } = label;
    newest([
        if_set(kind, Version(2)),
        if_set(text, Version(2)),
        if_set(made, Version(2)),
        if_set(changed, Version(2)),
        if_set(alias, Version::REPLACES_MASAKARI),
    ])
}

pub(super) fn of_rules(rules: &Rules) -> Version {
    let Rules {
        evacuate_all_instances: _,
        metadata_key: _,
        ask_images_and_aggregates: _,
        ignore_instances_in_error_state: _,
        add_reserved_host_to_aggregate: _,
        return_hosts: _,
        disable_stopped_compute: _,
        restart_instances: _,
        process_all_instances: _,
        restart_metadata_key: _,
        max_restart_attempts: _,
        restore_states,
        rebuild_local_disks,
    } = rules;
    newest([
        if_set(restore_states, Version::REPLACES_MASAKARI),
        if_set(rebuild_local_disks, Version::REPLACES_MASAKARI),
    ])
}

fn of_placement(placement: &Placement) -> Version {
    let Placement { overcommit_percent, shared_storage } = placement;
    let default = Placement::default();
    newest([
        if_changed(overcommit_percent, &default.overcommit_percent, Version::GUARDS_GUESTS),
        if_set(shared_storage, Version::GUARDS_GUESTS),
    ])
}

fn of_policy(policy: &SegmentPolicy) -> Version {
    let SegmentPolicy {
        enabled,
        location,
        own,
        power_on,
        stop_grace,
        storage_heartbeat,
        recover_after_shutdown,
        announce,
        planning,
        fencing,
        guest_checks,
        evacuations,
        reactions,
        protect_all,
    } = policy;
    let default = SegmentPolicy::default();
    newest([
        if_changed(enabled, &default.enabled, Version::PROTECTS_HOSTS),
        if_set(location, Version::PROTECTS_HOSTS),
        if_set(own, Version::PROTECTS_HOSTS),
        if_set(power_on, Version::PROTECTS_HOSTS),
        if_changed(stop_grace, &default.stop_grace, Version::PROTECTS_HOSTS),
        if_set(storage_heartbeat, Version::IDENTIFIES_STORAGE),
        if_set(announce, Version::ASKS_TARGETS),
        if_set(recover_after_shutdown, Version::RECORDS_GUESTS),
        if_set(evacuations, Version::FINISHES_EVACUATIONS),
        if_set(reactions, Version::HAS_REACTIONS),
        if_set(protect_all, Version::OFFERS_CHOICES),
        of_planning(planning),
        of_fencing(fencing),
        of_guest_checks(guest_checks),
    ])
}

fn of_planning(planning: &Planning) -> Version {
    let Planning { vcpu_percent, losses_wanted, restore_after, restore_uri, restore_tls } = planning;
    newest([
        if_set(vcpu_percent, Version::PLANS_PLACEMENT),
        if_set(losses_wanted, Version::PLANS_PLACEMENT),
        if_set(restore_after, Version::PLANS_PLACEMENT),
        if_set(restore_uri, Version::PLANS_PLACEMENT),
        if_set(restore_tls, Version::PLANS_PLACEMENT),
    ])
}

fn of_fencing(fencing: &FencingOptions) -> Version {
    let FencingOptions { ceph, watchdog, lease, bmc_heartbeat } = fencing;
    let default = FencingOptions::default();
    newest([
        if_set(ceph, Version::HAS_FALLBACKS),
        if_set(watchdog, Version::HAS_FALLBACKS),
        if_changed(lease, &default.lease, Version::HAS_FALLBACKS),
        if_set(bmc_heartbeat, Version::HAS_FALLBACKS),
    ])
}

fn of_guest_checks(timing: &GuestCheckTiming) -> Version {
    let GuestCheckTiming { interval, threshold } = timing;
    newest([if_set(interval, Version::TUNES_MONITORS), if_set(threshold, Version::TUNES_MONITORS)])
}

pub(super) fn of_policy_change(change: &PolicyChange) -> Version {
    match change {
        PolicyChange::Segment { segment: _, patch } => of_patch(patch),
        PolicyChange::Definitions { segment: _, patch: _ } => Version::GUARDS_DISKS,
        PolicyChange::Switches { segment: _, patch: _ } => Version::HAS_SWITCHES,
        PolicyChange::Location { location: _, patch } => of_inheritable(patch),
        PolicyChange::LocationCreate(LocationPolicy {
            id: _,
            enabled: _,
            failure_threshold: _,
            evacuation_enabled: _,
        })
        | PolicyChange::LocationDelete(_) => Version::PROTECTS_HOSTS,
    }
}

fn of_inheritable(values: &Inheritable) -> Version {
    let Inheritable { enabled: _, failure_threshold: _, evacuation_enabled: _ } = values;
    Version::PROTECTS_HOSTS
}

/// A patch needs the version of each option that it names, even if it only switches that option off.
fn of_patch(patch: &SegmentPatch) -> Version {
    let SegmentPatch {
        own,
        inherit: _,
        location: _,
        leave_location: _,
        check_interval: _,
        minimum_healthy_percent: _,
        power_on: _,
        stop_grace: _,
        platform: _,
        storage_heartbeat,
        recover_after_shutdown,
        announce,
        planning,
        fencing,
        guest_check_interval,
        guest_check_threshold,
        evacuations,
        reactions,
        protect_all,
    } = patch;
    newest([
        Version::PROTECTS_HOSTS,
        if_set(storage_heartbeat, Version::IDENTIFIES_STORAGE),
        if_set(announce, Version::ASKS_TARGETS),
        if_set(recover_after_shutdown, Version::RECORDS_GUESTS),
        if_set(guest_check_interval, Version::TUNES_MONITORS),
        if_set(guest_check_threshold, Version::TUNES_MONITORS),
        if_set(evacuations, Version::FINISHES_EVACUATIONS),
        if_set(reactions, Version::HAS_REACTIONS),
        if_set(protect_all, Version::OFFERS_CHOICES),
        of_inheritable(own),
        of_planning_patch(planning),
        of_fencing_patch(fencing),
    ])
}

fn of_planning_patch(patch: &PlanningPatch) -> Version {
    let PlanningPatch { vcpu_percent, losses_wanted, restore_after, restore_uri, restore_tls } = patch;
    newest([
        if_set(vcpu_percent, Version::PLANS_PLACEMENT),
        if_set(losses_wanted, Version::PLANS_PLACEMENT),
        if_set(restore_after, Version::PLANS_PLACEMENT),
        if_set(restore_uri, Version::PLANS_PLACEMENT),
        if_set(restore_tls, Version::PLANS_PLACEMENT),
    ])
}

fn of_fencing_patch(patch: &FencingPatch) -> Version {
    let FencingPatch { ceph, watchdog, lease, bmc_heartbeat } = patch;
    newest([
        if_set(ceph, Version::HAS_FALLBACKS),
        if_set(watchdog, Version::HAS_FALLBACKS),
        if_set(lease, Version::HAS_FALLBACKS),
        if_set(bmc_heartbeat, Version::HAS_FALLBACKS),
    ])
}
