//! The limits of a segment's values.
//!
//! A refusal is stored with its request's reply. Its text, and the order of the checks, must therefore be the same in
//! every release that supports a cluster version (S8).

use std::ops::RangeInclusive;

use crate::openstack::rules::Rules;
use crate::placement::LOSSES_MAX;
use crate::reply::Rejected;
use crate::segment::{Label, Segment};
use crate::store::HeartbeatSetting;
use crate::time::Millis;

/// A page of text fits. Anything longer was probably given by mistake.
const LABEL_BYTES_MAX: usize = 4096;

/// Nova's limit for a metadata key.
const KEY_BYTES_MAX: usize = 255;

/// Restarts are counted for an hour. With the pauses between them, no more than these fit into it.
const RESTART_ATTEMPTS_MAX: u32 = 10;

/// Outside this range a ratio is more likely a percentage or a typing error.
const OVERCOMMIT_PERCENT: RangeInclusive<u32> = 10..=1000;

/// Nova's default was 16 for many years.
const VCPU_PERCENT: RangeInclusive<u32> = 10..=6400;

/// A host that has just booted may still be mounting its storage.
const RESTORE_AFTER: RangeInclusive<Millis> = Millis(10_000)..=Millis(86_400_000);

/// Every file of a guest is compared with each declared path.
const SHARED_PATHS_MAX: usize = 64;

/// An agent restart needs seconds, and after a day nobody expects the host back.
const STOP_GRACE: RangeInclusive<Millis> = Millis(10_000)..=Millis(86_400_000);

/// `PATH_MAX` of Linux.
const PATH_BYTES_MAX: usize = 4096;

/// The key of a value in JSON, and why it is refused.
type InvalidValue = (&'static str, String);

/// Refuses a segment that has a value outside its limits.
pub(in crate::state) fn check(segment: &Segment) -> Result<(), Rejected> {
    if let Some((_key, why)) = segment.invalid_value() {
        return Err(Rejected::Invalid(why));
    }
    check_label(&segment.label)
}

impl Segment {
    /// Returns the first value that breaks a rule, by its key in JSON, and why it is refused.
    pub fn invalid_value(&self) -> Option<InvalidValue> {
        invalid_policy(self)
            .or_else(|| invalid_rules(self))
            .or_else(|| invalid_placement(self))
            .or_else(|| invalid_planning(self))
            .or_else(|| self.policy.fencing.invalid_value())
            .or_else(|| self.policy.guest_checks.invalid_value())
            .or_else(|| invalid_evacuation_limits(self))
            .or_else(|| self.policy.reactions.invalid_value(self.platform.is_nova(), self.policy.fencing.bmc_heartbeat))
    }
}

fn invalid_policy(segment: &Segment) -> Option<InvalidValue> {
    if segment.failure_threshold == 0 || segment.check_interval.0 < 50 {
        let why = "a segment needs a failure threshold of at least 1 and a check interval of at least 50 ms";
        let key = if segment.failure_threshold == 0 { "failureThreshold" } else { "checkIntervalMs" };
        return Some((key, why.into()));
    }
    if !STOP_GRACE.contains(&segment.policy.stop_grace) {
        return Some(("stopGraceMs", "the stop grace is a time from 10 s to 24 h".into()));
    }
    // The parser holds the rules for this value, and a command may carry one that was never parsed.
    if let Err(why) = segment.policy.storage_heartbeat.to_string().parse::<HeartbeatSetting>() {
        return Some(("storageHeartbeat", why));
    }
    if *segment.policy.protect_all && segment.platform.is_nova() {
        let why = format!(
            "segment {0} is Nova's, so its recovery rules say which servers are protected; see 'quorumfence segment \
             recovery {0} --help'",
            segment.id
        );
        return Some(("protectAll", why));
    }
    if segment.minimum_healthy_percent > 100 {
        return Some(("minimumHealthyPercent", "the minimum healthy share is a percentage from 0 to 100".into()));
    }
    None
}

fn invalid_rules(segment: &Segment) -> Option<InvalidValue> {
    let rules = &segment.rules;
    if !segment.platform.is_nova() && *rules != Rules::default() {
        let why = format!("these rules are for Nova, and the instances of segment {} are libvirt's", segment.id);
        return Some(("rules", why));
    }
    if rules.max_restart_attempts > RESTART_ATTEMPTS_MAX {
        return Some(("rules", format!("max_restart_attempts is a number from 0 to {RESTART_ATTEMPTS_MAX}")));
    }
    if !is_metadata_key(&rules.metadata_key) || !is_metadata_key(&rules.restart_metadata_key) {
        let why = format!("no server can have this key: Nova takes 1 to {KEY_BYTES_MAX} letters, digits and '-_:. '");
        return Some(("rules", why));
    }
    None
}

fn invalid_evacuation_limits(segment: &Segment) -> Option<InvalidValue> {
    let limits = &segment.policy.evacuations;
    if !segment.platform.is_nova() && !limits.is_unset() {
        let key = if limits.at_once == 0 { "evacuationTimeoutMs" } else { "evacuationsAtOnce" };
        return Some((
            key,
            format!("that limit is for Nova, and the instances of segment {} are libvirt's", segment.id),
        ));
    }
    limits.invalid_value()
}

fn is_metadata_key(key: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len())
        && key.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_:. ".contains(letter))
}

pub(super) fn invalid_placement(segment: &Segment) -> Option<InvalidValue> {
    let placement = &segment.placement;
    let paths = &placement.shared_storage;
    if segment.platform.is_nova() && !placement.is_unset() {
        let id = &segment.id;
        let key = if paths.is_empty() { "overcommitPercent" } else { "sharedStorage" };
        let why = format!("Nova places the instances of segment {id}; overcommit and shared storage are for libvirt");
        return Some((key, why));
    }
    if !OVERCOMMIT_PERCENT.contains(&placement.overcommit_percent) {
        return Some(("overcommitPercent", "the overcommit ratio is a number from 0.1 to 10".into()));
    }
    if paths.len() > SHARED_PATHS_MAX || paths.iter().any(|path| path.len() > PATH_BYTES_MAX) {
        let why = format!(
            "a segment has at most {SHARED_PATHS_MAX} shared paths of {PATH_BYTES_MAX} bytes; name a common parent"
        );
        return Some(("sharedStorage", why));
    }
    if let Some(path) = paths.iter().find(|path| !is_plain_absolute_path(path)) {
        let why =
            format!("{path:?} cannot be shared storage; give an absolute path below '/' without '..', such as /srv/vm");
        return Some(("sharedStorage", why));
    }
    None
}

fn is_plain_absolute_path(path: &str) -> bool {
    let Some(below_root) = path.strip_prefix('/') else {
        return false;
    };
    below_root.split('/').all(|part| !matches!(part, "" | "." | "..")) && !path.contains(char::is_control)
}

fn invalid_planning(segment: &Segment) -> Option<InvalidValue> {
    let planning = &segment.policy.planning;
    if segment.platform.is_nova() && !planning.is_unset() {
        let id = &segment.id;
        let why = format!(
            "Nova places the instances of segment {id}; the vCPU ratio, the losses to tolerate and restores are for libvirt"
        );
        return Some(("instances", why));
    }
    if planning.vcpu_percent != 0 && !VCPU_PERCENT.contains(&planning.vcpu_percent) {
        return Some(("vcpuPercent", "the vCPU ratio is off, or a number from 0.1 to 64".into()));
    }
    if usize::from(planning.losses_wanted) > LOSSES_MAX {
        return Some(("tolerate", format!("the losses to tolerate are a number from 0 to {LOSSES_MAX}")));
    }
    if planning.restore_after != Millis::ZERO && !RESTORE_AFTER.contains(&planning.restore_after) {
        return Some(("restoreAfterMs", "the wait before a restore is off, or a time from 10 s to 24 h".into()));
    }
    if let Some((_key, why)) = planning.restore_options().invalid_value() {
        return Some(("restoreUri", why));
    }
    None
}

pub(super) fn check_label(label: &Label) -> Result<(), Rejected> {
    let alias = label.alias.name.as_deref().unwrap_or_default();
    let bytes = label.kind.len() + label.text.len() + alias.len();
    if bytes > LABEL_BYTES_MAX {
        let why = format!("{bytes} bytes are to be written on it, and {LABEL_BYTES_MAX} fit");
        return Err(Rejected::Invalid(why));
    }
    Ok(())
}
