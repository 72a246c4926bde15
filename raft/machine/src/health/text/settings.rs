//! Texts about the settings of segments and locations, and about integrations.

use std::collections::BTreeSet;
use std::fmt;

use crate::definitions::SegmentDefinitions;
use crate::fallback::FencingOptions;
use crate::guest::Placement;
use crate::integration::{IntegrationChange, IntegrationEvent};
use crate::location::{LocationPolicy, PolicyChange, PolicyEvent};
use crate::openstack::rules::Rules;
use crate::placement::{PlacementChange, Planning};
use crate::segment::Segment;
use crate::switches::SegmentSwitches;
use crate::time::Millis;

impl fmt::Display for PolicyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Segment { segment, .. } | Self::Definitions { segment, .. } | Self::Switches { segment, .. } => {
                write!(f, "change segment {segment}")
            }
            Self::LocationCreate(location) => write!(f, "create location {}", location.id),
            Self::Location { location, .. } => write!(f, "change location {location}"),
            Self::LocationDelete(location) => write!(f, "delete location {location}"),
        }
    }
}

impl fmt::Display for PolicyEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Segment(segment) => {
                write!(f, "segment {} changed: {}", segment.id, describe_segment(segment, |time| time.to_string()))
            }
            Self::Location(LocationPolicy { id, enabled, failure_threshold, evacuation_enabled }) => {
                let ha = switch(*enabled);
                let evacuation = switch(*evacuation_enabled);
                write!(f, "location {id} has HA {ha}, failure threshold {failure_threshold}, evacuation {evacuation}")
            }
            Self::LocationDeleted(location) => write!(f, "location {location} deleted"),
            Self::Rule { rule, text } => write!(f, "rule {} set: {text}", rule.id),
            Self::Definitions(SegmentDefinitions { segment, options }) => {
                let leftovers = if options.set_aside { "sets leftovers aside" } else { "keeps leftovers listed" };
                let records = if options.move_snapshots { "moves" } else { "does not move" };
                write!(f, "segment {segment} {leftovers}, and {records} snapshot records")
            }
            Self::Switches(switches) => switches.fmt(f),
            Self::RuleDeleted(rule) => write!(f, "rule {rule} deleted"),
        }
    }
}

fn switch(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

/// Lists a segment's main settings, and those of the others that are set. `time` writes a duration.
pub(super) fn describe_segment(segment: &Segment, time: fn(Millis) -> String) -> String {
    let policy = &segment.policy;
    let mut parts = vec![
        format!("HA {}", switch(policy.enabled)),
        format!("{} checks of {}", segment.failure_threshold, time(segment.check_interval)),
        format!("evacuation {}", switch(segment.evacuation_enabled)),
        format!("minimum healthy {} %", segment.minimum_healthy_percent),
        format!("power-on {}", switch(policy.power_on)),
        format!("stop grace {}", time(policy.stop_grace)),
    ];
    if !policy.storage_heartbeat.is_unset() {
        parts.push(format!("storage heartbeats in {}", *policy.storage_heartbeat));
    }
    if !policy.announce.is_on {
        parts.push("announcements off".into());
    }
    if *policy.recover_after_shutdown {
        parts.push("recovery after a shutdown on".into());
    }
    if policy.guest_checks.interval != Millis::ZERO {
        parts.push(format!("guest checks every {}", time(policy.guest_checks.interval)));
    }
    if policy.guest_checks.threshold != 0 {
        parts.push(format!("a guest hangs after {} checks", policy.guest_checks.threshold));
    }
    if policy.evacuations.at_once != 0 {
        parts.push(format!("{} evacuations at once", policy.evacuations.at_once));
    }
    if policy.evacuations.timeout != Millis::ZERO {
        parts.push(format!("an evacuation may take {}", time(policy.evacuations.timeout)));
    }
    if !policy.reactions.is_unset() {
        parts.push(format!("recovery from {} after {}", policy.reactions.failures, time(policy.reactions.wait)));
    }
    if *policy.protect_all {
        parts.push("all guests protected".into());
    }
    let location = policy.location.as_ref().map(|location| format!(", location {location}")).unwrap_or_default();
    format!("{}{}{}{location}", parts.join(", "), *policy.planning, describe_fencing(&policy.fencing, time))
}

/// Lists what is switched on, each after a comma.
fn describe_fencing(options: &FencingOptions, time: fn(Millis) -> String) -> String {
    let mut parts = Vec::new();
    if let Some(access) = &options.ceph.0 {
        parts.push(format!(", Ceph fencing in {access}"));
    }
    if let Some(directory) = &options.watchdog.0 {
        parts.push(format!(", self-fencing with mailboxes in {directory} and a lease of {}", time(options.lease)));
    }
    if options.bmc_heartbeat {
        parts.push(", BMC timer on".into());
    }
    parts.concat()
}

impl fmt::Display for SegmentSwitches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_switches(self, |time| time.to_string()))
    }
}

pub(super) fn describe_switches(switches: &SegmentSwitches, time: fn(Millis) -> String) -> String {
    let mut names = Vec::from_iter(switches.on.iter().map(ToString::to_string));
    if let Some(key) = &switches.failure_domain.0 {
        names.push(format!("the failure domain {key}"));
    }
    if let Some(limit) = switches.migrate_at_reboot.into_set() {
        names.push(format!("migrations for up to {} before a reboot", time(limit)));
    }
    if names.is_empty() {
        return format!("segment {} has no recovery switch on", switches.segment);
    }
    format!("segment {} recovers with {}", switches.segment, names.join(", "))
}

impl Placement {
    /// Describes the given parts of a placement, with the ratio as operators type it.
    pub fn describe(overcommit_percent: Option<u32>, shared_storage: Option<&BTreeSet<String>>) -> String {
        let mut parts = Vec::new();
        if let Some(percent) = overcommit_percent {
            parts.push(format!("overcommit {}.{:02}", percent / 100, percent % 100));
        }
        if let Some(paths) = shared_storage {
            let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
            if paths.is_empty() {
                parts.push("no declared shared storage".into());
            } else {
                parts.push(format!("shared storage {}", paths.join(" and ")));
            }
        }
        parts.join(", ")
    }
}

/// Writes each setting that is on, with a comma before it.
impl fmt::Display for Planning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.vcpu_percent > 0 {
            write!(f, ", vCPU ratio {}.{:02}", self.vcpu_percent / 100, self.vcpu_percent % 100)?;
        }
        if self.losses_wanted > 0 {
            write!(f, ", {} host loss(es) to be tolerated", self.losses_wanted)?;
        }
        if self.restore_after > Millis::ZERO {
            let uri = self.restore_options().uri;
            let tls = if self.restore_tls { " with TLS" } else { "" };
            write!(f, ", guests go back after {} s by {uri}{tls}", self.restore_after.0 / 1000)?;
        }
        Ok(())
    }
}

impl fmt::Display for PlacementChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RuleSet(rule) => write!(f, "set rule {}", rule.id),
            Self::RuleDelete(rule) => write!(f, "delete rule {rule}"),
            Self::Labels { host, .. } => write!(f, "set the labels of host {host}"),
            Self::Relocate { host, kind, .. } => write!(f, "begin the {} of host {host}", kind.noun()),
            Self::RelocationCancel(host) => write!(f, "cancel the drain or restore of host {host}"),
            Self::RelocationStep { host, .. } => write!(f, "go on with the drain or restore of host {host}"),
            Self::Queue(guests) => write!(f, "queue the starts of {} guest(s)", guests.len()),
            Self::Gates(rules) => write!(f, "update {} start order(s)", rules.len()),
        }
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unusual: Vec<String> = self.unusual().map(|(name, value)| format!("{name}={value}")).collect();
        if unusual.is_empty() { f.write_str("the usual rules") } else { f.write_str(&unusual.join(", ")) }
    }
}

/// What is switched on, each after a comma.
impl fmt::Display for FencingOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_fencing(self, |time| time.to_string()))
    }
}

impl fmt::Display for IntegrationChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenCreate(token) => write!(f, "create API token {}", token.id),
            Self::TokenRevoke(id) => write!(f, "revoke API token {id}"),
            Self::TargetSet(target) => write!(f, "set notification target {}", target.id),
            Self::TargetRemove(id) => write!(f, "remove notification target {id}"),
            Self::Delivered { target, through } => write!(f, "record that {target} has the events up to {through}"),
            Self::Progress { target, .. } => write!(f, "record which events the recipients of {target} have"),
            Self::LoginEnd(end) => write!(f, "end a login of {}", end.user),
        }
    }
}

impl fmt::Display for IntegrationEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TokenCreated { token, read_only: true } => write!(f, "read-only API token {token} created"),
            Self::TokenCreated { token, read_only: false } => write!(f, "operator API token {token} created"),
            Self::TokenRevoked(token) => write!(f, "API token {token} revoked"),
            Self::TargetSet { target, destination } => write!(f, "notification target {target} sends to {destination}"),
            Self::TargetRemoved(target) => write!(f, "notification target {target} removed"),
        }
    }
}
