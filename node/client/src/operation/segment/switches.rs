//! The recovery switches among a segment's rules. They have a log entry of their own.

use quorumfence_machine::switches::{DomainKey, RecoverySwitch, SwitchPatch};
use quorumfence_machine::{Change, Millis, Platform, PolicyChange, Segment, SegmentId, Version};

use super::RulesPatch;
use crate::client::Client;
use crate::operation::read;
use crate::{Exit, Failure, duration};

impl RulesPatch {
    /// The rule whose value is the key of a host label, or `off`.
    pub const FAILURE_DOMAIN: &str = "failure_domain";
    /// The rule whose value is a time such as `5m`, or `off`.
    pub const MIGRATE_AT_REBOOT: &str = "migrate_at_reboot";

    /// Sets those of the two rules with a value that are given.
    pub fn set_values(&mut self, failure_domain: Option<String>, migrate_at_reboot: Option<Millis>) {
        self.0.extend(failure_domain.map(|key| (Self::FAILURE_DOMAIN.into(), key.into())));
        self.0.extend(migrate_at_reboot.map(|time| (Self::MIGRATE_AT_REBOOT.into(), duration::written(time.0).into())));
    }

    /// Removes a rule whose value is a text, and parses that. `field` is its key in REST.
    fn take_text<T>(
        &mut self,
        name: &str,
        field: &'static str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        let Some(value) = self.0.remove(name) else { return Ok(None) };
        let parsed = value.as_str().ok_or_else(|| "give a text".to_string()).and_then(parse);
        parsed.map(Some).map_err(|why| Failure::new(Exit::Usage, format!("rule {name}: {why}")).at(field))
    }

    /// Removes the recovery switches from these rules, and returns them.
    pub fn take_switches(&mut self) -> Result<SwitchPatch, Failure> {
        let time_or_off = |text: &str| if text == "off" { Ok(Millis::ZERO) } else { duration::millis_or_zero(text) };
        let mut patch = SwitchPatch {
            failure_domain: self.take_text(Self::FAILURE_DOMAIN, "failureDomain", str::parse)?,
            migrate_at_reboot: self.take_text(Self::MIGRATE_AT_REBOOT, "migrateAtRebootMs", time_or_off)?,
            ..SwitchPatch::default()
        };
        for &switch in RecoverySwitch::ALL {
            let Some(value) = self.0.remove(switch.name()) else { continue };
            let not_a_switch = || Failure::new(Exit::Usage, format!("rule {switch}: give true or false")).at("rules");
            if value.as_bool().ok_or_else(not_a_switch)? {
                patch.on.insert(switch);
            } else {
                patch.off.insert(switch);
            }
        }
        Ok(patch)
    }
}

/// Returns the entry for a patch, unless it is empty or only repeats that switches are off which the cluster lacks.
pub(super) async fn change(client: &mut Client, id: &SegmentId, patch: SwitchPatch) -> Result<Option<Change>, Failure> {
    let is_needed = patch.opts_in()
        || (patch != SwitchPatch::default() && read::cluster(client).await?.version >= Version::HAS_SWITCHES);
    Ok(is_needed.then(|| Change::Policy(PolicyChange::Switches { segment: id.clone(), patch })))
}

/// Says what a patch has done, and where a rule does less than its name says.
pub(super) fn describe(patch: &SwitchPatch, segment: &Segment) -> String {
    let on = patch.on.iter().map(|switch| format!("{switch} on"));
    let mut all = Vec::from_iter(on.chain(patch.off.iter().map(|switch| format!("{switch} off"))));
    match &patch.failure_domain {
        Some(DomainKey(Some(key))) => all.push(format!("a failure domain for each value of the label {key}")),
        Some(DomainKey(None)) => all.push("no failure domain".into()),
        None => {}
    }
    match patch.migrate_at_reboot {
        Some(Millis::ZERO) => all.push("no migrations before a reboot".into()),
        Some(time) => all.push(format!("migrations for up to {} before a reboot", duration::written(time.0))),
        None => {}
    }
    let mut text = format!("segment {} has {}", segment.id, all.join(", "));
    if matches!(patch.failure_domain, Some(DomainKey(Some(_)))) {
        text += "; 'quorumfence doctor' says whether it would survive the loss of each";
    }
    if patch.migrate_at_reboot > Some(Millis::ZERO) {
        text += "; 'quorumfence doctor', run as root on a host, tests that host's connections for them";
    }
    if patch.on.contains(&RecoverySwitch::ReleaseFileLocks) {
        text += "; 'quorumfence doctor' names each host that is not prepared for the release of its locks";
    }
    if patch.on.contains(&RecoverySwitch::StayInSegment) && segment.platform == Platform::NovaSharedDisks {
        text += "; Nova still chooses among all hosts for a server that takes a disk of its host along, because the \
                 only call that keeps that disk would skip the scheduler's filters for a named host";
    }
    let needs_restarts = [
        RecoverySwitch::RestartStalledInstances,
        RecoverySwitch::RestartInstancesInErrorState,
        RecoverySwitch::OwnRestartAttempts,
        RecoverySwitch::CheckAllInstances,
    ];
    let restarts_nothing = segment.platform.is_nova() && !segment.rules.restart_instances;
    if restarts_nothing && needs_restarts.iter().any(|switch| patch.on.contains(switch)) {
        text += "; no server is restarted until restart_instances is on too";
    }
    text
}
